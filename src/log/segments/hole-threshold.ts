import type { Clock } from '../../io/clock.ts';
import { type Disk, type DiskFile, isOutOfSpace } from '../../io/disk.ts';
import { BLOCK_BYTES } from '../layout.ts';

/** The threshold until the disk is measured. */
export const HOLE_WRITE_BYTES = 32 * 1024;
/** Bounds of the threshold. */
const LOWEST_BYTES = 8 * 1024;
const HIGHEST_BYTES = 128 * 1024;
/** Time between two measurements. Cloud volumes change their speed, for example when their burst credits run out. */
export const MEASURE_MS = 60_000;
/** Pairs of writes in a measurement. */
const PAIRS = 15;
/**
 * A measurement counts only if the middle half of its pairs agree within this factor.
 * Under heavy load they differ by far more.
 */
const MAX_SPREAD = 2;
const ZEROINGS = 3;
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
 * The size of a write from which a hole ahead of the log is cheaper than zeros. A write into a hole takes longer by the
 * time of an allocation, whatever its size. Zeros cost the time to write as many bytes again. So the threshold is the
 * number of bytes that the disk can zero during one allocation. Both are measured in a temporary file: once after a
 * start, and again while the log's writes have a size at which it matters.
 */
export class HoleThreshold {
  bytes: number;
  readonly #options: HoleThresholdOptions;
  readonly #zeros: Uint8Array;
  /** null: there was no measurement yet. */
  #nextMs: number | null = null;
  #isMeasured = false;
  #measuring: Promise<void> | null = null;

  /** @param zeros aligned memory of the size in which the log zeroes its files */
  constructor(options: HoleThresholdOptions, zeros: Uint8Array) {
    this.#options = options;
    this.#zeros = zeros;
    this.bytes = options.holeWriteBytes ?? HOLE_WRITE_BYTES;
  }

  /**
   * The log has prepared enough space, for writes of this average size. Starts a measurement in the background if one
   * is due.
   */
  consider(averageWriteBytes: number): void {
    const { clock, spareDirectory, holeWriteBytes, onError } = this.#options;
    if (holeWriteBytes !== null || spareDirectory === null) return;

    const matters = averageWriteBytes >= LOWEST_BYTES && averageWriteBytes < HIGHEST_BYTES;
    const isDue = this.#nextMs === null || (matters && clock.monotonicMs() >= this.#nextMs);
    if (this.#measuring !== null || !isDue) return;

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
      const measured = await this.#breakEvenBytes(file);
      if (measured === null) return;

      this.bytes = Math.round(this.#isMeasured ? Math.sqrt(this.bytes * measured) : measured);
      this.#isMeasured = true;
    } finally {
      await file.close();
      await disk.remove(path);
    }
  }

  /** @returns null when other work has disturbed the measurement */
  async #breakEvenBytes(file: DiskFile): Promise<number | null> {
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
      const overwriteMs = await timed(block, pair * STRIDE_BYTES);
      allocationsMs.push(intoHoleMs - overwriteMs);
    }

    let zeroingMs = Number.POSITIVE_INFINITY;
    for (let i = 0; i < ZEROINGS; i++) {
      const writeMs = await timed(this.#zeros, PAIRS * STRIDE_BYTES + i * this.#zeros.length);
      zeroingMs = Math.min(zeroingMs, writeMs);
    }
    if (zeroingMs <= 0) return null;

    allocationsMs.sort((a, b) => a - b);
    const quartile = (quarter: number): number => {
      const allocationMs = allocationsMs[(quarter * (PAIRS + 1)) / 4 - 1] as number;
      const breakEvenBytes = (this.#zeros.length * allocationMs) / zeroingMs;
      return Math.min(HIGHEST_BYTES, Math.max(LOWEST_BYTES, breakEvenBytes));
    };
    return quartile(3) <= MAX_SPREAD * quartile(1) ? quartile(2) : null;
  }
}
