/** The filters and the paging that all lists of jobs share, and so the dead letters, too. */
import { type ComponentChildren, h, type JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import type { JobNarrowing } from '../../api/actions.ts';
import type { PageBase } from '../../api/common.ts';
import type { JobsPage } from '../../api/jobs.ts';
import { kindText } from '../../texts/job-texts.ts';
import { narrowingOf } from '../../texts/narrowing.ts';
import type { PageAddress } from '../address.ts';
import { Empty, emptyTitle, Link, Name } from '../elements.ts';
import { Filter } from '../list.ts';
import { changeQuery } from '../navigation.ts';

type State = JobsPage['state'];

interface ListPage extends PageBase {
  readonly rows: readonly unknown[];
  readonly next: string | null;
}

export const hasErrors = (state: State): boolean => state === 'retrying' || state === 'deadLetter';

export const narrowingIn = ({ query }: PageAddress): JobNarrowing => narrowingOf((name) => query[name]);

export const isNarrowed = (place: PageAddress): boolean => Object.keys(narrowingIn(place)).length > 0;

export function narrowingFields(place: PageAddress, state: State): ComponentChildren {
  const field = (name: keyof JobNarrowing, label: string): JSX.Element => h(Filter, { key: name, place, name, label });
  return [
    field('key', 'Key'),
    field('tag', 'Tag'),
    field('orderingKey', 'Ordering key'),
    (hasErrors(state) || state === 'inProgress') && field('worker', 'Worker'),
    hasErrors(state) && field('error', 'Error contains'),
    h(ChosenError, { key: 'errorKind', kind: place.query['errorKind'] }),
  ];
}

/** Shows and clears the filter that has no field. The entry that has set it may have left its ranking since. */
function ChosenError({ kind }: { readonly kind: string | undefined }): JSX.Element | null {
  if (kind === undefined) return null;
  return h(
    'button',
    {
      type: 'button',
      class: 'chosen',
      title: `Clear the filter “${kindText(kind)}”`,
      onClick: () => changeQuery({ errorKind: null, cursor: null }),
    },
    h('span', null, 'Only: ', h(Name, { text: kindText(kind) })),
    h('span', { 'aria-hidden': true }, '×'),
  );
}

/** A search ends at its limit of time, often before its first match. This asks for its next step. */
export function useSearchSteps(answer: ListPage | null): void {
  useEffect(() => {
    if (answer?.rows.length === 0 && answer.next !== null) changeQuery({ cursor: answer.next });
  }, [answer]);
}

interface EmptyPageProps {
  readonly answer: ListPage;
  readonly place: PageAddress;
  readonly noun: 'job' | 'dead letter';
  /** For the first page of a list without filters. */
  readonly none: { readonly title: string; readonly text?: string };
}

export function EmptyPage({ answer, place, noun, none }: EmptyPageProps): JSX.Element {
  const isFirst = place.query['cursor'] === undefined;
  if (answer.next !== null) return h(Empty, { title: 'Searching …' });
  if (isNarrowed(place))
    return h(Empty, {
      title: emptyTitle(answer, isFirst ? `No ${noun} matches` : `No further ${noun} matches`),
      text: 'Keys, tags and workers must be complete, in the same case.',
    });
  const { title, ...rest } = isFirst ? none : { title: `There are no further ${noun}s` };
  return h(Empty, { title: emptyTitle(answer, title), ...rest });
}

/** @param name of the setting in the address that has the cursor */
export function pageLinks({ path, query }: PageAddress, next: string | null, name = 'cursor'): ComponentChildren {
  return [
    query[name] === undefined ? null : h(Link, { path, query: { ...query, [name]: null } }, 'First page'),
    next === null ? null : h(Link, { path, query: { ...query, [name]: next } }, 'Next page'),
  ];
}
