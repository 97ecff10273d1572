import type { Clock } from '../io/clock.ts';
import { type Disk, type DiskFile, isOutOfSpace } from '../io/disk.ts';
import { BLOCK_BYTES } from './layout.ts';

/** The threshold until the disk is measured. */
export const HOLE_WRITE_BYTES = 32 * 1024;
/** Bounds of the threshold. They limit the harm of a measurement that other work has disturbed. */
const LOWEST_BYTES = 8 * 1024;
const HIGHEST_BYTES = 128 * 1024;
/** Time between two measurements. Cloud volumes change their speed, for example when their burst credits run out. */
export const MEASURE_MS = 60_000;
/** Pairs of writes in a measurement; an odd number has a median. */
const PAIRS = 9;
const STRIDE_BYTES = 64 * 1024;

export interface HoleThresholdOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  /** For the temporary file; null: the disk is not measured. */
  readonly spareDirectory: string | null;
  /** A fixed threshold; null: the disk is measured. */
  readonly holeWriteBytes: number | null;
  onError(error: Error): void;
}

/**
 * The size of a write from which a hole ahead of the log is cheaper than zeros. A write into a hole takes longer by the time of an
 * allocation, whatever its size. Zeros cost the time to write as many bytes again. So the threshold is the number of bytes that the disk
 * can zero during one allocation. Both are measured in a temporary file, but only while the log's writes have a size at which it matters.
 */
export class HoleThreshold {
  bytes: number;
  readonly #options: HoleThresholdOptions;
  readonly #zeros: Uint8Array;
  #nextMs = 0;
  #isMeasured = false;
  #measuring: Promise<void> | null = null;

  /** @param zeros aligned memory of the size in which the log zeroes its files */
  constructor(options: HoleThresholdOptions, zeros: Uint8Array) {
    this.#options = options;
    this.#zeros = zeros;
    this.bytes = options.holeWriteBytes ?? HOLE_WRITE_BYTES;
  }

  /** The log needs more space for writes of this average size. Starts a measurement in the background if one is due. */
  consider(averageWriteBytes: number): void {
    const { clock, spareDirectory, holeWriteBytes, onError } = this.#options;
    if (holeWriteBytes !== null || spareDirectory === null) return;
    if (averageWriteBytes < LOWEST_BYTES || averageWriteBytes >= HIGHEST_BYTES) return;
    if (this.#measuring !== null || clock.monotonicMs() < this.#nextMs) return;
    this.#measuring = this.#measure(spareDirectory)
      .catch((error: unknown) => {
        if (!isOutOfSpace(error)) onError(error as Error);
      })
      .finally(() => {
        this.#nextMs = clock.monotonicMs() + MEASURE_MS;
        this.#measuring = null;
      });
  }

  async whenIdle(): Promise<void> {
    await this.#measuring;
  }

  async #measure(directory: string): Promise<void> {
    const { disk } = this.#options;
    const path = `${directory}/speed`;
    await disk.mkdir(directory);
    const file = await disk.open(path, { access: 'readwrite', create: true, durable: true });
    try {
      const measured = Math.min(HIGHEST_BYTES, Math.max(LOWEST_BYTES, await this.#breakEvenBytes(file)));
      this.bytes = Math.round(this.#isMeasured ? Math.sqrt(this.bytes * measured) : measured);
      this.#isMeasured = true;
    } finally {
      await file.close();
      await disk.remove(path);
    }
  }

  async #breakEvenBytes(file: DiskFile): Promise<number> {
    const { clock } = this.#options;
    const timed = async (bytes: Uint8Array, position: number): Promise<number> => {
      const startedMs = clock.monotonicMs();
      await file.write(bytes, position);
      return clock.monotonicMs() - startedMs;
    };
    const block = this.#zeros.subarray(0, BLOCK_BYTES);
    await file.truncate(PAIRS * STRIDE_BYTES);
    await file.sync();
    const allocationsMs: number[] = [];
    for (let pair = 0; pair < PAIRS; pair++) {
      const intoHoleMs = await timed(block, pair * STRIDE_BYTES);
      allocationsMs.push(intoHoleMs - (await timed(block, pair * STRIDE_BYTES)));
    }
    const zeroingMs = await timed(this.#zeros, PAIRS * STRIDE_BYTES);
    const allocationMs = allocationsMs.sort((a, b) => a - b)[PAIRS >> 1] as number;
    return zeroingMs > 0 ? (this.#zeros.length * allocationMs) / zeroingMs : this.bytes;
  }
}
