import { assert } from '../base/assert.ts';
import { writeU16, writeU32, writeU53 } from '../base/bytes.ts';
import { shortCrc32 } from '../base/short-crc.ts';
import type { Compress } from './body-codecs.ts';
import { type ErrorCode, LedgerError } from './errors.ts';
import {
  closeProperty,
  PROPERTY_HEADER_BYTES,
  Property,
  type PropertyList,
  propertyBound,
  writeProperty,
  writeText,
} from './properties.ts';
import {
  BATCH_FORMAT,
  BATCH_HEADER_BYTES,
  Batch,
  BatchFlag,
  type BatchLimits,
  Codec,
  DEFAULT_BATCH_LIMITS,
  INDEX_UNIT_BYTES,
  Unit,
  UnitFlag,
  writeBatchChecksum,
} from './record-batch.ts';
import { tagHash } from './tag-hash.ts';

/** All of a message but its body. Absent fields take no space. */
interface MessageFields {
  readonly bornTimeMs: number;
  /** Checked by checkTag(). */
  readonly tag?: string | undefined;
  /** Checked by checkKey(). */
  readonly keys?: readonly string[] | undefined;
  /** The ordering key. */
  readonly shardingKey?: string | undefined;
  /**
   * Further properties: a list (Object.entries() of a record), or their encoded bytes. Reserved names are not checked
   * here. A unique key can be searched if it is the first one of a list.
   */
  readonly properties?: PropertyList | Uint8Array | undefined;
}

/** A message that waits to be encoded in a batch. */
export interface BatchMessage extends MessageFields {
  readonly body: Uint8Array;
}

/** A message whose body already lies in the memory of its batch. */
export interface SizedMessage extends MessageFields {
  readonly bodyBytes: number;
}

export interface BatchHeader {
  /** 0 = one-way: no sequence. */
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly firstSequence: number;
  /** 8 bytes. */
  readonly idHigh: Uint8Array;
  readonly idLow: number;
  /** BatchFlag of a deferral and its delay; by default the batch is placed in its queue when it is stored. */
  readonly deferral?: { readonly flag: number; readonly delay: number } | null;
}

const NO_DEFERRAL = { flag: 0, delay: 0 } as const;

export interface EncodedBatch {
  /** The whole memory from the allocator, of which `buffer` is a part. */
  readonly memory: Buffer;
  /** `headroomBytes` free bytes, then the batch, so that a frame's header can be written in front without a copy. */
  readonly buffer: Buffer;
  readonly headroomBytes: number;
  /** The batch alone, a view of `buffer`. */
  readonly bytes: Buffer;
}

function propertiesBound(message: MessageFields): number {
  let bound = 0;
  if (message.tag !== undefined) bound += propertyBound(Property.tags, message.tag);
  const keys = message.keys;
  if (keys !== undefined && keys.length > 0) {
    bound += PROPERTY_HEADER_BYTES + Property.keys.length + keys.length - 1;
    for (let i = 0; i < keys.length; i++) bound += 3 * (keys[i] as string).length;
  }
  if (message.shardingKey !== undefined) bound += propertyBound(Property.shardingKey, message.shardingKey);
  const properties = message.properties;
  if (properties === undefined) return bound;
  if (properties instanceof Uint8Array) return bound + properties.length;
  for (let i = 0; i < properties.length; i++) {
    const property = properties[i] as readonly [string, string];
    bound += propertyBound(property[0], property[1]);
  }
  return bound;
}

/** Upper bound of the bytes that a message adds to a batch. The batcher uses it to decide when a batch is full. */
export function batchedSizeBound(message: BatchMessage): number {
  return INDEX_UNIT_BYTES + message.body.length + propertiesBound(message);
}

/** Error text for a message that checkMessage() rejects: what is too large, and the limit. */
export function tooLargeText(message: BatchMessage, limits: BatchLimits): string {
  const { body } = message;
  if (body.length > limits.maxMessageBytes) {
    const remedy =
      limits.maxMessageBytes < DEFAULT_BATCH_LIMITS.maxMessageBytes
        ? "raise the producer's option maxMessageBytes, or send less"
        : 'maxMessageBytes cannot be higher, so split the body, or store it elsewhere and send a reference';
    return `the message body has ${body.length} bytes; the limit is ${limits.maxMessageBytes}: ${remedy}`;
  }
  try {
    const sizeBytes = writeProperties(Buffer.allocUnsafe(propertiesBound(message)), 0, message);
    return `properties, tag and keys have ${sizeBytes} bytes together; the limit is ${limits.maxPropertiesBytes}`;
  } catch (error) {
    if (error instanceof LedgerError) return error.detail;
    throw error;
  }
}

