import { type ComponentChildren, h, type JSX } from 'preact';
import type { BrokerPlace } from '../../api/common.ts';
import type { JobRow, JobsPage } from '../../api/jobs.ts';
import { formatCount, formatDuration } from '../../texts/format.ts';
import { awaitedText, withoutStack } from '../../texts/job-texts.ts';
import { jobTimeText } from '../../texts/time-texts.ts';
import { BODY_COLUMN } from '../body-start.ts';
import { Label, Link, Name, Time, TimeTitle } from '../elements.ts';
import type { Column } from '../list.ts';
import { Progress } from '../progress.ts';
import { BrokerBadge } from './broker-places.ts';

/** The end of an id tells the jobs of one sender apart. */
const ID_DIGITS = 6;

function textColumn(id: 'tag' | 'orderingKey' | 'worker', title: string): Column<JobRow> {
  return { id, title, cell: (row) => h(Label, { text: row[id] ?? '' }), hasValue: (row) => row[id] !== null };
}

function timeColumn(id: 'waitedMs' | 'durationMs', title: string): Column<JobRow> {
  return { id, title, isNumber: true, cell: (row) => jobTimeText(row[id] ?? 0) };
}

const LABELS: readonly Column<JobRow>[] = [
  textColumn('tag', 'Tag'),
  textColumn('orderingKey', 'Ordering key'),
  {
    id: 'priority',
    title: 'Priority',
    isNumber: true,
    cell: ({ priority }) => priority,
    hasValue: ({ priority }) => priority !== null,
  },
  BODY_COLUMN,
];
const WORKER = textColumn('worker', 'Worker');
const ATTEMPTS: Column<JobRow> = {
  id: 'attempts',
  title: 'Attempts',
  isNumber: true,
  cell: ({ attempts }) => formatCount(attempts),
};
const RETRIED: Column<JobRow> = { ...ATTEMPTS, hasValue: ({ attempts }) => attempts > 1 };
export const LAST_ERROR: Column<Pick<JobRow, 'reason'>> = {
  id: 'reason',
  title: 'Last error',
  isText: true,
  cell: ({ reason }) =>
    reason === null ? '' : h('span', { class: 'reason', title: reason }, h(Name, { text: withoutStack(reason) })),
  hasValue: ({ reason }) => reason !== null,
};

export const PROGRESS: Column<Pick<JobRow, 'progress'>> = {
  id: 'progress',
  title: 'Progress',
  isText: true,
  cell: ({ progress = '' }) => h(Progress, { progress }),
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
  cell: ({ waitsFor }) => (waitsFor === undefined ? '' : awaitedText(waitsFor)),
  hasValue: ({ waitsFor }) => waitsFor !== undefined,
};

function dueText(dueMs: number | null, nowMs: number): string {
  if (dueMs === null) return '';
  return dueMs <= nowMs ? 'now' : `in ${formatDuration(dueMs - nowMs)}`;
}

/**
 * The columns of a list of jobs, without its buttons.
 * @param places of the queue; if it has several, each job shows its own
 */
export function jobColumns(
  group: string,
  { state, nowMs }: JobsPage,
  places: readonly BrokerPlace[] = [],
): readonly Column<JobRow>[] {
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
    cell: ({ dueMs }) => dueText(dueMs, nowMs),
    hasValue: ({ dueMs }) => dueMs !== null,
  };
  const finished: Column<JobRow> = {
    id: 'sinceMs',
    title: h(TimeTitle, { text: 'Finished' }),
    cell: ({ sinceMs }) => h(Time, { ms: sinceMs }),
  };
  const own: Readonly<Partial<Record<JobsPage['state'], readonly Column<JobRow>[]>>> = {
    waiting: [age('Age'), due, WAITS_FOR],
    inProgress: [WORKER, { ...ATTEMPTS, title: 'Attempt' }, age('Running for'), PROGRESS],
    retrying: [LAST_ERROR, WORKER, ATTEMPTS, due],
    delayed: [due, { id: 'at', title: h(TimeTitle, { text: 'At' }), cell: ({ dueMs }) => h(Time, { ms: dueMs }) }],
    finished: [RESULT, RETRIED, timeColumn('waitedMs', 'Waited'), timeColumn('durationMs', 'Ran'), finished],
  };
  const name = (job: JobRow): ComponentChildren => {
    const place = places.length > 1 && places.find(({ brokerName }) => brokerName === job.brokerName);
    return [h(JobLink, { group, job }), place && [' ', h(BrokerBadge, place)]];
  };
  return [{ id: 'job', title: 'Job', cell: name }, ...LABELS, ...(own[state] ?? [])];
}

/** Names a job by its keys, or else by its id. */
export function JobLink({
  group,
  job,
}: {
  readonly group: string;
  readonly job: Pick<JobRow, 'msgId' | 'keys'>;
}): JSX.Element {
  const { msgId, keys } = job;
  const name =
    keys.length > 0 ? h(Label, { text: keys.join(', ') }) : h('span', { class: 'mono' }, `…${msgId.slice(-ID_DIGITS)}`);
  return h(Link, { path: [group === '' ? 'message' : 'job'], query: { id: msgId, group } }, name);
}
