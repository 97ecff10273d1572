import { closeSync, fstatSync, openSync, readdirSync, readSync } from 'node:fs';
import type { Clock } from '../clock.ts';
import type { SmallFiles } from '../disk.ts';
import type { Scheduler } from '../scheduler.ts';

/** A directory that the kernel has cached takes less than a tenth of this. */
const SLOW_MS = 0.5;
/** One slow read may mean that another process had the core. This many in a row mean that the disk had to answer. */
const SLOW_IN_A_ROW = 3;
/** After that, this many directories are left to the thread pool, which waits for several at once. */
const SKIPPED_WHEN_SLOW = 256;

/**
 * Reads directories of small files on the main thread. From the kernel's cache, that takes a third of the processor
 * time of five calls through the thread pool.
 */
export class SmallFileReader {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #scheduler: Scheduler;
  #slow = 0;
  #skipped = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>, scheduler: Scheduler) {
    this.#clock = clock;
    this.#scheduler = scheduler;
  }

  /** See Disk.readSmallFiles(). */
  async read(directory: string, maxBytes: number): Promise<SmallFiles | null> {
    if (this.#scheduler.shouldYield()) await this.#scheduler.pause('request');
    if (this.#skipped > 0) {
      this.#skipped--;
      return null;
    }
    const beganMs = this.#clock.monotonicMs();
    const files = readAll(directory, maxBytes);
    const tookMs = this.#clock.monotonicMs() - beganMs;
    this.#slow = tookMs < SLOW_MS ? 0 : this.#slow + 1;
    if (this.#slow >= SLOW_IN_A_ROW) this.#skipped = SKIPPED_WHEN_SLOW;
    return files;
  }
}

function readAll(directory: string, maxBytes: number): SmallFiles | null {
  const files = new Map<string, Uint8Array>();
  let leftBytes = maxBytes;
  try {
    for (const name of readdirSync(directory).sort((a, b) => (a < b ? -1 : 1))) {
      const bytes = readFile(`${directory}/${name}`, leftBytes);
      if (bytes === null) return null;
      files.set(name, bytes);
      leftBytes -= bytes.length;
    }
  } catch {
    // The caller's ordinary reads meet the same error, and know what it means.
    return null;
  }
  return files;
}

function readFile(path: string, maxBytes: number): Uint8Array | null {
  const fd = openSync(path, 'r');
  try {
    const { size } = fstatSync(fd);
    if (size > maxBytes) return null;
    const bytes = Buffer.allocUnsafe(size);
    return readSync(fd, bytes, 0, size, 0) === size ? bytes : null;
  } finally {
    closeSync(fd);
  }
}
