import type { Scheduler } from '../../io/scheduler.ts';
import { FileWork } from './file-work.ts';
import { DamagedIndexError, type IndexFile } from './index-file.ts';

/** Enough for 44 million items. */
const MAX_FILTER_BYTES = 64 * 1024 * 1024;

export interface FilterOptions {
  readonly scheduler: Scheduler;
  /** Limit for all filters of the index. Default: MAX_FILTER_BYTES. */
  readonly maxBytes?: number;
}

/**
 * Decides which files of an index have a Bloom filter, with which a search skips a file that lacks its hash. Filters
 * are only in memory. A file gets its filter after the first search in it, so a replica without searches builds none.
 * They are built one at a time, as background work, and no search waits for that. Beyond the limit the oldest files
 * have none, and each costs a search about five reads.
 */
export class IndexFilters {
  readonly #options: FilterOptions;
  readonly #files: readonly IndexFile[];
  readonly #onDamage: (cause: Error) => void;
  readonly #builds = new FileWork();
  /** Includes the files that are damaged or beyond the limit, so that they are not tried again. */
  #requested = new WeakSet<IndexFile>();
  #isClosed = false;

  /** @param files the index's own list, oldest first */
  constructor(options: FilterOptions, files: readonly IndexFile[], onDamage: (cause: Error) => void) {
    this.#options = options;
    this.#files = files;
    this.#onDamage = onDamage;
  }

  /** Builds the file's filter in the background, once. Called when a search has to read the file. */
  request(file: IndexFile): void {
    if (this.#requested.has(file)) return;
    this.#requested.add(file);
    this.#builds.run(() => this.#build(file)).catch((error: Error) => this.#failed(file, error));
  }

  /** Called after a truncation: the last file has lost its filter, and older ones may be within the limit again. */
  truncated(): void {
    this.#requested = new WeakSet();
  }

  /** Resolves when the builds that were requested so far have ended. */
  built(): Promise<void> {
    return this.#builds.run(() => Promise.resolve());
  }

  /** Ends the builds. It waits for at most one read. */
  close(): Promise<void> {
    this.#isClosed = true;
    for (const file of this.#files) file.dropFilter();
    return this.built();
  }

  async #build(wanted: IndexFile): Promise<void> {
    let roomBytes = this.#options.maxBytes ?? MAX_FILTER_BYTES;
    let fits = false;
    for (const file of this.#files.toReversed()) {
      roomBytes -= file.filterBytes;
      if (roomBytes < 0) file.dropFilter();
      else if (file === wanted) fits = true;
    }

    if (fits && !this.#isClosed) await wanted.buildFilter(this.#options.scheduler);
  }

  #failed(file: IndexFile, error: Error): void {
    // Other errors may be temporary, such as a lack of descriptors. If one persists, the searches report it.
    if (error instanceof DamagedIndexError) this.#onDamage(error);
    else this.#requested.delete(file);
  }
}
