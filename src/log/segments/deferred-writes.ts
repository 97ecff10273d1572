import type { Clock, Timer } from '../../io/clock.ts';
import type { Disk } from '../../io/disk.ts';

/** Bytes wait at most this long. Snapshots and derived files wait with them. */
const DELAY_MS = 100;
/** From this size on they are written at once. */
const FLUSH_BYTES = 256 * 1024;
/**
 * The ring must not overwrite a copy that still waits here. A record takes at most twice the size of its copy. So these
 * bytes, one more record, and the unused rest of a lap fit into the ring.
 */
export const MAX_DEFERRED_BYTES = 384 * 1024;

export interface DeferredWritesOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  /** Writes into a segment, durably. */
  write(bytes: Uint8Array, position: number): Promise<void>;
  onError(error: Error): void;
}

/** The end of the log that is durable in the ring but not yet in its segment: one range, written in large steps. */
export class DeferredWrites {
  readonly #options: DeferredWritesOptions;
  #buffer: Uint8Array | null = null;
  #position = 0;
  #sizeBytes = 0;
  #timer: Timer | null = null;
  #writing: Promise<void> | null = null;
  #isStopped = false;

  constructor(options: DeferredWritesOptions) {
    this.#options = options;
  }

  /** Start of the bytes that wait; infinite if there are none. */
  get position(): number {
    return this.#sizeBytes === 0 ? Number.POSITIVE_INFINITY : this.#position;
  }

  /** Whether add() can take the range, now or later. */
  fits(position: number, sizeBytes: number): boolean {
    const isAdjacent = this.#sizeBytes === 0 || position === this.#position + this.#sizeBytes;
    return isAdjacent && this.#sizeBytes + sizeBytes <= MAX_DEFERRED_BYTES;
  }

  /** Copies the bytes. */
  add(bytes: Uint8Array, position: number): void {
    this.#buffer ??= this.#options.disk.allocateAligned(MAX_DEFERRED_BYTES);
    if (this.#sizeBytes === 0) this.#position = position;

    this.#buffer.set(bytes, this.#sizeBytes);
    this.#sizeBytes += bytes.length;
    this.#schedule();
  }

  /** The waiting bytes within a range, valid until the turn ends; null: there are none. */
  within(position: number, sizeBytes: number): { readonly position: number; readonly bytes: Uint8Array } | null {
    const from = Math.max(position, this.#position);
    const to = Math.min(position + sizeBytes, this.#position + this.#sizeBytes);
    if (from >= to || this.#buffer === null) return null;

    const bytes = this.#buffer.subarray(from - this.#position, to - this.#position);
    return { position: from, bytes };
  }

  /**
   * Resolves when the segment has all bytes, or after stop(). Nothing may be added meanwhile. Rejects with a DiskError.
   */
  async flush(): Promise<void> {
    while (this.#sizeBytes > 0 && !this.#isStopped) await this.#write();
  }

  /** Begins no further write. Resolves when none is in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#clearTimer();
    await this.#writing?.catch(() => undefined);
  }

  #schedule(): void {
    if (this.#sizeBytes === 0 || this.#writing !== null || this.#isStopped) return;

    if (this.#sizeBytes >= FLUSH_BYTES) this.#writeInBackground();
    else this.#timer ??= this.#options.clock.setTimer(DELAY_MS, () => this.#writeInBackground());
  }

  #writeInBackground(): void {
    this.#write().catch((error: unknown) => this.#options.onError(error as Error));
  }

  /** A failed write stays in #writing, so that it is never repeated. */
  #write(): Promise<void> {
    this.#clearTimer();

    const buffer = this.#buffer as Uint8Array;
    const sizeBytes = this.#sizeBytes;
    this.#writing ??= this.#options.write(buffer.subarray(0, sizeBytes), this.#position).then(() => {
      buffer.copyWithin(0, sizeBytes, this.#sizeBytes);
      this.#position += sizeBytes;
      this.#sizeBytes -= sizeBytes;
      this.#writing = null;
      this.#schedule();
    });
    return this.#writing;
  }

  #clearTimer(): void {
    if (this.#timer !== null) this.#options.clock.clearTimer(this.#timer);
    this.#timer = null;
  }
}
