import { crc32 } from '../../base/crc.ts';
import { type Disk, DiskError, type DiskFile, isOutOfSpace, isUnreadable } from '../../io/disk.ts';
import {
  announcedTrims,
  decodeSnapshotHeader,
  encodeSnapshotHeader,
  SNAPSHOT_HEADER_BYTES,
  SnapshotDamagedError,
  type SnapshotMeta,
  type SnapshotPlace,
  snapshotIndex,
  snapshotName,
  snapshotPosition,
  trimNoteName,
} from './snapshot-format.ts';

const NAME = /^\d{20}-\d+$/;
const SAVING = 'saving.tmp';
const RECEIVING = 'receiving.tmp';
/**
 * Temporary file for a lost snapshot that is received again. It has its own name, because a snapshot that replaces the
 * log may be received at the same time.
 */
const REPAIRING = 'mending.tmp';
/** A state is written in slices of this size, so that no single write delays the log for long. */
const SLICE_BYTES = 1024 * 1024;
/** Maximum size of a state. A received header with a larger size is refused. */
const MAX_STATE_BYTES = 2 ** 31;

/**
 * State snapshots, DIR/snapshot/<20-digit position>-<index>: header and state with checksums. Each is written to a
 * temporary file, synced and renamed, and then the directory is synced. There are few: one at each place at which the
 * log may begin, and the newest.
 */
export class SnapshotStore {
  /** Number of snapshots that save() wrote since the store was opened. */
  savedCount = 0;
  readonly #disk: Disk;
  readonly #directory: string;
  /** Oldest first. */
  #snapshots: SnapshotMeta[] = [];
  #damaged: string[] = [];
  /** Positions in the notes of announceTrim(). */
  #announced: number[] = [];
  /** Tail of the queue of saves, installations and removals, which run one after the other. */
  #work: Promise<unknown> = Promise.resolve();

