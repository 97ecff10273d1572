import { h, type JSX } from 'preact';
import { counted } from '../../../base/counted.ts';
import type { Trouble } from '../../../protocol/operations/job-health.ts';
import type { PlacedQueue, QueueRow, QueueTrouble } from '../../api/queues.ts';
import { formatAtLeast, formatCount, formatDuration } from '../../texts/format.ts';
import { ageLabel } from '../../texts/group-problem.ts';
import { healthText, troubleCause } from '../../texts/health-texts.ts';
import { Head, Link, NameLink, NoneVisible, Status } from '../elements.ts';
import { type Column, Filter, List } from '../list.ts';
import type { ViewProps } from '../view.ts';
import { BROKER_GROUPS } from './broker-places.ts';

type Count = 'waiting' | 'inProgress' | 'retrying' | 'delayed' | 'deadLetters';

/** The troubles in which no job is finished. */
const STANDSTILLS: ReadonlySet<Trouble> = new Set(['noWorker', 'failing', 'stalled', 'postponed', 'paused']);

export const severityOf = ({ kind }: QueueTrouble): 'bad' | 'warning' => (STANDSTILLS.has(kind) ? 'bad' : 'warning');

export function Health({ queue, isPartial }: { readonly queue: QueueRow; readonly isPartial: boolean }): JSX.Element {
  const { trouble, isJudged, heldBy } = queue;
  const text = healthText(queue, isPartial);
  if (trouble !== null)
    return h(
      'span',
      { title: troubleCause(trouble) },
      h(Status, { severity: severityOf(trouble) }, h('strong', null, text)),
      ' ',
      h('span', { class: 'secondary' }, `${ageLabel(trouble)} `, h('bdi', null, formatDuration(trouble.forMs))),
    );
  if (isPartial || !isJudged || heldBy === 'pause') return h('span', { class: 'secondary' }, text);
  const hasDeaths = queue.hasNewDeadLetters || queue.isQuietAfterDeaths || queue.crashes;
  if (heldBy === 'keyLimit' && !hasDeaths) return h('span', { class: 'secondary' }, text);
  return h(Status, { severity: hasDeaths ? 'warning' : 'good' }, text);
}

function columnsOf(isPartial: boolean): readonly Column<PlacedQueue>[] {
  const figure = (value: number | null, kind?: string): JSX.Element =>
    h('span', { class: value ? kind : 'secondary' }, formatAtLeast(value, isPartial));
  const count = (id: Count, title: string, state: string = id): Column<QueueRow> => ({
    id,
    title,
    isNumber: true,
    cell: (row) =>
      row[id] ? h(Link, { path: ['jobs', row.group], query: { state } }, figure(row[id])) : figure(row[id]),
  });
  return [
    { id: 'group', title: 'Queue', cell: ({ group }) => h(NameLink, { page: 'jobs', name: group }) },
    { id: 'rank', title: 'Health', isText: true, cell: (queue) => h(Health, { queue, isPartial }) },
    count('waiting', 'Waiting'),
    count('inProgress', 'Running'),
    count('retrying', 'Retrying'),
    count('delayed', 'Delayed'),
    count('deadLetters', 'Dead', 'deadLetter'),
    {
      id: 'finishedPerMin',
      title: 'Finished/min',
      isNumber: true,
      cell: ({ finishedPerMin }) => figure(finishedPerMin),
    },
    {
      id: 'failedPerMin',
      title: 'Failed/min',
      isNumber: true,
      cell: ({ failedPerMin }) => figure(failedPerMin, 'bad'),
    },
    { id: 'workers', title: 'Workers', isNumber: true, cell: ({ workers }) => figure(workers) },
    BROKER_GROUPS,
    { id: 'plot', title: 'Last 5 min', sorts: false, isMinor: true, cell: (queue) => h(Bars, queue) },
  ];
}

const BARS = { steps: 30, height: 20, width: 3 } as const;

/** A bar for each step: failed attempts on top of finished jobs. The columns beside it have the figures. */
function Bars({ finished, failed }: QueueRow): JSX.Element {
  const { steps, height, width } = BARS;
  const totals = finished.map((count, at) => count + (failed[at] ?? 0));
  const most = Math.max(1, ...totals);
  const pathOf = (counts: readonly number[]): string =>
    counts
      .map(
        (count, at) => `M${(steps - counts.length + at) * width + 1} ${height}v${-Math.ceil((count * height) / most)}`,
      )
      .join('');
  return h(
    'svg',
    { class: 'bars', width: steps * width, height, 'aria-hidden': true },
    h('path', { class: 'bad', d: pathOf(totals) }),
    h('path', { d: pathOf(finished) }),
  );
}

/** All job queues by state. Those in trouble come first. */
export function QueuesView({ answer, place }: ViewProps<'queues'>): JSX.Element {
  const { total, troubled, failed } = answer;
  const summary = `${failed.length > 0 ? 'at least ' : ''}${counted(total, 'queue')}${troubled === 0 ? '' : `, ${formatCount(troubled)} in trouble`}`;
  return h(
    'div',
    { class: 'stack' },
    h(
      Head,
      { title: 'Jobs' },
      total > 0 && [
        h('span', { class: 'secondary' }, summary),
        h(Filter, { place, label: 'Filter by name or broker group' }),
      ],
    ),
    h(
      'div',
      { class: 'panel queues' },
      h(List<PlacedQueue>, {
        caption: 'Job queues',
        columns: columnsOf(failed.length > 0),
        list: answer,
        keyOf: ({ group }) => group,
        empty: h(NoneVisible, {
          answer,
          rows: 'job queues',
          needs: 'a permission on their topic and their consumer group, such as Get',
          title: 'There is no job queue yet',
          text: 'A queue appears with its first job or worker. This command creates one:',
          command: 'ledgermq topic create mails --workers',
        }),
      }),
    ),
  );
}
