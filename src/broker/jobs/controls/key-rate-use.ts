import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { LimitShare } from './state/limit-share.ts';

/**
 * The time until past deliveries of a group no longer count towards the rate limit of any ordering key; 0 if the keys
 * have no common rate limit.
 *
 * The rate of a key is counted in the key's queue. A key that moves to another queue or broker group begins there with
 * a full allowance, and could exceed its rate. So seals and loans make the new queue wait for this time.
 *
 * The answer is an upper bound: it assumes that some key used its whole allowance at the group's last delivery.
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
