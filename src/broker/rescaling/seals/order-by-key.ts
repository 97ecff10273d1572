/**
 * With order by queue, a seal holds back all newer jobs. An older job whose `after` names a delayed job of its own topic
 * would then wait for ever, because that part arrives behind the seal. So such a group is served by key until it has
 * passed the seal. Each key keeps its order, and only the stragglers wait.
 *
 * The leader with that job begins. It then knows its stragglers, and the other leaders follow when they hear of them.
 */

import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { Seal } from './state/seals.ts';

export function isServedByKey({ pop, seals }: BrokerContext['state'], group: string, topic: TopicState): boolean {
  // An earlier leader has looked behind the seal. A pop by queue would take those jobs, whatever their keys.
  const hasLookedBehind = ({ ends }: Seal): boolean =>
    topic.queues.some(({ queueId }) => {
      const waiting = pop.queue(group, topic.id, queueId)?.waiting;
      return waiting !== undefined && Number.isFinite(waiting.firstFrom(ends[queueId] ?? 0));
    });
  return seals.of(topic.id).some((seal) => seal.waiting.has(group) && (seal.byKey.has(group) || hasLookedBehind(seal)));
}
