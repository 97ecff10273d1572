import type { DeliveryReference } from '../../references/state/delivery.ts';

/** Numbers of messages, by the id of the topic to which they were first sent. */
export type ByOrigin = ReadonlyMap<number, number>;

export const NO_RETRIES: ByOrigin = new Map();

/**
 * Counts the retries of streams that wait for their timers, as apply adds and ends them, so that a group's status needs
 * no read. It is no part of the state. So after a restore it has only the changes since then, until the leader has
 * added the earlier timers (`../../../streams/retries/retry-counts.ts`).
 */
export class RetryTally {
  /** False from a restore until the leader has counted the earlier timers. */
  isComplete: boolean;
  readonly #byRetryTopic = new Map<number, Map<number, number>>();

  constructor({ isComplete }: { readonly isComplete: boolean }) {
    this.isComplete = isComplete;
  }

  of(retryTopicId: number): ByOrigin {
    return this.#byRetryTopic.get(retryTopicId) ?? NO_RETRIES;
  }

  add(reference: DeliveryReference): void {
    this.#change(reference, reference.count);
  }

  remove(reference: DeliveryReference): void {
    this.#change(reference, -reference.count);
  }

  #change({ attempts, topicId, originTopicId }: DeliveryReference, messages: number): void {
    if (attempts === 0) return;

    const byOrigin = this.#byRetryTopic.get(topicId) ?? new Map<number, number>();
    const sum = (byOrigin.get(originTopicId) ?? 0) + messages;
    if (sum === 0) byOrigin.delete(originTopicId);
    else byOrigin.set(originTopicId, sum);

    if (byOrigin.size === 0) this.#byRetryTopic.delete(topicId);
    else this.#byRetryTopic.set(topicId, byOrigin);
  }
}
