import { readU16, readU32, readU53, writeU32 } from '../base/bytes.ts';
import { crc32 } from '../base/crc.ts';
import type { ErrorCode } from './errors.ts';
import { tagBloomBits } from './tag-hash.ts';

/**
 * Record batch v1: its layout, and the broker's checks (docs/internals/formats.md).
 *
 * The client encodes a batch once; the same bytes are on the wire, in the log and in the response to a pull. The broker
 * never decodes a batch: it reads header fields in place and runs checkBatch(). All accessors take the index of the
 * batch's first byte, so that consecutive batches need no views.
 */
export const BATCH_FORMAT = 1;
export const BATCH_HEADER_BYTES = 80;
export const INDEX_UNIT_BYTES = 32;

export const Batch = {
  checksum: 0,
  sizeBytes: 4,
  format: 8,
  codec: 9,
  flags: 10,
  count: 12,
  producerId: 16,
  producerEpoch: 24,
  /** Low half of the delay; 0 without one. */
  delayLow: 28,
  firstSequence: 32,
  idHigh: 40,
  idLow: 48,
  bornTimeMs: 56,
  propertiesBytes: 64,
  storedBodiesBytes: 68,
  bodiesBytes: 72,
  delayHigh: 76,
} as const;

export const Unit = {
  bodyBytes: 0,
  propertiesBytes: 4,
  tagHash: 8,
  keyHash: 12,
  bodyAt: 16,
  propertiesAt: 20,
  bornDeltaMs: 24,
  flags: 28,
} as const;

/**
 * Compression of the bodies region, which is compressed as a whole. The numbers are on disk. 2 and 3 are reserved for
 * the other codecs of RocketMQ's clients, and no batch has them.
 */
export const Codec = { none: 0, zstd: 1, lz4: 2, zlib: 3 } as const;
export const BatchFlag = {
  noSequence: 1,
  /** The delay field is a level, 1…; all messages of the batch have it. */
  delayLevel: 2,
  /** The delay field is a time, ms since 1970: the batch is delivered when log time has reached it. */
  deliverAt: 4,
  /**
   * Half messages: invisible until their transaction's outcome is known. A delay of theirs is a property
   * (half-delay.ts).
   */
  half: 8,
  /** The delay field is a duration in ms, counted from the entry's log time, so that no other clock matters. */
  delayMs: 16,
} as const;
/** Flags of batches whose messages are not placed in their queue when they are stored. */
export const DEFERRED_FLAGS = BatchFlag.delayLevel | BatchFlag.deliverAt | BatchFlag.delayMs | BatchFlag.half;
const KNOWN_FLAGS = BatchFlag.noSequence | DEFERRED_FLAGS;
export const UnitFlag = {
  hasKeys: 1,
  /**
   * The properties have more to index than the first key: further keys, or the id that a client of another system gave
   * to the message.
   */
  manyKeys: 2,
} as const;

export interface BatchLimits {
  /** One body, uncompressed. */
  readonly maxMessageBytes: number;
  /** One message's properties. */
  readonly maxPropertiesBytes: number;
  /** The whole batch. */
  readonly maxBatchBytes: number;
  /** 1…65535. */
  readonly maxCount: number;
  /** Highest supported codec number; at a broker 0 until the feature level allows more. */
  readonly maxCodec: number;
  /** Supported BatchFlag bits. */
  readonly knownFlags: number;
}

/** RocketMQ's limits. The batch limit leaves space for one message of maximum size with its headers. */
export const DEFAULT_BATCH_LIMITS: BatchLimits = {
  maxMessageBytes: 4 * 1024 * 1024,
  maxPropertiesBytes: 32_767,
  maxBatchBytes: 4 * 1024 * 1024 + 64 * 1024,
  maxCount: 65_535,
  maxCodec: Codec.zstd,
  knownFlags: KNOWN_FLAGS,
};

export const batchChecksum = (bytes: Uint8Array, at: number): number => readU32(bytes, at + Batch.checksum);
export const batchCodec = (bytes: Uint8Array, at: number): number => bytes[at + Batch.codec] as number;
export const batchFlags = (bytes: Uint8Array, at: number): number => readU16(bytes, at + Batch.flags);
/** A level with BatchFlag.delayLevel, ms since 1970 with BatchFlag.deliverAt, ms with BatchFlag.delayMs, else 0. */
export const batchDelay = (bytes: Uint8Array, at: number): number =>
  readU32(bytes, at + Batch.delayLow) + readU32(bytes, at + Batch.delayHigh) * 2 ** 32;
