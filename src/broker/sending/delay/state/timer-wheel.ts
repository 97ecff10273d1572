import { assert } from '../../../../base/assert.ts';
import { placeIn } from '../../../../base/sorted.ts';
import { WHEEL_TOPIC } from '../../../../protocol/names.ts';
import type { QueueState, Topics } from '../../../admin/topics/state/topics.ts';

/**
 * A bucket has the timers of one hour. Only an hour in which something is due has one; `delay-limits.ts` bounds their
 * number.
 */
export const BUCKET_MS = 3_600_000;

export const bucketOf = (dueMs: number): number => Math.floor(dueMs / BUCKET_MS);

interface Bucket {
  /** The queue of the wheel's topic whose index has the timers. */
  readonly queueId: number;
  /** Units that are not delivered. */
  pending: number;
  /**
   * Retention has replaced the timers up to this position by new ones at the log's head, so they no longer count.
   * Always 0 below feature level 10.
   */
  relocatedPosition: number;
}

/** A point in the order of delivery: by due time, then by position in the log. */
export interface TimerKey {
  readonly dueMs: number;
  readonly position: number;
}

export function isAfter(dueMs: number, position: number, key: TimerKey): boolean {
  return dueMs > key.dueMs || (dueMs === key.dueMs && position > key.position);
}

/**
 * Timers for any due time, in time buckets on disk. A bucket is a queue of an internal topic. Its units are in log
 * order, and their time is the due time. A later bucket reuses the queue of one that is over. So there are only as many
 * queues as buckets at one time, and no files are removed that an older state might still need. The state itself has
 * only a cursor in the order of delivery, and three numbers for each bucket.
 */
export class TimerWheel {
  readonly #topics: Topics;
  /**
   * Everything up to here is delivered. It is never ahead of log time, so no timer that is added later can be due
   * before it.
   */
  cursor: TimerKey = { dueMs: 0, position: 0 };
  /** By the number of the hour since 1970. pass() and freeTrimmed() remove empty buckets. */
  readonly #buckets = new Map<number, Bucket>();
  /** The keys of `#buckets`, ascending. */
  #numbers: number[] = [];
  /** The ids of free queues below the highest one that a bucket has had, ascending. */
  #freeQueues: number[] = [];
  #pending = 0;
  /**
   * Index of the newest entry that added a timer. Apply uses it to refuse a delivery that was gathered without that
   * timer.
   */
  addedIndex = 0;
  /**
   * The number of retries that wait without a timer of their own. The retries of n neighbouring messages of a batch can
   * share one timer (a *series*, ../../references/state/reference-series.ts), which adds n − 1 here. It only corrects
   * the number of timers that operators see. Always 0 below feature level 7.
   */
  joinedRetries = 0;
  /**
   * Index of the entry after the last `timerHold` command; 0 if there was none. A batch in that entry gets a timer even
   * if log time has passed its `deliverAt`. The leader asks for that when log time is ahead of the clocks, because the
   * batch would be delivered early (../clock-wait.ts).
   */
  forcedTimerIndex = 0;

  constructor(topics: Topics) {
    this.#topics = topics;
  }

  clear(): void {
    this.cursor = { dueMs: 0, position: 0 };
    this.#buckets.clear();
    this.#numbers = [];
    this.#freeQueues = [];
    this.#pending = 0;
    this.addedIndex = 0;
    this.joinedRetries = 0;
    this.forcedTimerIndex = 0;
  }

