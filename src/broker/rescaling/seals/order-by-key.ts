/**
 * Whether a group with order by queue is served by key for now.
 *
 * With order by queue, a seal keeps back all newer jobs. An older job whose `after` names a delayed job of its own
 * topic would then wait for ever, because that job enters its queue behind the seal. So such a group is served by key
 * until it has passed the seal. Each key keeps its order, and only the keys with unfinished jobs before the seal wait.
 *
 * The leader that has the waiting job switches first. It then reads the keys, and tells the other leaders which are
 * unfinished (`waits.ts`). They switch when they get that leader note.
 */

import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { Seal } from './state/seals.ts';

export function isServedByKey({ pop, seals }: BrokerContext['state'], group: string, topic: TopicState): boolean {
  // An earlier leader has already moved the cursor past the seal, to read keys. A pop by queue would take the jobs that
  // it has passed, whatever their keys, so this leader must go on by key.
  const hasLookedBehind = ({ ends }: Seal): boolean =>
    topic.queues.some(({ queueId }) => {
      const waiting = pop.queue(group, topic.id, queueId)?.waiting;
      return waiting !== undefined && Number.isFinite(waiting.firstFrom(ends[queueId] ?? 0));
    });
  return seals.of(topic.id).some((seal) => seal.waiting.has(group) && (seal.byKey.has(group) || hasLookedBehind(seal)));
}
