import type { ErrorCode } from '../../../protocol/errors.ts';
import { retryTopicOf } from '../../../protocol/names.ts';
import type { PopRequest } from '../../../protocol/operations/pops.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import { QueueEnds } from '../../jobs/state/queue-ends.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import type { RetryCounts } from './retry-counts.ts';

/** The retries of a stream that are due, and neither committed nor sent back again. */
export interface DueRetries {
  readonly queue: QueueState;
  /** None lies before this offset. */
  readonly from: number;
  readonly messages: number;
}

export interface Refusal {
  readonly code: ErrorCode;
  readonly text: string;
}

/** @returns null if the group has no queue of retries */
export function dueRetriesOf(state: BrokerStateMachine, group: string): DueRetries | null {
  const queue = state.topics.named(retryTopicOf(group))?.queues[0];
  if (queue === undefined) return null;

  const ends = new QueueEnds(state, group, queue);
  const from = Math.min(queue.nextOffset, ends.reached);
  return { queue, from, messages: ends.countLeft(from, queue.nextOffset) };
}

/**
 * Workers never read the queue of a stream's retries, so they may take a group over only when those are done.
 *
 * A group that has queues in the pop table is not refused. Apply removes a stream's rows from that table when members
 * come or go (`../groups/state/group-commands.ts`), so workers have taken this group over already. If it has retries
 * all the same, an earlier release allowed the takeover, and an upgrade must not stop the workers.
 * @returns null if the group may pop
 */
export function takeoverRefusal(
  state: BrokerStateMachine,
  counts: RetryCounts,
  { group, topic }: PopRequest,
): Refusal | null {
  if (state.pop.queuesOf(group) !== undefined || topic === retryTopicOf(group)) return null;
  return retriesRefusal(state, counts, group, 'workers', 'a stream consumer');
}

/** Broadcasting members never read the retries either. @returns null if the group may change to broadcasting */
export function broadcastingRefusal(state: BrokerStateMachine, counts: RetryCounts, group: string): Refusal | null {
  return retriesRefusal(state, counts, group, 'broadcasting consumers', 'a consumer without broadcasting');
}

/**
 * Refuses a change of the group's kind of consumers while it has retries, waiting or due.
 * @param newcomers for the error's text: the kind that cannot run the retries
 * @param runner the kind that can
 */
function retriesRefusal(
  state: BrokerStateMachine,
  counts: RetryCounts,
  group: string,
  newcomers: string,
  runner: string,
): Refusal | null {
  const due = dueRetriesOf(state, group);
  if (due === null) return null;

  const waiting = counts.of(group);
  if (waiting === null)
    return { code: 'NOT_READY', text: `the retries of consumer group ${group} are being counted; try again` };
  if (waiting + due.messages === 0) return null;

  const sentences = [
    `consumer group ${group} has retries from its stream consumers in broker group ${state.brokerName} (${waiting} waiting, ${due.messages} due), and ${newcomers} cannot run them`,
    `Stop the ${newcomers}, and run ${runner} until \`ledgermq group lag ${group}\` shows none`,
    `To give them up, run \`ledgermq group skip ${group} --topic ${retryTopicOf(group)}\` when they are due, or delete the group with its offsets`,
  ];
  return { code: 'GROUP_MODE_CONFLICT', text: sentences.join('. ') };
}
