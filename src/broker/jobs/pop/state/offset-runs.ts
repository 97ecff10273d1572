import { SortedRows } from '../../../../base/sorted-rows.ts';
import { atOnce, NO_LIMIT } from '../../../../base/task.ts';

const NONE = Number.POSITIVE_INFINITY;
/** A row is [end, start]. The end is its key, because runs are mostly consumed from their start. */
const START = 1;

/**
 * A set of offsets, such as the waiting messages of a queue. It stores runs of consecutive ones, so a million messages
 * in a row cost as much as one.
 */
export class OffsetRuns {
  readonly #rows = new SortedRows(2);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get runCount(): number {
    return this.#rows.size;
  }

  /** Infinity if the set is empty. */
  get first(): number {
    return this.#size === 0 ? NONE : this.firstFrom(0);
  }

  /** In ascending order. The set must not change meanwhile. */
  get all(): Iterable<number> {
    return this.#from(0);
  }

  /** The first one at or after an offset; Infinity if there is none. */
  firstFrom(offset: number): number {
    return Math.max(offset, this.#rows.get(this.#rows.keyFrom(offset + 1), START) ?? NONE);
  }

  /** The first offset from this one on that is not in the set. */
  firstMissing(offset: number): number {
    return this.has(offset) ? this.#rows.keyFrom(offset + 1) : offset;
  }

  has(offset: number): boolean {
    return this.firstFrom(offset) === offset;
  }

  /** Number of offsets in [from, to). It takes a step for each run there. */
  countBetween(from: number, to: number): number {
    if (this.firstFrom(from) >= to) return 0;

    let count = 0;
    for (const [start, end] of this.runs(from)) {
      if (start >= to) break;
      count += Math.min(end, to) - Math.max(start, from);
    }
    return count;
  }

  countBelow(offset: number): number {
    return this.#size === 0 ? 0 : this.countBetween(0, offset);
  }

  /** The first offsets from `from` on: at most `count`, within a range of `span` offsets. */
  lowest(count: number, span = NONE, from = 0): number[] {
    const offsets: number[] = [];
    for (const offset of this.#from(from)) {
      if (offsets.length === count || offset - (offsets[0] ?? offset) >= span) break;
      offsets.push(offset);
    }
    return offsets;
  }

  /** The runs that end after an offset, ascending. The set must not change meanwhile. */
  *runs(after = 0): Iterable<readonly [start: number, end: number]> {
    for (const row of this.#rows.between(after + 1, NONE)) yield [row[START] as number, row[0] as number];
  }

  /** The end and the start of each run, ascending. It copies whole pages, without a step for each run. */
  copy(): Float64Array {
    return atOnce(this.#rows.copy(NO_LIMIT));
  }

  *#from(from: number): Iterable<number> {
    for (const [start, end] of this.runs(from))
      for (let offset = Math.max(start, from); offset < end; offset++) yield offset;
  }

  /** Adds [from, to). @returns how many of these offsets were missing */
  add(from: number, to: number): number {
    if (from >= to) return 0;
    const rows = this.#rows;
    const added = to - from - this.countBetween(from, to);

    // The new run takes the place of all runs that it overlaps or touches.
    const start = Math.min(from, rows.get(rows.keyFrom(from), START) ?? from);
    const end = this.firstMissing(to);
    rows.set([end, start]);
    for (let key = rows.keyFrom(from); key < end; key = rows.keyFrom(key)) rows.delete(key);

    this.#size += added;
    return added;
  }

  /** @returns whether it was there */
  delete(offset: number): boolean {
    const rows = this.#rows;
    const end = rows.keyFrom(offset + 1);
    const start = rows.get(end, START) ?? NONE;
    if (start > offset) return false;
    if (start < offset) rows.set([offset, start]);
    if (offset + 1 < end) rows.update(end, START, offset + 1);
    else rows.delete(end);
    this.#size--;
    return true;
  }

  /** @returns how many offsets were deleted */
  deleteBelow(offset: number): number {
    const deleted = this.countBelow(offset);
    if (deleted === 0) return 0;

    const rows = this.#rows;
    this.#size -= deleted;
    rows.deleteBelow(offset + 1);
    if (this.first < offset) rows.update(rows.keyFrom(offset), START, offset);
    return deleted;
  }
}

/** The offsets of a copy(), ascending. */
export function offsetsOfCopy(copy: Float64Array): number[] {
  const offsets: number[] = [];
  for (let at = 0; at < copy.length; at += 2)
    for (let offset = copy[at + START] as number; offset < (copy[at] as number); offset++) offsets.push(offset);
  return offsets;
}

/** Without the functions that change the set. */
export type ReadonlyRuns = Omit<OffsetRuns, 'add' | 'delete' | 'deleteBelow'>;
