/**
 * Compares received messages with sent ones, and counts lost, duplicated and reordered (per key) messages.
 * Messages are numbered from 0 over all keys, and the messages of a key must arrive in ascending order.
 */
export class DeliveryCheck {
  readonly #seen: Uint8Array;
  readonly #lastOfKey = new Map<string, number>();
  /** Number of distinct messages received. */
  consumed = 0;
  duplicated = 0;
  /** Received after a later one of the same key. */
  outOfOrder = 0;
  /** Received, but never sent. */
  unknown = 0;

  constructor(messages: number) {
    this.#seen = new Uint8Array(messages);
  }

  received(key: string, number: number): void {
    if (!(Number.isInteger(number) && number >= 0 && number < this.#seen.length)) {
      this.unknown++;
      return;
    }
    if (this.#seen[number] === 1) {
      this.duplicated++;
      return;
    }
    this.#seen[number] = 1;
    this.consumed++;
    if (number < (this.#lastOfKey.get(key) ?? -1)) this.outOfOrder++;
    else this.#lastOfKey.set(key, number);
  }

  /** Number of messages among the first `sent` that were not received. */
  lost(sent: number): number {
    let lost = 0;
    for (let number = 0; number < sent; number++) if (this.#seen[number] === 0) lost++;
    return lost;
  }
}

/**
 * Measures the longest pause between two acknowledgements after startAt(): the time that a failover blocks producers.
 */
export class GapMeter {
  #lastMs: number;
  #from: number | null = null;
  #longestMs = 0;

  constructor(nowMs: number) {
    this.#lastMs = nowMs;
  }

  acknowledged(nowMs: number): void {
    // A pause begins at the previous acknowledgement, even if that came before the kill.
    if (this.#from !== null) this.#longestMs = Math.max(this.#longestMs, nowMs - this.#lastMs);
    this.#lastMs = nowMs;
  }

  startAt(nowMs: number): void {
    this.#from = nowMs;
  }

  /** @param ended false: the current pause up to `nowMs` counts, too */
  longestMs(nowMs: number, ended: boolean): number {
    return ended || this.#from === null ? this.#longestMs : Math.max(this.#longestMs, nowMs - this.#lastMs);
  }
}
