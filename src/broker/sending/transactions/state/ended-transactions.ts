import { shortCrc32 } from '../../../../base/short-crc.ts';
import { StateLimits } from '../../../limits.ts';

/** Outcomes of transactions. The numbers are on disk. `gone`: the topic was deleted before there was an outcome. */
export const Ended = { committed: 1, rolledBack: 2, gone: 3 } as const;
export type Ended = (typeof Ended)[keyof typeof Ended];

export interface EndedTransaction {
  readonly how: Ended;
  /** Log time, ms. */
  readonly endedMs: number;
  /** Offset of the message in its queue if it was committed, else −1. */
  readonly offset: number;
  /** Checksum of the message id and the producer group: see proofOf(). */
  readonly proof: number;
}

/** Columns of an outcome, in memory and in a snapshot. */
const Column = { transaction: 0, how: 1, endedMs: 2, offset: 3, proof: 4 } as const;
const COLUMNS = 5;
const FIRST_CAPACITY = 64;

/** Space for the longest message id and group name in UTF-8. */
const scratch = Buffer.alloc(4_096);

const SPACE = 0x20;

/**
 * Copies a text into `scratch` without allocating.
 * @returns the index after it; −1 if it is not ASCII or does not fit
 */
function layAscii(text: string, at: number): number {
  if (at + text.length > scratch.length) return -1;
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code > 0x7f) return -1;
    scratch[at + i] = code;
  }
  return at + text.length;
}

/**
 * The checksum that a repeated report of an outcome has to match. Without it, a client with a wrong transaction number
 * would get the outcome of another transaction.
 */
export function proofOf(messageId: string, producerGroup: string): number {
  const groupAt = layAscii(messageId, 0) + 1;
  const end = groupAt === 0 ? -1 : layAscii(producerGroup, groupAt);
  if (end !== -1) {
    scratch[groupAt - 1] = SPACE;
    return shortCrc32(scratch, 0, end);
  }
  const text = `${messageId} ${producerGroup}`;
  // A character takes 3 bytes at most.
  const bytes = 3 * text.length <= scratch.length ? scratch : Buffer.alloc(3 * text.length);
  return shortCrc32(bytes, 0, bytes.write(text));
}

/**
 * The outcomes of recent transactions. A producer that repeats its commit or rollback gets the result of the first one,
 * and the opposite outcome is rejected. Outcomes expire after a day of log time; if there are too many, the oldest are
 * dropped. They are in log order, which is also the order of their times.
 *
 * They are rows of numbers in one array, and a full table drops its oldest row for each new one. A Map would be rebuilt
 * again and again for that. Instead, the rows of a hash bucket form a chain from the newest to the oldest, which ends
 * at the first row that was dropped.
 */
export class EndedTransactions {
  #numbers = new Float64Array(FIRST_CAPACITY * COLUMNS);
  /** By bucket: its newest row, or −1. The length is a power of two. */
  #newestOf = new Int32Array(FIRST_CAPACITY).fill(-1);
  /** By row: the previous row of its bucket, or −1. */
  #previous = new Int32Array(FIRST_CAPACITY);
  /** The oldest row, and the next free one. */
  #oldest = 0;
  #next = 0;

  get size(): number {
    return this.#next - this.#oldest;
  }

  /** Log time of the newest; 0 = none. */
  get newestMs(): number {
    return this.size === 0 ? 0 : this.#value(this.#next - 1, Column.endedMs);
  }

