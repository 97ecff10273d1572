/** With these two values, a full filter has 0.5 % false positives. */
const BITS_PER_HASH = 12;
const PROBES = 5;

/** A set of 32-bit hashes that never misses one that was added. */
export class BloomFilter {
  readonly #bytes: Uint8Array;
  /** Maps 32 bits to the number of a bit. */
  readonly #scale: number;

  static sizeBytesFor(hashes: number): number {
    return Math.max(1, Math.ceil((hashes * BITS_PER_HASH) / 8));
  }

  constructor(sizeBytes: number) {
    this.#bytes = new Uint8Array(sizeBytes);
    this.#scale = (8 * sizeBytes) / 2 ** 32;
  }

  get sizeBytes(): number {
    return this.#bytes.length;
  }

  add(hash: number): void {
    for (let i = 0, probe = next(hash); i < PROBES; i++, probe = next(probe)) {
      const bit = (probe * this.#scale) >>> 0;
      this.#bytes[bit >>> 3] = (this.#bytes[bit >>> 3] as number) | (1 << (bit & 7));
    }
  }

  mayHave(hash: number): boolean {
    for (let i = 0, probe = next(hash); i < PROBES; i++, probe = next(probe)) {
      const bit = (probe * this.#scale) >>> 0;
      if (((this.#bytes[bit >>> 3] as number) & (1 << (bit & 7))) === 0) return false;
    }
    return true;
  }
}

function next(probe: number): number {
  return Math.imul(probe ^ (probe >>> 15), 0x9e3779b1) >>> 0;
}
