/**
 * SHA-256 (FIPS 180-4), for messages of a few blocks. A call of Node's hash() passes through so much of OpenSSL that it
 * takes many times as long as such a hash, and it cannot continue from a saved state. For more bytes, use Node's.
 *
 * No branch and no address depends on the bytes, so the time reveals nothing about them.
 */
export const SHA256_BLOCK_BYTES = 64;
export const SHA256_BYTES = 32;
/** The last block ends with the message's length in bits. */
const LENGTH_BYTES = 8;
const ROUNDS = 64;

const PRIMES = firstPrimes(ROUNDS);
const ROUND_CONSTANTS = Int32Array.from(PRIMES, (prime) => fractionBits(Math.cbrt(prime)));
const INITIAL_STATE = Int32Array.from(PRIMES.slice(0, 8), (prime) => fractionBits(Math.sqrt(prime)));

/** Working memory. The first 16 words of the schedule are the block. */
const schedule = new Int32Array(ROUNDS);
const state = new Int32Array(INITIAL_STATE.length);

/** Hashes messages that all begin with the same block, which is hashed only once. */
export class PrefixedSha256 {
  readonly #afterPrefix: Int32Array;

  /** @param prefix one block */
  constructor(prefix: Uint8Array) {
    state.set(INITIAL_STATE);
    loadBlock(prefix, 0, SHA256_BLOCK_BYTES);
    compress();
    this.#afterPrefix = state.slice();
  }

  /** Writes the hash of the prefix and the first `sizeBytes` of `bytes` to `into`, which may be the same memory. */
  digest(bytes: Uint8Array, sizeBytes: number, into: Uint8Array): void {
    for (let i = 0; i < state.length; i++) state[i] = this.#afterPrefix[i] as number;

    const paddedBytes = sizeBytes + 1 + LENGTH_BYTES;
    for (let at = 0; at < paddedBytes; at += SHA256_BLOCK_BYTES) {
      loadBlock(bytes, at, sizeBytes);
      const isLast = at + SHA256_BLOCK_BYTES >= paddedBytes;
      if (isLast) schedule[15] = (SHA256_BLOCK_BYTES + sizeBytes) * 8;
      compress();
    }

    for (let i = 0; i < SHA256_BYTES; i++) into[i] = (state[i >> 2] as number) >>> (24 - 8 * (i & 3));
  }
}

/** Reads the block at `at` as big-endian words. After the message's `end` come one set bit and zeros. */
function loadBlock(bytes: Uint8Array, at: number, end: number): void {
  for (let word = 0; word < 16; word++) {
    let value = 0;
    for (let i = at + 4 * word; i < at + 4 * word + 4; i++) {
      const padding = i === end ? 0x80 : 0;
      value = (value << 8) | (i < end ? (bytes[i] as number) : padding);
    }
    schedule[word] = value;
  }
}

/** Adds the block to the state (section 6.2.2, whose names the variables have). */
function compress(): void {
  for (let t = 16; t < ROUNDS; t++) {
    const x = schedule[t - 15] as number;
    const y = schedule[t - 2] as number;
    const sigma0 = rotate(x, 7) ^ rotate(x, 18) ^ (x >>> 3);
    const sigma1 = rotate(y, 17) ^ rotate(y, 19) ^ (y >>> 10);
    schedule[t] = (sigma1 + (schedule[t - 7] as number) + sigma0 + (schedule[t - 16] as number)) | 0;
  }

  let a = state[0] as number;
  let b = state[1] as number;
  let c = state[2] as number;
  let d = state[3] as number;
  let e = state[4] as number;
  let f = state[5] as number;
  let g = state[6] as number;
  let h = state[7] as number;

  for (let t = 0; t < ROUNDS; t++) {
    const sum0 = rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22);
    const sum1 = rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25);
    const choice = (e & f) ^ (~e & g);
    const majority = (a & b) ^ (a & c) ^ (b & c);
    const t1 = (h + sum1 + choice + (ROUND_CONSTANTS[t] as number) + (schedule[t] as number)) | 0;

    h = g;
    g = f;
    f = e;
    e = (d + t1) | 0;
    d = c;
    c = b;
    b = a;
    a = (t1 + sum0 + majority) | 0;
  }

  addToState(0, a);
  addToState(1, b);
  addToState(2, c);
  addToState(3, d);
  addToState(4, e);
  addToState(5, f);
  addToState(6, g);
  addToState(7, h);
}

function addToState(word: number, value: number): void {
  state[word] = ((state[word] as number) + value) | 0;
}

function rotate(word: number, bits: number): number {
  return (word >>> bits) | (word << (32 - bits));
}

/** The first 32 bits after the point, from which the standard takes its constants. */
function fractionBits(root: number): number {
  return Math.floor((root % 1) * 2 ** 32);
}

function firstPrimes(count: number): number[] {
  const primes: number[] = [];
  for (let candidate = 2; primes.length < count; candidate++) {
    if (primes.every((prime) => candidate % prime !== 0)) primes.push(candidate);
  }
  return primes;
}
