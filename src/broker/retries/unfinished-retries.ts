import type { ErrorCode } from '../../protocol/errors.ts';
import { retryTopicOf } from '../../protocol/names.ts';
import type { PopRequest } from '../../protocol/operations/pops.ts';
import type { BrokerContext } from '../context.ts';
import { reachedIn } from '../jobs/job-state.ts';
import type { BrokerStateMachine } from '../state/state-machine.ts';
import { type QueueState, queueKey } from '../topics/state/topics.ts';
import type { RetryCounts } from './retry-counts.ts';

/** A warning waits for a recount this many times, a second each. */
const MAX_COUNT_WAITS = 60;

/** The retries of a stream that are due, and neither committed nor sent back again. */
export interface DueRetries {
  readonly queue: QueueState;
  /** None lies before this offset. */
  readonly from: number;
  readonly messages: number;
}

/** @returns null if the group has no queue of retries */
export function dueRetriesOf(state: BrokerStateMachine, group: string): DueRetries | null {
  const queue = state.topics.named(retryTopicOf(group))?.queues[0];
  if (queue === undefined) return null;

  const from = Math.min(queue.nextOffset, reachedIn(state, group, queue));
  const sentBack = state.retries.countSentBack(group, queueKey(queue.topic.id, queue.queueId), from, queue.nextOffset);
  return { queue, from, messages: queue.nextOffset - from - sentBack };
}

/**
 * Workers never read the queue of a stream's retries, so they may take a group over only when those are done.
 *
 * A group in the pop table has had jobs since its last member. If it has retries, its workers have taken it over under
 * an earlier release. They go on, because an upgrade must not stop them.
 * @returns null if the group may pop
 */
export function takeoverRefusal(
  state: BrokerStateMachine,
  counts: RetryCounts,
  { group, topic }: PopRequest,
): { readonly code: ErrorCode; readonly text: string } | null {
  if (state.pop.queuesOf(group) !== undefined) return null;
  const due = dueRetriesOf(state, group);
  if (due === null || topic === due.queue.topic.name) return null;

  const waiting = counts.of(group);
  if (waiting === null)
    return { code: 'NOT_READY', text: `the retries of consumer group ${group} are being counted; try again` };
  if (waiting + due.messages === 0) return null;

  const sentences = [
    `consumer group ${group} has retries from its stream consumers in broker group ${state.brokerName} (${waiting} waiting, ${due.messages} due), and workers cannot run them`,
    `Stop the workers, and run a stream consumer until \`ledgermq group lag ${group}\` shows none`,
    `${howToGiveUp(group)}, or delete the group with its offsets`,
  ];
  return { code: 'GROUP_MODE_CONFLICT', text: sentences.join('. ') };
}

/**
 * Broadcasting members never read the retries either. They are admitted all the same, because released brokers admit
 * them.
 */
export async function warnOfStrandedRetries(context: BrokerContext, counts: RetryCounts, group: string): Promise<void> {
  const { leadership, metrics, observations, state } = context;
  for (let waits = 0; waits < MAX_COUNT_WAITS && leadership.ready && counts.of(group) === null; waits++)
    await counts.whenCounted(() => undefined, group);
  if (!leadership.ready) return;

  const retries = (counts.of(group) ?? 0) + (dueRetriesOf(state, group)?.messages ?? 0);
  if (retries === 0 || observations.warned.add(`retries ${group}`, null) > 1) return;
  const remedy = `stop the members, and run a consumer without broadcasting until \`ledgermq group lag ${group}\` shows no lag and no retries`;
  metrics.event('broadcasting strands retries', { group, retries, remedy: `${remedy}. ${howToGiveUp(group)}` });
}

const howToGiveUp = (group: string): string =>
  `To give them up, run \`ledgermq group skip ${group} --topic ${retryTopicOf(group)}\` when they are due`;
