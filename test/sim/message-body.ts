import { readU32, writeU32 } from '../../src/base/bytes.ts';
import { crc32 } from '../../src/base/crc.ts';
import { shortLivedBytes } from '../../src/base/slab.ts';
import { bodiesWithin, partBytes, writePart } from '../../src/protocol/batch-part.ts';
import { batchChecksum, batchCodec, Codec } from '../../src/protocol/record-batch.ts';
import type { BatchReader } from '../../src/protocol/record-batch-reader.ts';
import type { MessageBody } from './checkers/violation.ts';

/**
 * The body has four numbers (producer, key, n, length of the padding), then the padding, then a CRC-32 over all of it.
 */
const HEAD_BYTES = 16;
const CHECKSUM_BYTES = 4;

let scratch = new Uint8Array(0);

/** @param key 0 = none. @param fillBytes makes the message longer */
export function encodeBody(producer: number, key: number, n: number, fillBytes: number): Uint8Array {
  const bytes = shortLivedBytes(HEAD_BYTES + fillBytes + CHECKSUM_BYTES).fill(n & 0xff);
  writeU32(bytes, 0, producer);
  writeU32(bytes, 4, key);
  writeU32(bytes, 8, n);
  writeU32(bytes, 12, fillBytes);
  const end = bytes.length - CHECKSUM_BYTES;
  writeU32(bytes, end, crc32(bytes.subarray(0, end)));
  return bytes;
}

export function decodeBody(bytes: Uint8Array): MessageBody {
  const end = bytes.length - CHECKSUM_BYTES;
  if (end < HEAD_BYTES) return { producer: 0, key: 0, n: 0, whole: false };
  const whole = readU32(bytes, 12) === end - HEAD_BYTES && readU32(bytes, end) === crc32(bytes.subarray(0, end));
  return { producer: readU32(bytes, 0), key: readU32(bytes, 4), n: readU32(bytes, 8), whole };
}

/**
 * A hash over the whole message. It is the same whether the message is read from the stored batch or from a part of it.
 */
export function fingerprintOf(batch: Uint8Array, reader: BatchReader, i: number): number {
  if (batchCodec(batch, 0) !== Codec.none) return batchChecksum(reader.single(i) as Uint8Array, 0);
  // The same bytes as single() returns, without an allocation outside of V8's heap.
  const sizeBytes = partBytes(batch, 0, i, i + 1);
  if (scratch.length < sizeBytes) scratch = new Uint8Array(2 * sizeBytes);
  const single = scratch.subarray(0, sizeBytes);
  writePart(single, batch, 0, i, i + 1, bodiesWithin(batch, 0));
  return batchChecksum(single, 0);
}
