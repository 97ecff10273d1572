import { Fragment, h, type JSX } from 'preact';
import { counted } from '../../../base/counted.ts';
import type { QueueMovePreview, ResetPreview } from '../../api/actions.ts';
import { formatCount } from '../../texts/format.ts';
import { missedText } from '../../texts/missed-texts.ts';
import { listedMoves } from '../../texts/reset-texts.ts';
import { Name } from '../elements.ts';
import { type Column, Table } from '../list.ts';

/** The brokers cannot say whether a group without members has pop consumers or none. */
const POP_WARNING =
  'If this group reads with pop, it gets all messages after the new offset again, also those that it has acknowledged.';

const COLUMNS: readonly Column<QueueMovePreview>[] = [
  { id: 'queue', title: 'Queue', cell: ({ brokerName, queueId }) => h(Name, { text: `${brokerName}/${queueId}` }) },
  { id: 'from', title: 'Committed', isNumber: true, cell: ({ from }) => formatCount(from) },
  { id: 'to', title: 'New place', isNumber: true, cell: ({ to }) => formatCount(to) },
  { id: 'repeats', title: 'Repeated', isNumber: true, cell: (move) => countOf(move, 'repeats') },
  { id: 'skips', title: 'Skipped', isNumber: true, cell: (move) => countOf(move, 'skips') },
];

function countOf(move: QueueMovePreview, field: 'repeats' | 'skips'): string {
  return `${move.isUpperBound && move[field] ? 'up to ' : ''}${formatCount(move[field])}`;
}

const UNCOMMITTED = 'Only the consumers know which messages they have finished since their last commit.';

const JOB_WARNING =
  'All jobs from that point on run from their first attempt, also those that are finished or running.';

interface EffectProps {
  readonly group: string;
  readonly plan: ResetPreview;
  /** Workers share all queues of a topic, so only the sums matter. */
  readonly hasJobs: boolean;
  readonly isSkip?: boolean;
}

function isUpperBound(plan: ResetPreview, field: 'repeats' | 'skips'): boolean {
  return plan.queues.some((move) => move[field] && (move.isUpperBound || plan.filter?.isCounted === false));
}

/** A count that is only an upper bound says so. */
export function amountOf(plan: ResetPreview, field: 'repeats' | 'skips', noun: string): string {
  return `${isUpperBound(plan, field) ? 'up to ' : ''}${counted(plan[field], noun)}`;
}

/** The label of the button that moves a job queue. */
export function jobVerbOf(plan: ResetPreview): string {
  const parts = [
    plan.skips > 0 && `skip ${amountOf(plan, 'skips', 'job')}`,
    plan.repeats > 0 && `run ${amountOf(plan, 'repeats', 'job')} again`,
  ];
  const text = parts.filter((part) => part !== false).join(' and ') || 'continue there';
  return text.charAt(0).toUpperCase() + text.slice(1);
}

function othersText({ members }: ResetPreview, hasJobs: boolean, isSkip: boolean): string {
  if (hasJobs) return isSkip ? 'Retries are skipped, too. Delayed jobs and dead letters stay.' : JOB_WARNING;
  if (members === 0) return `It has no members now. ${POP_WARNING}`;
  return `Its ${members === 1 ? 'member continues' : `${counted(members, 'member')} continue`} at the new place.`;
}

function filterText({ filter, isFilterUnknown }: ResetPreview, hasJobs: boolean): string | null {
  const noun = hasJobs ? 'job' : 'message';
  if (isFilterUnknown) return `If its ${hasJobs ? 'workers' : 'consumers'} have a filter, fewer ${noun}s may match.`;
  if (filter === null) return null;

  return filter.isCounted
    ? `These numbers count only the ${noun}s that match its filter: ${filter.text}.`
    : `These numbers include the ${noun}s that do not match its filter: ${filter.text}.`;
}

function retriesText({ retrying }: ResetPreview): string | null {
  if (retrying === 0) return null;
  if (retrying === null) return 'Its retries could not be counted. They stay, so the group still gets them.';
  return `Its retries stay, so the group still gets ${counted(retrying, 'failed message')} again.`;
}

/** What a move of offsets makes a group repeat or skip, in all and for each queue. */
export function Effect({ group, plan, hasJobs, isSkip = false }: EffectProps): JSX.Element {
  const { queues, repeats, skips, failed } = plan;
  const noun = hasJobs ? 'job' : 'message';
  const skipped = amountOf(plan, 'skips', noun);
  const parts = [
    skips > 0 ? `will ${isUpperBound(plan, 'skips') ? 'skip' : 'never get'} ${skipped}` : '',
    repeats > 0 ? `will get ${amountOf(plan, 'repeats', noun)} again` : '',
  ].filter((part) => part !== '');
  const effect = parts.length === 0 ? `will neither skip nor repeat a ${noun}` : parts.join(' and ');
  const uncommitted = queues.some((move) => move.isUpperBound) ? UNCOMMITTED : null;
  const notes = [uncommitted, filterText(plan, hasJobs), retriesText(plan)].filter((text) => text !== null);
  return h(
    'div',
    { class: 'stack' },
    h('p', null, h('strong', null, h(Name, { text: group }), ` ${effect}.`), ` ${othersText(plan, hasJobs, isSkip)}`),
    notes.map((text) => h('p', { key: text }, h(Name, { text }))),
    failed.length === 0 ? null : h('p', { class: 'warning' }, `Some queues are left out. ${missedText(failed)}`),
    hasJobs ? null : h(Moves, { queues }),
  );
}

function Moves({ queues }: Pick<ResetPreview, 'queues'>): JSX.Element {
  const rows = listedMoves(queues);
  const unlisted = queues.length - rows.length;
  return h(
    Fragment,
    null,
    h(Table<QueueMovePreview>, { caption: 'Queues', columns: COLUMNS, rows, keyOf }),
    unlisted > 0 &&
      h('p', { class: 'secondary' }, `The numbers above the table include ${counted(unlisted, 'more queue')}.`),
  );
}

export function keyOf({ brokerName, queueId }: { readonly brokerName: string; readonly queueId: number }): string {
  return `${brokerName}/${queueId}`;
}
