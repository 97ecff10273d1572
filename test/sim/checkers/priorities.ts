/** A message at its place. Its queue is its priority. */
export interface Ranked {
  readonly brokerName: string;
  readonly queueId: number;
  readonly offset: number;
}

const keyOf = ({ brokerName, queueId, offset }: Ranked): string => `${brokerName}/${queueId}@${offset}`;

/**
 * Checks that no pop passes over a higher priority that was visible and free, for a group with one consumer that asks
 * for one thing at a time. A message is certainly free if it was stored or returned before the pop began. A request
 * without an answer may have taken any message, so nothing is certain about those whose send began before it ended.
 *
 * A message that was passed over counts only when it comes later: retention may have deleted it. Times are any numbers
 * that grow.
 */
export class PriorityOrder<Note> {
  readonly #free = new Map<string, { readonly message: Ranked; readonly since: number }>();
  readonly #delivered = new Set<string>();
  readonly #passedOver = new Map<string, Note>();
  #doubtedAt = Number.NEGATIVE_INFINITY;

  stored(message: Ranked, sentAt: number, now: number): void {
    if (sentAt > this.#doubtedAt && !this.has(message)) this.returned(message, now);
  }

  returned(message: Ranked, now: number): void {
    this.#free.set(keyOf(message), { message, since: now });
  }

  /** A request of the consumer has failed. */
  doubt(now: number): void {
    this.#doubtedAt = now;
    this.#free.clear();
  }

  has(message: Ranked): boolean {
    return this.#delivered.has(keyOf(message));
  }

  /**
   * @param note describes this pop
   * @returns the fault, if an earlier pop has passed over the message
   */
  delivered(message: Ranked, askedAt: number, note: Note): { readonly text: string; readonly note: Note } | null {
    const key = keyOf(message);
    const earlier = this.#passedOver.get(key);
    this.#delivered.add(key);
    this.#free.delete(key);
    this.#passedOver.delete(key);
    for (const [other, { message: higher, since }] of this.#free) {
      if (higher.brokerName !== message.brokerName || higher.queueId <= message.queueId || since >= askedAt) continue;
      this.#free.delete(other);
      this.#passedOver.set(other, note);
    }
    return earlier === undefined ? null : { text: `${key} was free when a pop got a lower priority`, note: earlier };
  }
}
