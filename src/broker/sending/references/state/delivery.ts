import { assert } from '../../../../base/assert.ts';
import { readU16, readU32, readU53, writeU16, writeU32, writeU53 } from '../../../../base/bytes.ts';
import { crc32 } from '../../../../base/crc.ts';
import { shortCrc32 } from '../../../../base/short-crc.ts';
import { ENTRY_HEADER_BYTES } from '../../../../log/layout.ts';
import { encodeReason, REASON_MAGIC, type Reason } from './stored-reason.ts';

/**
 * The format of references. A message is stored once. To put it into a queue later or again, as a delayed message, a
 * commit, a retry or a dead letter, the leader logs a `delivery` entry with a *reference* to it.
 *
 * The body of a `delivery` entry is [CRC-32 u32][size of the command u32][command, encoded by commands.ts][references,
 * 64 bytes each]. The ConsumeQueue unit of a message that a reference placed has the position of the reference. So
 * units stay in log order, and a ConsumeQueue can be truncated, flushed and rebuilt by position. The size in a unit
 * tells whether it points at a reference: every entry is longer.
 *
 * From feature level 11 on, the reasons of dead letters follow the references. Apply does not read them.
 */
export const REFERENCE_BYTES = 64;
/** "LMQR". */
const REFERENCE_MAGIC = 0x52514d4c;
const VERSION = 1;
const FIXED_BYTES = 8;

/** Maximum number of references in one entry: 256 KiB. */
export const MAX_REFERENCES = 4_096;

/** `messageIndex` of a reference that places all messages of its batch. */
export const WHOLE_BATCH = 0xffff_ffff;

/** The byte offsets of the fields in an encoded reference. */
const Reference = {
  magic: 0,
  version: 4,
  /** Failed attempts before this delivery. */
  attempts: 6,
  position: 8,
  sizeBytes: 16,
  messageIndex: 20,
  count: 24,
  topicId: 28,
  queueId: 32,
  originQueueId: 34,
  originTopicId: 36,
  originOffset: 40,
  tagBloom: 48,
  /** Bytes from the reference to its reason. Without a reason, the field has `bucket`, or 0. */
  reasonDistance: 52,
  reasonBytes: 56,
  checksum: 60,
} as const;

export interface DeliveryReference {
  /** Position of the entry that contains the message: a `batch` entry, or a relocated copy of one. */
  readonly position: number;
  /** Size of that entry, header included. */
  readonly sizeBytes: number;
  /** Index of the (first) message in its batch, or WHOLE_BATCH. */
  readonly messageIndex: number;
  /**
   * Number of messages that the reference places: 1, all of the batch, or a series of retries (reference-series.ts).
   */
  readonly count: number;
  /** Queue that the reference places them in. */
  readonly topicId: number;
  readonly queueId: number;
  /** Failed attempts before this delivery; 0…65535. */
  readonly attempts: number;
  /** First queue and offset of the message; all three are 0 if its batch was in no queue before. */
  readonly originTopicId: number;
  readonly originQueueId: number;
  readonly originOffset: number;
  /** The Bloom filter of the messages' tags, for the unit in the queue's index. */
  readonly tagBloom: number;
  /**
   * From feature level 13 on: the bucket of the wheel in which this reference was to wait, so that a lookup need not
   * search them all. It is only a hint, and stays when the reference is postponed or delivered.
   */
  readonly bucket?: number;
  /** Only while a dead letter is being proposed, from feature level 11 on: the reason, which its entry is to store. */
  readonly why?: Reason;
  /** Only in a decoded reference that was proposed with `why`: where the reason is. encodeReference() ignores it. */
  readonly storedReason?: ReasonPlace;
}

/** Where the reason of a dead letter is. */
export interface ReasonPlace {
  /** Bytes from the start of the reference. */
  readonly distance: number;
  readonly sizeBytes: number;
}

export function encodeReference(
  reference: DeliveryReference,
  into: Uint8Array,
  at: number,
  reason?: ReasonPlace,
): void {
  writeU32(into, at + Reference.magic, REFERENCE_MAGIC);
  writeU16(into, at + Reference.version, VERSION);
  writeU16(into, at + Reference.attempts, reference.attempts);
  writeU53(into, at + Reference.position, reference.position);
  writeU32(into, at + Reference.sizeBytes, reference.sizeBytes);
  writeU32(into, at + Reference.messageIndex, reference.messageIndex);
  writeU32(into, at + Reference.count, reference.count);
  writeU32(into, at + Reference.topicId, reference.topicId);
  writeU16(into, at + Reference.queueId, reference.queueId);
  writeU16(into, at + Reference.originQueueId, reference.originQueueId);
  writeU32(into, at + Reference.originTopicId, reference.originTopicId);
  writeU53(into, at + Reference.originOffset, reference.originOffset);
  writeU32(into, at + Reference.tagBloom, reference.tagBloom);
  writeU32(into, at + Reference.reasonDistance, reason?.distance ?? reference.bucket ?? 0);
  writeU32(into, at + Reference.reasonBytes, reason?.sizeBytes ?? 0);
  writeU32(into, at + Reference.checksum, shortCrc32(into, at, at + Reference.checksum));
}