/** Checks whether checkBatch() would reject a batch because of this message. @returns the error, or null */
export function checkMessage(message: BatchMessage, limits: BatchLimits): ErrorCode | null {
  if (message.body.length > limits.maxMessageBytes) return 'MESSAGE_TOO_LARGE';
  if (propertiesBound(message) <= limits.maxPropertiesBytes) return null;
  // The exact size is computed only for a message that may be too large.
  const target = Buffer.allocUnsafe(propertiesBound(message));
  try {
    return writeProperties(target, 0, message) > limits.maxPropertiesBytes ? 'MESSAGE_TOO_LARGE' : null;
  } catch (error) {
    if (error instanceof LedgerError) return error.code;
    throw error;
  }
}

/**
 * Encodes messages[from…to) as one complete batch, 1…65535 of them, with one allocation and one copy of each body.
 * @param allocate returns at least this many bytes, with any content
 * @param compress compresses the bodies as a whole; null: they are not compressed
 * @throws LedgerError MESSAGE_TOO_LARGE when a property does not fit its size field (checkMessage() detects that
 * earlier)
 */
export function encodeBatch(
  messages: readonly BatchMessage[],
  header: BatchHeader,
  headroomBytes = 0,
  from = 0,
  to = messages.length,
  allocate: (sizeBytes: number) => Buffer = Buffer.allocUnsafeSlow,
  compress: Compress | null = null,
): EncodedBatch {
  const count = to - from;
  assert(count >= 1 && count <= 65_535, `a batch has 1…65535 messages, not ${count}`);
  assert(header.producerId !== 0 || header.firstSequence === 0, 'a one-way batch has no sequence');
  let propertiesCapacity = 0;
  let bodiesBytes = 0;
  for (let i = from; i < to; i++) {
    const message = messages[i] as BatchMessage;
    bodiesBytes += message.body.length;
    propertiesCapacity += propertiesBound(message);
  }
  const start = headroomBytes;
  const propertiesAt = start + BATCH_HEADER_BYTES + count * INDEX_UNIT_BYTES;
  // Texts are encoded directly into place, so their size is known only afterwards. The allocation allows for the
  // longest UTF-8.
  const memory = allocate(propertiesAt + propertiesCapacity + bodiesBytes);
  const propertiesEnd =
    propertiesCapacity === 0 ? propertiesAt : writeAllProperties(memory, start, propertiesAt, messages, from, to);
  const bodiesEnd = writeBodies(memory, start, propertiesEnd, messages, from, to, propertiesCapacity === 0);
  const packed = compress === null ? null : compress(memory.subarray(propertiesEnd, bodiesEnd));
  if (packed !== null) memory.set(packed, propertiesEnd);
  const end = packed === null ? bodiesEnd : propertiesEnd + packed.length;
  const buffer = memory.subarray(0, end);
  const bytes = headroomBytes === 0 ? buffer : memory.subarray(start, end);
  bytes[Batch.codec] = packed === null ? Codec.none : Codec.zstd;
  writeHeader(
    bytes,
    header,
    count,
    (messages[from] as BatchMessage).bornTimeMs,
    propertiesEnd - propertiesAt,
    bodiesBytes,
  );
  return { memory, buffer, headroomBytes, bytes };
}

/**
 * Like encodeBatch() without compression, but copies no body: it writes the rest of the batch before the bodies.
 * @param bodiesAt where the bodies lie in `memory`, one after the other. The bytes before must be free, and enough for
 * the headroom, the header, and what batchedSizeBound() counts beside each body
 */
