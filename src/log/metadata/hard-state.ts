import { assert, assertU53 } from '../../base/assert.ts';
import { readU32, readU53, writeU32, writeU53 } from '../../base/bytes.ts';
import { crc32 } from '../../base/crc.ts';
import type { Disk, DiskFile } from '../../io/disk.ts';
import type { HardState } from '../../raft/types.ts';
import { HardStateCorrupt, LogPoisoned, ofOtherRelease } from '../errors.ts';

const SLOT_BYTES = 4096;
const SECTOR_BYTES = 512;
const MAGIC = 0x48514d4c;
const VERSION = 1;
/** Maximum size of the opaque part (formation, incarnation). */
const MAX_HARD_STATE_OPAQUE_BYTES = 2048;

/**
 * Term and vote are in the slot's first sector, which has its own checksum. Disks write a sector completely or not at
 * all. So a bad first sector is always damage and never a torn write, and an older vote cannot be taken for the newest.
 */
const At = {
  magic: 0,
  version: 4,
  sequence: 8,
  term: 16,
  votedFor: 24,
  opaqueBytes: 28,
  durableEndPosition: 32,
  voteFloor: 40,
  opaqueChecksum: 48,
  /** 0 in files of older releases, which compare only the index. */
  voteFloorTerm: 56,
  /** 0 in files of older releases. */
  recordsWrites: 64,
  /** 0 in files of older releases. */
  fileId: 68,
  checksum: SECTOR_BYTES - 4,
  opaque: SECTOR_BYTES,
} as const;

/** State that must be on stable storage before any message that depends on it is sent. */
export interface StoredHardState extends HardState {
  /**
   * The log was durable up to this position, so a shorter log has lost data. Lowered before a truncation. 0 = unknown.
   */
  readonly durableEndPosition: number;
  /** No vote for a log that ends before this index. 0 = none. */
  readonly voteFloor: number;
  /** Term of the entry at voteFloor; missing: unknown. */
  readonly voteFloorTerm?: number;
  /**
   * The run that saved this state records each write of the log (WriteRecorder). An older release drops this flag with
   * its first save.
   */
  readonly recordsWrites?: boolean;
  /** HardStateFile.id at the last start. A file with another id is a copy. An older release drops it with its first save. */
  readonly fileId?: number;
  /** Bytes of the caller: formation, incarnation. At most MAX_HARD_STATE_OPAQUE_BYTES. */
  readonly opaque: Uint8Array;
}

export function encodeHardState(state: StoredHardState, sequence: number, into: Uint8Array): void {
  assertU53(state.term, 'term');
  assert(
    state.opaque.length <= MAX_HARD_STATE_OPAQUE_BYTES,
    `opaque part of the hard state too long: ${state.opaque.length}`,
  );

  into.fill(0, 0, SLOT_BYTES);
  writeU32(into, At.magic, MAGIC);
  writeU32(into, At.version, VERSION);
  writeU53(into, At.sequence, sequence);
  writeU53(into, At.term, state.term);
  writeU32(into, At.votedFor, state.votedFor);
  writeU32(into, At.opaqueBytes, state.opaque.length);
  writeU53(into, At.durableEndPosition, state.durableEndPosition);
  writeU53(into, At.voteFloor, state.voteFloor);
  writeU53(into, At.voteFloorTerm, state.voteFloorTerm ?? 0);
  writeU32(into, At.recordsWrites, state.recordsWrites === true ? 1 : 0);
  writeU32(into, At.fileId, state.fileId ?? 0);

  into.set(state.opaque, At.opaque);
  writeU32(into, At.opaqueChecksum, crc32(state.opaque));
  writeU32(into, At.checksum, crc32(into.subarray(0, At.checksum)));
}

export interface HardStateSlot {
  readonly sequence: number;
  readonly state: StoredHardState;
  /** False when the opaque part is torn; `state.opaque` is then empty. */
  readonly opaqueIsWhole: boolean;
}