  get(transaction: number): EndedTransaction | undefined {
    let row = this.#newestOf[this.#bucketOf(transaction)] as number;
    while (row >= this.#oldest && this.#value(row, Column.transaction) !== transaction)
      row = this.#previous[row] as number;
    if (row < this.#oldest) return undefined;
    return {
      how: this.#value(row, Column.how) as Ended,
      endedMs: this.#value(row, Column.endedMs),
      offset: this.#value(row, Column.offset),
      proof: this.#value(row, Column.proof),
    };
  }

  /** A transaction is added once. */
  add(transaction: number, { how, endedMs, offset, proof }: EndedTransaction): void {
    if (this.#at(this.#next) === this.#numbers.length) this.#grow();
    const at = this.#at(this.#next);
    const numbers = this.#numbers;
    numbers[at + Column.transaction] = transaction;
    numbers[at + Column.how] = how;
    numbers[at + Column.endedMs] = endedMs;
    numbers[at + Column.offset] = offset;
    numbers[at + Column.proof] = proof;
    this.#link(this.#next++);
    if (this.size > StateLimits.maxEndedTransactions) this.#oldest++;
  }

  /** Amortised cost: each outcome is dropped once. */
  expire(logTimeMs: number): void {
    while (this.size > 0 && this.#value(this.#oldest, Column.endedMs) + StateLimits.endedTransactionMs < logTimeMs)
      this.#oldest++;
  }

  clear(): void {
    this.#oldest = this.#next;
  }

  /** Packs 8 bytes for each number: encoding many of them as a list would block the event loop. */
  pack(): Uint8Array {
    return new Uint8Array(this.#rows().slice().buffer);
  }

  unpack(bytes: Uint8Array): void {
    // Copies the bytes, since they may begin at any address, and numbers have to begin at a multiple of 8.
    const numbers = new Float64Array(Uint8Array.from(bytes).buffer);
    for (let at = 0; at < numbers.length; at += COLUMNS) {
      this.add(numbers[at + Column.transaction] as number, {
        how: numbers[at + Column.how] as Ended,
        endedMs: numbers[at + Column.endedMs] as number,
        offset: numbers[at + Column.offset] as number,
        proof: numbers[at + Column.proof] as number,
      });
    }
  }

  copy(): EndedTransactions {
    const copy = new EndedTransactions();
    copy.#numbers = this.#numbers.slice();
    copy.#newestOf = this.#newestOf.slice();
    copy.#previous = this.#previous.slice();
    copy.#oldest = this.#oldest;
    copy.#next = this.#next;
    return copy;
  }

  /** Takes over the rows of a copy that was prepared for the deletion of a topic (transactions.ts). */
  adopt(other: EndedTransactions): void {
    this.#numbers = other.#numbers;
    this.#newestOf = other.#newestOf;
    this.#previous = other.#previous;
    this.#oldest = other.#oldest;
    this.#next = other.#next;
  }

  #at(row: number): number {
    return row * COLUMNS;
  }

  #value(row: number, column: number): number {
    return this.#numbers[this.#at(row) + column] as number;
  }

  #rows(): Float64Array {
    return this.#numbers.subarray(this.#at(this.#oldest), this.#at(this.#next));
  }

  /**
   * Multiplicative hashing, which uses the highest bits: transactions are positions, whose lowest bits are often equal.
   */
  #bucketOf(transaction: number): number {
    return Math.imul(transaction ^ (transaction / 2 ** 32), 0x9e37_79b1) >>> (Math.clz32(this.#newestOf.length) + 1);
  }

  #link(row: number): void {
    const bucket = this.#bucketOf(this.#value(row, Column.transaction));
    this.#previous[row] = this.#newestOf[bucket] as number;
    this.#newestOf[bucket] = row;
  }

  /** Moves the rows to the start of an array that has space for as many again. */
  #grow(): void {
    const rows = this.#rows();
    const capacity = Math.max(FIRST_CAPACITY, 2 * this.size);
    this.#numbers = new Float64Array(capacity * COLUMNS);
    this.#numbers.set(rows);
    this.#newestOf = new Int32Array(2 ** (31 - Math.clz32(capacity))).fill(-1);
    this.#previous = new Int32Array(capacity);
    this.#next = this.size;
    this.#oldest = 0;
    for (let row = 0; row < this.#next; row++) this.#link(row);
  }
}
