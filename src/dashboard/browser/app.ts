import { type ComponentChildren, h, type JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { counted } from '../../base/counted.ts';
import type { FailedGroup } from '../api/actions.ts';
import type { PageName } from '../api/pages.ts';
import { formatDuration } from '../texts/format.ts';
import { isDenial, missedText } from '../texts/missed-texts.ts';
import type { PageAddress } from './address.ts';
import { logOut, type RequestError } from './connection.ts';
import { Empty, Link, Name } from './elements.ts';
import { type Feed, useFeed } from './feed.ts';
import { LoginForm } from './login.ts';
import { goTo, usePlace } from './navigation.ts';
import { NAVIGATION, type Route, routeOf, sectionOf } from './routes.ts';
import { loggedInUser, sessionChanged } from './session.ts';
import { type Settings, TimeFormat, useSettings } from './settings.ts';
import { DialogHost, type NextStep, type Notice } from './view.ts';
import { SearchForm } from './views/search-form.ts';

const SECOND_MS = 1_000;
/** Notices with a way back add up until they are closed. */
const MAX_NOTICES = 20;

export function App(): JSX.Element {
  const place = usePlace();
  const [settings, changeSettings] = useSettings();
  const route = routeOf(place);
  return h(
    'div',
    null,
    route === null
      ? [
          h(Header, { key: 'header', place, settings, changeSettings, feed: null }),
          h('main', { key: 'main' }, h(NoPage, null)),
        ]
      : h(Page, { key: 'page', place, route, settings, changeSettings }),
  );
}

interface PageProps {
  readonly place: PageAddress;
  readonly route: Route;
  readonly settings: Settings;
  readonly changeSettings: (change: Partial<Settings>) => void;
}

function Page({ place, route, settings, changeSettings }: PageProps): JSX.Element {
  const { subject } = route;
  const feed = useFeed(route, place);
  const [notices, setNotices] = useState<readonly Notice[]>([]);
  const [step, setStep] = useState<NextStep | null>(null);
  const [noticeCount, setNoticeCount] = useState(0);
  const content = useRef<HTMLElement>(null);
  const shown = useRef(subject);
  useEffect(() => {
    document.title = `${route.title} – LedgerMQ`;
    if (shown.current === subject) return;
    shown.current = subject;
    setNotices((last) =>
      last
        .filter(({ isForNextPage, next }) => isForNextPage || next !== undefined)
        .map((notice) => ({ ...notice, isForNextPage: false })),
    );
    // The link that led here may be gone, and the next Tab belongs to the new page.
    content.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [subject, route.title]);
  // The button that began an action is often gone after it, and the next Tab should reach the notice's button.
  useEffect(() => content.current?.querySelector<HTMLElement>('.notices > :last-child')?.focus(), [noticeCount]);
  const { answer, error, refresh } = feed;
  const notify = (notice: Notice): void => {
    setNotices((last) => [...last.filter(({ next }) => next !== undefined), notice].slice(-MAX_NOTICES));
    setNoticeCount((count) => count + 1);
  };
  const close = (notice: Notice) => (): void => {
    setNotices((last) => last.filter((each) => each !== notice));
    content.current?.focus({ preventScroll: true });
  };
  const endStep = (): void => {
    setNotices((last) => last.filter(({ next }) => next !== step));
    setStep(null);
  };
  const isSearch = route.page === 'messages';
  const placeholder = isSearch || error?.login ? null : h('h1', null, h(Name, { text: route.title }));

  return h(
    TimeFormat.Provider,
    { value: { isUtc: settings.times === 'utc', nowMs: answer?.nowMs ?? Date.now() } },
    h(Header, { place, settings, changeSettings, feed }, h(User, { notify })),
    h(
      'main',
      { ref: content, tabIndex: -1, 'aria-busy': answer === null && error === null },
      h(
        'div',
        { role: 'status', class: 'notices' },
        notices.map((notice) => h(NoticeStrip, { notice, onNext: setStep, onClose: close(notice) })),
      ),
      step?.dialog(() => setStep(null), endStep),
      error === null || error.code === 'READ_ONLY'
        ? null
        : h(ErrorReport, { error, isStale: answer !== null, onRetry: refresh }),
      h(Denials, { denials: answer?.failed.filter(isDenial) ?? [] }),
      h(MissingGroups, { failed: answer?.failed.filter((group) => !isDenial(group)) ?? [] }),
      // It is there before the answer, and stays: a search that the server refuses can be corrected, and typed text is
      // not lost.
      isSearch && !error?.login ? h(SearchForm, { key: `form ${subject}`, query: place.query }) : null,
      error?.code === 'READ_ONLY' ? h(ReadOnly, { text: error.message }) : null,
      answer === null
        ? placeholder
        : h(DialogHost, { key: subject }, h(route.view, { answer, place, refresh, notify })),
      answer === null && error === null ? h('p', { class: 'secondary' }, 'Loading …') : null,
    ),
  );
}

interface HeaderProps extends Omit<PageProps, 'route'> {
  readonly feed: Feed<PageName> | null;
  readonly children?: ComponentChildren;
}

function Header({ place, settings, changeSettings, feed, children }: HeaderProps): JSX.Element {
  const [text, setText] = useState('');
  const search = (event: Event): void => {
    event.preventDefault();
    if (text.trim() !== '') goTo(['search'], { text: text.trim() });
  };
  const onChange =
    (name: keyof Settings) =>
    (event: Event): void =>
      changeSettings({ [name]: (event.currentTarget as HTMLSelectElement).value });
  return h(
    'header',
    { class: 'bar' },
    h('a', { class: 'brand', href: '#/' }, 'LedgerMQ'),
    h(
      'nav',
      { 'aria-label': 'Pages' },
      NAVIGATION.map(([title, path]) =>
        h(
          'a',
          {
            key: title,
            href: `#/${path.join('/')}`,
            'aria-current': sectionOf(place) === path[0] ? 'page' : undefined,
          },
          title,
        ),
      ),
    ),
    h(
      'div',
      { class: 'tools' },
      h(
        'form',
        { role: 'search', onSubmit: search },
        h('input', {
          type: 'search',
          placeholder: 'Name, key or id',
          'aria-label': 'Find a topic, group or message',
          value: text,
          onInput: (event: Event) => setText((event.currentTarget as HTMLInputElement).value),
        }),
      ),
      h(
        'select',
        { 'aria-label': 'Times', value: settings.times, onChange: onChange('times') },
        h('option', { value: 'local' }, 'Local time'),
        h('option', { value: 'utc' }, 'UTC'),
      ),
      h(
        'select',
        { 'aria-label': 'Colours', value: settings.theme, onChange: onChange('theme') },
        h('option', { value: 'system' }, 'Auto theme'),
        h('option', { value: 'light' }, 'Light'),
        h('option', { value: 'dark' }, 'Dark'),
      ),
      h(Age, { feed }),
      children,
    ),
  );
}

/** The age of the data on the page. It is counted by the browser between two answers. */
function Age({ feed }: { readonly feed: Feed<PageName> | null }): JSX.Element {
  const [, setTicks] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setTicks((ticks) => ticks + 1), SECOND_MS);
    return () => clearInterval(timer);
  }, []);
  if (feed === null || feed.answer === null) return h('span', { class: 'age' });
  const seconds = Math.floor((feed.answer.ageMs + performance.now() - feed.answeredAt) / SECOND_MS);
  return h(
    'span',
    { class: 'age', title: 'Age of the data on this page' },
    seconds < 1 ? 'updated now' : [h('span', null, 'updated '), `${formatDuration(seconds * SECOND_MS)} ago`],
  );
}