/** @returns 'empty' when never written, 'bad' when damaged or of another version. */
export function decodeHardState(slot: Uint8Array): HardStateSlot | 'empty' | 'bad' {
  const head = slot.subarray(0, SECTOR_BYTES);
  if (head.every((byte) => byte === 0)) return 'empty';

  if (slot.length < SLOT_BYTES) return 'bad';
  if (readU32(slot, At.magic) !== MAGIC || readU32(slot, At.version) !== VERSION) return 'bad';
  if (readU32(slot, At.checksum) !== crc32(head.subarray(0, At.checksum))) return 'bad';

  const opaqueBytes = readU32(slot, At.opaqueBytes);
  if (opaqueBytes > MAX_HARD_STATE_OPAQUE_BYTES) return 'bad';
  const opaque = slot.slice(At.opaque, At.opaque + opaqueBytes);
  const opaqueIsWhole = crc32(opaque) === readU32(slot, At.opaqueChecksum);

  const voteFloorTerm = readU53(slot, At.voteFloorTerm);
  const fileId = readU32(slot, At.fileId);
  return {
    sequence: readU53(slot, At.sequence),
    opaqueIsWhole,
    state: {
      term: readU53(slot, At.term),
      votedFor: readU32(slot, At.votedFor),
      durableEndPosition: readU53(slot, At.durableEndPosition),
      voteFloor: readU53(slot, At.voteFloor),
      ...(voteFloorTerm === 0 ? {} : { voteFloorTerm }),
      ...(readU32(slot, At.recordsWrites) === 0 ? {} : { recordsWrites: true }),
      ...(fileId === 0 ? {} : { fileId }),
      opaque: opaqueIsWhole ? opaque : new Uint8Array(0),
    },
  };
}

/** Version of an intact slot that another release wrote; null if the slot is damaged. */
function otherVersionOf(slot: Uint8Array): number | null {
  const isIntact =
    readU32(slot, At.magic) === MAGIC && readU32(slot, At.checksum) === crc32(slot.subarray(0, At.checksum));
  const version = readU32(slot, At.version);
  return isIntact && version !== VERSION ? version : null;
}

/**
 * @returns null when nothing was ever saved
 * @throws LogForeign for a file of another release, HardStateCorrupt when the newest term and vote cannot be known
 */
function newestOf(bytes: Uint8Array, path: string): HardStateSlot | null {
  const slots = [decodeHardState(bytes.subarray(0, SLOT_BYTES)), decodeHardState(bytes.subarray(SLOT_BYTES))];

  let newest: HardStateSlot | null = null;
  let other: HardStateSlot | null = null;
  for (const [at, slot] of slots.entries()) {
    const version = slot === 'bad' ? otherVersionOf(bytes.subarray(at * SLOT_BYTES)) : null;
    // If another release's file were reported as damage, this replica would quarantine its directory.
    if (version !== null) throw ofOtherRelease(`${path}: format ${version} of the file`);
    if (slot === 'bad') throw new HardStateCorrupt(`${path} is damaged`);
    if (slot === 'empty') continue;

    if (newest === null || slot.sequence > newest.sequence) {
      other = newest;
      newest = slot;
    } else {
      other = slot;
    }
  }
  if (newest === null) return null;

  // The slots are written alternately, so the other slot has the previous sequence number. It is empty only beside
  // number 1.
  if (newest.sequence - (other?.sequence ?? 0) !== 1) throw new HardStateCorrupt(`${path} is missing its second copy`);
  if (newest.opaqueIsWhole) return newest;

  // The newest write was torn. Its term and vote are valid; the opaque part is that of the previous save, if any.
  if (other === null) return { ...newest, state: { ...newest.state, opaque: new Uint8Array(0) } };
  if (!other.opaqueIsWhole) throw new HardStateCorrupt(`${path} has no intact data`);
  return { ...newest, state: { ...newest.state, opaque: other.state.opaque } };
}

interface Waiter {
  resolve(): void;
  reject(error: Error): void;
}

