import { queueKey, type TopicState, topicIdOf } from './topics.ts';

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
  else for (let queueId = 0; queueId < queues.length; queueId++) remove(byQueue.get(queueKey(id, queueId)), queueKey(id, queueId));
}
