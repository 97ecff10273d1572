import { Fragment, h, type JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { JobNarrowing } from '../../api/actions.ts';
import type { GroupPage } from '../../api/groups.ts';
import type { JobRow, JobsPage } from '../../api/jobs.ts';
import { formatAtLeast, formatCount, shellWord } from '../../texts/format.ts';
import { EndAllButton, RemoveAllButton, RunAllButton } from '../actions/job-list.ts';
import { JobButtons, type JobList } from '../actions/jobs.ts';
import { addressOf, type PageAddress } from '../address.ts';
import type { RequestError } from '../connection.ts';
import { Failed } from '../dialog.ts';
import { Empty, Link, Name, Panel } from '../elements.ts';
import { useFeed } from '../feed.ts';
import { type Column, Table } from '../list.ts';
import { changeQuery } from '../navigation.ts';
import type { ViewProps } from '../view.ts';
import { DeadLetterList, lettersQuery } from './dead-letters.ts';
import { jobColumns } from './job-columns.ts';
import { Failures } from './job-failures.ts';
import {
  EmptyPage,
  hasErrors,
  isNarrowed,
  narrowingFields,
  narrowingIn,
  pageLinks,
  useSearchSteps,
} from './list-controls.ts';

type State = JobsPage['state'];

const REFRESH_MS = 5_000;
/** A shorter list needs no summary of its errors. */
const SUMMED_FROM = 10;

const TABS: Readonly<Record<State, { readonly title: string; readonly order: string; readonly none: string }>> = {
  waiting: { title: 'Waiting', order: 'Oldest first', none: 'No job waits' },
  inProgress: { title: 'Running', order: 'Oldest first', none: 'No job is running' },
  retrying: { title: 'Retrying', order: 'Next due first', none: 'No job waits for a retry' },
  delayed: { title: 'Delayed', order: 'Next due first', none: 'No job is delayed' },
  deadLetter: { title: 'Dead letters', order: 'Newest first', none: 'There are no dead letters' },
  finished: { title: 'Finished', order: 'Last finished first', none: 'The log has no finished job' },
};
const STATES = Object.keys(TABS) as State[];
/**
 * The brokers don't know which messages the members of a stream have begun, and their retries are in a topic of the
 * group.
 */
const STREAM_STATES: readonly State[] = ['waiting', 'delayed', 'deadLetter'];

/** Finished jobs are not counted. */
const countOf = ({ state, counts }: Pick<JobsPage, 'state' | 'counts'>): number =>
  state === 'finished' ? 0 : (counts?.[state] ?? 0);

/** The jobs of a group in one of its topics, with a tab for each state. It asks for its own data. */
export function Jobs({ answer: page, place, refresh: refreshPage, notify }: ViewProps<'group'>): JSX.Element {
  const { group } = page;
  const { state, cursor } = place.query;
  const topic = shownTopic(page, place);
  const narrowing = narrowingIn(place);
  const query = { group, topic, state, ...(state !== 'deadLetter' && { cursor, ...narrowing }) };
  const { answer, error, ...feed } = useFeed(
    { page: 'jobs', subject: topic, query, everyMs: REFRESH_MS },
    addressOf([], query),
  );
  const [actedAt, setActedAt] = useState(Number.NEGATIVE_INFINITY);
  // The default tab is chosen only once, so that a refresh of the counts does not switch tabs under the reader.
  useEffect(() => {
    if (answer !== null && state === undefined) changeQuery({ topic, state: answer.state });
  }, [answer, state]);
  // Until the answer for another tab comes, the earlier one gives only the counts.
  const shown = STATES.find((each) => each === state) ?? answer?.state;
  const isCurrent = shown === answer?.state;
  useSearchSteps(isCurrent && shown !== 'deadLetter' ? answer : null);
  if (answer === null) return h(Pending, { error });
  const isStream = page.pop === null;
  const tabs = h(Tabs, {
    answer: { ...answer, state: shown ?? answer.state },
    place,
    finishedPerMin: page.queue?.finishedPerMin,
    states: isStream ? STREAM_STATES : STATES,
  });
  if (!isCurrent) return h(Fragment, null, tabs, h(Pending, { error }));

  const refresh = (): void => {
    setActedAt(performance.now());
    feed.refresh();
    refreshPage();
  };
  const list: JobList = { group, answer, refresh, notify };
  const count = countOf(answer);
  const isEmpty = count === 0 && answer.rows.length === 0 && !isNarrowed(place);
  const isSummed = answer.isReadable && hasErrors(answer.state) && count >= SUMMED_FROM;
  return h(
    Fragment,
    null,
    tabs,
    error === null ? null : h('div', { class: 'pad' }, h(Failed, { error })),
    isSummed ? h(Failures, { group, jobs: answer, total: count, actedAt, place }) : null,
    answer.state === 'deadLetter' && answer.isReadable
      ? h(DeadJobs, { list, place, topic: answer.topic })
      : [
          !isEmpty && h(Tools, { list, place, narrowing, isStream }),
          h(Rows, { list, place, isStream, brokerGroups: page.brokerGroups }),
        ],
  );
}

function Pending({ error }: { readonly error: RequestError | null }): JSX.Element {
  return h('div', { class: 'pad secondary' }, error === null ? 'Loading …' : h(Failed, { error }));
}

/** The list of the page of dead letters, for the topic whose letters the tab counts. */
function DeadJobs({ list, place, topic }: ListProps & { readonly topic: string }): JSX.Element {
  const { group, notify } = list;
  const query = { ...lettersQuery(place), group, topic };
  const { answer, error, ...feed } = useFeed(
    { page: 'deadLetters', subject: `${group} ${topic}`, query, everyMs: REFRESH_MS },
    addressOf([], query),
  );
  if (answer === null) return h(Pending, { error });
  const refresh = (): void => {
    feed.refresh();
    list.refresh();
  };
  return h(
    Fragment,
    null,
    error !== null && h(Pending, { error }),
    h(DeadLetterList, { key: topic, answer, place, refresh, notify, group, topic }),
  );
}

/** Chooses the topic of `Jobs`, if the group has several. */
export function TopicChoice({ answer, place }: Pick<ViewProps<'group'>, 'answer' | 'place'>): JSX.Element {
  const topic = shownTopic(answer, place);
  if (answer.topics.length < 2)
    return h('span', { class: 'secondary' }, 'of ', h(Link, { path: ['topics', topic] }, h(Name, { text: topic })));
  const onChange = (event: Event): void =>
    changeQuery({ topic: (event.currentTarget as HTMLSelectElement).value, cursor: null });
  return h(
    'select',
    { 'aria-label': 'Topic', value: topic, onChange },
    answer.topics.map((each) => h('option', { key: each, value: each }, each)),
  );
}

/** The delayed messages of a topic, which are in none of its queues yet. */
export function DelayedMessages({
  topic,
  place,
}: {
  readonly topic: string;
  readonly place: PageAddress;
}): JSX.Element | null {
  const query = { topic, cursor: place.query['delayedCursor'] };
  const { answer, error } = useFeed({ page: 'jobs', subject: topic, query, everyMs: 6 * REFRESH_MS }, place);
  if (answer === null) return error === null ? null : h(Failed, { error });
  if (answer.rows.length === 0 && answer.next === null && query.cursor === undefined) return null;
  const title = 'Delayed messages';
  return h(
    Panel,
    { title },
    answer.rows.length === 0
      ? null
      : h(Table<JobRow>, { caption: title, columns: jobColumns('', answer), rows: answer.rows, keyOf }),
    h(Pages, { answer, place, name: 'delayedCursor' }),
  );
}

/** The topic whose jobs the page lists. */
export const shownTopic = (page: GroupPage, { query }: PageAddress): string => query['topic'] ?? busiestTopic(page);

function busiestTopic({ topics, queues }: GroupPage): string {
  return queues.rows.find(({ topic }) => topics.includes(topic))?.topic ?? topics[0] ?? '';
}

const keyOf = ({ msgId, brokerName, offset }: JobRow): string => `${msgId} ${brokerName} ${offset}`;

interface TabsProps {
  readonly answer: JobsPage;
  readonly place: PageAddress;
  readonly states: readonly State[];
  readonly finishedPerMin?: number | null | undefined;
}

const COUNT_CLASSES: Readonly<Partial<Record<State, string>>> = { retrying: 'warning', deadLetter: 'bad' };

function Tabs({
  answer: { state: shown, counts, areCountsComplete, failed },
  place,
  states,
  finishedPerMin,
}: TabsProps): JSX.Element {
  const tab = (state: State): JSX.Element => {
    const count = countOf({ state, counts });
    const isLowerBound = !areCountsComplete && (failed.length > 0 || state === 'delayed' || state === 'deadLetter');
    const href = addressOf(place.path, {
      ...place.query,
      state,
      cursor: null,
      error: null,
      errorKind: null,
      worker: null,
      replayed: null,
    });
    const kind = count === 0 ? 'secondary' : COUNT_CLASSES[state];
    return h(
      'a',
      { key: state, href, 'aria-current': state === shown ? 'true' : undefined },
      h('span', null, TABS[state].title),
      ' ',
      state === 'finished'
        ? h('span', null, h('strong', null, formatCount(finishedPerMin)), '/min')
        : h('strong', { class: kind }, formatAtLeast(count, isLowerBound)),
    );
  };
  return h('nav', { class: 'tabs', 'aria-label': 'States' }, states.map(tab));
}

interface ListProps {
  readonly list: JobList;
  readonly place: PageAddress;
}

interface ToolsProps extends ListProps {
  readonly narrowing: JobNarrowing;
  readonly isStream: boolean;
}

function Tools({ list, place, narrowing, isStream }: ToolsProps): JSX.Element | null {
  const { state, isReadable } = list.answer;
  const action = state === 'retrying' && h(RunAllButton, { ...list, narrowing });
  const end = state === 'inProgress' && isReadable && h(EndAllButton, { ...list, narrowing });
  const removal =
    state !== 'inProgress' &&
    state !== 'finished' &&
    state !== 'deadLetter' &&
    !isStream &&
    isReadable &&
    h(RemoveAllButton, { ...list, state, narrowing });
  return isReadable || state === 'retrying'
    ? h(
        'div',
        { class: 'narrowing' },
        isReadable && narrowingFields(place, state),
        h('div', { class: 'acts' }, action, end, removal),
      )
    : null;
}

interface RowsProps extends ListProps, Pick<GroupPage, 'brokerGroups'> {
  readonly isStream: boolean;
}

function Rows({ list, place, isStream, brokerGroups }: RowsProps): JSX.Element {
  const { group, answer } = list;
  const { state, rows } = answer;
  const hasButtons = !isStream || state === 'delayed' || state === 'retrying';
  const buttons: Column<JobRow> = {
    id: 'actions',
    title: h('span', { class: 'hidden' }, 'Actions'),
    cell: (job) => h(JobButtons, { ...list, job, isSmall: true }),
  };
  const columns = [...jobColumns(group, answer, brokerGroups), ...(hasButtons ? [buttons] : [])];
  return h(
    'div',
    { class: 'jobs' },
    rows.length === 0
      ? h(NoRows, { list, place })
      : h(Table<JobRow>, { caption: TABS[state].title, columns, rows, keyOf }),
    h(Pages, { answer, place, name: 'cursor' }),
  );
}

function NoRows({ list: { group, answer }, place }: ListProps): JSX.Element {
  const { topic, state, counts, isReadable, allowed } = answer;
  if (!isReadable && (state === 'finished' || counts?.[state] !== 0)) {
    const command = `ledgermq group jobs ${shellWord(group)} --topic ${shellWord(topic)} --state ${state}`;
    return allowed.length === 0
      ? h(Empty, {
          title: 'This port shows no jobs',
          text: 'Without a login, it shows names and numbers only. Use a terminal:',
          command,
        })
      : h(Empty, {
          title: 'You may not read these jobs',
          text: `Their keys, bodies and errors need the permission Sub on ${topic}.`,
        });
  }
  return h(EmptyPage, { answer, place, noun: 'job', none: { title: TABS[state].none } });
}

/** @param name of the setting in the address that has the cursor */
function Pages({
  answer: { state, next },
  place,
  name,
}: Omit<TabsProps, 'states'> & { readonly name: string }): JSX.Element | null {
  if (next === null && place.query[name] === undefined) return null;
  return h('div', { class: 'more' }, h('span', null, TABS[state].order), pageLinks(place, next, name));
}
