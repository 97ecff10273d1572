import type { BrokerContext } from '../context.ts';
import type { ConsumerRegistry } from '../pop/consumer-registry.ts';

/** The names of the consumers that would begin again at the first message if their group lost its offsets. @param topic default: any */
export type PresentWorkers = (group: string, topic?: string) => string[];

/**
 * An idle worker holds nothing in the replicated state, so only the leader knows of it. A program that calls pop() itself counts only
 * while it waits for messages: it may never ask again.
 */
export function presentWorkers({ clock }: BrokerContext, registry: ConsumerRegistry): PresentWorkers {
  return (group, topic) => {
    const nowMs = clock.monotonicMs();
    return registry
      .of(group)
      .filter(({ topics }) => (topic === undefined ? topics.size > 0 : topics.has(topic)))
      .filter(({ kind, hasPoppedAgain, poppedMs, waitMs }) => kind === 'handler' || (hasPoppedAgain && nowMs < poppedMs + waitMs))
      .map(({ name }) => name);
  };
}
