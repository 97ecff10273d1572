import { hash } from 'node:crypto';
import { assert } from '../base/assert.ts';

const BLOCK_BYTES = 64;
const DIGEST_BYTES = 32;

/**
 * HMAC-SHA-256 (RFC 2104) of short messages, by two one-shot hashes over reused memory. createHmac() creates objects
 * that cost several times as much as hashing a hundred bytes. The hashes are returned as strings, because a buffer has
 * memory outside of V8's heap: it takes three times as long to create and triggers full garbage collections.
 */
export class ShortHmac {
  /** Memory into which the caller writes the message. */
  readonly message: Uint8Array;
  readonly #inner: Uint8Array;
  readonly #outer = new Uint8Array(BLOCK_BYTES + DIGEST_BYTES);
  readonly #digest = new Uint8Array(DIGEST_BYTES);

  /** @param key at most 64 bytes @param maxBytes maximum size of a message */
  constructor(key: Uint8Array, maxBytes: number) {
    assert(key.length <= BLOCK_BYTES, 'MAC key longer than a block');
    this.#inner = new Uint8Array(BLOCK_BYTES + maxBytes);
    this.message = this.#inner.subarray(BLOCK_BYTES);
    for (let i = 0; i < BLOCK_BYTES; i++) {
      this.#inner[i] = (key[i] ?? 0) ^ 0x36;
      this.#outer[i] = (key[i] ?? 0) ^ 0x5c;
    }
  }

  /** Computes the MAC of the first `sizeBytes` of `message`. @returns 32 bytes, valid until the next call */
  digest(sizeBytes: number): Uint8Array {
    layHash(this.#inner.subarray(0, BLOCK_BYTES + sizeBytes), this.#outer, BLOCK_BYTES);
    layHash(this.#outer, this.#digest, 0);
    return this.#digest;
  }
}

function layHash(message: Uint8Array, into: Uint8Array, at: number): void {
  const digest = hash('sha256', message, 'binary');
  for (let i = 0; i < DIGEST_BYTES; i++) into[at + i] = digest.charCodeAt(i);
}
