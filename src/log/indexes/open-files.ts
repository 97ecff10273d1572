import { type Disk, type DiskFile, isUnreadable } from '../../io/disk.ts';

interface Slot {
  readonly file: Promise<DiskFile>;
  users: number;
  /** The file must be closed after its last use. */
  doomed: boolean;
}

/**
 * Cache of open file handles for derived files, because one handle for each of 1,000 queues would be too many. Beyond
 * `maxOpenFiles` the least recently used idle handles are closed. Handles in use stay open, even beyond the limit.
 */
export class OpenFiles {
  readonly #disk: Disk;
  readonly #maxOpenFiles: number;
  /** In order of last use. */
  readonly #slots = new Map<string, Slot>();

  constructor(disk: Disk, maxOpenFiles: number) {
    this.#disk = disk;
    this.#maxOpenFiles = maxOpenFiles;
  }

  /** Runs `work` with the file open. Rejects with a DiskError, ENOENT when it is missing and `create` is false. */
  async use<T>(path: string, create: boolean, work: (file: DiskFile) => Promise<T>): Promise<T> {
    const slot = this.#slots.get(path) ?? {
      file: this.#disk.open(path, { access: 'readwrite', create }),
      users: 0,
      doomed: false,
    };
    this.#slots.delete(path);
    this.#slots.set(path, slot);
    slot.users++;

    try {
      return await work(await slot.file);
    } catch (error) {
      // Neither a failed open nor a handle with a failed operation may be reused.
      if (this.#slots.get(path) === slot) this.#slots.delete(path);
      slot.doomed = true;
      throw error;
    } finally {
      slot.users--;
      if (slot.doomed) await this.#closeIdle(slot);
      else await this.#evict();
    }
  }

  /**
   * @returns bytes read: fewer at the end of the file, 0 when a sector cannot be read. The caller then treats the
   * derived file as damaged and rebuilds it from the log. Rejects with any other DiskError.
   */
  async read(path: string, into: Uint8Array, position: number): Promise<number> {
    try {
      return await this.use(path, false, (file) => file.read(into, position));
    } catch (error) {
      if (isUnreadable(error)) return 0;
      throw error;
    }
  }

  /**
   * Closes all handles at or under `path`, those in use after their last use. Must be called before files are removed.
   */
  async closeUnder(path: string): Promise<void> {
    // Iterates over the map itself and not a copy: #evict() may remove and close other handles meanwhile, which must
    // not be closed twice.
    for (const [name, slot] of this.#slots) {
      if (name !== path && !name.startsWith(`${path}/`)) continue;

      this.#slots.delete(name);
      slot.doomed = true;
      await this.#closeIdle(slot);
    }
  }

  async closeAll(): Promise<void> {
    for (const [name, slot] of this.#slots) {
      this.#slots.delete(name);
      slot.doomed = true;
      await this.#closeIdle(slot);
    }
  }

  async #evict(): Promise<void> {
    for (const [name, slot] of this.#slots) {
      if (this.#slots.size <= this.#maxOpenFiles) return;
      if (slot.users > 0) continue;

      this.#slots.delete(name);
      slot.doomed = true;
      await this.#closeIdle(slot);
    }
  }

  async #closeIdle(slot: Slot): Promise<void> {
    if (slot.users > 0) return;
    const file = await slot.file.catch(() => null);
    await file?.close();
  }
}
