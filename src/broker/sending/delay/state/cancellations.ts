import { isWithinShare, largestShare } from '../../../../base/fair-share.ts';
import { lastWhere } from '../../../../base/sorted.ts';
import { SortedRows } from '../../../../base/sorted-rows.ts';
import type { Budget, Task } from '../../../../base/task.ts';
import { StateLimits } from '../../../limits.ts';
import { CapturedTable } from '../../../state/packed-writer.ts';
import type { RelocatedSlice } from './relocated-timers.ts';

/**
 * Columns of a cancelled message. The key is the position of its batch plus its index there. An entry has more bytes
 * than messages, so the keys of a batch are neighbours, and lie below those of the next batch. EARLY is 1 if the
 * message was delivered before its time.
 */
const KEY = 0;
const POSITION = 1;
const TOPIC_ID = 2;
const EARLY = 3;
const COLUMNS = 4;
/** The topic of a message that was cancelled below feature level 10. */
export const NO_TOPIC = 0;

/** The third and fourth element are written from feature level 10 on. */
type PackedBatch = [position: number, indexes: readonly number[], topicId?: number, early?: 1];

/**
 * The messages of waiting batches that their timers must leave out: cancelled ones, and those that were run early or
 * moved away. A batch has one timer and is never rewritten, so a single message cannot be deleted from it.
 *
 * A row goes when its batch is delivered, or when retention relocates the batch without that message.
 */
export class Cancellations {
  #rows = new SortedRows(COLUMNS);
  /** Number of rows by topic id. */
  readonly #counts = new Map<number, number>();
  /** Called when a batch gains or loses a row, while the leader counts the delayed messages. Not part of the state. */
  onChange: ((position: number, rows: number) => void) | null = null;

  get messages(): number {
    return this.#rows.size;
  }

  hasRoomFor(topicId: number): boolean {
    if (topicId === NO_TOPIC) return this.messages < StateLimits.maxCancelledMessages;
    return isWithinShare(this.#counts.get(topicId) ?? 0, 1, this.messages, StateLimits.maxCancelledMessagesSinceV10);
  }

  /**
   * Whether messages may be *split off* a batch that a hold postpones: they are delivered now, and get rows here. These
   * rows stay until the batch's other messages have left in a parcel, which needs rows, too. So split messages get only
   * half of the topic's share. Otherwise no parcel could be loaded, and the hold could never end.
   */
  hasRoomToSplit(topicId: number): boolean {
    const own = this.#counts.get(topicId) ?? 0;
    return 2 * own < largestShare(this.messages - own, StateLimits.maxCancelledMessagesSinceV10);
  }

  clear(): void {
    this.#rows = new SortedRows(COLUMNS);
    this.#counts.clear();
  }

  *capture(budget: Budget): Task<CapturedTable> {
    const numbers = yield* this.#rows.copy(budget);
    /** A batch whose rows differ in more than their index is written as several. */
    const endOfBatch = (from: number): number => {
      const isAlike = (at: number, column: number): boolean => numbers[at + column] === numbers[from + column];
      let end = from + COLUMNS;
      while (end < numbers.length && isAlike(end, POSITION) && isAlike(end, TOPIC_ID) && isAlike(end, EARLY))
        end += COLUMNS;
      return end;
    };
    return new CapturedTable(function* (out) {
      let batches = 0;
      for (let at = 0; at < numbers.length; at = endOfBatch(at), batches++) if (out.shouldYield()) yield;
      out.list(batches);
      for (let at = 0; at < numbers.length;) {
        const position = numbers[at + POSITION] as number;
        const topicId = numbers[at + TOPIC_ID] as number;
        const isEarly = numbers[at + EARLY] === 1;
        const indexes: number[] = [];
        for (const end = endOfBatch(at); at < end; at += COLUMNS)
          indexes.push((numbers[at + KEY] as number) - position);
        const packed: PackedBatch = topicId === NO_TOPIC ? [position, indexes] : [position, indexes, topicId];
        if (isEarly) packed.push(1);
        out.value(packed, 4 + indexes.length);
        if (out.shouldYield()) yield;
      }
    });
  }

  unpack(packed: unknown): void {
    for (const [position, indexes, topicId = NO_TOPIC, early] of packed as PackedBatch[])
      for (const index of indexes) this.add(position, index, topicId, early === 1);
  }

  /** The indexes of a batch's cancelled messages, ascending. Undefined if there are none. */
  of(position: number): readonly number[] | undefined {
    if (this.messages === 0) return undefined;
    const indexes: number[] = [];
    for (const row of this.#rows.between(position, Number.POSITIVE_INFINITY)) {
      if (row[POSITION] !== position) break;
      indexes.push((row[KEY] as number) - position);
    }
    return indexes.length === 0 ? undefined : indexes;
  }

  has(position: number, messageIndex: number): boolean {
    return this.#rows.get(position + messageIndex, POSITION) === position;
  }

  hasRunEarly(position: number, messageIndex: number): boolean {
    return this.has(position, messageIndex) && this.#rows.get(position + messageIndex, EARLY) === 1;
  }

  /** @param messageIndex of a message that is not cancelled yet */
  add(position: number, messageIndex: number, topicId: number, isEarly = false): void {
    this.#rows.set([position + messageIndex, position, topicId, Number(isEarly)]);
    this.#counts.set(topicId, (this.#counts.get(topicId) ?? 0) + 1);
    this.onChange?.(position, 1);
  }

  /**
   * Retention has relocated the batch at `from`, perhaps in several parts. The rows follow their messages, and the rows
   * of messages that were not copied are removed.
   */
  relocate(from: number, parts: readonly RelocatedSlice[]): void {
    for (const index of this.of(from) ?? []) {
      const isEarly = this.hasRunEarly(from, index);
      const topicId = this.#remove(from, index);
      const part = parts[lastWhere(-1, parts.length - 1, (at) => (parts[at] as RelocatedSlice).first <= index)];
      if (part === undefined || index >= part.first + part.reference.count) continue;
      this.add(part.reference.position, index - part.first, topicId, isEarly);
    }
  }

  /** The batch waits no longer. */
  forget(position: number): void {
    for (const index of this.of(position) ?? []) this.#remove(position, index);
  }

  /** @returns the topic of the row */
  #remove(position: number, messageIndex: number): number {
    const key = position + messageIndex;
    const topicId = this.#rows.get(key, TOPIC_ID) as number;
    const left = (this.#counts.get(topicId) as number) - 1;
    this.#rows.delete(key);
    if (left > 0) this.#counts.set(topicId, left);
    else this.#counts.delete(topicId);
    this.onChange?.(position, -1);
    return topicId;
  }
}
