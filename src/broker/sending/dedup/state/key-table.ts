import { atOnce, type Budget, NO_LIMIT, type Task } from '../../../../base/task.ts';
import { DIGEST_WORDS, hasDigestAt, ID_BYTES } from './digest.ts';

/**
 * A row has ten words of 32 bits: the digest of the key, the message id, and the end of the window as a 64-bit float.
 */
const ROW_WORDS = 10;
const ID_AT_BYTE = 16;
const ROW_FLOATS = 5;
const UNTIL_FLOAT = 4;
const FIRST_CAPACITY = 16;
export const NO_ROW = -1;

/**
 * The deduplication keys with a window of one topic, for dedup-keys.ts. They lie in typed arrays outside the JavaScript
 * heap: 56 bytes for each row of the capacity.
 *
 * A hash table with chains finds a row by its digest, and a binary heap finds the row that expires first. A key that is
 * taken again gets another row, so rows never change. The order of the heap decides which of the expired rows goes
 * first. So it is part of the state, and a snapshot has the rows in that order. The numbers of the rows are not.
 */
export class KeyTable {
  #words = new Uint32Array(0);
  /** Other views of the same memory. */
  #floats = new Float64Array(0);
  #bytes = new Uint8Array(0);
  /** By bucket: its first row. The length is the capacity, a power of two. */
  #firstOf = new Int32Array(0);
  /** By row: the next one of its bucket. */
  #next = new Int32Array(0);
  /** Row numbers. The first `size` of them form the binary heap, and the others are the free rows. */
  #order = new Uint32Array(0);
  /** By row: its index in #order. */
  #places = new Uint32Array(0);
  #size = 0;
  #lastUntilMs = 0;

  /** Includes expired rows that are not removed yet. */
  get size(): number {
    return this.#size;
  }

  /** The earliest end of a window; infinity if there is no row. */
  get firstUntilMs(): number {
    return this.#size === 0 ? Number.POSITIVE_INFINITY : this.#untilAt(0);
  }

  /** No window ends later. The time may be that of a removed row, so replicas can differ. */
  get lastUntilMs(): number {
    return this.#lastUntilMs;
  }

