import type { BrokerContext } from '../context.ts';
import type { ConsumerRegistry } from './pop/consumers/consumer-registry.ts';

/**
 * The names of the consumers that would begin again at the first message if their group lost its offsets.
 * @param topic default: any
 */
export type PresentWorkers = (group: string, topic?: string) => string[];

/**
 * An idle worker holds nothing in the replicated state, so only the leader knows of it. A program that calls pop()
 * itself counts only while it waits for messages: it may never ask again.
 */
export function presentWorkers({ clock, state }: BrokerContext, registry: ConsumerRegistry): PresentWorkers {
  return (group, topic) => {
    const nowMs = clock.monotonicMs();
    // A worker does not announce its end to a broker group that its topic has left.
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
