/**
 * The file of a compressed segment: a table, and one zstd frame for each FRAME_BYTES of the segment.
 * docs/internals/formats.md has the layout.
 *
 * A row of the table has the checksum of its frame, which also covers the frame's position in the log. So rows are read
 * singly, and damage to a row or to a frame costs only that frame. The table lies in a frame that zstd skips: `zstd -d`
 * turns the file into the raw segment.
 */
import * as zlib from 'node:zlib';
import { readU32, readU53, writeU32, writeU53 } from '../../base/bytes.ts';
import { crc32 } from '../../base/crc.ts';

export const FRAME_BYTES = 64 * 1024;
/** Bytes that cannot be compressed grow by less than this. */
export const MAX_PACKED_BYTES = FRAME_BYTES + 1024;
export const ROW_BYTES = 16;
const SKIPPABLE_MAGIC = 0x184d2a50;
const TABLE_AT = 8;
const Row = { offset: 0, sizeBytes: 8, checksum: 12 } as const;

/** Where a frame lies in the file. */
export interface FrameRow {
  readonly offset: number;
  readonly sizeBytes: number;
  readonly checksum: number;
}

/** Offset of a frame's row in the file. */
export const rowAt = (frame: number): number => TABLE_AT + frame * ROW_BYTES;

/** The beginning of the file, with empty rows. */
export function newTable(segmentBytes: number): Uint8Array {
  const frames = Math.ceil(segmentBytes / FRAME_BYTES);
  const table = new Uint8Array(rowAt(frames));
  writeU32(table, 0, SKIPPABLE_MAGIC);
  writeU32(table, 4, table.length - TABLE_AT);
  return table;
}

export function writeRow(into: Uint8Array, at: number, row: FrameRow): void {
  writeU53(into, at + Row.offset, row.offset);
  writeU32(into, at + Row.sizeBytes, row.sizeBytes);
  writeU32(into, at + Row.checksum, row.checksum);
}

/** @returns null when the row cannot be that of a frame */
export function readRow(bytes: Uint8Array, at: number): FrameRow | null {
  const offset = readU53(bytes, at + Row.offset);
  const sizeBytes = readU32(bytes, at + Row.sizeBytes);
  const isOffsetValid = offset > 0 && offset < 2 ** 40;
  if (!isOffsetValid || sizeBytes === 0 || sizeBytes > MAX_PACKED_BYTES) return null;

  return { offset, sizeBytes, checksum: readU32(bytes, at + Row.checksum) };
}

const positionBytes = new Uint8Array(8);

/** @param position of the frame's first byte in the log */
export function frameChecksum(packed: Uint8Array, position: number): number {
  writeU53(positionBytes, 0, position);
  return crc32(packed, crc32(positionBytes));
}

/** Synchronous, because asynchronous zstd would share the threads that write the log. */
export function packFrame(bytes: Uint8Array): Uint8Array {
  return zlib.zstdCompressSync(bytes, {
    params: { [zlib.constants.ZSTD_c_compressionLevel]: 1 },
    pledgedSrcSize: bytes.length,
  });
}

/** @returns null when the frame or its row is damaged */
export function unpackFrame(packed: Uint8Array, row: FrameRow, position: number): Uint8Array | null {
  if (frameChecksum(packed, position) !== row.checksum) return null;
  // Node allocates a second chunk when the first one is exactly full.
  return zlib.zstdDecompressSync(packed, { maxOutputLength: FRAME_BYTES, chunkSize: FRAME_BYTES + 1 });
}
