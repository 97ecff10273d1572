import type { Clock, Timer } from '../../io/clock.ts';
import { type Disk, DiskError, type DiskSpace, isOutOfSpace } from '../../io/disk.ts';
import { deleteFile } from './large-files.ts';

/** The log keeps as many spares as it began segments in this time. A slow log keeps none, and frees space at once. */
export const SPARE_MS = 60_000;

export interface SegmentReuse {
  /** Whether files may be reused now. A release that does not know reuse would take their old bytes for damage. */
  isAllowed(): boolean;
  /**
   * No spares are kept on a disk that is fuller. It must be below the use at which retention deletes messages to free
   * space.
   */
  readonly maxUsedPercent: number;
}

export interface SpareSegmentsOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  /** Directory of the segments. */
  readonly directory: string;
  readonly spareDirectory: string | null;
  readonly segmentBytes: number;
  readonly reserveBytes: number;
  /** null: no files are kept. */
  readonly reuse: SegmentReuse | null;
  /** A spare could not be deleted. */
  onError(error: Error): void;
}

/**
 * Files of deleted segments that wait to be written again. A write into blocks that the file already has needs no
 * allocation.
 */
export class SpareSegments {
  readonly #options: SpareSegmentsOptions;
  readonly #paths: string[] = [];
  /** When the log began its recent segments, oldest first. */
  #beganMs: number[] = [];
  #hasCapacity = false;
  #timer: Timer | null = null;

  constructor(options: SpareSegmentsOptions) {
    this.#options = options;
  }

  /** The log has written the first group of a segment. */
  segmentBegan(): void {
    this.#forgetOld();
    this.#beganMs.push(this.#options.clock.monotonicMs());
  }

  /**
   * Deletes the spares if the disk needs their space. It does so at once, because writes may be waiting for this call.
   */
  async spaceIs({ freeBytes, totalBytes }: DiskSpace): Promise<void> {
    const { reuse, segmentBytes, reserveBytes } = this.#options;
    // A reused file takes its whole size from the start, while a growing one does not.
    const leftBytes = freeBytes - segmentBytes;
    this.#hasCapacity =
      reuse !== null &&
      leftBytes >= reserveBytes &&
      totalBytes - leftBytes <= (totalBytes * reuse.maxUsedPercent) / 100;

    while (!this.#hasCapacity && this.#paths.length > 0) {
      const spare = this.#paths.shift() as string;
      await this.#options.disk.remove(spare);
    }
  }

  /** Takes the file of a deleted segment if another spare is wanted. @returns false: the caller must delete it */
  async offer(path: string): Promise<boolean> {
    const { disk, directory, spareDirectory, reuse } = this.#options;
    if (spareDirectory === null || reuse?.isAllowed() !== true) return false;
    if (this.#paths.length >= this.#wanted()) return false;

    const spare = spareDirectory + path.slice(directory.length);
    try {
      await disk.mkdir(spareDirectory);
      await disk.rename(path, spare);
    } catch (error) {
      if (cannotMove(error)) return false;
      throw error;
    }

    // Otherwise a power loss could give the old name back to a file that already has its next header.
    await disk.syncDirectory(spareDirectory);
    await disk.syncDirectory(directory);

    this.#paths.push(spare);
    this.#trimLater();
    return true;
  }

  /** Renames a spare to `path`. @returns false when there is none */
  async moveOneTo(path: string): Promise<boolean> {
    const { disk, spareDirectory } = this.#options;
    const spare = this.#paths.shift();
    if (spare === undefined || spareDirectory === null) return false;

    try {
      await disk.rename(spare, path);
    } catch (error) {
      if (!cannotMove(error)) throw error;
      await disk.remove(spare);
      return false;
    }
    return true;
  }

  /** Deletes all spares, also those of an earlier run. */
  async clear(): Promise<void> {
    const { disk, spareDirectory } = this.#options;
    this.stop();
    this.#paths.length = 0;
    if (spareDirectory !== null) await disk.remove(spareDirectory);
  }

  /** Leaves the files to the next start. */
  stop(): void {
    if (this.#timer !== null) this.#options.clock.clearTimer(this.#timer);
    this.#timer = null;
  }

  #wanted(): number {
    this.#forgetOld();
    return this.#hasCapacity ? this.#beganMs.length : 0;
  }

  #forgetOld(): void {
    const oldestMs = this.#options.clock.monotonicMs() - SPARE_MS;
    this.#beganMs = this.#beganMs.filter((beganMs) => beganMs > oldestMs);
  }

  async #deleteSurplus(): Promise<void> {
    const { disk, segmentBytes } = this.#options;
    while (this.#paths.length > this.#wanted()) {
      const spare = this.#paths.shift() as string;
      await deleteFile(disk, spare, segmentBytes).catch((error: unknown) => {
        // clear() or an operator has deleted the directory of the spares.
        const isGone = error instanceof DiskError && error.code === 'ENOENT';
        if (!isGone) throw error;
      });
    }
  }

  #trimLater(): void {
    this.#timer ??= this.#options.clock.setTimer(SPARE_MS, () => {
      this.#timer = null;
      if (this.#paths.length === 0) return;

      this.#trimLater();
      this.#deleteSurplus().catch((error: unknown) => this.#options.onError(error as Error));
    });
  }
}

/** The log does without a spare if the disk is full, or the spare is on another file system or was deleted by hand. */
function cannotMove(error: unknown): boolean {
  return isOutOfSpace(error) || (error instanceof DiskError && ['EXDEV', 'ENOENT'].includes(error.code));
}
