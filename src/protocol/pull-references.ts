import type { PulledBatch, PulledReference } from './pulled-batch.ts';
import { badField, int, text, u16, u32, u53OrNone } from './schema.ts';

/**
 * Marks the batches of a pull's response that stand for a single message, as a flat list next to the body. Releases
 * that do not know the list ignore it; they never get such batches, because only internal topics and pop have them.
 * [(index in the response, message index, attempts, origin topic, origin queueId, origin offset)…]
 */
const FIELDS = 6;
/** Encoded size of the numbers of a reference, of its count, and of the length of its topic, whose name is ASCII. */
const MAX_NUMBERS_BYTES = 32;
const seriesCount = int(1, 0xffff_ffff);

/** @returns null when there are none */
export function encodeReferences(batches: readonly PulledBatch[]): readonly (number | string)[] | null {
  let wire: (number | string)[] | null = null;
  for (let i = 0; i < batches.length; i++) {
    const reference = batches[i]?.reference;
    if (reference === undefined) continue;
    const { messageIndex, attempts, originTopic, originQueueId, originOffset } = reference;
    wire ??= [];
    wire.push(i, messageIndex, attempts, originTopic, originQueueId, originOffset);
  }
  return wire;
}

/**
 * Space for the references and their counts in a frame's header. Without it, the whole response would be copied once
 * more.
 */
export function referencesBytes(batches: readonly PulledBatch[]): number {
  let bytes = 0;
  for (const { reference } of batches)
    if (reference !== undefined) bytes += MAX_NUMBERS_BYTES + reference.originTopic.length;
  return bytes;
}

/** The number of messages of each reference, in their order. @returns null when each has one */
export function encodeCounts(batches: readonly PulledBatch[]): readonly number[] | null {
  if (!batches.some(({ reference }) => reference?.count !== undefined)) return null;
  return batches.flatMap(({ reference }) => (reference === undefined ? [] : (reference.count ?? 1)));
}

/** @param counts from encodeCounts(); undefined if there are none @throws LedgerError BAD_REQUEST */
export function withReferences(batches: readonly PulledBatch[], wire: unknown, counts: unknown): PulledBatch[] {
  if (!Array.isArray(wire) || wire.length % FIELDS !== 0) throw badField('references');
  if (counts !== undefined && !(Array.isArray(counts) && counts.length * FIELDS === wire.length))
    throw badField('counts');
  const result = [...batches];
  for (let at = 0; at < wire.length; at += FIELDS) {
    const place = u32(wire[at], 'references');
    const batch = result[place];
    if (batch === undefined) throw badField('references');
    const reference: PulledReference = {
      messageIndex: u32(wire[at + 1], 'messageIndex'),
      attempts: u16(wire[at + 2], 'attempts'),
      originTopic: text(wire[at + 3], 'originTopic'),
      originQueueId: u16(wire[at + 4], 'originQueueId'),
      originOffset: u53OrNone(wire[at + 5], 'originOffset'),
    };
    const count = counts === undefined ? 1 : seriesCount(counts[at / FIELDS], 'counts');
    result[place] = { ...batch, reference: count === 1 ? reference : { ...reference, count } };
  }
  return result;
}
