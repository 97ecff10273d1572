/** Smaller buffers are cheaper to allocate than to reuse. */
const SMALLEST_KEPT_BYTES = 64 * 1024;
/** Free buffers for all simulated machines of this process, by size. */
const free = new Map<number, Uint8Array[]>();

/**
 * Buffers that a simulated process allocates for its disk. They are reused after the process has ended: a seed starts
 * dozens of processes, and V8 collects the whole heap for each 64 MiB allocated outside of it, which took a third of a
 * run's time.
 */
export class LentMemory {
  #lent: Uint8Array[] = [];

  /** @returns a zeroed buffer */
  lend(sizeBytes: number): Uint8Array {
    if (sizeBytes < SMALLEST_KEPT_BYTES) return new Uint8Array(sizeBytes);
    const bytes = free.get(sizeBytes)?.pop()?.fill(0) ?? new Uint8Array(sizeBytes);
    this.#lent.push(bytes);
    return bytes;
  }

  /** Frees all buffers for reuse. The process must not use them any more. */
  takeBack(): void {
    for (const bytes of this.#lent) {
      const kept = free.get(bytes.length);
      if (kept === undefined) free.set(bytes.length, [bytes]);
      else kept.push(bytes);
    }
    this.#lent = [];
  }
}
