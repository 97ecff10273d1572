/**
 * Removes a deleted topic from the tables that have a value for each consumer group and queue, such as the pop table.
 * The keys of their maps come from queueKey(). A small table is changed in place by the entry that deletes the topic.
 * For a large one, that would take too long for one turn. So a copy without the topic is built in steps before the
 * entry (StateTable.prepareDrop()), and the entry only swaps the tables.
 */
import type { Budget, Task } from '../../../../base/task.ts';
import { queueKey, type TopicState, topicIdOf } from './topics.ts';

/** The entry that deletes a topic makes at most this many lookups in a table. For more, a copy is prepared. */
const MAX_LOOKS_BY_ENTRY = 2_000;

/** By consumer group, then by queue key. No group has an empty map. */
type ByGroup<T> = Map<string, Map<number, T>>;

/** A table as the deletion of a topic leaves it. */
export interface WithoutTopic<T> {
  readonly byGroup: ByGroup<T>;
  /** Number of removed values. */
  readonly queues: number;
  /** Sum of the sizes of the removed values, by the caller's `sizeOf`. */
  readonly size: number;
}

/**
 * Removes a topic's queues from a map by queue key. Walks the map or the queues, whichever is smaller.
 * @param removed called with each value that is removed
 */
export function removeTopic<T>(byQueue: Map<number, T>, { id, queues }: TopicState, removed: (value: T) => void): void {
  const remove = (value: T | undefined, key: number): void => {
    if (value === undefined || topicIdOf(key) !== id) return;
    byQueue.delete(key);
    removed(value);
  };
  if (byQueue.size <= queues.length) byQueue.forEach(remove);
  else
    for (let queueId = 0; queueId < queues.length; queueId++)
      remove(byQueue.get(queueKey(id, queueId)), queueKey(id, queueId));
}

/** Removes a topic's queues from the table itself, in one step. */
export function removeTopicOfGroups<T>(
  byGroup: ByGroup<T>,
  topic: TopicState,
  sizeOf: (value: T) => number,
): WithoutTopic<T> {
  const left = { byGroup, queues: 0, size: 0 };
  const count = (value: T): void => {
    left.queues++;
    left.size += sizeOf(value);
  };
  for (const [group, byQueue] of byGroup) {
    removeTopic(byQueue, topic, count);
    if (byQueue.size === 0) byGroup.delete(group);
  }
  return left;
}

/**
 * Gives the result of removeTopicOfGroups() as a copy. Groups that have none of the topic's queues share their maps
 * with the original.
 * @returns null if removeTopicOfGroups() is quick
 */
export function* copyWithoutTopic<T>(
  before: ByGroup<T>,
  topic: TopicState,
  sizeOf: (value: T) => number,
  budget: Budget,
): Task<WithoutTopic<T> | null> {
  let looks = 0;
  for (const { size } of before.values()) {
    looks += Math.min(size, topic.queues.length);
    if (budget.shouldYield(1)) yield;
  }
  if (looks <= MAX_LOOKS_BY_ENTRY) return null;
  const left = { byGroup: new Map<string, Map<number, T>>(), queues: 0, size: 0 };
  for (const [group, byQueue] of before) {
    let dropped = 0;
    for (const [key, value] of byQueue) {
      if (budget.shouldYield(1)) yield;
      if (topicIdOf(key) !== topic.id) continue;
      dropped++;
      left.size += sizeOf(value);
    }
    left.queues += dropped;
    if (dropped < byQueue.size)
      left.byGroup.set(group, dropped === 0 ? byQueue : yield* ofOtherTopics(byQueue, topic.id, budget));
    if (budget.shouldYield(1)) yield;
  }
  return left;
}

function* ofOtherTopics<T>(byQueue: Map<number, T>, topicId: number, budget: Budget): Task<Map<number, T>> {
  const kept = new Map<number, T>();
  for (const [key, value] of byQueue) {
    if (topicIdOf(key) !== topicId) kept.set(key, value);
    if (budget.shouldYield(1)) yield;
  }
  return kept;
}
