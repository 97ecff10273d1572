/*
 * Counts how attempts end, for the health of their job queue or stream (`attempts.ts`). The leader's services call
 * these functions when they acknowledge, fail, return or skip messages. "Note" is only a verb here.
 */

import { codeInText } from '../../../protocol/errors.ts';
import type { PopChangeRequest } from '../../../protocol/operations/pops.ts';
import type { BrokerContext } from '../../context.ts';
import type { DeliveryReference } from '../../sending/references/state/delivery.ts';
import type { KnownConsumer } from '../pop/consumers/consumer-registry.ts';
import type { Checkpoint } from '../pop/state/checkpoints.ts';
import { type Attempts, jobKeyOf } from './attempts.ts';

const attemptsOf = ({ observations, state }: BrokerContext, group: string, topicId: number): Attempts =>
  observations.attempts.of(state.groups.named(group), state.topics.withId(topicId));

export function noteFinished(
  context: BrokerContext,
  group: string,
  topicId: number,
  count: number,
  worker: KnownConsumer | undefined,
): void {
  const attempts = attemptsOf(context, group, topicId);
  attempts.finish(attempts.settle(count));
  if (worker !== undefined) worker.failures.length = 0;
}

export function noteFailed(
  context: BrokerContext,
  group: string,
  topicId: number,
  checkpoint: Checkpoint,
  worker: KnownConsumer | undefined,
): void {
  const nowMs = context.clock.monotonicMs();
  attemptsOf(context, group, topicId).fail(1, checkpoint.attempts === 0, nowMs);
  if (checkpoint.attempts === 0) worker?.failures.add(1, nowMs);
}

/**
 * A stream has sent failed messages back.
 * @param topicId where the stream has read the messages: in their own topic, or among its retries
 */
export function noteSentBack(
  context: BrokerContext,
  group: string,
  topicId: number,
  { originTopicId, count }: DeliveryReference,
): void {
  attemptsOf(context, group, originTopicId).fail(count, topicId === originTopicId, context.clock.monotonicMs());
  notePassedOver(context, group, topicId, count);
}

/** The group will acknowledge or commit these messages without handling them, so they must not count as finished. */
export function notePassedOver(context: BrokerContext, group: string, topicId: number, count: number): void {
  if (count > 0) attemptsOf(context, group, topicId).passedOver += count;
}

/** Every path to a dead letter ends here. */
export function noteDead(context: BrokerContext, group: string, topicId: number, count: number): void {
  const { metrics, observations, state } = context;
  attemptsOf(context, group, topicId).died += count;
  observations.deaths.add(group, group);
  metrics.deadLetters(group, state.topics.withId(topicId)?.name ?? '', count);
}

export function noteExpired(context: BrokerContext, group: string, topicId: number, count: number): void {
  const attempts = attemptsOf(context, group, topicId);
  attempts.expired += count;
  attempts.expiredMs = context.clock.monotonicMs();
}

export function noteProgress(context: BrokerContext, group: string, topicId: number, msgId: string): void {
  const { awaited } = context.observations.attempts;
  const key = jobKeyOf(group, msgId);
  const nowMs = context.clock.monotonicMs();
  attemptsOf(context, group, topicId).progressMs = nowMs;
  if (awaited.has(key)) awaited.set(key, nowMs);
}

type Returned = Pick<PopChangeRequest, 'group' | 'topic' | 'queueId' | 'count' | 'invisibleMs' | 'isWaiting'>;

/**
 * A worker has returned jobs without a failure: postponed, waiting for other jobs (`isWaiting`), or simply unused.
 * @param id of the checkpoint that several returned jobs have now
 */
export function noteReturned(context: BrokerContext, request: Returned, id?: number): void {
  const { clock, observations, state } = context;
  const { group, topic, queueId, count = 1, invisibleMs, isWaiting = false } = request;
  const topicId = state.topics.named(topic)?.id ?? 0;
  const attempts = attemptsOf(context, group, topicId);
  const checkpoint = id === undefined ? undefined : state.pop.queue(group, topicId, queueId)?.checkpoints.get(id);
  attempts.returned += count;
  if (isWaiting && checkpoint?.isSleeping === false) observations.attempts.dependent.add(checkpoint);
  if (!isWaiting && invisibleMs > 0) attempts.postponements.add(count, clock.monotonicMs());
}

export function noteHandlerError(context: BrokerContext, group: string, topic: string, reason: string): void {
  if (codeInText(reason) !== 'UNKNOWN_TAG') return;
  attemptsOf(context, group, context.state.topics.named(topic)?.id ?? 0).unknownTagMs = context.clock.monotonicMs();
}