/**
 * DIR/hard-state: term, vote and the rest of StoredHardState. Two slots are written alternately, so that a torn write
 * leaves the older one. One write runs at a time. Saves that arrive meanwhile share the next write, which has the
 * newest state.
 */
export class HardStateFile {
  /** Tells this file from its copies. Never 0. */
  readonly id: number;
  readonly #file: DiskFile;
  readonly #buffer: Uint8Array;
  #sequence: number;
  #state: StoredHardState | null;
  #next: StoredHardState | null = null;
  #waiters: Waiter[] = [];
  #writing = false;
  #failed: Error | null = null;

  private constructor(file: DiskFile, id: number, buffer: Uint8Array, sequence: number, state: StoredHardState | null) {
    this.id = id;
    this.#file = file;
    this.#buffer = buffer;
    this.#sequence = sequence;
    this.#state = state;
  }

  /**
   * Opens `directory`/hard-state, or creates it durably.
   * @throws HardStateCorrupt when the newest term and vote cannot be known. Nothing is changed then.
   */
  static async open(disk: Disk, directory: string): Promise<HardStateFile> {
    await disk.mkdir(directory);
    const path = `${directory}/hard-state`;
    const file = await disk.open(path, { access: 'readwrite', create: true, durable: true });
    const buffer = disk.allocateAligned(SLOT_BYTES);

    try {
      const id = crc32(Buffer.from(await file.identity())) || 1;
      const bytes = new Uint8Array(2 * SLOT_BYTES);
      const readBytes = await file.read(bytes, 0);
      if (readBytes < bytes.length) {
        // Both slots are allocated before the first save, so a shorter file must be all zeros.
        if (bytes.some((byte) => byte !== 0)) throw new HardStateCorrupt(`${path} is truncated`);

        await file.write(buffer, 0);
        await file.write(buffer, SLOT_BYTES);
        await disk.syncDirectory(directory);
        return new HardStateFile(file, id, buffer, 0, null);
      }

      const newest = newestOf(bytes, path);
      if (newest === null) {
        await disk.syncDirectory(directory);
      } else {
        // The state may come from a cache and not be on disk, if its write was interrupted. So it is written again
        // before it is used.
        const at = (newest.sequence % 2) * SLOT_BYTES;
        // A torn slot gets the opaque part of the other one, which the next save overwrites and may tear as well.
        if (newest.opaqueIsWhole) buffer.set(bytes.subarray(at, at + SLOT_BYTES));
        else encodeHardState(newest.state, newest.sequence, buffer);
        await file.write(buffer, at);
      }

      return new HardStateFile(file, id, buffer, newest?.sequence ?? 0, newest?.state ?? null);
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  /** The newest durable state; null = never saved. */
  load(): StoredHardState | null {
    return this.#state;
  }

  /** Resolves when `state`, or a newer one, is on stable storage. The first failure is final. */
  save(state: StoredHardState): Promise<void> {
    if (this.#failed !== null) return Promise.reject(this.#failed);

    this.#next = state;
    const saved = new Promise<void>((resolve, reject) => this.#waiters.push({ resolve, reject }));
    if (!this.#writing) void this.#writeAll();
    return saved;
  }

  async close(): Promise<void> {
    await this.#file.close();
  }

  async #writeAll(): Promise<void> {
    this.#writing = true;
    while (this.#next !== null) {
      const state = this.#next;
      const waiters = this.#waiters;
      this.#next = null;
      this.#waiters = [];

      try {
        encodeHardState(state, this.#sequence + 1, this.#buffer);
        await this.#file.write(this.#buffer, ((this.#sequence + 1) % 2) * SLOT_BYTES);
      } catch (error) {
        this.#failed = new LogPoisoned('hard state not written', { cause: error });
        for (const waiter of [...waiters, ...this.#waiters]) waiter.reject(this.#failed);
        break;
      }

      this.#sequence++;
      this.#state = state;
      for (const waiter of waiters) waiter.resolve();
    }
    this.#writing = false;
  }
}
