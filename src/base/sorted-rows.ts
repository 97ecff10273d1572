import type { Budget, Task } from './task.ts';

/** Inserting a row moves the later rows of its page, and a million rows are a few thousand pages. */
const PAGE_ROWS = 512;
/** The first page begins this small and doubles: there can be many tables with a few rows. */
const FIRST_ROWS = 2;

/** Neighbouring rows, at least one. */
interface Page {
  numbers: Float64Array;
  /** How many of the numbers are in use. */
  length: number;
}

/**
 * A table of rows of numbers, sorted by their first column, the key. It is made for up to a few million rows. As
 * entries of a Map, these would be millions of objects, which every full garbage collection has to mark. Here they are
 * in typed arrays of at most PAGE_ROWS rows, outside the heap, and no change copies more than one of them.
 */
export class SortedRows {
  readonly #columns: number;
  readonly #pages: Page[] = [];
  #size = 0;

  /** @param columns including the key */
  constructor(columns: number) {
    this.#columns = columns;
  }

  get size(): number {
    return this.#size;
  }

  has(key: number): boolean {
    return this.get(key, 0) !== undefined;
  }

  /** @returns undefined if no row has the key */
  get(key: number, column: number): number | undefined {
    const page = this.#pages[this.#pageOf(key)];
    if (page === undefined) return undefined;
    const at = this.#firstFrom(page, key);
    return hasKeyAt(page, at, key) ? page.numbers[at + column] : undefined;
  }

