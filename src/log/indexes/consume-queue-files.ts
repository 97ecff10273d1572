import { assert } from '../../base/assert.ts';
import { readU32, readU53, writeU32, writeU53 } from '../../base/bytes.ts';
import { shortCrc32 } from '../../base/short-crc.ts';
import { type Disk, type DiskFile, isUnreadable } from '../../io/disk.ts';
import { unitIsValid } from './consume-queue-tail.ts';
import { QueueUnit, CONSUME_QUEUE_UNIT_BYTES as UNIT } from './consume-queue-types.ts';
import { markDamaged } from './damage-mark.ts';
import type { OpenFiles } from './open-files.ts';

/** "LMQQ". */
const MAGIC = 0x51514d4c;
const VERSION = 1;
/** The file header. It has the size of one unit and stands before the units. */
const FileHeader = { magic: 0, version: 4, topicId: 8, queueId: 12, firstUnit: 16, checksum: 36 } as const;

/** Units per read when a file is checked. */
const LOAD_UNITS = 4096;
/** The files of a queue up to this size are read in one call. */
const SMALL_QUEUE_BYTES = 64 * 1024;

/** A unit file is damaged. The queue is rebuilt from the CommitLog. */
export class DamagedQueueError extends Error {
  override name = 'DamagedQueueError';
}

const fileName = (firstUnit: number): string => String(firstUnit * UNIT).padStart(20, '0');

function encodeFileHeader(topicId: number, queueId: number, firstUnit: number): Uint8Array {
  const bytes = new Uint8Array(UNIT);
  writeU32(bytes, FileHeader.magic, MAGIC);
  writeU32(bytes, FileHeader.version, VERSION);
  writeU32(bytes, FileHeader.topicId, topicId);
  writeU32(bytes, FileHeader.queueId, queueId);
  writeU53(bytes, FileHeader.firstUnit, firstUnit);
  writeU32(bytes, FileHeader.checksum, shortCrc32(bytes, 0, FileHeader.checksum));
  return bytes;
}

function headerIsValid(bytes: Uint8Array, queueId: number, firstUnit: number): boolean {
  return (
    readU32(bytes, FileHeader.checksum) === shortCrc32(bytes, 0, FileHeader.checksum) &&
    readU32(bytes, FileHeader.magic) === MAGIC &&
    readU32(bytes, FileHeader.version) === VERSION &&
    readU32(bytes, FileHeader.queueId) === queueId &&
    readU53(bytes, FileHeader.firstUnit) === firstUnit
  );
}

/** The part of a file that a start keeps. */
interface FileScan {
  readonly topicId: number;
  /** Number of whole units in the file, and of those that are kept. */
  readonly units: number;
  readonly kept: number;
  /** The first and the last unit that is kept; null when none is. */
  readonly first: Uint8Array | null;
  readonly last: Uint8Array | null;
}

type Readable = Pick<DiskFile, 'sizeBytes' | 'read'>;

function inMemory(bytes: Uint8Array): Readable {
  return {
    sizeBytes: async () => bytes.length,
    read: async (into, position) => {
      const part = bytes.subarray(position, position + into.length);
      into.set(part);
      return part.length;
    },
  };
}

/**
 * Checks a file's header, and its units up to the first one that is damaged or whose entry is at or after
 * `beforePosition`. A small file takes a single read, because a start may have to check 100,000 of them.
 * @param beforePosition null: reads only the header, and keeps all units
 * @returns null when the header is damaged
 */
async function scanFile(
  file: Readable,
  queueId: number,
  start: number,
  beforePosition: number | null,
): Promise<FileScan | null> {
  const units = Math.floor((await file.sizeBytes()) / UNIT) - 1;
  if (units < 0) return null;

  const checked = beforePosition === null ? 0 : units;
  const positionLimit = beforePosition ?? 0;
  let topicId = -1;
  let first: Uint8Array | null = null;
  let last: Uint8Array | null = null;

  // The header has the place of unit -1.
  for (let from = -1; from < checked; from += LOAD_UNITS) {
    const block = new Uint8Array(Math.min(LOAD_UNITS, checked - from) * UNIT);
    // Bytes that cannot be read count as damaged.
    const read = await file
      .read(block, (1 + from) * UNIT)
      .catch((error: unknown) => (isUnreadable(error) ? 0 : Promise.reject(error)));

    const hasHeader = from < 0;
    if (hasHeader) {
      if (read < UNIT || !headerIsValid(block, queueId, start)) return null;
      topicId = readU32(block, FileHeader.topicId);
    }

    const begin = hasHeader ? UNIT : 0;
    let at = begin;
    while (at + UNIT <= read && unitIsValid(block, at) && readU53(block, at + QueueUnit.position) < positionLimit) {
      at += UNIT;
    }

    if (at > begin) {
      first ??= block.slice(begin, begin + UNIT);
      last = block.slice(at - UNIT, at);
    }
    if (at < block.length) return { topicId, units, kept: from + at / UNIT, first, last };
  }

  return { topicId, units, kept: units, first, last };
}

