import { equalBytes, readU32 } from '../base/bytes.ts';
import { shortCrc32 } from '../base/short-crc.ts';
import { findPropertyRange, Property } from './properties.ts';
import { batchCount, INDEX_UNIT_BYTES, Unit, UnitFlag, unitAt } from './record-batch.ts';

/** Number of keys per message that are indexed. Further keys are stored and shown, but cannot be searched. */
export const MAX_INDEXED_KEYS = 8;
/**
 * Number of keys per batch that are indexed in addition to the first key of each message. With this limit all index
 * entries of a batch fit into one index file, and a search that was interrupted can get past them (MAX_STEPS of
 * src/log/indexes/index-files.ts).
 */
const MAX_FURTHER_KEYS = 16_384;
const SPACE = 0x20;
/** No key has a space. */
const UNINDEXED_KEYS = Buffer.from('unindexed keys');
/** The index has the batches that exceed one of these limits under this hash, too, for searches that must miss none. */
export const UNINDEXED_KEYS_HASH: number = shortCrc32(UNINDEXED_KEYS, 0, UNINDEXED_KEYS.length);

/**
 * Collects the hashes of the keys of a checked batch's messages, for the index. The hash of the first key is in the
 * index unit, so properties are read only for messages with several keys, and for those with an id from another system.
 * Malformed properties have none.
 * @param into is emptied first; a hash equal to that of the previous message is added once
 */
export function batchKeyHashes(bytes: Uint8Array, at: number, into: number[]): void {
  // Setting the length is a call into V8's runtime, even if it does not change.
  if (into.length > 0) into.length = 0;
  let further = MAX_FURTHER_KEYS;
  let hasUnindexed = false;
  const end = unitAt(at, batchCount(bytes, at));
  for (let unit = unitAt(at, 0); unit < end; unit += INDEX_UNIT_BYTES) {
    const flags = readU32(bytes, unit + Unit.flags);
    if (flags === 0) continue;
    const hash = readU32(bytes, unit + Unit.keyHash);
    if ((flags & UnitFlag.hasKeys) !== 0 && hash !== into.at(-1)) into.push(hash);
    if ((flags & UnitFlag.manyKeys) === 0) continue;

    const before = into.length;
    if (!addFurtherKeys(bytes, unit, end, further, into)) hasUnindexed = true;
    further -= into.length - before;
  }
  if (hasUnindexed) into.push(UNINDEXED_KEYS_HASH);
}

/**
 * Finds the messages of a checked batch that have this key or unique key, highest index first.
 * @param below only messages with an index below this
 */
export function messagesWithKey(bytes: Uint8Array, key: string, below: number): number[] {
  const wanted = Buffer.from(key);
  const hash = shortCrc32(wanted, 0, wanted.length);
  const count = batchCount(bytes, 0);
  const regionAt = unitAt(0, count);
  const found: number[] = [];
  for (let i = Math.min(count, below) - 1; i >= 0; i--) {
    const unit = unitAt(0, i);
    const flags = readU32(bytes, unit + Unit.flags);
    if (flags === 0) continue;
    if ((flags & UnitFlag.manyKeys) === 0 && readU32(bytes, unit + Unit.keyHash) !== hash) continue;
    const isThere = [Property.keys, Property.uniqueKey].some((name) => {
      const words = rangeOf(bytes, unit, regionAt, name);
      return words !== null && hasWord(bytes, words.from, words.to, wanted);
    });
    if (isThere) found.push(i);
  }
  return found;
}

function hasWord(bytes: Uint8Array, from: number, to: number, wanted: Uint8Array): boolean {
  let wordAt = from;
  for (let i = from; i <= to; i++) {
    if (i < to && bytes[i] !== SPACE) continue;
    if (i - wordAt === wanted.length && equalBytes(bytes.subarray(wordAt, i), wanted)) return true;
    wordAt = i + 1;
  }
  return false;
}

/** @param regionAt start of the properties region; a checked batch has all properties within it */
function rangeOf(bytes: Uint8Array, unit: number, regionAt: number, name: string): { from: number; to: number } | null {
  const from = regionAt + readU32(bytes, unit + Unit.propertiesAt);
  return findPropertyRange(bytes, from, from + readU32(bytes, unit + Unit.propertiesBytes), name);
}

/** Adds the hashes of a message's unique key, and of its keys after the first. @returns false if some are left out */
function addFurtherKeys(bytes: Uint8Array, unit: number, end: number, max: number, into: number[]): boolean {
  if (max <= 0) return false;
  const unique = rangeOf(bytes, unit, end, Property.uniqueKey);
  if (unique !== null) into.push(shortCrc32(bytes, unique.from, unique.to));
  const counted = unique === null ? 0 : 1;
  const keys = rangeOf(bytes, unit, end, Property.keys);
  if (keys === null) return true;
  const mostWords = Math.min(MAX_INDEXED_KEYS, max + 1 - counted);
  let wordAt = keys.from;
  let words = 0;
  for (let i = keys.from; i <= keys.to && words < mostWords; i++) {
    if (i < keys.to && bytes[i] !== SPACE) continue;
    if (i > wordAt && words++ > 0) into.push(shortCrc32(bytes, wordAt, i));
    wordAt = i + 1;
  }
  return wordAt >= keys.to;
}

/**
 * The value of a property of message `i` of a checked batch, as a view; null if it is missing, or if the properties
 * before it are malformed.
 */
export function findMessageProperty(batch: Uint8Array, i: number, name: string): Uint8Array | null {
  const range = rangeOf(batch, unitAt(0, i), unitAt(0, batchCount(batch, 0)), name);
  return range === null ? null : batch.subarray(range.from, range.to);
}
