import { zstdDecompressSync } from 'node:zlib';

/**
 * The raw form of a compressed segment, decoded as docs/internals/formats.md describes it. Throws if the file is
 * damaged.
 */
export function expandedSegment(file: Uint8Array): Buffer {
  const bytes = Buffer.from(file.buffer, file.byteOffset, file.length);
  const frames: Buffer[] = [];
  for (let row = 8; row < 8 + bytes.readUInt32LE(4); row += 16) {
    const offset = Number(bytes.readBigUInt64LE(row));
    frames.push(zstdDecompressSync(bytes.subarray(offset, offset + bytes.readUInt32LE(row + 8))));
  }
  return Buffer.concat(frames);
}