  /** The lowest key that is at least `key`; Infinity if there is none. */
  keyFrom(key: number): number {
    const index = this.#pageOf(key);
    const page = this.#pages[index];
    if (page === undefined) return Number.POSITIVE_INFINITY;
    const at = this.#firstFrom(page, key);
    return (at < page.length ? page.numbers[at] : this.#pages[index + 1]?.numbers[0]) ?? Number.POSITIVE_INFINITY;
  }

  /** Changes one number of a row that exists. @param column not that of the key */
  update(key: number, column: number, value: number): void {
    const page = this.#pages[this.#pageOf(key)] as Page;
    page.numbers[this.#firstFrom(page, key) + column] = value;
  }

  /** Adds a row, or replaces the one with its key. */
  set(row: ArrayLike<number>): void {
    const key = row[0] as number;
    const index = this.#pageOf(key);
    const page = this.#pages[index];
    if (page === undefined) {
      this.#insert(this.#addPage(0, FIRST_ROWS), 0, row);
      return;
    }
    const at = this.#firstFrom(page, key);
    if (hasKeyAt(page, at, key)) page.numbers.set(row, at);
    else if (page.length < PAGE_ROWS * this.#columns) this.#insert(page, at, row);
    // Keys mostly arrive in ascending order. Splitting the last page would leave every page half empty.
    else if (at === page.length && index === this.#pages.length - 1)
      this.#insert(this.#addPage(index + 1, PAGE_ROWS), 0, row);
    else {
      this.#split(index);
      this.set(row);
    }
  }

  delete(key: number): void {
    const index = this.#pageOf(key);
    const page = this.#pages[index];
    if (page === undefined) return;
    const at = this.#firstFrom(page, key);
    if (hasKeyAt(page, at, key)) this.#remove(index, at, at + this.#columns);
  }

  /** Number of rows with smaller keys, without a step for each. */
  countBelow(key: number): number {
    return this.countBetween(Number.NEGATIVE_INFINITY, key);
  }

  /** Number of rows with keys from `from` to before `to`, without a step for each. */
  countBetween(from: number, to: number): number {
    if (from >= to || this.#pages.length === 0) return 0;

    const first = this.#pageOf(from);
    const last = this.#pageOf(to);
    let numbers = this.#firstFrom(this.#pages[last] as Page, to) - this.#firstFrom(this.#pages[first] as Page, from);
    for (let index = first; index < last; index++) numbers += (this.#pages[index] as Page).length;
    return numbers / this.#columns;
  }

  /** Deletes the rows with smaller keys, without a step for each. @returns their number */
  deleteBelow(key: number): number {
    const before = this.#size;
    for (const { length } of this.#pages.splice(0, this.#pageOf(key))) this.#size -= length / this.#columns;
    const first = this.#pages[0];
    if (first !== undefined) this.#remove(0, 0, this.#firstFrom(first, key));
    return before - this.#size;
  }

  /**
   * The rows with keys from `from` to before `to`, ascending. Each is valid until the next one. The table must not
   * change meanwhile.
   */
  *between(from: number, to: number): Generator<Float64Array, void, void> {
    const row = new Float64Array(this.#columns);
    for (let index = this.#pageOf(from); index < this.#pages.length; index++) {
      const page = this.#pages[index] as Page;
      for (let at = this.#firstFrom(page, from); at < page.length; at += row.length) {
        if ((page.numbers[at] as number) >= to) return;
        for (let column = 0; column < row.length; column++) row[column] = page.numbers[at + column] as number;
        yield row;
      }
    }
  }

  /** The table must not change between the steps. @returns all rows one after the other, ascending */
  *copy(budget: Budget): Task<Float64Array> {
    const all = new Float64Array(this.#size * this.#columns);
    let at = 0;
    for (const { numbers, length } of this.#pages) {
      all.set(numbers.subarray(0, length), at);
      at += length;
      if (budget.shouldYield()) yield;
    }
    return all;
  }

  // These two searches run for each row. With the callback of firstWhere(), a lookup takes over three times as long.

  /** Index of the page in which a key belongs: the last one that begins at or below it, or else 0. */
  #pageOf(key: number): number {
    let low = 0;
    let high = this.#pages.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >> 1;
      if (((this.#pages[middle] as Page).numbers[0] as number) <= key) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** Where in the page the first row with this key or a greater one begins; the page's length if there is none. */
  #firstFrom({ numbers, length }: Page, key: number): number {
    let low = 0;
    let high = length / this.#columns;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((numbers[middle * this.#columns] as number) < key) low = middle + 1;
      else high = middle;
    }
    return low * this.#columns;
  }

  /** The caller must put a row into the page. */
  #addPage(index: number, rows: number): Page {
    const page = { numbers: new Float64Array(rows * this.#columns), length: 0 };
    this.#pages.splice(index, 0, page);
    return page;
  }

  #split(index: number): void {
    const lower = this.#pages[index] as Page;
    const upper = this.#addPage(index + 1, PAGE_ROWS);
    lower.length /= 2;
    upper.length = lower.length;
    upper.numbers.set(lower.numbers.subarray(lower.length));
  }

  #insert(page: Page, at: number, row: ArrayLike<number>): void {
    if (page.length === page.numbers.length) {
      const larger = new Float64Array(2 * page.length);
      larger.set(page.numbers);
      page.numbers = larger;
    }
    if (at < page.length) page.numbers.copyWithin(at + this.#columns, at, page.length);
    for (let column = 0; column < this.#columns; column++) page.numbers[at + column] = row[column] as number;
    page.length += this.#columns;
    this.#size++;
  }

  #remove(index: number, from: number, to: number): void {
    const page = this.#pages[index] as Page;
    page.numbers.copyWithin(from, to, page.length);
    page.length -= to - from;
    this.#size -= (to - from) / this.#columns;
    if (page.length === 0) this.#pages.splice(index, 1);
    else if (!this.#merge(index) && index > 0) this.#merge(index - 1);
  }

  /**
   * Joins a page and the next one if they are small. Otherwise a few scattered rows could keep the memory of all that
   * were deleted.
   */
  #merge(index: number): boolean {
    const lower = this.#pages[index];
    const upper = this.#pages[index + 1];
    if (lower === undefined || upper === undefined || 2 * (lower.length + upper.length) > lower.numbers.length)
      return false;
    lower.numbers.set(upper.numbers.subarray(0, upper.length), lower.length);
    lower.length += upper.length;
    this.#pages.splice(index + 1, 1);
    return true;
  }
}

/** The numbers after a page's length are stale. */
const hasKeyAt = ({ numbers, length }: Page, at: number, key: number): boolean => at < length && numbers[at] === key;