/** The user who is logged in. */
function User({ notify }: { readonly notify: (notice: Notice) => void }): JSX.Element | null {
  const name = loggedInUser();
  if (name === null) return null;

  const stay = ({ message }: RequestError): void =>
    notify({ text: `The logout has failed, and you are still logged in. ${message}`, severity: 'warning' });
  const leave = (): void => void logOut().then(sessionChanged, stay);
  return h(
    'span',
    { class: 'user' },
    h(Name, { text: name }),
    h('button', { type: 'button', class: 'small', onClick: leave }, 'Log out'),
  );
}

function NoticeStrip({
  notice: { text, severity, next },
  onNext,
  onClose,
}: {
  readonly notice: Notice;
  readonly onNext: (next: NextStep) => void;
  readonly onClose: () => void;
}): JSX.Element {
  return h(
    'div',
    { class: `strip ${severity}`, tabIndex: -1 },
    h('span', null, h(Name, { text })),
    next === undefined
      ? null
      : h('button', { type: 'button', class: 'small', onClick: () => onNext(next) }, next.label),
    h('button', { type: 'button', class: 'small', onClick: onClose }, 'Close'),
  );
}

interface ErrorStripProps {
  readonly error: RequestError;
  readonly isStale: boolean;
  readonly onRetry: () => void;
}

function ErrorReport(props: ErrorStripProps): JSX.Element {
  const { login } = props.error;
  return login === null ? h(ErrorStrip, props) : h(LoginForm, { kind: login });
}

function ReadOnly({ text }: { readonly text: string }): JSX.Element {
  return h(
    'div',
    { class: 'panel' },
    h(Empty, { title: 'This port shows no messages', text, command: 'ledgermq dashboard' }),
  );
}

function ErrorStrip({ error: { code, message, tried }, isStale, onRetry }: ErrorStripProps): JSX.Element {
  return h(
    'div',
    { class: 'strip bad', role: 'alert' },
    h('strong', null, code),
    h('span', null, isStale ? 'This page shows old data. ' : '', h(Name, { text: message })),
    tried.length === 0 ? null : h('span', null, 'Tried: ', h(Name, { text: tried.join(', ') })),
    h('button', { type: 'button', class: 'small', onClick: onRetry }, 'Retry'),
  );
}

function Denials({ denials }: { readonly denials: readonly FailedGroup[] }): JSX.Element | null {
  if (denials.length === 0) return null;
  return h('div', { class: 'strip', role: 'alert' }, h('span', null, h(Name, { text: missedText(denials) })));
}

function MissingGroups({ failed }: { readonly failed: readonly FailedGroup[] }): JSX.Element | null {
  if (failed.length === 0) return null;
  return h(
    'div',
    { class: 'strip', role: 'alert' },
    h(
      'strong',
      null,
      failed.length === 1
        ? 'A broker group does not answer'
        : `${counted(failed.length, 'broker group')} do not answer`,
    ),
    h(
      'span',
      null,
      failed.map(({ brokerName, code }, at) => [at > 0 ? ', ' : '', h(Name, { text: brokerName }), ` (${code})`]),
      '. Its part of the data is missing here.',
    ),
    h(Link, { path: ['brokers'] }, 'Brokers'),
  );
}

function NoPage(): JSX.Element {
  return h('div', { class: 'panel' }, h(Empty, { title: 'There is no such page' }, h(Link, { path: [] }, 'Overview')));
}
