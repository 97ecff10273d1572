import type { PopTable } from '../state/pop-table.ts';
import type { KnownConsumer } from './consumer-registry.ts';

/**
 * A push consumer of a fair group gets more messages of a topic only while it has fewer than these. That is three times
 * the handlers that RocketMQ's clients have by default.
 */
export const FAIR_CACHE_MESSAGES = 64;

/** The messages of one queue in an answer. */
interface Given {
  readonly group: string;
  readonly topicId: number;
  readonly queueId: number;
  readonly checkpoint: number;
}

/**
 * Counts the unfinished messages of RocketMQ's push consumers in fair groups, so that their pops can be held back. Such
 * a client fetches until its cache has 1,024 messages, and handles them in order of arrival. The key whose turn is next
 * would wait behind them all. Only the leader can count them, because the client may acknowledge through any gateway.
 */
export class PushCaches {
  readonly #state: Pick<PopTable, 'queue'>;
  /** The deliveries that each consumer may still have, by topic id. */
  readonly #given = new WeakMap<KnownConsumer, Map<number, Set<Given>>>();

  constructor(state: Pick<PopTable, 'queue'>) {
    this.#state = state;
  }

  /** Records an answer in a fair group. */
  delivered(consumer: KnownConsumer, answer: readonly Given[]): void {
    if (consumer.kind !== 'push' || consumer.isHttp) return;
    const byTopic = this.#given.get(consumer) ?? new Map<number, Set<Given>>();
    this.#given.set(consumer, byTopic);
    for (const given of answer) byTopic.set(given.topicId, (byTopic.get(given.topicId) ?? new Set<Given>()).add(given));
  }

  /**
   * Whether the consumer must finish some messages before it gets more. Also forgets the deliveries that have ended.
   */
  isFull(consumer: KnownConsumer, topicId: number, logTimeMs: number): boolean {
    const all = this.#given.get(consumer)?.get(topicId);
    if (all === undefined) return false;
    let messages = 0;
    for (const given of all) {
      const checkpoint = this.#state.queue(given.group, topicId, given.queueId)?.checkpoints.get(given.checkpoint);
      if (checkpoint?.isHeld === true && checkpoint.invisibleUntilMs > logTimeMs) messages += checkpoint.left;
      else all.delete(given);
    }
    return messages >= FAIR_CACHE_MESSAGES;
  }
}