  private constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.#directory = directory;
  }

  /**
   * Opens the store and reads the headers, but not the states. Rejects with a DiskError.
   * @param directory DIR/snapshot
   */
  static async open(disk: Disk, directory: string): Promise<SnapshotStore> {
    const store = new SnapshotStore(disk, directory);
    await disk.mkdir(directory);
    // The log may be trimmed up to a listed snapshot, so a power loss must not remove that snapshot's name. A killed
    // process may not have synced it.
    await disk.syncDirectory(directory);

    const names = await disk.list(directory);
    store.#announced = announcedTrims(names);
    for (const name of names) {
      const isTemporary = name === SAVING || name === RECEIVING || name === REPAIRING;
      if (NAME.test(name)) await store.#readHeader(name);
      else if (isTemporary) await disk.remove(`${directory}/${name}`);
    }
    return store;
  }

  /** Oldest first. */
  list(): readonly SnapshotMeta[] {
    return this.#snapshots;
  }

  /** Names of damaged files. They are never loaded or sent, and stay on disk for the operator. */
  damaged(): readonly string[] {
    return this.#damaged;
  }

  /** The newest snapshot at or before a log position. */
  newest(maxPosition = Number.MAX_SAFE_INTEGER): SnapshotMeta | undefined {
    return this.#snapshots.findLast((meta) => meta.position <= maxPosition);
  }

  /**
   * Saves a snapshot durably. `state` must not change until it resolves. Rejects with a DiskError; after a full disk it
   * may be retried.
   */
  save(place: SnapshotPlace, state: Uint8Array): Promise<SnapshotMeta> {
    const meta: SnapshotMeta = { ...place, sizeBytes: state.length, stateChecksum: crc32(state) };

    return this.#run(async () => {
      await this.#disk.remove(`${this.#directory}/${SAVING}`);
      try {
        await this.#withFile(SAVING, true, (file) => writeSnapshot(file, meta, state));
        await this.#install(SAVING, meta);
      } catch (error) {
        // An incomplete snapshot must not occupy space that the log needs.
        if (isOutOfSpace(error)) await this.#disk.remove(`${this.#directory}/${SAVING}`);
        throw error;
      }

      this.savedCount++;
      return meta;
    });
  }

  /**
   * Reads a state. Rejects with SnapshotDamagedError, after moving the snapshot from list() to damaged(), or with a
   * DiskError. If that was caused by a lack of descriptors, the call may be retried.
   */
  async load(meta: SnapshotMeta): Promise<Uint8Array> {
    const name = snapshotName(meta);
    const bytes = new Uint8Array(SNAPSHOT_HEADER_BYTES + meta.sizeBytes);

    try {
      const read = await this.#withFile(name, false, (file) => file.read(bytes, 0));
      if (read !== bytes.length) throw new SnapshotDamagedError(`${name}: the file is truncated`);

      const state = bytes.subarray(SNAPSHOT_HEADER_BYTES);
      const stateChecksum = decodeSnapshotHeader(bytes, name).stateChecksum;
      if (stateChecksum !== meta.stateChecksum || crc32(state) !== stateChecksum) {
        throw new SnapshotDamagedError(`${name}: the checksum of the state is wrong`);
      }
      return state;
    } catch (error) {
      // A lack of descriptors says nothing about the file, which may be intact.
      if (!isOutOfSpace(error)) this.#exclude(name);

      // A sector that cannot be read counts as damage, so that the caller tries an older snapshot.
      if (error instanceof DiskError && error.code === 'EIO') {
        throw new SnapshotDamagedError(`${name}: ${error.message}`);
      }
      throw error;
    }
  }

  /** Loads the newest intact snapshot at or before `maxPosition`; null when there is none. Rejects with a DiskError. */
  async loadNewest(maxPosition = Number.MAX_SAFE_INTEGER): Promise<{ meta: SnapshotMeta; state: Uint8Array } | null> {
    for (let meta = this.newest(maxPosition); meta !== undefined; meta = this.newest(maxPosition)) {
      try {
        return { meta, state: await this.load(meta) };
      } catch (error) {
        if (!(error instanceof SnapshotDamagedError)) throw error;
      }
    }
    return null;
  }

  /** Size of the whole file, as a follower receives it. */
  fileBytes(meta: SnapshotMeta): number {
    return SNAPSHOT_HEADER_BYTES + meta.sizeBytes;
  }

  /**
   * Reads a part of the file for sending. The receiver verifies the whole file. Rejects with a DiskError; a snapshot
   * that cannot be read is moved to damaged().
   * @returns bytes read
   */
  async readSlice(meta: SnapshotMeta, into: Uint8Array, offset: number): Promise<number> {
    const name = snapshotName(meta);
    try {
      return await this.#withFile(name, false, (file) => file.read(into, offset));
    } catch (error) {
      if (isUnreadable(error)) this.#exclude(name);
      throw error;
    }
  }

  /**
   * Verifies a snapshot.
   * @returns false when it is damaged. A file that was removed meanwhile, or cannot be opened now, is not damaged
   */
  async isWhole(meta: SnapshotMeta): Promise<boolean> {
    try {
      await this.load(meta);
      return true;
    } catch {
      return !this.#damaged.includes(snapshotName(meta));
    }
  }

  /**
   * Begins to receive a file from a peer. Drops an earlier one that was not finished. One at a time for each value of
   * `isRepair`.
   * @param isRepair true: replaces a lost snapshot; false: a snapshot that will replace the log
   */
  async receive(isRepair = false): Promise<SnapshotReceiver> {
    const name = isRepair ? REPAIRING : RECEIVING;
    const path = `${this.#directory}/${name}`;
    await this.#disk.remove(path);
    const file = await this.#disk.open(path, { access: 'readwrite', create: true });

    const install = (meta: SnapshotMeta): Promise<void> =>
      this.#run(async () => {
        await this.#install(name, meta);
      });
    return new SnapshotReceiver(file, install);
  }

  /**
   * Removes snapshots before `position`, also damaged ones. Keeps the newest one and those at positions for which
   * `keeps` returns true (segment heads). Rejects with a DiskError.
   */
  removeBefore(position: number, keeps: (position: number) => boolean = () => false): Promise<void> {
    return this.#remove((name, newest) => {
      const at = snapshotPosition(name);
      return at < position && !keeps(at) && name !== newest;
    });
  }

  /**
   * Notes durably that the segments from the snapshot at `fromPosition` up to the one at `position` are about to be
   * deleted. Rejects with a DiskError; after a full disk it may be retried.
   */
  async announceTrim(fromPosition: number, position: number): Promise<void> {
    // Removing snapshots first frees space for the note.
    await this.removeBefore(position, (one) => one <= fromPosition);

    await this.#run(async () => {
      await this.#withFile(trimNoteName(position), true, (file) => file.sync());
      await this.#disk.syncDirectory(this.#directory);
      this.#announced.push(position);
    });
  }

  /**
   * The snapshot at which the log begins, if a crash interrupted an announced trim and left the segment at
   * `oldestBase`.
   */
  interruptedTrim(oldestBase: number): SnapshotMeta | undefined {
    return this.#snapshots.find(({ position }) => position > oldestBase && this.#announced.includes(position));
  }

  /**
   * Removes the notes of trims. A note that a crash brings back does no harm, because it names no position after the
   * log's start.
   */
  endTrim(): Promise<void> {
    return this.#run(async () => {
      const announced = this.#announced.splice(0);
      for (const position of announced) await this.#disk.remove(`${this.#directory}/${trimNoteName(position)}`);
    });
  }

  /**
   * Durably removes snapshots, also damaged ones, that include entries after `index` or belong to a place after
   * `position`. Call it when the log has lost what came after this end: other entries will take the lost ones' places.
   * Rejects with a DiskError.
   */
  removeAfter(index: number, position = Number.MAX_SAFE_INTEGER): Promise<void> {
    return this.#remove((name) => snapshotIndex(name) > index || snapshotPosition(name) > position);
  }

  /** Durably removes all others, also damaged ones: this snapshot has replaced the log. Rejects with a DiskError. */
  removeOthers(meta: SnapshotMeta): Promise<void> {
    return this.#remove((name) => name !== snapshotName(meta));
  }

  /** Removes the files, also damaged ones, for which `isGone` returns true. */
  #remove(isGone: (name: string, newest: string | undefined) => boolean): Promise<void> {
    return this.#run(async () => {
      const whole = this.#snapshots.map(snapshotName);
      const gone = [...whole, ...this.#damaged].filter((name) => isGone(name, whole.at(-1)));

      this.#snapshots = this.#snapshots.filter((meta) => !gone.includes(snapshotName(meta)));
      this.#damaged = this.#damaged.filter((name) => !gone.includes(name));

      for (const name of gone) await this.#disk.remove(`${this.#directory}/${name}`);
      if (gone.length > 0) await this.#disk.syncDirectory(this.#directory);
    });
  }

  async #readHeader(name: string): Promise<void> {
    const bytes = new Uint8Array(SNAPSHOT_HEADER_BYTES);
    try {
      const sizeBytes = await this.#withFile(name, false, async (file) => {
        await file.read(bytes, 0);
        return file.sizeBytes();
      });

      const meta = decodeSnapshotHeader(bytes, name);
      if (snapshotName(meta) !== name || sizeBytes !== this.fileBytes(meta)) {
        throw new SnapshotDamagedError(`${name}: the size or the name does not match the header`);
      }
      this.#add(meta);
    } catch (error) {
      if (!(error instanceof SnapshotDamagedError) && !isUnreadable(error)) throw error;
      this.#damaged.push(name);
    }
  }

  #add(meta: SnapshotMeta): void {
    const name = snapshotName(meta);
    const others = this.#snapshots.filter((one) => snapshotName(one) !== name);
    this.#snapshots = [...others, meta].sort((a, b) => a.index - b.index);
    this.#damaged = this.#damaged.filter((one) => one !== name);
  }

  #exclude(name: string): void {
    const others = this.#snapshots.filter((meta) => snapshotName(meta) !== name);
    // The snapshot was removed while it was read, so the failure is no damage.
    if (others.length === this.#snapshots.length) return;

    this.#snapshots = others;
    this.#damaged.push(name);
  }

  async #install(temporary: string, meta: SnapshotMeta): Promise<void> {
    await this.#disk.rename(`${this.#directory}/${temporary}`, `${this.#directory}/${snapshotName(meta)}`);
    await this.#disk.syncDirectory(this.#directory);
    this.#add(meta);
  }

  async #withFile<T>(name: string, create: boolean, work: (file: DiskFile) => Promise<T>): Promise<T> {
    const access = create ? 'readwrite' : 'read';
    const file = await this.#disk.open(`${this.#directory}/${name}`, { access, create });
    try {
      return await work(file);
    } finally {
      await file.close();
    }
  }

  #run<T>(work: () => Promise<T>): Promise<T> {
    const done = this.#work.then(work);
    this.#work = done.catch(() => undefined);
    return done;
  }
}

