import type { AssignableQueue, Strategy } from './types.ts';
import { NOBODY, ownersOf } from './types.ts';

/**
 * Every member names the queues that it wants. If two members want the same queue, RocketMQ gives it to both; here,
 * only the one that is first by name gets it. A queue that no member wants is not consumed, which its lag shows.
 */
export const byConfig: Strategy = (members) => {
  /** The first member that wants a queue: by topic, broker group and queue id. */
  const wanted = new Map<string, Map<string, Map<number, number>>>();
  members.forEach((member, at) => {
    for (const [topic, brokerName, queueId] of member.queues) {
      const byQueue = within(within(wanted, topic), brokerName);
      byQueue.getOrInsert(queueId, at);
    }
  });
  return (topic, queues, budget) => {
    const byBroker = wanted.get(topic);
    return ownersOf(queues.length, budget, (at) => {
      const { brokerName, queueId } = queues[at] as AssignableQueue;
      return byBroker?.get(brokerName)?.get(queueId) ?? NOBODY;
    });
  };
};

function within<K, V>(maps: Map<string, Map<K, V>>, name: string): Map<K, V> {
  return maps.getOrInsertComputed(name, () => new Map());
}
