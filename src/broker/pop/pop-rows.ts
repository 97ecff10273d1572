import type { QueueState, TopicState } from '../topics.ts';
import { isWalkCheaper, visitTopic } from './topic-entries.ts';

/** Queues before this one have no row. A search reads them directly, so ordinary topics pay nothing for rows. */
export const FIRST_QUEUE_WITH_ROW = 128;

/** Columns of a row. */
const QUEUE_ID = 0;
const CURSOR = 1;
const EARLIEST_MS = 2;
const FIRST_MS = 3;
const WIDTH = 4;

/** In FIRST_MS: the queue has no message that is popped and not done. */
export const NO_FIRST = Number.POSITIVE_INFINITY;

/** Marks of queues. IDLE has nothing for the pop, POPPED and UNPOPPED may have new messages, and DUE may also have expired ones. */
const IDLE = 0;
const POPPED = 1;
const UNPOPPED = 2;
const DUE = 3;

/**
 * What a search needs to know about the popped queues of one group in one topic, in one array of numbers. Reading a PopQueue takes about
 * six cache misses, which add up to 100 ms in the largest topic. The rows copy the state and are not part of it: no entry reads them.
 */
export class PopRows {
  readonly #values: number[] = [];

  /** @returns the place of the new row. It must be written before the next search */
  add(queueId: number): number {
    return this.#values.push(queueId, 0, 0, NO_FIRST) - WIDTH;
  }

  setCursor(at: number, cursor: number): void {
    this.#values[at + CURSOR] = cursor;
  }

  /** The ends of two invisible times: the earliest, and that of the first message that is not done. −Infinity: ask the PopQueue. */
  setTimes(at: number, earliestMs: number, firstMs: number): void {
    this.#values[at + EARLIEST_MS] = earliestMs;
    this.#values[at + FIRST_MS] = firstMs;
  }

  /** Marks the queues as POPPED, IDLE or DUE. @returns the earliest log time at which one that is not DUE becomes so */
  mark(marks: Uint8Array, cursors: Float64Array, ordered: boolean, logTimeMs: number): number {
    const values = this.#values;
    let visibleMs = Number.POSITIVE_INFINITY;
    for (let at = 0; at < values.length; at += WIDTH) {
      const queueId = values[at + QUEUE_ID] as number;
      const isBlocked = ordered && values[at + FIRST_MS] !== NO_FIRST;
      const dueMs = values[at + (isBlocked ? FIRST_MS : EARLIEST_MS)] as number;
      if (dueMs <= logTimeMs) marks[queueId] = DUE;
      else {
        if (dueMs < visibleMs) visibleMs = dueMs;
        marks[queueId] = isBlocked ? IDLE : POPPED;
        cursors[queueId] = values[at + CURSOR] as number;
      }
    }
    return visibleMs;
  }
}

/**
 * Tells one search which queues of a large topic it need not read. All searches use the same memory. Each pass is a small function of its
 * own: the first search runs them before V8 has optimised them.
 */
export class Outlook {
  #marks = new Uint8Array(0);
  #cursors = new Float64Array(0);
  #queues = 0;

  /**
   * @param committed the group's offsets
   * @returns the earliest log time at which messages become visible again in the queues that may be skipped
   */
  read(
    topic: TopicState,
    rows: PopRows | undefined,
    committed: ReadonlyMap<number, number> | undefined,
    ordered: boolean,
    logTimeMs: number,
  ): number {
    const { length } = topic.queues;
    if (this.#marks.length < length) {
      this.#marks = new Uint8Array(length);
      this.#cursors = new Float64Array(length);
    }
    this.#queues = length;
    this.#marks.fill(UNPOPPED, 0, length).fill(DUE, 0, FIRST_QUEUE_WITH_ROW);
    const visibleMs = rows?.mark(this.#marks, this.#cursors, ordered, logTimeMs) ?? Number.POSITIVE_INFINITY;
    const unpopped = this.#markConsumed(topic.queues);
    // Otherwise the search looks up the few offsets that it needs.
    if (committed !== undefined && isWalkCheaper(committed, unpopped)) this.#markCommitted(topic, committed);
    return visibleMs;
  }

  /**
   * @param onlyDue whether the search has found new messages already, and goes on only for those that are visible again
   * @returns the number of queues from this one on that the search may skip. The first queue of the topic is never among them
   */
  skippable(from: number, onlyDue: boolean): number {
    const marks = this.#marks;
    const most = onlyDue ? UNPOPPED : IDLE;
    let queueId = from;
    while (queueId < this.#queues && (marks[queueId] as number) <= most) queueId++;
    return queueId - from;
  }

  /** @returns the number of queues that stay UNPOPPED */
  #markConsumed(queues: readonly QueueState[]): number {
    const marks = this.#marks;
    const cursors = this.#cursors;
    let unpopped = 0;
    for (let queueId = 0; queueId < queues.length; queueId++) {
      const mark = marks[queueId];
      if (mark === DUE || mark === IDLE) continue;
      const { minOffset, nextOffset } = queues[queueId] as QueueState;
      if (minOffset >= nextOffset || (mark === POPPED && (cursors[queueId] as number) >= nextOffset)) marks[queueId] = IDLE;
      else if (mark === UNPOPPED) unpopped++;
    }
    return unpopped;
  }

  /** In a queue that it has not popped, the group begins at its committed offset. */
  #markCommitted(topic: TopicState, committed: ReadonlyMap<number, number>): void {
    const marks = this.#marks;
    visitTopic(committed, topic, (queueId, offset) => {
      if (marks[queueId] === UNPOPPED && offset >= (topic.queues[queueId] as QueueState).nextOffset) marks[queueId] = IDLE;
    });
  }
}
