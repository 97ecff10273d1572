import { readU32, readU53, writeU32, writeU53 } from '../../base/bytes.ts';
import { crc32 } from '../../base/crc.ts';
import type { Disk, DiskFile } from '../../io/disk.ts';
import { readGroupHeader, verifyGroup } from '../group-codec.ts';
import { BLOCK_BYTES } from '../layout.ts';
import { readAround } from './group-walk.ts';
import {
  MAX_COPY_BYTES,
  type OpenedRecords,
  type Recorded,
  type RecordFile,
  type WriteRecord,
} from './write-record.ts';

export const LAST_WRITE_NAME = 'last-write';
const MAGIC = 0x57514d4c;
const VERSION = 1;
const SLOT_BYTES = BLOCK_BYTES + MAX_COPY_BYTES;
export const LAST_WRITE_FILE_BYTES = 2 * SLOT_BYTES;
const At = {
  magic: 0,
  version: 4,
  sequence: 8,
  position: 16,
  endPosition: 24,
  index: 32,
  term: 40,
  copyBytes: 44,
  checksum: 60,
} as const;

interface Slot extends WriteRecord {
  readonly sequence: number;
}

/**
 * DIR/raft/last-write has the record of the last write, below feature level 10. Two slots are written alternately, so
 * a torn write leaves the previous record intact. Only the newest copy counts, so the segment must get each write at
 * the same time as this file.
 */
export class LastWriteFile implements RecordFile {
  readonly #file: DiskFile;
  readonly #buffer: Uint8Array;
  #sequence: number;

  private constructor(file: DiskFile, buffer: Uint8Array, sequence: number) {
    this.#file = file;
    this.#buffer = buffer;
    this.#sequence = sequence;
  }

  static async open(disk: Disk, file: DiskFile): Promise<OpenedRecords> {
    const bytes = new Uint8Array(LAST_WRITE_FILE_BYTES);
    const buffer = disk.allocateAligned(SLOT_BYTES);
    await readAround(file, bytes, 0);

    if ((await file.sizeBytes()) < bytes.length) {
      // Allocates the whole file before its first use, so that later writes cannot fail because the disk is full.
      for (const at of [0, SLOT_BYTES]) {
        buffer.set(bytes.subarray(at, at + SLOT_BYTES));
        await file.write(buffer, at);
      }
      await file.sync();
    }

    const sequence = newestSlot(bytes)?.sequence ?? 0;
    return { file: new LastWriteFile(file, buffer, sequence), recorded: readLastWrite(bytes) };
  }

  async write(record: WriteRecord): Promise<number> {
    const sequence = ++this.#sequence;
    const sizeBytes = encode(record, sequence, this.#buffer);
    await this.#file.write(this.#buffer.subarray(0, sizeBytes), (sequence % 2) * SLOT_BYTES);
    return sizeBytes;
  }

  sync(): Promise<void> {
    return this.#file.sync();
  }

  close(): Promise<void> {
    return this.#file.close();
  }
}

/** @param bytes the whole file, with zeros for bytes that are missing or cannot be read */
export function readLastWrite(bytes: Uint8Array): Recorded {
  const end = newestSlot(bytes);
  if (end === null || end.copy.length === 0) return { end, copies: [] };
  return { end, copies: [{ position: end.position, bytes: end.copy }] };
}

/** @returns number of bytes of the slot that are used */
function encode(write: WriteRecord, sequence: number, into: Uint8Array): number {
  const { position, endPosition, index, term, copy } = write;

  into.fill(0, 0, BLOCK_BYTES);
  writeU32(into, At.magic, MAGIC);
  writeU32(into, At.version, VERSION);
  writeU53(into, At.sequence, sequence);
  writeU53(into, At.position, position);
  writeU53(into, At.endPosition, endPosition);
  writeU53(into, At.index, index);
  writeU32(into, At.term, term);
  writeU32(into, At.copyBytes, copy.length);
  writeU32(into, At.checksum, crc32(into.subarray(0, At.checksum)));

  into.set(copy, BLOCK_BYTES);
  return BLOCK_BYTES + copy.length;
}

/** The newest intact record in the bytes of the file; null if there is none. */
function newestSlot(bytes: Uint8Array): Slot | null {
  const first = decode(bytes.subarray(0, SLOT_BYTES));
  const second = decode(bytes.subarray(SLOT_BYTES));
  if (first === null || second === null) return first ?? second;
  return second.sequence > first.sequence ? second : first;
}

/** @returns null when the slot was never written, or is torn or damaged */
function decode(slot: Uint8Array): Slot | null {
  if (readU32(slot, At.magic) !== MAGIC || readU32(slot, At.version) !== VERSION) return null;
  if (readU32(slot, At.checksum) !== crc32(slot.subarray(0, At.checksum))) return null;

  const copyBytes = readU32(slot, At.copyBytes);
  const copy = slot.slice(BLOCK_BYTES, BLOCK_BYTES + copyBytes);
  const found = {
    sequence: readU53(slot, At.sequence),
    position: readU53(slot, At.position),
    endPosition: readU53(slot, At.endPosition),
    index: readU53(slot, At.index),
    term: readU32(slot, At.term),
    copy,
  };

  return copy.length === copyBytes && isWhole(found) ? found : null;
}

/**
 * Whether the copy is intact and belongs to the record. A torn slot may have a new header with the copy of an earlier
 * write, whose checksums are valid.
 */
function isWhole({ copy, position, endPosition, index }: WriteRecord): boolean {
  let lastIndex = index;
  for (let at = 0; at < copy.length;) {
    const header = readGroupHeader(copy, at);
    if (typeof header === 'string' || header.position !== position + at) return false;
    if (!verifyGroup(copy.subarray(at, at + header.sizeBytes)).ok) return false;

    at += header.sizeBytes;
    lastIndex = header.lastIndex;
  }

  return position + copy.length === endPosition && lastIndex === index;
}