  /** @returns the row with this digest whose window is open, or NO_ROW */
  find(digest: Uint32Array, nowMs: number): number {
    if (this.#size === 0) return NO_ROW;
    let row = this.#firstOf[this.#bucketOf(digest[0] as number)] as number;
    while (row !== NO_ROW && !(hasDigestAt(this.#words, row * ROW_WORDS, digest) && this.untilMs(row) > nowMs))
      row = this.#next[row] as number;
    return row;
  }

  untilMs(row: number): number {
    return this.#floats[row * ROW_FLOATS + UNTIL_FLOAT] as number;
  }

  /** A view of the 16 bytes that add() was given. */
  messageId(row: number): Uint8Array {
    const at = 4 * ROW_WORDS * row + ID_AT_BYTE;
    return this.#bytes.subarray(at, at + ID_BYTES);
  }

  digest(row: number): number[] {
    return [...this.#words.subarray(row * ROW_WORDS, row * ROW_WORDS + DIGEST_WORDS)];
  }

  /**
   * Up to `max` rows whose windows are open. Expired rows gather at the top of the heap, so the search begins at the
   * bottom.
   */
  openRows(max: number, nowMs: number): number[] {
    const rows: number[] = [];
    for (let at = this.#size - 1; at >= 0 && rows.length < max; at--)
      if (this.#untilAt(at) > nowMs) rows.push(this.#order[at] as number);
    return rows;
  }

  /** @param id the 16 bytes of the message id */
  add(digest: Uint32Array, id: Uint8Array, untilMs: number): void {
    if (this.#size === this.#order.length) this.#grow(Math.max(FIRST_CAPACITY, 2 * this.#size));
    const row = this.#order[this.#size] as number;
    for (let i = 0; i < DIGEST_WORDS; i++) this.#words[row * ROW_WORDS + i] = digest[i] as number;
    for (let i = 0; i < ID_BYTES; i++) this.#bytes[4 * ROW_WORDS * row + ID_AT_BYTE + i] = id[i] as number;
    this.#floats[row * ROW_FLOATS + UNTIL_FLOAT] = untilMs;
    this.#link(row);
    let at = this.#size++;
    for (; at > 0 && this.#untilAt((at - 1) >> 1) > untilMs; at = (at - 1) >> 1)
      this.#place(at, this.#order[(at - 1) >> 1] as number);
    this.#place(at, row);
  }

  /** Removes any row, by lifting it to the top of the heap. */
  remove(row: number): void {
    for (let at = this.#places[row] as number; at > 0; at = (at - 1) >> 1)
      this.#place(at, this.#order[(at - 1) >> 1] as number);
    this.#place(0, row);
    this.removeFirst();
  }

  /** Removes the row that expires first. */
  removeFirst(): void {
    const order = this.#order;
    const removed = order[0] as number;
    this.#unlink(removed);
    const size = --this.#size;
    const last = order[size] as number;
    let at = 0;
    for (let child = 1; child < size; child = 2 * at + 1) {
      if (child + 1 < size && this.#untilAt(child + 1) < this.#untilAt(child)) child++;
      if (this.#untilAt(child) >= this.untilMs(last)) break;
      this.#place(at, order[child] as number);
      at = child;
    }
    this.#place(at, last);
    order[size] = removed;
    if (order.length > FIRST_CAPACITY && 8 * size <= order.length) this.#shrink();
  }

  /** Number of open windows. It takes a step for each expired row, unless all have expired. */
  countOpen(nowMs: number): number {
    return this.#lastUntilMs <= nowMs ? 0 : this.#size - this.#countExpired(0, nowMs);
  }

  /** Copies the rows for a snapshot. The table must not change between the steps. @returns the rows in heap order */
  *copy(budget: Budget): Task<Uint8Array> {
    const copy = new Uint32Array(this.#size * ROW_WORDS);
    for (let at = 0; at < this.#size; at++) {
      const from = (this.#order[at] as number) * ROW_WORDS;
      for (let i = 0; i < ROW_WORDS; i++) copy[at * ROW_WORDS + i] = this.#words[from + i] as number;
      if (budget.shouldYield(1)) yield;
    }
    return new Uint8Array(copy.buffer);
  }

  /** @param rows the result of copy() */
  static of(rows: Uint8Array): KeyTable {
    const table = new KeyTable();
    const size = rows.length / (4 * ROW_WORDS);
    if (size === 0) return table;
    table.#grow(Math.max(FIRST_CAPACITY, 2 ** (32 - Math.clz32(size - 1))));
    table.#bytes.set(rows);
    for (; table.#size < size; table.#size++) table.#link(table.#size);
    return table;
  }

  #place(at: number, row: number): void {
    this.#order[at] = row;
    this.#places[row] = at;
  }

  #untilAt(at: number): number {
    return this.untilMs(this.#order[at] as number);
  }

  #countExpired(at: number, nowMs: number): number {
    if (at >= this.#size || this.#untilAt(at) > nowMs) return 0;
    return 1 + this.#countExpired(2 * at + 1, nowMs) + this.#countExpired(2 * at + 2, nowMs);
  }

  #bucketOf(firstWord: number): number {
    return firstWord & (this.#firstOf.length - 1);
  }

  #link(row: number): void {
    const bucket = this.#bucketOf(this.#words[row * ROW_WORDS] as number);
    this.#next[row] = this.#firstOf[bucket] as number;
    this.#firstOf[bucket] = row;
    this.#lastUntilMs = Math.max(this.#lastUntilMs, this.untilMs(row));
  }

  #unlink(row: number): void {
    const bucket = this.#bucketOf(this.#words[row * ROW_WORDS] as number);
    let before = this.#firstOf[bucket] as number;
    if (before === row) {
      this.#firstOf[bucket] = this.#next[row] as number;
      return;
    }
    while (this.#next[before] !== row) before = this.#next[before] as number;
    this.#next[before] = this.#next[row] as number;
  }

  /**
   * Gives memory back. The limit of keys counts only rows, so each topic could otherwise keep the memory of its largest
   * burst.
   */
  #shrink(): void {
    const capacity = Math.max(FIRST_CAPACITY, this.#order.length / 4);
    this.#words = new Uint32Array(atOnce(this.copy(NO_LIMIT)).buffer as ArrayBuffer);
    this.#order = new Uint32Array(this.#size).map((_, row) => row);
    this.#grow(capacity);
  }

  /** Only for a table without free rows. */
  #grow(capacity: number): void {
    const words = new Uint32Array(capacity * ROW_WORDS);
    words.set(this.#words);
    this.#words = words;
    this.#floats = new Float64Array(words.buffer);
    this.#bytes = new Uint8Array(words.buffer);
    const order = new Uint32Array(capacity);
    order.set(this.#order);
    for (let row = this.#size; row < capacity; row++) order[row] = row;
    this.#order = order;
    this.#places = new Uint32Array(capacity);
    for (let at = 0; at < capacity; at++) this.#places[order[at] as number] = at;
    this.#firstOf = new Int32Array(capacity).fill(NO_ROW);
    this.#next = new Int32Array(capacity);
    for (let row = 0; row < this.#size; row++) this.#link(row);
  }
}
