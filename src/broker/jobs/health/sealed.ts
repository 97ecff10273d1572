import type { Task } from '../../../base/task.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { endAt, type Seal } from '../../rescaling/seals/state/seals.ts';
import { lagCostOf, lagOf } from '../../streams/groups/describe.ts';
import type { GroupState } from '../../streams/groups/state/groups.ts';
import { KeyIndex } from '../pop/by-key/key-index.ts';

/**
 * Counts the messages that wait behind a seal at which their group stops. They wait by intent, so `reading.ts` does not
 * count them as ready. If the group passes the seal key by key, only the keys that must still wait count.
 */
export function* countSealed(
  { scheduler, state }: BrokerContext,
  group: GroupState,
  topic: TopicState,
  seal: Seal,
): Task<number> {
  let count = 0;
  for (const queue of topic.queues) {
    if (state.topics.queue(topic.id, queue.queueId) !== queue) break;
    const popped = state.pop.queue(group.name, topic.id, queue.queueId);
    const index = seal.unfinishedKeys.has(group.name) ? KeyIndex.of(popped) : null;
    if (popped === undefined || index === null)
      count += Math.min(lagOf(group, queue, state), queue.nextOffset - endAt(seal, queue));
    else {
      const barred = index.countBarred();
      // The keys of the jobs beyond the cursor are unknown. These jobs count if most of the waiting ones before it do.
      count += barred + (2 * barred > popped.waiting.size ? queue.nextOffset - popped.cursor : 0);
    }
    if (scheduler.shouldYield(lagCostOf(popped) + (popped?.waiting.size ?? 0))) yield;
  }
  return count;
}