async function writeSnapshot(file: DiskFile, meta: SnapshotMeta, state: Uint8Array): Promise<void> {
  await file.write(encodeSnapshotHeader(meta), 0);
  for (let at = 0; at < state.length; at += SLICE_BYTES) {
    await file.write(state.subarray(at, at + SLICE_BYTES), SNAPSHOT_HEADER_BYTES + at);
  }
  await file.sync();
}

/**
 * Receives a snapshot file from a peer, slice by slice in order. The snapshot is not used before finish() has resolved.
 */
export class SnapshotReceiver {
  readonly #file: DiskFile;
  readonly #install: (meta: SnapshotMeta) => Promise<void>;
  readonly #header = new Uint8Array(SNAPSHOT_HEADER_BYTES);
  #receivedBytes = 0;
  #meta: SnapshotMeta | null = null;
  #checksum = 0;
  #closed = false;

  constructor(file: DiskFile, install: (meta: SnapshotMeta) => Promise<void>) {
    this.#file = file;
    this.#install = install;
  }

  /** Offset of the next slice. */
  get receivedBytes(): number {
    return this.#receivedBytes;
  }

  /** Set once the first SNAPSHOT_HEADER_BYTES have arrived. */
  get meta(): SnapshotMeta | null {
    return this.#meta;
  }

