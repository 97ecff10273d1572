import type { BufferPool } from './buffer-pool.ts';

const SLAB_BYTES = 64 * 1024;
/** A larger body gets a slab of its own, so at most a quarter of a shared one stays unused. */
const MAX_SHARING_BYTES = SLAB_BYTES / 4;

/** A pooled buffer with the copies of consecutive bodies. */
export interface Slab {
  readonly pooled: Buffer;
  /** `pooled.buffer`, whose getter costs as much as the copy of a small body. */
  readonly memory: ArrayBufferLike;
  usedBytes: number;
  unsettled: number;
}

/** A message from its send until its outcome. */
export interface CopiedBody {
  body: Uint8Array;
  /** Where `body` lies; null if it is no copy, or was released. */
  slab: Slab | null;
}

/**
 * Copies the bytes of bodies at the call, because they are encoded in a later turn, and the caller may refill its
 * buffer before that. A slab returns to the pool when all its messages have settled, so a steady sender allocates no
 * memory outside the heap.
 */
export class BodyCopies {
  readonly #pool: BufferPool;
  #shared: Slab | null = null;

  constructor(pool: BufferPool) {
    this.#pool = pool;
  }

  /** Replaces the message's body with a copy, which is valid until release(). */
  take(message: CopiedBody): void {
    const sizeBytes = message.body.length;
    const slab = sizeBytes > MAX_SHARING_BYTES ? this.#newSlab(sizeBytes) : this.#sharedSlab(sizeBytes);
    const copy = new Uint8Array(slab.memory, slab.usedBytes, sizeBytes);
    copy.set(message.body);

    slab.usedBytes += sizeBytes;
    slab.unsettled += 1;
    message.body = copy;
    message.slab = slab;
  }

  /** Nothing reads these bodies any more. Safe to repeat. */
  release(messages: readonly CopiedBody[]): void {
    for (const message of messages) {
      const { slab } = message;
      if (slab === null) continue;

      message.slab = null;
      slab.unsettled -= 1;
      if (slab.unsettled > 0) continue;

      if (slab === this.#shared) this.#shared = null;
      this.#pool.give(slab.pooled);
    }
  }

  #sharedSlab(sizeBytes: number): Slab {
    if (this.#shared === null || this.#shared.usedBytes + sizeBytes > SLAB_BYTES) {
      this.#shared = this.#newSlab(SLAB_BYTES);
    }
    return this.#shared;
  }

  #newSlab(sizeBytes: number): Slab {
    const pooled = this.#pool.take(sizeBytes);
    return { pooled, memory: pooled.buffer, usedBytes: 0, unsettled: 0 };
  }
}