/** False for a one-way batch: no duplicate check, no order across retries. */
export const batchHasSequence = (bytes: Uint8Array, at: number): boolean =>
  (readU16(bytes, at + Batch.flags) & BatchFlag.noSequence) === 0;
export const batchCount = (bytes: Uint8Array, at: number): number => readU32(bytes, at + Batch.count);
/** 0 = none. */
export const batchProducerId = (bytes: Uint8Array, at: number): number => readU53(bytes, at + Batch.producerId);
export const batchProducerEpoch = (bytes: Uint8Array, at: number): number => readU32(bytes, at + Batch.producerEpoch);
/** Sequence of the first message; message i has +i. */
export const batchFirstSequence = (bytes: Uint8Array, at: number): number => readU53(bytes, at + Batch.firstSequence);
/** A view of the 8 raw bytes. */
export const batchIdHigh = (bytes: Uint8Array, at: number): Uint8Array =>
  bytes.subarray(at + Batch.idHigh, at + Batch.idHigh + 8);
/** Low half of the first message's id; message i has +i. */
export const batchIdLow = (bytes: Uint8Array, at: number): number => readU53(bytes, at + Batch.idLow);
export const batchBornTimeMs = (bytes: Uint8Array, at: number): number => readU53(bytes, at + Batch.bornTimeMs);
export const batchPropertiesBytes = (bytes: Uint8Array, at: number): number =>
  readU32(bytes, at + Batch.propertiesBytes);
export const batchBodiesBytes = (bytes: Uint8Array, at: number): number => readU32(bytes, at + Batch.bodiesBytes);
/** Where index unit `i` starts. */
export const unitAt = (at: number, i: number): number => at + BATCH_HEADER_BYTES + i * INDEX_UNIT_BYTES;

/** Writes the checksum. Call it last, before the batch is sent. `batch` must contain exactly the batch. */
export function writeBatchChecksum(batch: Uint8Array): void {
  writeU32(batch, Batch.checksum, crc32(batch.subarray(4)));
}

/**
 * All checks that a broker makes on a batch: sizes, one checksum over everything, bounds of each index unit, limits.
 * Bodies must be contiguous and in order, so that no batch can make a reader return more bytes than it has. Properties
 * are not parsed: malformed ones cause CORRUPT_BATCH at the reader, for that message only.
 *
 * Sequences are not checked here but at apply, per (producer id, epoch, queue).
 * @param bytes exactly one batch
 * @returns the error, or null
 */
export function checkBatch(bytes: Uint8Array, limits: BatchLimits): ErrorCode | null {
  if (bytes.length < BATCH_HEADER_BYTES + INDEX_UNIT_BYTES) return 'CORRUPT_BATCH';
  if (readU32(bytes, Batch.sizeBytes) !== bytes.length) return 'CORRUPT_BATCH';
  // The limit is checked before the checksum, so that an oversized batch does not cost a pass over its bytes.
  if (bytes.length > limits.maxBatchBytes) return 'MESSAGE_TOO_LARGE';
  if (crc32(bytes.subarray(4)) !== readU32(bytes, Batch.checksum)) return 'CORRUPT_BATCH';
  return checkHeader(bytes, limits) ?? checkUnits(bytes, limits);
}