/** The files of a queue as a start found them, with the queue's first and last unit if they were read anyway. */
export interface LoadedFiles {
  readonly files: QueueFiles;
  readonly first: Uint8Array | null;
  readonly last: Uint8Array | null;
}

/** The unit files of one queue: units [first, end), in files of at most `unitsPerFile`. */
export class QueueFiles {
  readonly #disk: Disk;
  readonly #files: OpenFiles;
  readonly #directory: string;
  readonly #unitsPerFile: number;
  readonly #topicId: number;
  readonly #queueId: number;
  /** First unit of each file, ascending. */
  readonly #starts: number[] = [];
  /** Paths written since the last sync(); null: none. */
  #unsynced: Set<string> | null = null;
  #directoryMade: boolean;
  #namesUnsynced: boolean;
  #hasSurplus = false;
  /** First unit of a file that takes no more units; see rollOver(). */
  #rolledOver = -1;
  end: number;

  constructor(
    disk: Disk,
    files: OpenFiles,
    directory: string,
    unitsPerFile: number,
    topicId: number,
    queueId: number,
    end = 0,
  ) {
    this.#disk = disk;
    this.#files = files;
    this.#directory = directory;
    this.#unitsPerFile = unitsPerFile;
    this.#topicId = topicId;
    this.#queueId = queueId;
    this.#directoryMade = false;
    this.#namesUnsynced = false;
    this.end = end;
  }

  get topicId(): number {
    return this.#topicId;
  }

  /** First unit on disk; `end` when there is none. */
  get first(): number {
    return this.#starts[0] ?? this.end;
  }

  /** First unit of the file after the oldest one. */
  get secondFileStart(): number | undefined {
    return this.#starts[1];
  }

  /** First unit of the newest file; `end` when there is none. */
  get newestFileStart(): number {
    return this.#starts.at(-1) ?? this.end;
  }

  /** Whether the newest file may have units behind `end`. trim() removes them. */
  get hasSurplus(): boolean {
    return this.#hasSurplus;
  }

  /**
   * Loads the files in `directory`. The newest one ends before its first unit that is damaged, or at or after
   * `beforePosition`. After a crash of the machine, units that were flushed but not synced may be lost or damaged. If a
   * synced unit is damaged, too, the queue becomes too short, and restore() returns false.
   * @returns null when there are no files or they are damaged; the queue must then be rebuilt
   */
  static async load(
    disk: Disk,
    files: OpenFiles,
    directory: string,
    unitsPerFile: number,
    queueId: number,
    beforePosition: number,
  ): Promise<LoadedFiles | null> {
    const small = disk.readSmallFiles === undefined ? null : await disk.readSmallFiles(directory, SMALL_QUEUE_BYTES);
    const names = small === null ? await disk.list(directory) : [...small.keys()];
    const starts = names.map((name) => (/^\d{20}$/.test(name) ? Number(name) / UNIT : Number.NaN));
    if (!starts.every((start) => Number.isSafeInteger(start))) return null;

    let newest = null as FileScan | null;
    for (const [i, start] of starts.entries()) {
      const next = starts[i + 1];
      const check = (file: Readable): Promise<FileScan | null> =>
        scanFile(file, queueId, start, next === undefined ? beforePosition : null);
      const name = fileName(start);
      const bytes = small?.get(name);
      const scanning = bytes === undefined ? files.use(`${directory}/${name}`, false, check) : check(inMemory(bytes));
      const scan = await scanning;

      if (scan === null || (newest !== null && newest.topicId !== scan.topicId)) return null;
      if (next !== undefined && next !== start + scan.units) return null;
      newest = scan;
    }
    if (newest === null) return null;

    const end = (starts.at(-1) as number) + newest.kept;
    const loaded = new QueueFiles(disk, files, directory, unitsPerFile, newest.topicId, queueId, end);
    loaded.#starts.push(...starts);
    loaded.#directoryMade = true;
    loaded.#hasSurplus = newest.kept < newest.units;
    // A file of which nothing is kept is newer than the snapshot, so its name may never have been synced.
    loaded.#namesUnsynced = newest.kept === 0;

    // Only the first file may be empty: a trim reads the first unit of each later one.
    if (newest.kept === 0 && starts.length > 1) await loaded.truncate(loaded.end);
    return { files: loaded, first: starts.length === 1 ? newest.first : null, last: newest.last };
  }

