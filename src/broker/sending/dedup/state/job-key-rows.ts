import type { Budget, Task } from '../../../../base/task.ts';
import { StateLimits } from '../../../limits.ts';
import { DIGEST_WORDS, hasDigestAt, ID_BYTES } from './digest.ts';
import { NO_ROW } from './key-table.ts';

/**
 * A row has 64 bytes: the digest of the key, the message id, and these fields, each by its index in the view of its
 * type.
 */
const ROW_BYTES = 64;
const ROW_HALVES = ROW_BYTES / 2;
const ROW_WORDS = ROW_BYTES / 4;
const ROW_FLOATS = ROW_BYTES / 8;
const ID_AT_BYTE = 16;
const Float = { untilMs: 4, expiresAtMs: 5, place: 6 } as const;
const TOPIC_WORD = 14;
const QUEUE_HALF = 30;
const Byte = { slot: 62, messageIndex: 63 } as const;
/** Stored in place of the message index once the job is in its queue. */
const PLACED = 0xff;

const FIRST_CAPACITY = 16;
const ROWS_PER_COPY = 16_384;

/** What a row says about its job. */
export interface JobKeyRow {
  topicId: number;
  queueId: number;
  /** Stands for the consumer group, among those of the topic. */
  slot: number;
  /** Log time at which the key is free at the latest. */
  untilMs: number;
  /** Infinity: the job never expires. */
  expiresAtMs: number;
  /** The job's index in its batch while that is delayed; null once the job is in its queue. */
  messageIndex: number | null;
  /** The position of the delayed batch, or the job's offset in its queue. */
  place: number;
}

export const emptyRow = (): JobKeyRow => ({
  topicId: 0,
  queueId: 0,
  slot: 0,
  untilMs: 0,
  expiresAtMs: 0,
  messageIndex: null,
  place: 0,
});

/** The chains of a hash table whose items are the numbers of rows. */
class Chains {
  /** By bucket: its first row. */
  readonly #first: Int32Array;
  /** By row: the next one of its bucket. */
  readonly #next: Int32Array;
  readonly #shift: number;

  constructor(capacity: number) {
    this.#shift = Math.clz32(capacity) + 1;
    this.#first = new Int32Array(2 ** (32 - this.#shift)).fill(NO_ROW);
    this.#next = new Int32Array(capacity);
  }

  first(hash: number): number {
    return this.#first[this.#bucketOf(hash)] as number;
  }

  next(row: number): number {
    return this.#next[row] as number;
  }

  link(hash: number, row: number): void {
    this.#next[row] = this.first(hash);
    this.#first[this.#bucketOf(hash)] = row;
  }

  unlink(hash: number, row: number): void {
    let before = this.first(hash);
    if (before === row) {
      this.#first[this.#bucketOf(hash)] = this.next(row);
      return;
    }
    while (this.next(before) !== row) before = this.next(before);
    this.#next[before] = this.next(row);
  }

  #bucketOf(hash: number): number {
    return Math.imul(hash, 0x9e37_79b1) >>> this.#shift;
  }
}

/**
 * The storage of job-keys.ts: one row for each job with a key, outside the JavaScript heap. A row is found by its key
 * and, while its job is delayed, by the position of its batch.
 *
 * Rows are numbered from 0 without gaps: the last one takes the place of a removed one. The sweep picks rows by number,
 * so their order is part of the state.
 */
export class JobKeyRows {
  #bytes = new Uint8Array(0);
  /** Other views of the same memory. */
  #halves = new Uint16Array(0);
  #words = new Uint32Array(0);
  #floats = new Float64Array(0);
  #byKey = new Chains(FIRST_CAPACITY);
  #byPosition = new Chains(FIRST_CAPACITY);
  #size: number;
  /** The number of rows of delayed jobs, by topic id. */
  readonly #delayed = new Map<number, number>();

