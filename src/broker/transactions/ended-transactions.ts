import { shortCrc32 } from '../../base/short-crc.ts';
import { StateLimits } from '../limits.ts';

/** Outcomes of transactions. The numbers are on disk. `gone`: the topic was deleted before there was an outcome. */
export const Ended = { committed: 1, rolledBack: 2, gone: 3 } as const;
export type Ended = (typeof Ended)[keyof typeof Ended];

export interface EndedTransaction {
  readonly how: Ended;
  /** Log time, ms. */
  readonly endedMs: number;
  /** Offset of the message in its queue if it was committed, else −1. */
  readonly offset: number;
  /** Checksum of the message id and the producer group. */
  readonly proof: number;
}

/** Columns of an outcome, in memory and in a snapshot. */
const Column = { transaction: 0, how: 1, endedMs: 2, offset: 3, proof: 4 } as const;
const COLUMNS = 5;
const FIRST_CAPACITY = 64;

/** Room for the longest message id and group name in UTF-8. */
const scratch = Buffer.alloc(4_096);

/** Checksum that an answer has to match, so that a client does not end another group's transaction with a wrong position. */
export function proofOf(messageId: string, producerGroup: string): number {
  const text = `${messageId} ${producerGroup}`;
  // A character takes 3 bytes at most.
  const bytes = 3 * text.length <= scratch.length ? scratch : Buffer.alloc(3 * text.length);
  return shortCrc32(bytes, 0, bytes.write(text));
}

/**
 * Outcomes of transactions. A repeated answer gets the result of the first one, and a contradicting answer is rejected. Outcomes expire
 * after a day of log time; if there are too many, the oldest are dropped. They are in log order, which is also the order of their times.
 *
 * They are rows of numbers in one array, not objects in a Map: finding the first key of a Map takes a step for each key that was deleted
 * before it, and a full table drops its oldest outcome for each new one.
 */
export class EndedTransactions {
  /** By transaction: the number of its row, counted from the first row that was ever added. */
  readonly #rowOf = new Map<number, number>();
  #numbers = new Float64Array(FIRST_CAPACITY * COLUMNS);
  /** Numbers of the row at the start of the array, of the oldest row, and of the next one. */
  #base = 0;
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
    const row = this.#rowOf.get(transaction);
    if (row === undefined) return undefined;
    return {
      how: this.#value(row, Column.how) as Ended,
      endedMs: this.#value(row, Column.endedMs),
      offset: this.#value(row, Column.offset),
      proof: this.#value(row, Column.proof),
    };
  }

  /** A transaction is added once. */
  add(transaction: number, { how, endedMs, offset, proof }: EndedTransaction): void {
    if (this.#at(this.#next) === this.#numbers.length) this.#makeRoom();
    const at = this.#at(this.#next);
    const numbers = this.#numbers;
    numbers[at + Column.transaction] = transaction;
    numbers[at + Column.how] = how;
    numbers[at + Column.endedMs] = endedMs;
    numbers[at + Column.offset] = offset;
    numbers[at + Column.proof] = proof;
    this.#rowOf.set(transaction, this.#next++);
    if (this.size > StateLimits.maxEndedTransactions) this.#forgetOldest();
  }

  /** Amortised cost: each outcome is dropped once. */
  expire(logTimeMs: number): void {
    while (this.size > 0 && this.#value(this.#oldest, Column.endedMs) + StateLimits.endedTransactionMs < logTimeMs) this.#forgetOldest();
  }

  clear(): void {
    this.#rowOf.clear();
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

  #at(row: number): number {
    return (row - this.#base) * COLUMNS;
  }

  #value(row: number, column: number): number {
    return this.#numbers[this.#at(row) + column] as number;
  }

  #rows(): Float64Array {
    return this.#numbers.subarray(this.#at(this.#oldest), this.#at(this.#next));
  }

  #forgetOldest(): void {
    this.#rowOf.delete(this.#value(this.#oldest++, Column.transaction));
  }

  /** Moves the rows to the start of an array that has room for as many again. */
  #makeRoom(): void {
    const rows = this.#rows();
    this.#numbers = new Float64Array(Math.max(FIRST_CAPACITY * COLUMNS, 2 * rows.length));
    this.#numbers.set(rows);
    this.#base = this.#oldest;
  }
}