  /** Removes the units behind `end` from the newest file. */
  async trim(): Promise<void> {
    const last = this.#starts.at(-1);
    if (this.#hasSurplus && last !== undefined) {
      await this.#files.use(this.#pathOf(last), false, (file) => file.truncate((1 + this.end - last) * UNIT));
    }
    this.#hasSurplus = false;
  }

  /** Appends encoded units. */
  async write(units: Uint8Array): Promise<void> {
    assert(!this.#hasSurplus, 'trim() comes before a write');

    if (!this.#directoryMade) await this.#disk.mkdir(this.#directory);
    this.#directoryMade = true;

    for (let done = 0; done < units.length;) {
      const last = this.#starts.at(-1);
      const isNew = last === undefined || last === this.#rolledOver || this.end - last >= this.#unitsPerFile;
      const start = isNew ? this.end : last;
      const capacity = (this.#unitsPerFile - (this.end - start)) * UNIT;
      const part = units.subarray(done, Math.min(units.length, done + capacity));

      const path = this.#pathOf(start);
      await this.#files.use(path, isNew, async (file) => {
        // The path is added only after the open: on a full disk the open may fail, and there is no file to sync.
        this.#unsynced ??= new Set();
        this.#unsynced.add(path);
        if (isNew) await file.write(encodeFileHeader(this.#topicId, this.#queueId, start), 0);
        await file.write(part, (1 + this.end - start) * UNIT);
      });

      if (isNew) {
        this.#starts.push(start);
        this.#namesUnsynced = true;
      }
      this.end += part.length / UNIT;
      done += part.length;
    }
  }

  /** Brings everything written to stable storage. */
  async sync(): Promise<void> {
    for (const path of this.#unsynced ?? []) await this.#files.use(path, false, (file) => file.sync());
    this.#unsynced = null;

    if (this.#namesUnsynced) await this.#disk.syncDirectory(this.#directory);
    this.#namesUnsynced = false;
  }

  /**
   * Reads whole units from `from` on, as many as fit into `into` and are in the same file.
   * @returns the number of units, at least one
   * @throws DamagedQueueError when a unit is damaged or missing
   */
  async read(from: number, into: Uint8Array): Promise<number> {
    assert(from >= this.first && from < this.end, `unit ${from} is on disk`);

    let file = this.#starts.length - 1;
    while ((this.#starts[file] as number) > from) file--;
    const start = this.#starts[file] as number;
    const fileEnd = this.#starts[file + 1] ?? this.end;

    const units = Math.min(fileEnd - from, Math.floor(into.length / UNIT));
    const path = this.#pathOf(start);
    const wanted = into.subarray(0, units * UNIT);
    const read = await this.#files.read(path, wanted, (1 + from - start) * UNIT);

    if (read !== wanted.length) throw new DamagedQueueError(`${path}: the file is truncated`);
    for (let at = 0; at < wanted.length; at += UNIT) {
      if (!unitIsValid(wanted, at)) throw new DamagedQueueError(`${path}: unit ${from + at / UNIT} is damaged`);
    }
    return units;
  }

  /** Drops the units from `end` on. */
  async truncate(end: number): Promise<void> {
    assert(end <= this.end, 'truncating forwards');

    this.end = Math.max(end, this.first);
    this.#rolledOver = -1;
    while (this.#starts.length > 0 && (this.#starts.at(-1) as number) >= end) {
      const newest = this.#starts.pop() as number;
      await this.#removeFile(newest);
    }

    this.#hasSurplus = true;
    await this.trim();
  }

  /**
   * Makes the next start rebuild the queue. It would not find damage in older files itself, because it verifies only
   * the newest one. Until then the undamaged units can be used.
   */
  async markDamaged(): Promise<void> {
    if (this.#directoryMade) await markDamaged(this.#disk, this.#directory);
  }

  /** The next write begins a new file, so that this one can be removed some day. It must have units. */
  rollOver(): void {
    this.#rolledOver = this.newestFileStart;
  }

  async removeOldestFile(): Promise<void> {
    assert(this.#starts.length > 0, 'there is a file to remove');
    const oldest = this.#starts.shift() as number;
    await this.#removeFile(oldest);
  }

  /**
   * The caller is about to remove the directory. Another queue may get its name, so this one must not use its paths
   * again.
   */
  forget(): void {
    this.#starts.length = 0;
    this.#unsynced = null;
    this.#namesUnsynced = false;
    this.#directoryMade = false;
    this.#hasSurplus = false;
  }

  async removeAll(): Promise<void> {
    this.forget();
    await this.#files.closeUnder(this.#directory);
    await this.#disk.remove(this.#directory);
  }

  #pathOf(start: number): string {
    return `${this.#directory}/${fileName(start)}`;
  }

  async #removeFile(start: number): Promise<void> {
    const path = this.#pathOf(start);
    this.#unsynced?.delete(path);
    await this.#files.closeUnder(path);
    await this.#disk.remove(path);
  }
}
