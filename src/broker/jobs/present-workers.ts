import type { BrokerContext } from '../context.ts';
import type { ConsumerRegistry } from './pop/consumers/consumer-registry.ts';

/**
 * Returns the names of the pop consumers that a group has now. The leader refuses to delete a group, or its offsets in
 * a topic, while there are any: their next pop could begin at the first message, and run finished jobs again.
 * @param topic only the consumers of this topic; default: those of any
 */
export type PresentWorkers = (group: string, topic?: string) => string[];

/**
 * An idle worker holds nothing in the replicated state, so only the leader's registry knows of it. A worker (the kind
 * `handler`) counts even while it is silent, as long as it is connected. Any other consumer, such as a program that
 * calls pop() itself, counts only while its pop waits for messages: it may never ask again.
 */
export function presentWorkers({ clock, state }: BrokerContext, registry: ConsumerRegistry): PresentWorkers {
  return (group, topic) => {
    const nowMs = clock.monotonicMs();
    // After a topic has left this broker group, its workers no longer tell this leader when they close. So only topics
    // that still exist here count.
    const isWanted = (name: string): boolean => name === (topic ?? name) && state.topics.named(name) !== undefined;
    return registry
      .withPaused(group)
      .filter(({ topics }) => [...topics].some(isWanted))
      .filter(
        ({ kind, hasPoppedAgain, poppedMs, waitMs }) =>
          kind === 'handler' || (hasPoppedAgain && nowMs < poppedMs + waitMs),
      )
      .map(({ name }) => name);
  };
}