export function encodeBeforeBodies(
  messages: readonly SizedMessage[],
  header: BatchHeader,
  headroomBytes: number,
  memory: Buffer,
  bodiesAt: number,
): EncodedBatch {
  const count = messages.length;
  const { bornTimeMs } = messages[0] as SizedMessage;
  let propertiesCapacity = 0;
  for (const message of messages) propertiesCapacity += propertiesBound(message);
  const propertiesAt = bodiesAt - propertiesCapacity;
  let start = propertiesAt - count * INDEX_UNIT_BYTES - BATCH_HEADER_BYTES;
  assert(count <= 65_535 && start >= headroomBytes, 'a batch must fit before its bodies');

  const isBare = propertiesCapacity === 0;
  let bodiesBytes = 0;
  let unit = start + BATCH_HEADER_BYTES;
  for (const message of messages) {
    writeUnitBody(memory, unit, bodiesBytes, message.bodyBytes, message.bornTimeMs - bornTimeMs, isBare);
    bodiesBytes += message.bodyBytes;
    unit += INDEX_UNIT_BYTES;
  }

  const propertiesEnd = isBare ? bodiesAt : writeAllProperties(memory, start, propertiesAt, messages, 0, count);
  // Texts are seldom as long as their bound, which leaves a gap before the bodies.
  const gapBytes = bodiesAt - propertiesEnd;
  if (gapBytes > 0) memory.copyWithin(start + gapBytes, start, propertiesEnd);
  start += gapBytes;

  const end = bodiesAt + bodiesBytes;
  const bytes = memory.subarray(start, end);
  bytes[Batch.codec] = Codec.none;
  writeHeader(bytes, header, count, bornTimeMs, propertiesEnd - propertiesAt, bodiesBytes);
  return { memory, buffer: memory.subarray(start - headroomBytes, end), headroomBytes, bytes };
}

/** Writes all header fields except the codec, which the caller has set. */
function writeHeader(
  bytes: Buffer,
  header: BatchHeader,
  count: number,
  bornTimeMs: number,
  propertiesBytes: number,
  bodiesBytes: number,
): void {
  writeU32(bytes, Batch.sizeBytes, bytes.length);
  bytes[Batch.format] = BATCH_FORMAT;
  const { flag, delay } = header.deferral ?? NO_DEFERRAL;
  writeU16(bytes, Batch.flags, (header.producerId === 0 ? BatchFlag.noSequence : 0) | flag);
  writeU32(bytes, Batch.count, count);
  writeU53(bytes, Batch.producerId, header.producerId);
  writeU32(bytes, Batch.producerEpoch, header.producerEpoch);
  writeU32(bytes, Batch.delayLow, delay % 2 ** 32);
  writeU53(bytes, Batch.firstSequence, header.firstSequence);
  bytes.set(header.idHigh, Batch.idHigh);
  writeU53(bytes, Batch.idLow, header.idLow);
  writeU53(bytes, Batch.bornTimeMs, bornTimeMs);
  writeU32(bytes, Batch.propertiesBytes, propertiesBytes);
  writeU32(
    bytes,
    Batch.storedBodiesBytes,
    bytes.length - BATCH_HEADER_BYTES - count * INDEX_UNIT_BYTES - propertiesBytes,
  );
  writeU32(bytes, Batch.bodiesBytes, bodiesBytes);
  writeU32(bytes, Batch.delayHigh, Math.floor(delay / 2 ** 32));
  writeBatchChecksum(bytes);
}

/** Writes the bodies, and their part of the index units. @param bare as in writeUnitBody() */
function writeBodies(
  target: Buffer,
  start: number,
  at: number,
  messages: readonly BatchMessage[],
  from: number,
  to: number,
  bare: boolean,
): number {
  const bodiesAt = at;
  const bornTimeMs = (messages[from] as BatchMessage).bornTimeMs;
  let unit = start + BATCH_HEADER_BYTES;
  for (let i = from; i < to; i++) {
    const message = messages[i] as BatchMessage;
    const body = message.body;
    target.set(body, at);
    writeUnitBody(target, unit, at - bodiesAt, body.length, message.bornTimeMs - bornTimeMs, bare);
    at += body.length;
    unit += INDEX_UNIT_BYTES;
  }
  return at;
}

