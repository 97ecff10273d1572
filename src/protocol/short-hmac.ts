import { assert } from '../base/assert.ts';
import { PrefixedSha256, SHA256_BLOCK_BYTES, SHA256_BYTES } from './sha256.ts';

const INNER_PAD = 0x36;
const OUTER_PAD = 0x5c;

/**
 * HMAC-SHA-256 (RFC 2104) of short messages, over reused memory. createHmac() creates objects that cost many times as
 * much as hashing a hundred bytes.
 */
export class ShortHmac {
  /** Memory into which the caller writes the message. */
  readonly message: Uint8Array;
  readonly #inner: PrefixedSha256;
  readonly #outer: PrefixedSha256;
  readonly #digest = new Uint8Array(SHA256_BYTES);

  /** @param key at most 64 bytes @param maxBytes maximum size of a message */
  constructor(key: Uint8Array, maxBytes: number) {
    assert(key.length <= SHA256_BLOCK_BYTES, 'MAC key longer than a block');
    this.message = new Uint8Array(maxBytes);
    this.#inner = new PrefixedSha256(paddedKey(key, INNER_PAD));
    this.#outer = new PrefixedSha256(paddedKey(key, OUTER_PAD));
  }

  /** Computes the MAC of the first `sizeBytes` of `message`. @returns 32 bytes, valid until the next call */
  digest(sizeBytes: number): Uint8Array {
    this.#inner.digest(this.message, sizeBytes, this.#digest);
    this.#outer.digest(this.#digest, SHA256_BYTES, this.#digest);
    return this.#digest;
  }
}

function paddedKey(key: Uint8Array, pad: number): Uint8Array {
  return new Uint8Array(SHA256_BLOCK_BYTES).map((_, i) => (key[i] ?? 0) ^ pad);
}
