import { placeIn } from '../../../../../base/sorted.ts';
import type { Budget, Task } from '../../../../../base/task.ts';

/**
 * The deleted offsets within a queue (`gap-table.ts`). An instance never changes, so plans and snapshots share it.
 * Every read and every count of a lag uses it, so no lookup takes more than a binary search.
 */
export class Gaps {
  static readonly NONE: Gaps = new Gaps(new Float64Array(0), new Float64Array(1));
  /**
   * The first offset and the end of each gap, ascending: [3, 5, 9, 10] says that 3, 4 and 9 are deleted. Gaps are not
   * empty, and do not touch. So an offset is in a gap if an odd number of bounds is at or below it.
   */
  readonly bounds: Float64Array;
  /** A running sum of their lengths: before each gap, and after the last. Only its differences have a meaning. */
  readonly #sums: Float64Array;

  private constructor(bounds: Float64Array, sums: Float64Array) {
    this.bounds = bounds;
    this.#sums = sums;
  }

  static *of(bounds: Float64Array, budget: Budget): Task<Gaps> {
    if (bounds.length === 0) return Gaps.NONE;
    const sums = new Float64Array(bounds.length / 2 + 1);
    for (let gap = 0; 2 * gap < bounds.length; gap++) {
      sums[gap + 1] = (sums[gap] as number) + (bounds[2 * gap + 1] as number) - (bounds[2 * gap] as number);
      if (budget.shouldYield(1)) yield;
    }
    return new Gaps(bounds, sums);
  }

  /** Number of gaps. */
  get length(): number {
    return this.bounds.length / 2;
  }

  /** The end of the last gap; 0 if there is none. */
  get end(): number {
    return this.bounds.at(-1) ?? 0;
  }

  has(offset: number): boolean {
    return this.skip(offset) > offset;
  }

  /** Whether all `count` offsets from `offset` on are deleted. */
  covers(offset: number, count: number): boolean {
    return this.skip(offset) >= offset + count;
  }

  /** The offset itself, or the end of the gap in which it lies. */
  skip(offset: number): number {
    const passed = placeIn(this.bounds, offset);
    return passed % 2 === 0 ? offset : (this.bounds[passed] as number);
  }

  /** The offset itself, or the last one before the gap in which it lies. */
  skipBack(offset: number): number {
    const passed = placeIn(this.bounds, offset);
    return passed % 2 === 0 ? offset : (this.bounds[passed - 1] as number) - 1;
  }

  /** The first deleted offset from this one on; Infinity if there is none. */
  firstFrom(offset: number): number {
    const passed = placeIn(this.bounds, offset);
    return passed % 2 === 0 ? (this.bounds[passed] ?? Number.POSITIVE_INFINITY) : offset;
  }

  /** Number of deleted offsets in [from, to). */
  countBetween(from: number, to: number): number {
    return from < to ? this.#sumBelow(to) - this.#sumBelow(from) : 0;
  }

  #sumBelow(offset: number): number {
    const passed = placeIn(this.bounds, offset);
    const within = passed % 2 === 0 ? 0 : offset - (this.bounds[passed - 1] as number);
    return (this.#sums[passed >> 1] as number) + within;
  }

  /** The deleted parts of [from, to), ascending. */
  *between(from: number, to: number): Iterable<readonly [start: number, end: number]> {
    for (let start = this.firstFrom(from); start < to;) {
      const end = this.skip(start);
      yield [start, Math.min(end, to)];
      start = this.firstFrom(end);
    }
  }

  /** The parts of [from, to) that are not deleted, ascending. They end after `maxOffsets`. */
  *outside(from: number, to: number, maxOffsets: number): Iterable<readonly [start: number, end: number]> {
    for (let start = this.skip(from), left = maxOffsets; start < to && left > 0;) {
      const end = Math.min(to, this.firstFrom(start), start + left);
      yield [start, end];
      left -= end - start;
      start = this.skip(end);
    }
  }

  /** The offset at which the gap after so many others begins, counted from `from` on; Infinity if there is none. */
  startAfter(from: number, gaps: number): number {
    return this.bounds[2 * ((placeIn(this.bounds, from) >> 1) + gaps)] ?? Number.POSITIVE_INFINITY;
  }

  /** The gaps that end after an offset. */
  after(offset: number): Gaps {
    const ended = placeIn(this.bounds, offset) >> 1;
    if (ended === this.length) return Gaps.NONE;
    return ended === 0 ? this : new Gaps(this.bounds.slice(2 * ended), this.#sums.slice(ended));
  }
}