/** @returns null if the bytes are not an intact reference */
export function decodeReference(bytes: Uint8Array, at: number): DeliveryReference | null {
  if (
    bytes.length - at < REFERENCE_BYTES ||
    readU32(bytes, at + Reference.magic) !== REFERENCE_MAGIC ||
    readU16(bytes, at + Reference.version) !== VERSION
  )
    return null;
  if (readU32(bytes, at + Reference.checksum) !== shortCrc32(bytes, at, at + Reference.checksum)) return null;
  const reference = {
    position: readU53(bytes, at + Reference.position),
    sizeBytes: readU32(bytes, at + Reference.sizeBytes),
    messageIndex: readU32(bytes, at + Reference.messageIndex),
    count: readU32(bytes, at + Reference.count),
    topicId: readU32(bytes, at + Reference.topicId),
    queueId: readU16(bytes, at + Reference.queueId),
    attempts: readU16(bytes, at + Reference.attempts),
    originTopicId: readU32(bytes, at + Reference.originTopicId),
    originQueueId: readU16(bytes, at + Reference.originQueueId),
    originOffset: readU53(bytes, at + Reference.originOffset),
    tagBloom: readU32(bytes, at + Reference.tagBloom),
  };
  const sizeBytes = readU32(bytes, at + Reference.reasonBytes);
  const distanceOrBucket = readU32(bytes, at + Reference.reasonDistance);
  if (sizeBytes > 0) return { ...reference, storedReason: { distance: distanceOrBucket, sizeBytes } };
  return distanceOrBucket === 0 ? reference : { ...reference, bucket: distanceOrBucket };
}

/** @param command from encodeCommand() @returns a new body, its checksum in the first four bytes */
export function encodeDelivery(command: Uint8Array, references: readonly DeliveryReference[]): Uint8Array {
  assert(references.length <= MAX_REFERENCES, `${references.length} rows in one entry`);
  const referencesAt = FIXED_BYTES + command.length;
  let end = referencesAt + references.length * REFERENCE_BYTES;
  // The letters of one outage often have the same reason, which is stored once.
  const stored = new Map<string, { readonly at: number; readonly bytes: Uint8Array }>();
  const reasons = references.map(({ why }) => {
    if (why === undefined) return undefined;
    const name = `${why.member.length} ${why.member}${why.reason} ${why.stack}`;
    const reason = stored.getOrInsertComputed(name, () => ({ at: end, bytes: encodeReason(why) }));
    end = Math.max(end, reason.at + reason.bytes.length);
    return reason;
  });
  const body = new Uint8Array(end);
  writeU32(body, 4, command.length);
  body.set(command, FIXED_BYTES);
  references.forEach((reference, i) => {
    const at = referencesAt + i * REFERENCE_BYTES;
    const reason = reasons[i];
    encodeReference(reference, body, at, reason && { distance: reason.at - at, sizeBytes: reason.bytes.length });
  });
  for (const { at, bytes } of stored.values()) body.set(bytes, at);
  writeU32(body, 0, crc32(body.subarray(4)));
  return body;
}

/** The decoded body of a `delivery` entry. */
export class DeliveryEntry {
  readonly command: Uint8Array;
  readonly references: readonly DeliveryReference[];
  /** Position of the first reference in the log. */
  readonly #firstReference: number;

  /** @param position of the entry's header */
  constructor(body: Uint8Array, position: number) {
    const commandBytes = readU32(body, 4);
    const referencesAt = FIXED_BYTES + commandBytes;
    assert(referencesAt <= body.length, 'a delivery entry holds its command');
    this.command = body.subarray(FIXED_BYTES, referencesAt);
    this.#firstReference = position + ENTRY_HEADER_BYTES + referencesAt;
    const references: DeliveryReference[] = [];
    for (let at = referencesAt; at < body.length && readU32(body, at) !== REASON_MAGIC; at += REFERENCE_BYTES) {
      const reference = decodeReference(body, at);
      assert(reference !== null, 'a row of a committed entry');
      references.push(reference);
    }
    this.references = references;
  }

  referencePosition(i: number): number {
    return this.#firstReference + i * REFERENCE_BYTES;
  }
}