  /**
   * Writes the next slice; await it before the next call. Rejects with SnapshotDamagedError or a DiskError; then call
   * abort().
   */
  async write(slice: Uint8Array): Promise<void> {
    const at = this.#receivedBytes;
    this.#receivedBytes += slice.length;

    const headerPart = Math.min(Math.max(SNAPSHOT_HEADER_BYTES - at, 0), slice.length);
    if (headerPart > 0) {
      this.#header.set(slice.subarray(0, headerPart), at);
      if (this.#receivedBytes >= SNAPSHOT_HEADER_BYTES) this.#meta = this.#checkedHeader();
    }
    if (this.#meta !== null && this.#receivedBytes > SNAPSHOT_HEADER_BYTES + this.#meta.sizeBytes) {
      throw new SnapshotDamagedError('the received snapshot is larger than its header says');
    }

    this.#checksum = crc32(slice.subarray(headerPart), this.#checksum);
    await this.#file.write(slice, at);
  }

  /**
   * Verifies the snapshot, makes it durable and adds it to the list. Rejects with SnapshotDamagedError or a DiskError.
   * @param beforeInstall awaited after the snapshot was verified, before it is added to the list
   */
  async finish(beforeInstall?: (meta: SnapshotMeta) => Promise<void>): Promise<SnapshotMeta> {
    const meta = this.#meta;
    try {
      if (meta === null || this.#receivedBytes !== SNAPSHOT_HEADER_BYTES + meta.sizeBytes) {
        throw new SnapshotDamagedError('the received snapshot is incomplete');
      }
      if (this.#checksum !== meta.stateChecksum) {
        throw new SnapshotDamagedError('the checksum of the received snapshot is wrong');
      }
      await this.#file.sync();
    } finally {
      await this.abort();
    }

    await beforeInstall?.(meta);
    await this.#install(meta);
    return meta;
  }

  /**
   * Stops receiving. The next receive() or open() removes the file. Does nothing after an earlier abort() or finish().
   */
  async abort(): Promise<void> {
    // A second close would fail, or close another file that got the same descriptor number.
    if (this.#closed) return;
    this.#closed = true;
    await this.#file.close();
  }

  #checkedHeader(): SnapshotMeta {
    const meta = decodeSnapshotHeader(this.#header, 'received snapshot');
    if (!(meta.sizeBytes <= MAX_STATE_BYTES)) {
      throw new SnapshotDamagedError(
        `the snapshot claims ${meta.sizeBytes} bytes, more than the limit of ${MAX_STATE_BYTES}`,
      );
    }
    return meta;
  }
}
