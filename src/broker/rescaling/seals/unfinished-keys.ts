import { type QueueState, queueKey, type TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { Key } from '../../jobs/pop/by-key/key.ts';
import { KeyIndex } from '../../jobs/pop/by-key/key-index.ts';
import { filterOf, type KeyFilter, MAX_FILTER_KEYS } from './state/key-filter.ts';
import { consumes, type Seal } from './state/seals.ts';

type State = BrokerContext['state'];

/** The queues in which a consumer group has unfinished messages before the seal. */
export function unfinishedQueues({ groups }: State, topic: TopicState, { ends }: Seal, name: string): QueueState[] {
  const group = groups.named(name);
  if (group === undefined || !consumes(group, topic)) return [];
  return topic.queues.filter((queue) => {
    const from = Math.max(queue.minOffset, group.offsets.get(queueKey(topic.id, queue.queueId)) ?? 0);
    return queue.gaps.skip(from) < (ends[queue.queueId] ?? 0);
  });
}

/**
 * The ordering keys for which a consumer group still has unfinished messages before the seal in these queues, such as a
 * retry that waits for an hour. They only become fewer, so an outdated filter is safe to use.
 *
 * In a group without an order, a job that waits for other jobs does not count: one of those may have its key and lie
 * behind the seal, and both would wait for ever. When that job starts, its key can exceed a limit until the next
 * filter.
 * @returns null if the keys are too many, or not all known. Leaders read keys only for order by key and for fairness
 */
export function unfinishedKeysIn(
  { observations, state: { pop } }: BrokerContext,
  queues: readonly QueueState[],
  { ends }: Seal,
  group: string,
): KeyFilter | null {
  const hashes: number[] = [];
  for (const { topic, queueId, gaps } of queues) {
    const end = ends[queueId] ?? 0;
    const popped = pop.queue(group, topic.id, queueId);
    const index = KeyIndex.of(popped);
    if (popped === undefined || index?.knowsStarted !== true || (index.unread(1)[0] ?? gaps.skip(popped.cursor)) < end)
      return null;

    const counts = (offset: number): boolean => {
      const checkpoint = popped.checkpointWith(offset);
      return !(checkpoint && (checkpoint.isSleeping || observations.attempts.dependent.has(checkpoint)));
    };
    const isUnfinished = ({ first, fifo, started }: Key): boolean =>
      first < end &&
      (index.rule.isOrdered || fifo.head < end || started.all.some((offset) => offset < end && counts(offset)));
    for (const [hash, key] of index.keys) if (isUnfinished(key) && hashes.push(hash) > MAX_FILTER_KEYS) return null;
  }
  return filterOf(hashes);
}
