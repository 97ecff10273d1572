/**
 * Limit for waiting rumors. Above it, the one that was sent longest ago is dropped; anti-entropy repairs the loss.
 */
const MAX_RUMORS = 4_096;
/**
 * A rumor is sent this number times log2 of the members: 15 times among 30, of which 12 arrive when a fifth is lost.
 */
const RETRANSMIT_FACTOR = 3;
/** A datagram counts as full after this many rumors that did not fit into the remaining space. */
const MAX_MISSES = 3;

interface Rumor {
  readonly kind: number;
  readonly bytes: Uint8Array;
  /** Only travels on datagrams that are sent anyway. */
  readonly lazy: boolean;
  sent: number;
}

/** How often each broker sends a rumor. */
export function retransmitLimit(members: number): number {
  return RETRANSMIT_FACTOR * Math.max(1, Math.ceil(Math.log2(members + 1)));
}

/**
 * Recent changes that are added to every datagram until each was sent often enough. New ones go first, then those sent
 * least recently.
 */
export class Rumors {
  readonly #fresh = new Map<string, Rumor>();
  /** Rumors that were sent at least once, in the order of their last sending. */
  readonly #sent = new Map<string, Rumor>();
  #eager = 0;
  dropped = 0;

  get size(): number {
    return this.#fresh.size + this.#sent.size;
  }

  /** Whether any rumor justifies a datagram of its own. */
  get urgent(): boolean {
    return this.#eager > 0;
  }

  /** Replaces the rumor with the same key. */
  add(key: string, kind: number, bytes: Uint8Array, lazy: boolean): void {
    this.delete(key);
    if (this.size >= MAX_RUMORS) this.#dropOne();

    this.#fresh.set(key, { kind, bytes, lazy, sent: 0 });
    if (!lazy) this.#eager++;
  }

  delete(key: string): void {
    const rumor = this.#fresh.get(key) ?? this.#sent.get(key);
    if (rumor === undefined) return;

    this.#fresh.delete(key);
    this.#sent.delete(key);
    if (!rumor.lazy) this.#eager--;
  }

  clear(): void {
    this.#fresh.clear();
    this.#sent.clear();
    this.#eager = 0;
  }

  /**
   * Adds rumors to a datagram that is sent to `targets` brokers.
   * @param limit a rumor is removed once it was sent to this many brokers
   * @param put adds one rumor to the datagram. @returns false if it does not fit
   */
  fill(targets: number, limit: number, put: (kind: number, bytes: Uint8Array) => boolean): void {
    // Rumors that are sent now move to the end of #sent. The second pass covers only those that were there before.
    const sent = this.#sent.size;
    this.#pass(this.#fresh, this.#fresh.size, targets, limit, put);
    this.#pass(this.#sent, sent, targets, limit, put);
  }

  #pass(
    from: Map<string, Rumor>,
    count: number,
    targets: number,
    limit: number,
    put: (kind: number, bytes: Uint8Array) => boolean,
  ): void {
    let left = count;
    let misses = 0;
    for (const [key, rumor] of from) {
      if (left === 0 || misses === MAX_MISSES) return;
      left--;

      const fits = put(rumor.kind, rumor.bytes);
      if (!fits) {
        misses++;
        continue;
      }

      from.delete(key);
      rumor.sent += targets;
      if (rumor.sent < limit) this.#sent.set(key, rumor);
      else if (!rumor.lazy) this.#eager--;
    }
  }

  #dropOne(): void {
    const key = (this.#sent.keys().next().value ?? this.#fresh.keys().next().value) as string;
    this.delete(key);
    this.dropped++;
  }
}
