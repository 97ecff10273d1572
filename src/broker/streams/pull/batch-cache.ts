import type { Clock } from '../../../io/clock.ts';

export const BATCH_CACHE_BYTES = 32 * 1024 * 1024;
/** A batch that no read has used for this time gives way to any other. */
export const IDLE_MS = 2_000;

interface Cached {
  readonly entry: Uint8Array;
  usedMs: number;
}

/**
 * Large batches from the files, of which pops have taken only a part. A batch has one checksum, so each job of a bulk
 * would otherwise cost the read of the whole bulk.
 *
 * Workers visit their queues in rotation. If a full cache dropped its oldest batch for each new one, every batch would
 * be gone just before its next use. So a batch that is in use stays, and the new one is not cached. Only a batch of
 * more than twice the new one's size gives way, so that a few huge batches cannot shut out all others.
 */
export class BatchCache {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** By log position. */
  readonly #batches = new Map<number, Cached>();
  #sizeBytes = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  find(position: number): Uint8Array | null {
    const cached = this.#batches.get(position);
    if (cached === undefined) return null;

    cached.usedMs = this.#clock.monotonicMs();
    return cached.entry;
  }

  /** Copies the entry if there is room. @param entry committed and verified */
  offer(position: number, entry: Uint8Array): void {
    if (this.#batches.has(position)) return;

    const nowMs = this.#clock.monotonicMs();
    const fits = (): boolean => this.#sizeBytes + entry.length <= BATCH_CACHE_BYTES;
    for (const [other, cached] of this.#batches) {
      if (fits()) break;
      const givesWay = nowMs - cached.usedMs >= IDLE_MS || cached.entry.length > 2 * entry.length;
      if (givesWay) this.drop(other);
    }
    if (!fits()) return;

    this.#batches.set(position, { entry: new Uint8Array(entry), usedMs: nowMs });
    this.#sizeBytes += entry.length;
  }

  /** The reader also calls this when a read has reached the last message of the batch. */
  drop(position: number): void {
    this.#sizeBytes -= this.#batches.get(position)?.entry.length ?? 0;
    this.#batches.delete(position);
  }
}