/** @param bare no message of the batch has properties, so this completes the unit */
function writeUnitBody(
  target: Buffer,
  unit: number,
  at: number,
  sizeBytes: number,
  bornDeltaMs: number,
  bare: boolean,
): void {
  writeU32(target, unit + Unit.bodyBytes, sizeBytes);
  writeU32(target, unit + Unit.bodyAt, at);
  // The wall clock may go back between two messages: a born time before the first message's is stored as the first
  // one's.
  writeU32(target, unit + Unit.bornDeltaMs, Math.min(Math.max(bornDeltaMs, 0), 0xffff_ffff));
  if (bare) writeUnitProperties(target, unit, 0, 0, 0, 0, 0);
}

function writeUnitProperties(
  target: Buffer,
  unit: number,
  at: number,
  sizeBytes: number,
  tag: number,
  key: number,
  flags: number,
): void {
  writeU32(target, unit + Unit.propertiesBytes, sizeBytes);
  writeU32(target, unit + Unit.tagHash, tag);
  writeU32(target, unit + Unit.keyHash, key);
  writeU32(target, unit + Unit.propertiesAt, at);
  writeU32(target, unit + Unit.flags, flags);
}

function writeAllProperties(
  target: Buffer,
  start: number,
  regionAt: number,
  messages: readonly MessageFields[],
  from: number,
  to: number,
): number {
  let at = regionAt;
  let unit = start + BATCH_HEADER_BYTES;
  let lastTag = '';
  let lastHash = 0;
  for (let i = from; i < to; i++) {
    const message = messages[i] as MessageFields;
    const sizeBytes = writeProperties(target, at, message);
    const tag = message.tag;
    if (tag !== undefined && tag !== lastTag) {
      lastTag = tag;
      lastHash = tagHash(tag);
    }
    const keys = message.keys;
    const hasKeys = keys !== undefined && keys.length > 0;
    const flags =
      (hasKeys ? UnitFlag.hasKeys : 0) |
      ((hasKeys && keys.length > 1) || hasUniqueKey(message) ? UnitFlag.manyKeys : 0);
    writeUnitProperties(
      target,
      unit,
      at - regionAt,
      sizeBytes,
      tag === undefined ? 0 : lastHash,
      hasKeys ? keyHash(keys[0] as string) : 0,
      flags,
    );
    at += sizeBytes;
    unit += INDEX_UNIT_BYTES;
  }
  return at;
}

function hasUniqueKey({ properties }: MessageFields): boolean {
  return Array.isArray(properties) && properties[0]?.[0] === Property.uniqueKey;
}

/** Writes the typed fields first, because the first of two properties with the same name counts. */
function writeProperties(target: Buffer, start: number, message: MessageFields): number {
  let at = start;
  if (message.tag !== undefined) at += writeProperty(target, at, Property.tags, message.tag);
  const keys = message.keys;
  if (keys !== undefined && keys.length > 0) at += writeKeys(target, at, keys);
  if (message.shardingKey !== undefined) at += writeProperty(target, at, Property.shardingKey, message.shardingKey);
  const properties = message.properties;
  if (properties === undefined) return at - start;
  if (properties instanceof Uint8Array) {
    target.set(properties, at);
    return at + properties.length - start;
  }
  for (let i = 0; i < properties.length; i++) {
    const property = properties[i] as readonly [string, string];
    at += writeProperty(target, at, property[0], property[1]);
  }
  return at - start;
}

const SPACE = 0x20;

function writeKeys(target: Buffer, at: number, keys: readonly string[]): number {
  const nameBytes = writeText(target, at + PROPERTY_HEADER_BYTES, Property.keys);
  const valueAt = at + PROPERTY_HEADER_BYTES + nameBytes;
  let end = valueAt;
  for (let i = 0; i < keys.length; i++) {
    if (i > 0) target[end++] = SPACE;
    end += writeText(target, end, keys[i] as string);
  }
  return closeProperty(target, at, nameBytes, end - valueAt);
}

const KEY_SCRATCH = Buffer.allocUnsafeSlow(1024);

/** CRC-32 of a key's UTF-8 bytes, as stored in index units and used to search the key index. */
export function keyHash(key: string): number {
  if (key.length * 3 > KEY_SCRATCH.length) {
    const bytes = Buffer.from(key);
    return shortCrc32(bytes, 0, bytes.length);
  }
  return shortCrc32(KEY_SCRATCH, 0, writeText(KEY_SCRATCH, 0, key));
}