function checkHeader(bytes: Uint8Array, limits: BatchLimits): ErrorCode | null {
  if (bytes[Batch.format] !== BATCH_FORMAT) return 'UNSUPPORTED_VERSION';
  const codec = batchCodec(bytes, 0);
  if (codec > limits.maxCodec) return 'UNSUPPORTED_VERSION';
  const flags = readU16(bytes, Batch.flags);
  if ((flags & ~limits.knownFlags) !== 0) return 'UNSUPPORTED_VERSION';
  if (!delayIsValid(flags & DEFERRED_FLAGS, batchDelay(bytes, 0))) return 'CORRUPT_BATCH';
  const count = readU32(bytes, Batch.count);
  if (count === 0) return 'CORRUPT_BATCH';
  if (count > limits.maxCount) return 'MESSAGE_TOO_LARGE';
  const producerId = readU53(bytes, Batch.producerId);
  const sequence = readU53(bytes, Batch.firstSequence);
  // 2^53 − 1 is the largest value anywhere: message i's sequence and id must stay below it too. NaN fails the
  // comparison.
  if (!(producerId >= 0 && sequence + count <= Number.MAX_SAFE_INTEGER)) return 'CORRUPT_BATCH';
  if (!(readU53(bytes, Batch.idLow) + count <= Number.MAX_SAFE_INTEGER)) return 'CORRUPT_BATCH';
  if (!(readU53(bytes, Batch.bornTimeMs) + 0xffff_ffff <= Number.MAX_SAFE_INTEGER)) return 'CORRUPT_BATCH';
  if ((flags & BatchFlag.noSequence) !== 0 ? producerId !== 0 || sequence !== 0 : producerId === 0)
    return 'CORRUPT_BATCH';
  const propertiesBytes = readU32(bytes, Batch.propertiesBytes);
  const storedBodiesBytes = readU32(bytes, Batch.storedBodiesBytes);
  if (BATCH_HEADER_BYTES + count * INDEX_UNIT_BYTES + propertiesBytes + storedBodiesBytes !== bytes.length)
    return 'CORRUPT_BATCH';
  const bodiesBytes = readU32(bytes, Batch.bodiesBytes);
  // A compressed region must not decompress to more than an uncompressed batch may hold, or a small batch could exhaust
  // a reader's memory.
  if (codec !== Codec.none) return bodiesBytes <= limits.maxBatchBytes ? null : 'MESSAGE_TOO_LARGE';
  return bodiesBytes === storedBodiesBytes ? null : 'CORRUPT_BATCH';
}

/** A batch has at most one kind of deferral, and a delay only with its flag. NaN fails the comparison. */
function delayIsValid(deferred: number, delay: number): boolean {
  if (deferred === 0 || deferred === BatchFlag.half) return delay === 0;
  const known = deferred === BatchFlag.delayLevel || deferred === BatchFlag.deliverAt || deferred === BatchFlag.delayMs;
  return known && delay > 0 && delay <= Number.MAX_SAFE_INTEGER;
}

function checkUnits(bytes: Uint8Array, limits: BatchLimits): ErrorCode | null {
  const propertiesRegion = readU32(bytes, Batch.propertiesBytes);
  const end = BATCH_HEADER_BYTES + readU32(bytes, Batch.count) * INDEX_UNIT_BYTES;
  let bodyAt = 0;
  let allProperties = 0;
  let tooLarge = false;
  for (let unit = BATCH_HEADER_BYTES; unit < end; unit += INDEX_UNIT_BYTES) {
    const bodyBytes = readU32(bytes, unit + Unit.bodyBytes);
    const propertiesBytes = readU32(bytes, unit + Unit.propertiesBytes);
    if (readU32(bytes, unit + Unit.bodyAt) !== bodyAt) return 'CORRUPT_BATCH';
    bodyAt += bodyBytes;
    allProperties += propertiesBytes;
    if (readU32(bytes, unit + Unit.propertiesAt) + propertiesBytes > propertiesRegion) return 'CORRUPT_BATCH';
    if (readU32(bytes, unit + Unit.flags) > (UnitFlag.hasKeys | UnitFlag.manyKeys)) return 'UNSUPPORTED_VERSION';
    if (bodyBytes > limits.maxMessageBytes || propertiesBytes > limits.maxPropertiesBytes) tooLarge = true;
  }
  // Messages must not share bytes of the properties region: up to 65,535 messages would each read the same 32 KB, at
  // apply on every replica.
  if (bodyAt !== readU32(bytes, Batch.bodiesBytes) || allProperties > propertiesRegion) return 'CORRUPT_BATCH';
  return tooLarge ? 'MESSAGE_TOO_LARGE' : null;
}

/** 32-bit bloom over the tag hashes of a checked batch, for its ConsumeQueue unit; 0 = no message has a tag. */
export function tagBloom(bytes: Uint8Array, at = 0): number {
  const end = unitAt(at, batchCount(bytes, at));
  let bloom = 0;
  let last = 0;
  for (let unit = unitAt(at, 0); unit < end; unit += INDEX_UNIT_BYTES) {
    const hash = readU32(bytes, unit + Unit.tagHash);
    if (hash !== 0 && hash !== last) {
      bloom |= tagBloomBits(hash);
      last = hash;
    }
  }
  return bloom >>> 0;
}
