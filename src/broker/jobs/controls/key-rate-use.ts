import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { LimitShare } from './state/limit-share.ts';

/**
 * How long past deliveries may still count towards the rates of their keys. In another queue, a key would get a second
 * allowance.
 */
export function keyRatesUsedForMs({ replica, state }: BrokerContext, group: string, topic: TopicState): number {
  const perKey = state.controls.keyLimit(group, topic);
  if (perKey === undefined || perKey.messages === 0) return 0;

  const logTimeMs = replica.logTimeMs();
  const lastMs = Math.max(
    ...topic.queues.map(({ queueId }) => state.pop.queue(group, topic.id, queueId)?.lastDeliveryBy(logTimeMs) ?? 0),
  );
  return LimitShare.exhausted({ ...perKey, topic: topic.name, part: 0, parts: 1 }, lastMs).emptyInMs(logTimeMs);
}
