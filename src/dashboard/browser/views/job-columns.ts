import { h, type JSX } from 'preact';
import type { JobRow, JobsPage } from '../../api/jobs.ts';
import { formatCount, formatDuration } from '../../texts/format.ts';
import { BODY_COLUMN } from '../body-start.ts';
import { Link, Name, Time, TimeTitle } from '../elements.ts';
import type { Column } from '../list.ts';

/** The end of an id tells the jobs of one sender apart. */
const ID_DIGITS = 6;

function textColumn(id: 'tag' | 'orderingKey' | 'worker', title: string): Column<JobRow> {
  return { id, title, cell: (row) => h(Name, { text: row[id] ?? '' }), hasValue: (row) => row[id] !== null };
}

const LABELS: readonly Column<JobRow>[] = [
  textColumn('tag', 'Tag'),
  textColumn('orderingKey', 'Ordering key'),
  { id: 'priority', title: 'Priority', isNumber: true, cell: ({ priority }) => priority, hasValue: ({ priority }) => priority !== null },
  BODY_COLUMN,
];
const WORKER = textColumn('worker', 'Worker');
const ATTEMPTS: Column<JobRow> = { id: 'attempts', title: 'Attempts', isNumber: true, cell: ({ attempts }) => formatCount(attempts) };
const FAILURE: readonly Column<JobRow>[] = [
  {
    id: 'reason',
    title: 'Last error',
    isText: true,
    cell: ({ reason }) => (reason === null ? '' : h('span', { class: 'reason', title: reason }, h(Name, { text: firstLineOf(reason) }))),
    hasValue: ({ reason }) => reason !== null,
  },
  WORKER,
  ATTEMPTS,
];

const firstLineOf = (text: string): string => text.split('\n', 1)[0] as string;

const PROGRESS: Column<JobRow> = {
  id: 'progress',
  title: 'Progress',
  isText: true,
  cell: ({ progress = '' }) => h(Name, { text: progress }),
  hasValue: ({ progress }) => progress !== undefined,
};

const RESULT: Column<JobRow> = {
  id: 'result',
  title: 'Result',
  cell: ({ result = '' }) => h(Name, { text: result }),
  hasValue: ({ result }) => result !== undefined,
};

const WAITS_FOR: Column<JobRow> = {
  id: 'waitsFor',
  title: 'Waits for',
  cell: ({ waitsFor }) =>
    waitsFor === undefined
      ? ''
      : h(
          Link,
          { path: ['job'], query: { id: waitsFor.next.msgId, group: waitsFor.next.group } },
          `job ${waitsFor.ended + 1} of ${waitsFor.jobs}`,
        ),
  hasValue: ({ waitsFor }) => waitsFor !== undefined,
};

/** The columns of a list of jobs, without its buttons. */
export function jobColumns(group: string, { state, nowMs }: JobsPage): readonly Column<JobRow>[] {
  const age = (title: string): Column<JobRow> => ({
    id: 'sinceMs',
    title,
    isNumber: true,
    cell: ({ sinceMs }) => formatDuration(Math.max(0, nowMs - sinceMs)),
  });
  const due: Column<JobRow> = {
    id: 'dueMs',
    title: 'Due',
    isNumber: true,
    cell: ({ dueMs }) => (dueMs === null ? '' : dueMs <= nowMs ? 'now' : `in ${formatDuration(dueMs - nowMs)}`),
    hasValue: ({ dueMs }) => dueMs !== null,
  };
  const own: Readonly<Partial<Record<JobsPage['state'], readonly Column<JobRow>[]>>> = {
    waiting: [age('Age'), due, WAITS_FOR],
    inProgress: [WORKER, { ...ATTEMPTS, title: 'Attempt' }, age('Running for'), PROGRESS],
    retrying: [...FAILURE, due],
    delayed: [due, { id: 'at', title: h(TimeTitle, { text: 'At' }), cell: ({ dueMs }) => h(Time, { ms: dueMs }) }],
    finished: [RESULT, age('Age')],
  };
  return [{ id: 'job', title: 'Job', cell: (job) => h(JobLink, { group, job }) }, ...LABELS, ...(own[state] ?? [])];
}

/** Names a job by its keys, or else by its id. */
function JobLink({ group, job }: { readonly group: string; readonly job: JobRow }): JSX.Element {
  const { msgId, keys } = job;
  const name = keys.length > 0 ? h(Name, { text: keys.join(', ') }) : h('span', { class: 'mono' }, `…${msgId.slice(-ID_DIGITS)}`);
  return h(Link, { path: [group === '' ? 'message' : 'job'], query: { id: msgId, group } }, name);
}
