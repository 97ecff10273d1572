/* Notes how attempts end, for the health of their queue. */

import type { PopChangeRequest } from '../../../protocol/operations/pops.ts';
import type { BrokerContext } from '../../context.ts';
import type { Checkpoint } from '../../pop/checkpoints.ts';
import type { KnownConsumer } from '../../pop/consumer-registry.ts';
import type { Attempts } from './attempts.ts';

const attemptsOf = ({ observations, state }: BrokerContext, group: string, topicId: number): Attempts =>
  observations.attempts.of(state.groups.named(group), state.topics.withId(topicId));

export function noteFinished(
  context: BrokerContext,
  group: string,
  topicId: number,
  count: number,
  worker: KnownConsumer | undefined,
): void {
  attemptsOf(context, group, topicId).finish(count);
  if (worker !== undefined) worker.failures.length = 0;
}

export function noteFailed(
  context: BrokerContext,
  group: string,
  topicId: number,
  checkpoint: Checkpoint,
  worker: KnownConsumer | undefined,
): void {
  const attempts = attemptsOf(context, group, topicId);
  attempts.failed++;
  if (checkpoint.attempts > 0) return;
  for (const streak of [attempts.failures, worker?.failures]) streak?.add(1, context.clock.monotonicMs());
}

/** @param id of the checkpoint that the returned jobs have now */
export function noteReturned(context: BrokerContext, request: PopChangeRequest, id: number): void {
  const { clock, observations, state } = context;
  const { group, topic, queueId, count = 1, invisibleMs, isWaiting = false } = request;
  const topicId = state.topics.named(topic)?.id ?? 0;
  const attempts = attemptsOf(context, group, topicId);
  const checkpoint = state.pop.queue(group, topicId, queueId)?.checkpoints.get(id);
  attempts.returned += count;
  if (isWaiting && checkpoint?.isSleeping === false) observations.attempts.dependent.add(checkpoint);
  if (!isWaiting && invisibleMs > 0) attempts.postponements.add(count, clock.monotonicMs());
}

export function noteHandlerError(context: BrokerContext, group: string, topic: string, reason: string): void {
  if (!reason.startsWith('LedgerError: UNKNOWN_TAG')) return;
  attemptsOf(context, group, context.state.topics.named(topic)?.id ?? 0).unknownTagMs = context.clock.monotonicMs();
}
