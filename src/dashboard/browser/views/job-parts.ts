import { h, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { JobWait } from '../../../client/results/job-state.ts';
import type { PartRow, PartsPage } from '../../api/jobs.ts';
import { formatCount } from '../../texts/format.ts';
import { BODY_COLUMN } from '../body-start.ts';
import { Failed } from '../dialog.ts';
import { NameLink, Panel, Status } from '../elements.ts';
import { useFeed } from '../feed.ts';
import { type Column, Pager, Table } from '../list.ts';
import { Progress } from '../progress.ts';
import { JobLink, LAST_ERROR, PROGRESS } from './job-columns.ts';
import { State } from './message-groups.ts';

const REFRESH_MS = 5_000;

const COLUMNS: readonly Column<PartRow>[] = [
  { id: 'job', title: 'Job', cell: (job) => h(JobLink, { group: job.group, job }) },
  { id: 'number', title: 'Part', isNumber: true, cell: ({ number }) => formatCount(number) },
  { id: 'group', title: 'Queue', cell: ({ group }) => h(NameLink, { page: 'jobs', name: group }) },
  { ...BODY_COLUMN, isMinor: true },
  {
    id: 'state',
    title: 'State',
    cell: ({ group, state }) =>
      state === 'skipped' ? h(Status, { severity: 'bad' }, state) : h(State, { job: { group, state } }),
  },
  PROGRESS,
  LAST_ERROR,
];

interface PartsProps {
  readonly id: string;
  readonly group: string;
  readonly waitsFor: JobWait | undefined;
}

/** The jobs that a job waits for, or has waited for. It asks for its own data. */
export function Parts({ id, group, waitsFor }: PartsProps): JSX.Element {
  const [page, setPage] = useState(1);
  const { answer, error } = useFeed(
    { page: 'parts', subject: id, query: { id, group, page }, everyMs: REFRESH_MS },
    `${id} ${page}`,
  );
  return h(
    Panel,
    { title: 'Parts', tools: waitsFor && h(Ended, waitsFor) },
    error !== null && h('div', { class: 'pad' }, h(Failed, { error })),
    answer === null
      ? error === null && h('p', { class: 'pad secondary' }, 'Loading …')
      : h(Rows, { answer, onPage: setPage }),
  );
}

function Ended({ jobs, remaining }: JobWait): JSX.Element | null {
  if (remaining === undefined) return null;
  return h(
    'span',
    { class: 'secondary' },
    h(Progress, { label: 'Ended parts', progress: { done: jobs - remaining, total: jobs } }),
    ' ended',
  );
}

function Rows({
  answer,
  onPage,
}: {
  readonly answer: PartsPage;
  readonly onPage: (page: number) => void;
}): JSX.Element {
  const { rows, page, pages, total, isComplete } = answer;
  return h(
    'div',
    { class: 'jobs' },
    h(Table<PartRow>, { caption: 'Parts', columns: COLUMNS, rows, keyOf: ({ number }) => String(number) }),
    !isComplete &&
      h('p', { class: 'more' }, 'Not all parts could be searched, so later pages may have failed ones, too.'),
    pages > 1 && h(Pager, { list: { page, pages, matching: total }, onPage }),
  );
}
