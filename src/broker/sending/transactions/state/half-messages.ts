import type { Budget, Task } from '../../../../base/task.ts';
import { StateLimits } from '../../../limits.ts';

/** A stored message that consumers do not see until its transaction is committed. */
export interface HalfMessage {
  /** Position at which its entry was stored first: identifies the transaction for good. */
  readonly transaction: number;
  /** Position of the entry that has its bytes, which changes when they are copied, and that entry's size. */
  position: number;
  readonly sizeBytes: number;
  /** Queue in which it is placed when it is committed. */
  readonly topicId: number;
  readonly queueId: number;
  readonly tagBloom: number;
  readonly producerGroup: string;
  readonly messageId: string;
  /** Log time, ms. */
  readonly storedMs: number;
  /** Log time before which a committed message is not delivered; undefined if it has no delay. */
  readonly dueMs?: number | undefined;
  /**
   * How many *checks*, in which the leader asks the producer group for the outcome, count towards the rollback so far.
   */
  checks: number;
  /** Log time from which the next check counts, or the rollback after the last check is due. */
  nextCheckMs: number;
  /** The hash of its ordering key. undefined if it has none, has a delay, or was stored below `LevelOf.waitlists`. */
  keyHash?: number | undefined;
  /** It has joined the waitlist of its key (`waitlists.ts`). */
  isWaitlisted?: boolean;
  /** It is committed, and waits for its turn in that waitlist. */
  isHeld?: boolean;
}

/**
 * `dues` has pairs [transaction, due time] of 8 bytes each. It is missing without delayed messages, so always below
 * feature level 8.
 */
export type PackedHalfMessages = [numbers: Uint8Array, producerGroups: string[], messageIds: string, dues?: Uint8Array];

const COLUMNS = 10;
const ID_CHARACTERS = 32;

/**
 * The open transactions, oldest first: half messages that wait for their outcome, or for their turn in a waitlist.
 * transactions.ts adds one when it is stored, and deletes it when its transaction ends.
 */
export class HalfMessages {
  #byTransaction = new Map<number, HalfMessage>();
  /** The number of half messages by producer group. */
  #ofGroup = new Map<string, number>();

  get size(): number {
    return this.#byTransaction.size;
  }

  get(transaction: number): HalfMessage | undefined {
    return this.#byTransaction.get(transaction);
  }

  /** In the order of the log. */
  all(): IterableIterator<HalfMessage> {
    return this.#byTransaction.values();
  }

  /** Log time at which the oldest message was stored that has had a check, or is held; null if there is none. */
  oldestCheckedMs(): number | null {
    for (const half of this.all()) if (half.checks > 0 || half.isHeld === true) return half.storedMs;
    return null;
  }

  ofGroup(producerGroup: string): number {
    return this.#ofGroup.get(producerGroup) ?? 0;
  }

  /**
   * Whether a half message has its bytes before this position, so that retention may not trim the log there yet. The
   * search can stop early: messages are in the order of `transaction`, and `position` is never lower than that.
   */
  referBefore(position: number): boolean {
    for (const half of this.all()) {
      if (half.position < position) return true;
      if (half.transaction >= position) break;
    }
    return false;
  }

  /**
   * The message whose bytes the entry at a position has. A relocated message no longer lies at the number of its
   * transaction, so this may pass over all messages.
   */
  at(position: number): HalfMessage | undefined {
    return this.get(position) ?? [...this.all()].find((half) => half.position === position);
  }

  isOpenAt(position: number): boolean {
    return this.at(position) !== undefined;
  }

  /**
   * A producer group may have as many half messages as there are free rows: one group alone fills half of the table,
   * two fill a third each. So a group that never answers leaves capacity for the others, without fixed shares.
   */
  hasCapacityFor(producerGroup: string): boolean {
    return this.ofGroup(producerGroup) < StateLimits.maxHalfMessages - this.size;
  }

  add(half: HalfMessage): void {
    this.#byTransaction.set(half.transaction, half);
    this.#ofGroup.set(half.producerGroup, this.ofGroup(half.producerGroup) + 1);
  }

  delete(half: HalfMessage): void {
    this.#byTransaction.delete(half.transaction);
    const left = this.ofGroup(half.producerGroup) - 1;
    if (left > 0) this.#ofGroup.set(half.producerGroup, left);
    else this.#ofGroup.delete(half.producerGroup);
  }

  clear(): void {
    this.#byTransaction.clear();
    this.#ofGroup.clear();
  }

  /**
   * [numbers of 8 bytes, producer groups, message ids in one string]: encoding many of them as lists would block the
   * event loop.
   */
  *pack(budget: Budget): Task<PackedHalfMessages> {
    const groupAt = new Map<string, number>();
    const numbers = new Float64Array(this.size * COLUMNS);
    const dues: number[] = [];
    let ids = '';
    let at = 0;
    for (const half of this.all()) {
      let group = groupAt.get(half.producerGroup);
      if (group === undefined) {
        group = groupAt.size;
        groupAt.set(half.producerGroup, group);
      }
      numbers[at] = half.transaction;
      numbers[at + 1] = half.position;
      numbers[at + 2] = half.sizeBytes;
      numbers[at + 3] = half.topicId;
      numbers[at + 4] = half.queueId;
      numbers[at + 5] = half.tagBloom;
      numbers[at + 6] = group;
      numbers[at + 7] = half.storedMs;
      numbers[at + 8] = half.checks;
      numbers[at + 9] = half.nextCheckMs;
      if (half.dueMs !== undefined) dues.push(half.transaction, half.dueMs);
      ids += half.messageId;
      at += COLUMNS;
      if (budget.shouldYield(1)) yield;
    }
    const packed: PackedHalfMessages = [new Uint8Array(numbers.buffer), [...groupAt.keys()], ids];
    if (dues.length > 0) packed[3] = new Uint8Array(Float64Array.from(dues).buffer);
    return packed;
  }

  unpack([bytes, groups, ids, dueBytes]: PackedHalfMessages): void {
    // Copies the bytes, since they may begin at any address, and numbers have to begin at a multiple of 8.
    const numbers = new Float64Array(Uint8Array.from(bytes).buffer);
    const dues = new Float64Array(Uint8Array.from(dueBytes ?? []).buffer);
    let dueAt = 0;
    for (let at = 0, id = 0; at < numbers.length; at += COLUMNS, id += ID_CHARACTERS) {
      const dueMs = dues[dueAt] === numbers[at] ? dues[dueAt + 1] : undefined;
      if (dueMs !== undefined) dueAt += 2;
      this.add({
        transaction: numbers[at] as number,
        position: numbers[at + 1] as number,
        sizeBytes: numbers[at + 2] as number,
        topicId: numbers[at + 3] as number,
        queueId: numbers[at + 4] as number,
        tagBloom: numbers[at + 5] as number,
        producerGroup: groups[numbers[at + 6] as number] as string,
        messageId: ids.slice(id, id + ID_CHARACTERS),
        storedMs: numbers[at + 7] as number,
        dueMs,
        checks: numbers[at + 8] as number,
        nextCheckMs: numbers[at + 9] as number,
      });
    }
  }

  /** Takes over the messages of a table that was prepared for the deletion of a topic (transactions.ts). */
  adopt(other: HalfMessages): void {
    this.#byTransaction = other.#byTransaction;
    this.#ofGroup = other.#ofGroup;
  }
}
