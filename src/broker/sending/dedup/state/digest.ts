import { hash } from 'node:crypto';
import { readU53, writeU53 } from '../../../../base/bytes.ts';
import { formatMessageId, MESSAGE_ID_HIGH_BYTES, parseMessageId } from '../../../../protocol/message-id.ts';
import { batchIdHigh, batchIdLow } from '../../../../protocol/record-batch.ts';

/* Both tables of keys store a key as its digest, and the message that has taken it as the bytes of its id. */

export const DIGEST_WORDS = 4;
export const ID_BYTES = 16;

/** Writes the first 128 bits of the key's SHA-256. hash() returns a string here, which costs less than a buffer. */
export function digestOf(key: Uint8Array, into: Uint32Array = new Uint32Array(DIGEST_WORDS)): Uint32Array {
  const text = hash('sha256', key, 'binary');
  for (let word = 0, at = 0; word < DIGEST_WORDS; word++, at += 4)
    into[word] =
      text.charCodeAt(at) |
      (text.charCodeAt(at + 1) << 8) |
      (text.charCodeAt(at + 2) << 16) |
      (text.charCodeAt(at + 3) << 24);
  return into;
}

/**
 * Whether the digest at index `i` equals an earlier one. Such a batch is invalid. The second message cannot be reported
 * as a duplicate of the first, because a batch with a duplicate is not stored at all.
 */
export function isRepeated(digests: readonly Uint32Array[], i: number): boolean {
  const digest = digests[i] as Uint32Array;
  for (let before = 0; before < i; before++) if (hasDigestAt(digests[before] as Uint32Array, 0, digest)) return true;
  return false;
}

export function hasDigestAt(words: Uint32Array, at: number, digest: Uint32Array): boolean {
  for (let word = 0; word < DIGEST_WORDS; word++) if (words[at + word] !== digest[word]) return false;
  return true;
}

/**
 * Writes the id of message `i` of a batch.
 * @param into has the id of an earlier message of the batch, unless `i` is 0
 */
export function idOf(batch: Uint8Array, i: number, into: Uint8Array): Uint8Array {
  if (i === 0) into.set(batchIdHigh(batch, 0));
  writeU53(into, MESSAGE_ID_HIGH_BYTES, batchIdLow(batch, 0) + i);
  return into;
}

/** The reverse of idText(). */
export function idBytes(msgId: string, into: Uint8Array): Uint8Array {
  const { high, low } = parseMessageId(msgId);
  into.set(high);
  writeU53(into, MESSAGE_ID_HIGH_BYTES, low);
  return into;
}

export const idText = (id: Uint8Array): string =>
  formatMessageId({ high: id, low: readU53(id, MESSAGE_ID_HIGH_BYTES) });