  pack(): unknown {
    const buckets = this.#numbers.map((number) => {
      const { queueId, pending, relocatedPosition } = this.#buckets.get(number) as Bucket;
      return relocatedPosition > 0 ? [number, queueId, pending, relocatedPosition] : [number, queueId, pending];
    });
    // Zeros at the end are left out, which gives the forms of the feature levels that lack these numbers.
    const later = [this.joinedRetries, this.forcedTimerIndex];
    while (later.at(-1) === 0) later.pop();
    return [this.cursor.dueMs, this.cursor.position, this.addedIndex, buckets, ...later];
  }

  unpack(packed: unknown): void {
    const [dueMs, position, addedIndex, buckets, joinedRetries = 0, forcedTimerIndex = 0] = packed as [
      number,
      number,
      number,
      [number, number, number, number?][],
      number?,
      number?,
    ];
    this.cursor = { dueMs, position };
    this.addedIndex = addedIndex;
    this.joinedRetries = joinedRetries;
    this.forcedTimerIndex = forcedTimerIndex;

    const taken = new Set<number>();
    for (const [number, queueId, pending, relocatedPosition = 0] of buckets) {
      this.#buckets.set(number, { queueId, pending, relocatedPosition });
      this.#numbers.push(number);
      this.#pending += pending;
      taken.add(queueId);
    }
    for (let queueId = 0; taken.size > 0; queueId++) if (!taken.delete(queueId)) this.#freeQueues.push(queueId);
  }

  /** Numbers of the existing buckets, ascending. Both bounds are included. */
  buckets(first = 0, last = Number.POSITIVE_INFINITY): number[] {
    return this.#numbers.slice(placeIn(this.#numbers, first - 1), placeIn(this.#numbers, last));
  }

  /** The first existing bucket from this number on. */
  firstFrom(number: number): number | undefined {
    return this.#numbers[placeIn(this.#numbers, number - 1)];
  }

  /** How many buckets exist after this number. */
  countAfter(number: number): number {
    return this.#numbers.length - placeIn(this.#numbers, number);
  }

  pendingIn(bucket: number): number {
    return this.#buckets.get(bucket)?.pending ?? 0;
  }

  /** Units that are not delivered, in all buckets. */
  get pending(): number {
    return this.#pending;
  }

  /** Undefined if the bucket does not exist. */
  known(bucket: number): QueueState | undefined {
    const queueId = this.#buckets.get(bucket)?.queueId;
    return queueId === undefined ? undefined : this.#topics.named(WHEEL_TOPIC)?.queues[queueId];
  }

  /**
   * Whether the cursor has not passed such a timer. It does not check that the timer exists, or has not been relocated.
   */
  isPending(dueMs: number, position: number): boolean {
    return isAfter(dueMs, position, this.cursor) && this.#buckets.has(bucketOf(dueMs));
  }

  relocatedPositionOf(bucket: number): number {
    return this.#buckets.get(bucket)?.relocatedPosition ?? 0;
  }

  isRelocated(dueMs: number, position: number): boolean {
    const relocatedPosition = this.relocatedPositionOf(bucketOf(dueMs));
    return relocatedPosition > 0 && position <= relocatedPosition;
  }

  /** Marks a pending unit as relocated, and all earlier units of its bucket. */
  markRelocated(dueMs: number, position: number): void {
    const bucket = this.#buckets.get(bucketOf(dueMs)) as Bucket;
    bucket.relocatedPosition = Math.max(bucket.relocatedPosition, position);
  }

  /** Appends a timer to the bucket of its due time. @param index of the entry that is being applied */
  add(dueMs: number, position: number, sizeBytes: number, count: number, tagBloom: number, index: number): void {
    const bucket = this.#bucket(bucketOf(dueMs));
    const queue = this.#topics.internal(WHEEL_TOPIC, bucket.queueId + 1).queues[bucket.queueId] as QueueState;
    queue.openIndex().append(queue.nextOffset, position, dueMs, sizeBytes, count, tagBloom);
    queue.nextOffset += count;
    bucket.pending++;
    this.#pending++;
    this.addedIndex = index;
  }

  /** Creates the bucket if it does not exist, with the first free queue. */
  #bucket(number: number): Bucket {
    const known = this.#buckets.get(number);
    if (known !== undefined) return known;

    const bucket = { queueId: this.#freeQueues.shift() ?? this.#buckets.size, pending: 0, relocatedPosition: 0 };
    this.#buckets.set(number, bucket);
    insert(this.#numbers, number);
    return bucket;
  }

  /** @param passed pairs [bucket, units] @returns whether the buckets have so many pending units */
  canPass(passed: readonly number[]): boolean {
    for (let i = 0; i < passed.length; i += 2) {
      if (!((passed[i + 1] as number) <= this.pendingIn(passed[i] as number))) return false;
    }
    return true;
  }

  /** Removes units that were delivered or relocated. @param units pairs [bucket, units], as canPass() allowed */
  drop(units: readonly number[]): void {
    for (let i = 0; i < units.length; i += 2) {
      const bucket = this.#buckets.get(units[i] as number);
      if (bucket === undefined) continue;
      bucket.pending -= units[i + 1] as number;
      this.#pending -= units[i + 1] as number;
    }
  }

  /**
   * Moves the cursor, and frees the queues of buckets that are over and empty: no timer can be added to these any more.
   */
  pass(to: TimerKey, passed: readonly number[], logTimeMs: number): void {
    assert(isAfter(to.dueMs, to.position, this.cursor), 'the cursor goes forward');
    this.cursor = to;
    this.drop(passed);
    this.#free(this.buckets(0, bucketOf(logTimeMs) - 1).filter((number) => this.pendingIn(number) === 0));
  }

  /**
   * Frees the buckets whose units have all left the log, even if their hour is still to come. Any earlier would be
   * wrong: a bucket that is made again has no `relocatedPosition`, so the units that were dropped from the first one
   * would seem to wait.
   */
  freeTrimmed(): void {
    const isEmpty = (number: number): boolean => this.pendingIn(number) === 0 && this.known(number)?.messageCount === 0;
    this.#free(this.#numbers.filter(isEmpty));
  }

  #free(numbers: readonly number[]): void {
    if (numbers.length === 0) return;

    for (const number of numbers) {
      const queue = this.known(number) as QueueState;
      // The next bucket with this queue begins after the units of this one.
      queue.logBegins(queue.nextOffset);
      this.#buckets.delete(number);
      insert(this.#freeQueues, queue.queueId);
    }
    this.#numbers = this.#numbers.filter((number) => this.#buckets.has(number));
  }
}

function insert(ascending: number[], value: number): void {
  ascending.splice(placeIn(ascending, value), 0, value);
}
