import type { Effort, InPieces } from '../base/in-pieces.ts';

/** A map with more entries than this is split. */
const MAX_UNSPLIT = 4_096;
const PARTS = 64;
const HASH_BITS = 10;
/**
 * The part for each hash. The shares of the parts rise evenly from 1 to 2: parts of equal size would all double their tables at about the
 * same time, which takes as long as doubling one large table.
 */
const PART_OF_HASH = Uint8Array.from({ length: 2 ** HASH_BITS }, (_, hash) => PARTS * Math.log2(1 + hash / 2 ** HASH_BITS));

/**
 * A map by integers for up to about a million entries. V8 doubles the table of a full Map in one step, which takes 40 ms at half a million
 * entries. So a large SplitMap consists of many Maps. The order of its entries depends on its history: the state must not depend on it.
 */
export class SplitMap<V> {
  #parts: Map<number, V>[] = [new Map()];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  has(key: number): boolean {
    return this.#partOf(key).has(key);
  }

  get(key: number): V | undefined {
    return this.#partOf(key).get(key);
  }

  set(key: number, value: V): void {
    const part = this.#partOf(key);
    const before = part.size;
    this.#size += part.set(key, value).size - before;
    if (this.#size <= MAX_UNSPLIT || this.#parts.length > 1) return;
    this.#parts = Array.from({ length: PARTS }, () => new Map());
    for (const [each, itsValue] of part) this.#partOf(each).set(each, itsValue);
  }

  delete(key: number): void {
    if (this.#partOf(key).delete(key)) this.#size--;
  }

  /** @param isObsolete called once for each entry; it must not change this map @returns the number of deleted entries */
  deleteIf(isObsolete: (key: number, value: V) => boolean): number {
    const before = this.#size;
    for (const part of this.#parts) {
      part.forEach((value, key) => {
        if (isObsolete(key, value) && part.delete(key)) this.#size--;
      });
    }
    return before - this.#size;
  }

  clear(): void {
    this.#parts = [new Map()];
    this.#size = 0;
  }

  /** The map must not change between the pieces. @returns the keys, and their values in the same order */
  *copy(effort: Effort): InPieces<[Float64Array, V[]]> {
    const keys = new Float64Array(this.#size);
    const values = new Array<V>(this.#size);
    let at = 0;
    yield* this.visit(effort, 0.03, (key, value) => {
      keys[at] = key;
      values[at++] = value;
    });
    return [keys, values];
  }

  /** The map must not change until the last piece. @param us cost of an entry */
  *visit(effort: Effort, us: number, take: (key: number, value: V) => void): InPieces {
    for (const part of this.#parts) {
      part.forEach((value, key) => {
        take(key, value);
      });
      if (effort.spend(us * part.size)) yield;
    }
  }

  /** Takes the high bits of a product, since log positions are aligned and differ little in their low bits. */
  #partOf(key: number): Map<number, V> {
    if (this.#parts.length === 1) return this.#parts[0] as Map<number, V>;
    const hash = Math.imul(key ^ (key / 2 ** 32), 0x9e3779b1) >>> (32 - HASH_BITS);
    return this.#parts[PART_OF_HASH[hash] as number] as Map<number, V>;
  }
}
