import { placeIn } from '../../../../base/sorted.ts';

/**
 * The offsets of one key's jobs (key.ts), as a set in one sorted array. Moving 30,000 numbers takes a few microseconds,
 * so it needs no tree.
 */
export class SortedOffsets {
  readonly #offsets: number[];

  /** @param ascending the set keeps this array */
  constructor(ascending: number[] = []) {
    this.#offsets = ascending;
  }

  get size(): number {
    return this.#offsets.length;
  }

  /** Infinity if the set is empty. */
  get first(): number {
    return this.#offsets[0] ?? Number.POSITIVE_INFINITY;
  }

  /** In ascending order. Valid until the next change. */
  get all(): readonly number[] {
    return this.#offsets;
  }

  has(offset: number): boolean {
    return this.#offsets[this.countBelow(offset)] === offset;
  }

  countBelow(offset: number): number {
    return placeIn(this.#offsets, offset - 1);
  }

  add(offset: number): void {
    if (offset > (this.#offsets.at(-1) ?? -1)) this.#offsets.push(offset);
    else if (!this.has(offset)) this.#offsets.splice(this.countBelow(offset), 0, offset);
  }

  /** @returns whether it was there */
  delete(offset: number): boolean {
    const at = this.countBelow(offset);
    return this.#offsets[at] === offset && this.#offsets.splice(at, 1).length === 1;
  }

  /** @returns the deleted offsets */
  deleteBelow(offset: number): number[] {
    return this.#offsets.splice(0, this.countBelow(offset));
  }
}

/** Any set of offsets, without the functions that change it. */
export type ReadonlyOffsets = Pick<SortedOffsets, 'size' | 'has' | 'countBelow'>;