  /** @param copy the result of copy() */
  constructor(copy: Uint8Array = new Uint8Array(0)) {
    this.#size = copy.length / ROW_BYTES;
    this.#resize(copy, Math.max(FIRST_CAPACITY, this.#size));
    for (let row = 0; row < this.#size; row++) this.#countDelayed(row, 1);
  }

  get size(): number {
    return this.#size;
  }

  /** @returns NO_ROW if there is none */
  find(digest: Uint32Array, topicId: number, slot: number): number {
    const isWanted = (row: number): boolean =>
      hasDigestAt(this.#words, row * ROW_WORDS, digest) &&
      this.#words[row * ROW_WORDS + TOPIC_WORD] === topicId &&
      this.#bytes[row * ROW_BYTES + Byte.slot] === slot;
    let row = this.#byKey.first((digest[0] as number) ^ topicId);
    while (row !== NO_ROW && !isWanted(row)) row = this.#byKey.next(row);
    return row;
  }

  /** The rows of the delayed batch at a position. */
  delayedAt(position: number): number[] {
    const rows: number[] = [];
    for (let row = this.#byPosition.first(position); row !== NO_ROW; row = this.#byPosition.next(row))
      if (this.#placeOf(row) === position) rows.push(row);
    return rows;
  }

  /** The rows of a topic. This is slow: it passes over the rows of all topics. */
  ofTopic(topicId: number): number[] {
    const rows: number[] = [];
    for (let row = 0; row < this.#size; row++)
      if (this.#words[row * ROW_WORDS + TOPIC_WORD] === topicId) rows.push(row);
    return rows;
  }

  untilMs(row: number): number {
    return this.#floats[row * ROW_FLOATS + Float.untilMs] as number;
  }

  hasDelayed(topicId: number): boolean {
    return this.#delayed.has(topicId);
  }

  read(row: number, into: JobKeyRow): JobKeyRow {
    into.topicId = this.#words[row * ROW_WORDS + TOPIC_WORD] as number;
    into.queueId = this.#halves[row * ROW_HALVES + QUEUE_HALF] as number;
    into.slot = this.#bytes[row * ROW_BYTES + Byte.slot] as number;
    into.untilMs = this.#floats[row * ROW_FLOATS + Float.untilMs] as number;
    into.expiresAtMs = this.#floats[row * ROW_FLOATS + Float.expiresAtMs] as number;
    into.messageIndex = this.#isDelayed(row) ? (this.#bytes[row * ROW_BYTES + Byte.messageIndex] as number) : null;
    into.place = this.#placeOf(row);
    return into;
  }

  /** A view of the digest that add() was given. */
  digest(row: number): Uint32Array {
    return this.#words.subarray(row * ROW_WORDS, row * ROW_WORDS + DIGEST_WORDS);
  }

  /** A view of the 16 bytes that add() was given. */
  messageId(row: number): Uint8Array {
    const at = row * ROW_BYTES + ID_AT_BYTE;
    return this.#bytes.subarray(at, at + ID_BYTES);
  }

  add(digest: Uint32Array, id: Uint8Array, job: JobKeyRow): void {
    if (this.#size * ROW_BYTES === this.#bytes.length)
      this.#resize(this.#bytes, Math.max(this.#size + 1_024, Math.min(2 * this.#size, StateLimits.maxJobKeys)));
    const row = this.#size++;
    for (let i = 0; i < DIGEST_WORDS; i++) this.#words[row * ROW_WORDS + i] = digest[i] as number;
    for (let i = 0; i < ID_BYTES; i++) this.#bytes[row * ROW_BYTES + ID_AT_BYTE + i] = id[i] as number;
    this.#words[row * ROW_WORDS + TOPIC_WORD] = job.topicId;
    this.#halves[row * ROW_HALVES + QUEUE_HALF] = job.queueId;
    this.#bytes[row * ROW_BYTES + Byte.slot] = job.slot;
    this.#floats[row * ROW_FLOATS + Float.untilMs] = job.untilMs;
    this.#floats[row * ROW_FLOATS + Float.expiresAtMs] = job.expiresAtMs;
    this.#setPlace(row, job.place, job.messageIndex);
    this.#link(row);
    this.#countDelayed(row, 1);
  }

  /**
   * Updates the row of a delayed job that has entered its queue, or whose batch was relocated.
   * @param messageIndex null: `place` is an offset; else `place` is the position of a delayed batch
   */
  move(row: number, place: number, messageIndex: number | null): void {
    this.#byPosition.unlink(this.#placeOf(row), row);
    if (messageIndex === null) this.#countDelayed(row, -1);
    this.#setPlace(row, place, messageIndex);
    if (messageIndex !== null) this.#byPosition.link(place, row);
  }

  /** Removes a row. The last row gets its number, so row numbers that the caller has kept become invalid. */
  remove(row: number): void {
    const last = --this.#size;
    this.#countDelayed(row, -1);
    this.#unlink(row);
    if (row !== last) {
      this.#unlink(last);
      this.#words.copyWithin(row * ROW_WORDS, last * ROW_WORDS, (last + 1) * ROW_WORDS);
      this.#link(row);
    }
    // A table that has once had a million rows gives their memory back.
    if (this.#bytes.length > 16 * ROW_BYTES * Math.max(last, 1_024))
      this.#resize(this.#bytes, 2 * Math.max(last, 1_024));
  }

  /** The rows for a snapshot. The table must not change between the steps. */
  *copy(budget: Budget): Task<Uint8Array> {
    const copy = new Uint8Array(this.#size * ROW_BYTES);
    for (let at = 0; at < copy.length; at += ROWS_PER_COPY * ROW_BYTES) {
      copy.set(this.#bytes.subarray(at, Math.min(copy.length, at + ROWS_PER_COPY * ROW_BYTES)), at);
      if (budget.shouldYield()) yield;
    }
    return copy;
  }

  #isDelayed(row: number): boolean {
    return this.#bytes[row * ROW_BYTES + Byte.messageIndex] !== PLACED;
  }

  #countDelayed(row: number, change: 1 | -1): void {
    if (!this.#isDelayed(row)) return;
    const topicId = this.#words[row * ROW_WORDS + TOPIC_WORD] as number;
    const rows = (this.#delayed.get(topicId) ?? 0) + change;
    if (rows > 0) this.#delayed.set(topicId, rows);
    else this.#delayed.delete(topicId);
  }

  #placeOf(row: number): number {
    return this.#floats[row * ROW_FLOATS + Float.place] as number;
  }

  #setPlace(row: number, place: number, messageIndex: number | null): void {
    this.#floats[row * ROW_FLOATS + Float.place] = place;
    this.#bytes[row * ROW_BYTES + Byte.messageIndex] = messageIndex ?? PLACED;
  }

  #keyHashOf(row: number): number {
    return (this.#words[row * ROW_WORDS] as number) ^ (this.#words[row * ROW_WORDS + TOPIC_WORD] as number);
  }

  #link(row: number): void {
    this.#byKey.link(this.#keyHashOf(row), row);
    if (this.#isDelayed(row)) this.#byPosition.link(this.#placeOf(row), row);
  }

  #unlink(row: number): void {
    this.#byKey.unlink(this.#keyHashOf(row), row);
    if (this.#isDelayed(row)) this.#byPosition.unlink(this.#placeOf(row), row);
  }

  #resize(rows: Uint8Array, capacity: number): void {
    const buffer = new ArrayBuffer(capacity * ROW_BYTES);
    this.#bytes = new Uint8Array(buffer);
    this.#bytes.set(rows.subarray(0, this.#size * ROW_BYTES));
    this.#halves = new Uint16Array(buffer);
    this.#words = new Uint32Array(buffer);
    this.#floats = new Float64Array(buffer);
    this.#byKey = new Chains(capacity);
    this.#byPosition = new Chains(capacity);
    for (let row = 0; row < this.#size; row++) this.#link(row);
  }
}
