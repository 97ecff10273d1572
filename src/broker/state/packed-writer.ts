import type { Budget, Task } from '../../base/task.ts';
import { plainPackr } from './commands.ts';
import { listHead } from './packed-list.ts';

/** *Work* is counted in packed values. Copying this many bytes into fresh memory costs as much as packing one. */
const BYTES_PER_WORK = 64;
/**
 * Values are gathered for one call of the packer up to this much work. More would survive the garbage collector's young
 * collections, and cause full ones with their long pauses.
 */
const MAX_WAITING_WORK = 1_024;
const FIRST_CHUNK_BYTES = 1024;
const MAX_CHUNK_BYTES = 1024 * 1024;

/**
 * A copy of a large table that later entries do not change. Making it is quick; packing it is left to the steps of the
 * snapshot.
 */
export class CapturedTable {
  readonly write: (out: PackedWriter) => Task;

  /** @param write writes the table's packed form as one value */
  constructor(write: (out: PackedWriter) => Task) {
    this.write = write;
  }

  /** A small value. It is packed at once, so it may change afterwards. */
  static of(value: unknown): CapturedTable {
    const bytes = plainPackr.pack(value);
    return new CapturedTable((out) => out.packed(bytes));
  }

  /** The bytes of numbers that do not change any more. */
  static ofBytes({ buffer, byteOffset, byteLength }: Float64Array | Uint8Array): CapturedTable {
    return new CapturedTable((out) => {
      out.binary(byteLength);
      return out.packed(new Uint8Array(buffer, byteOffset, byteLength));
    });
  }

  /** A list of values that do not change any more. @param workOf about the number of values within a row */
  static ofRows<T>(rows: readonly T[], workOf: (row: T) => number): CapturedTable {
    return new CapturedTable(function* (out) {
      out.list(rows.length);
      for (const row of rows) {
        out.value(row, workOf(row));
        if (out.shouldYield()) yield;
      }
    });
  }

  static ofList(items: readonly CapturedTable[]): CapturedTable {
    return new CapturedTable(function* (out) {
      out.list(items.length);
      for (const item of items) {
        yield* item.write(out);
        if (out.shouldYield()) yield;
      }
    });
  }
}

/**
 * Writes a snapshot as one MessagePack value, part by part, so that the writing can pause between turns. The bytes are
 * the same as when the value is packed in one call. Callers ask the writer's shouldYield() instead of the budget's,
 * because it also counts the work of what they have written.
 */
export class PackedWriter implements Budget {
  readonly #budget: Budget;
  readonly #chunks: Uint8Array[] = [];
  #chunk = new Uint8Array(FIRST_CHUNK_BYTES);
  #usedBytes = 0;
  /** Values that are packed together later: a call of the packer costs more than a small value. */
  #values: unknown[] = [];
  /** The work of #values. */
  #waitingWork = 0;
  /** The work since the last shouldYield(). */
  #work = 0;

  constructor(budget: Budget) {
    this.#budget = budget;
  }

  shouldYield(rows = 1): boolean {
    const all = rows + this.#work;
    this.#work = 0;
    return this.#budget.shouldYield(all);
  }

  /** @param value must not change any more @param work about the number of values within it */
  value(value: unknown, work = 1): void {
    this.#values.push(value);
    this.#work += work;
    this.#waitingWork += work;
    if (this.#waitingWork >= MAX_WAITING_WORK) this.#packValues();
  }

  /** Begins a list. The next `length` values are its items. */
  list(length: number): void {
    if (length === 0) this.value([]);
    else this.#head(listHead(length));
  }

  /** Begins a value of bytes. They follow in calls of packed(). */
  binary(sizeBytes: number): void {
    const low = [(sizeBytes >>> 8) & 0xff, sizeBytes & 0xff];
    if (sizeBytes < 0x100) this.#head([0xc4, sizeBytes]);
    else
      this.#head(sizeBytes < 0x1_0000 ? [0xc5, ...low] : [0xc6, sizeBytes >>> 24, (sizeBytes >>> 16) & 0xff, ...low]);
  }

  /** Copies bytes that are packed already. */
  *packed(bytes: Uint8Array): Task {
    this.#packValues();
    for (let at = 0; at < bytes.length; at += MAX_CHUNK_BYTES) {
      this.#append(bytes.subarray(at, at + MAX_CHUNK_BYTES));
      if (this.shouldYield()) yield;
    }
  }

  /** @returns all that was written */
  *finish(): Task<Uint8Array> {
    this.#packValues();
    const chunks = [...this.#chunks, this.#chunk.subarray(0, this.#usedBytes)];
    const whole = new Uint8Array(chunks.reduce((sum, { length }) => sum + length, 0));
    let at = 0;
    for (const chunk of chunks) {
      whole.set(chunk, at);
      at += chunk.length;
      this.#work += chunk.length / BYTES_PER_WORK;
      if (this.shouldYield()) yield;
    }
    return whole;
  }

  #head(bytes: readonly number[]): void {
    this.#packValues();
    this.#append(Uint8Array.from(bytes));
    this.#work += 16;
  }

  #packValues(): void {
    const values = this.#values;
    if (values.length === 0) return;
    this.#values = [];
    this.#waitingWork = 0;
    this.#append(plainPackr.pack(values).subarray(listHead(values.length).length));
  }

  #append(bytes: Uint8Array): void {
    if (this.#usedBytes + bytes.length > this.#chunk.length) {
      this.#chunks.push(this.#chunk.subarray(0, this.#usedBytes));
      this.#chunk = new Uint8Array(Math.max(bytes.length, Math.min(2 * this.#chunk.length, MAX_CHUNK_BYTES)));
      this.#usedBytes = 0;
    }
    this.#chunk.set(bytes, this.#usedBytes);
    this.#usedBytes += bytes.length;
    this.#work += bytes.length / BYTES_PER_WORK;
  }
}
