import { firstWhere } from '../../../../base/sorted.ts';

/** A set of offsets, stored as ranges: its cost is for each range of neighbours, not for each offset. */
export class OffsetRanges {
  /** First offset and end (exclusive) of each range, ascending. Ranges neither overlap nor touch. */
  readonly #bounds: number[];
  #size = 0;

  constructor(bounds: number[] = []) {
    this.#bounds = bounds;
    this.#size = this.#sizeBetween(0, bounds.length);
  }

  /** Number of offsets. */
  get size(): number {
    return this.#size;
  }

  /** Whether any offset from `from` to before `to` is in the set. */
  overlaps(from: number, to: number): boolean {
    const at = this.#firstEndingAfter(from);
    return at < this.#bounds.length && (this.#bounds[at] as number) < to;
  }

  /** Number of offsets in the set from `from` to before `to`. */
  countBetween(from: number, to: number): number {
    const bounds = this.#bounds;
    let count = 0;
    for (let at = this.#firstEndingAfter(from); at < bounds.length && (bounds[at] as number) < to; at += 2)
      count += Math.min(to, bounds[at + 1] as number) - Math.max(from, bounds[at] as number);
    return count;
  }

  /** The parts of the set from `from` to before `to`, ascending. */
  *between(from: number, to: number): Iterable<readonly [start: number, end: number]> {
    const bounds = this.#bounds;
    for (let at = this.#firstEndingAfter(from); at < bounds.length && (bounds[at] as number) < to; at += 2)
      yield [Math.max(from, bounds[at] as number), Math.min(to, bounds[at + 1] as number)];
  }

  /** Adds the offsets from `from` to before `to`. @returns how many of them were missing */
  add(from: number, to: number): number {
    const bounds = this.#bounds;
    const first = this.#firstEndingAfter(from - 1);
    let end = first;
    while (end < bounds.length && (bounds[end] as number) <= to) end += 2;
    const joinedFrom = end === first ? from : Math.min(from, bounds[first] as number);
    const joinedTo = end === first ? to : Math.max(to, bounds[end - 1] as number);
    const added = joinedTo - joinedFrom - this.#sizeBetween(first, end);
    bounds.splice(first, end - first, joinedFrom, joinedTo);
    this.#size += added;
    return added;
  }

  /** @returns how many offsets were deleted */
  deleteBelow(offset: number): number {
    const bounds = this.#bounds;
    const end = this.#firstEndingAfter(offset);
    let deleted = this.#sizeBetween(0, end);
    bounds.splice(0, end);
    if (bounds.length > 0 && (bounds[0] as number) < offset) {
      deleted += offset - (bounds[0] as number);
      bounds[0] = offset;
    }
    this.#size -= deleted;
    return deleted;
  }

  copy(): OffsetRanges {
    return new OffsetRanges(this.#bounds.slice());
  }

  /** Ascending. */
  offsets(): number[] {
    const bounds = this.#bounds;
    const offsets: number[] = [];
    for (let at = 0; at < bounds.length; at += 2)
      for (let offset = bounds[at] as number; offset < (bounds[at + 1] as number); offset++) offsets.push(offset);
    return offsets;
  }

  /** @returns index in #bounds of the first range whose end is above `offset` */
  #firstEndingAfter(offset: number): number {
    return 2 * firstWhere(0, this.#bounds.length / 2, (range) => (this.#bounds[2 * range + 1] as number) > offset);
  }

  /** Number of offsets in the ranges between two indexes of #bounds. */
  #sizeBetween(first: number, end: number): number {
    let size = 0;
    for (let at = first; at < end; at += 2) size += (this.#bounds[at + 1] as number) - (this.#bounds[at] as number);
    return size;
  }
}
