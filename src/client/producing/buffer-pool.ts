/** Up to this size, a buffer is cut from Node's shared memory. Thousands of tiny batches may wait during an outage. */
const TINY_BYTES = 2 * 1024;
/** Sizes of pooled buffers. Larger frames are rare and are not pooled. */
const SMALLEST_BYTES = 8 * 1024;
const LARGEST_BYTES = 1024 * 1024;
/** Maximum size of all idle buffers; further ones are left to the garbage collector. */
const MAX_IDLE_BYTES = 16 * 1024 * 1024;

/**
 * Reuses the memory of batches and frames after their answers have arrived. Each buffer is allocated outside of the
 * heap, and V8 reacts to such allocations with collections of the whole heap: at 200 MB/s four per second, which took a
 * tenth of the producer's time.
 */
export class BufferPool {
  /** Idle buffers by size class i; each has SMALLEST_BYTES · 2^i bytes. */
  readonly #idle: Buffer[][] = [];
  #idleBytes = 0;

  get idleBytes(): number {
    return this.#idleBytes;
  }

  /** @returns a buffer of at least `sizeBytes` bytes with arbitrary content */
  take(sizeBytes: number): Buffer {
    if (sizeBytes <= TINY_BYTES) return Buffer.allocUnsafe(sizeBytes);
    if (sizeBytes > LARGEST_BYTES) return Buffer.allocUnsafeSlow(sizeBytes);
    const size = classOf(sizeBytes);
    const buffer = this.#idle[size]?.pop();
    if (buffer === undefined) return Buffer.allocUnsafeSlow(SMALLEST_BYTES << size);
    this.#idleBytes -= buffer.length;
    return buffer;
  }

  /** @param buffer a whole buffer from take(). Nothing may read it any more, including sockets. */
  give(buffer: Buffer): void {
    const isPooled = buffer.length >= SMALLEST_BYTES && buffer.length <= LARGEST_BYTES;
    if (!isPooled || this.#idleBytes + buffer.length > MAX_IDLE_BYTES) return;
    const size = classOf(buffer.length);
    let idle = this.#idle[size];
    if (idle === undefined) {
      idle = [];
      this.#idle[size] = idle;
    }
    idle.push(buffer);
    this.#idleBytes += buffer.length;
  }
}

/** The smallest i for which SMALLEST_BYTES · 2^i holds `sizeBytes`. */
function classOf(sizeBytes: number): number {
  return sizeBytes <= SMALLEST_BYTES ? 0 : 32 - Math.clz32(Math.ceil(sizeBytes / SMALLEST_BYTES) - 1);
}
