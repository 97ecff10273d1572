import { assert } from '../../../../base/assert.ts';
import { SortedList } from '../../../../base/sorted-list.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import { CapturedTable } from '../../../state/packed-writer.ts';
import { Checkpoint, Phase, type PhaseNumber } from './checkpoints.ts';
import { OffsetRuns, type ReadonlyRuns } from './offset-runs.ts';

/** Ids of checkpoints that a search leaves out. */
export type Skipped = Pick<ReadonlySet<number>, 'has'>;
export const NO_IDS: ReadonlySet<number> = new Set();
const NO_OFFSETS: ReadonlyRuns = new OffsetRuns();

/**
 * Follows the unfinished messages of a queue during apply, as the leader's key index does (../by-key/key-index.ts). It
 * must not change the state.
 */
export interface QueueWatcher {
  /**
   * A take of messages below this offset keeps the watcher. Any other take shows that the group ignores keys now, and
   * removes it.
   */
  readonly expectsTakesTo: number;
  /**
   * A checkpoint was added. Its unacknowledged messages have left their earlier checkpoint, or have stopped waiting.
   */
  placed(checkpoint: Checkpoint): void;
  /** The messages that waited below an offset have ended. */
  dropped(below: number): void;
  /** The message was acknowledged, has become a dead letter, or was deleted by retention. */
  finished(offset: number): void;
}

/** How commands name a PopQueue. */
export type PopQueueAddress = Pick<PopQueue, 'group' | 'topicId' | 'queueId'>;
export const placeOf = (group: string, { topic, queueId }: QueueState): PopQueueAddress => ({
  group,
  topicId: topic.id,
  queueId,
});

const COPIED_AT_ONCE = 256;

const byTime = (a: Checkpoint, b: Checkpoint): number => a.invisibleUntilMs - b.invisibleUntilMs || a.id - b.id;
const byOffset = (a: Checkpoint, b: Checkpoint): number => a.firstLeft() - b.firstLeft() || a.id - b.id;

/**
 * The pop state of one group in one queue. Each message that waits for a retry has a checkpoint, so these can be many:
 * they are kept in order, and neither a pop nor an acknowledgement reads them all.
 */
export class PopQueue {
  readonly group: string;
  readonly topicId: number;
  readonly queueId: number;
  /** Not part of the state. A change that does not notify the watcher removes it. */
  watcher: QueueWatcher | null = null;
  /** Offset of the first message that was never popped. */
  cursor: number;
  /** Log time of the last delivery; Infinity: unknown, since it was before a snapshot. Not part of the state. */
  lastDeliveryMs = 0;
  /**
   * The offsets of running jobs that a newer job has replaced, each with the `sinceMs` of its last delivery. They are
   * removed when that attempt ends (PopTable.endAfterAttempt()). null: none so far.
   */
  replaced: Map<number, number> | null = null;
  #waiting: OffsetRuns | null = null;
  readonly #checkpoints = new Map<number, Checkpoint>();
  readonly #byTime = new SortedList(byTime);
  readonly #byOffset = new SortedList(byOffset);
  /** Missing from #byOffset until that is next used: a series of acknowledgements then moves its checkpoint once. */
  #acking: Checkpoint | null = null;
  #heldCount = 0;
  #sleepingCount = 0;
  /** No checkpoint spans more offsets. It bounds a search, and is not part of the state. */
  #largestCount = 0;

  constructor(group: string, topicId: number, queueId: number, cursor: number) {
    this.group = group;
    this.topicId = topicId;
    this.queueId = queueId;
    this.cursor = cursor;
  }

  /** An unknown time of the last delivery becomes that of the first call, so that a wait from it ends. */
  lastDeliveryBy(logTimeMs: number): number {
    this.lastDeliveryMs = Math.min(this.lastDeliveryMs, logTimeMs);
    return this.lastDeliveryMs;
  }

  /** Messages before the cursor that were not delivered yet (../by-key/keyed-pops.ts). */
  get waiting(): ReadonlyRuns {
    return this.#waiting ?? NO_OFFSETS;
  }

  /** Moves the cursor to `to`. The messages from `from` on wait. */
  look(from: number, to: number): void {
    this.#waiting ??= new OffsetRuns();
    this.#waiting.add(from, to);
    this.cursor = to;
  }

  /** @param ascending waiting messages that move into a checkpoint */
  pick(ascending: readonly number[]): void {
    for (const offset of ascending) this.#waiting?.delete(offset);
  }

  /** Ends waiting messages without a delivery. */
  skip(ascending: readonly number[]): void {
    this.pick(ascending);
    for (const offset of ascending) this.watcher?.finished(offset);
  }

  /** Ends the messages that wait below an offset. */
  dropWaiting(below: number): void {
    this.#waiting?.deleteBelow(below);
    this.watcher?.dropped(below);
  }

  /** By id, in the order in which they were made. */
  get checkpoints(): ReadonlyMap<number, Checkpoint> {
    return this.#checkpoints;
  }

  /**
   * The checkpoints that are invisible until this time or longer, earliest first. The queue may change during the
   * iteration.
   */
  *byTimeFrom(timeMs: number): Generator<Checkpoint> {
    let isBefore = ({ invisibleUntilMs }: Checkpoint): boolean => invisibleUntilMs < timeMs;
    for (;;) {
      const copied: Checkpoint[] = [];
      for (const checkpoint of this.#byTime.after(isBefore)) {
        copied.push(checkpoint);
        if (copied.length === COPIED_AT_ONCE) break;
      }

      const last = copied.at(-1);
      if (last === undefined) return;

      yield* copied;
      isBefore = (checkpoint) => byTime(checkpoint, last) <= 0;
    }
  }

  /** Number of checkpoints that consumers hold, or held until their time ended. */
  get heldCount(): number {
    return this.#heldCount;
  }

  get sleepingCount(): number {
    return this.#sleepingCount;
  }

  put(checkpoint: Checkpoint): void {
    assert(!this.#checkpoints.has(checkpoint.id), 'the checkpoints of a queue have different ids');

    this.#checkpoints.set(checkpoint.id, checkpoint);
    if (checkpoint.isHeld) this.#heldCount++;
    if (checkpoint.isSleeping) this.#sleepingCount++;
    this.#largestCount = Math.max(this.#largestCount, checkpoint.count);

    this.#byTime.add(checkpoint);
    this.#byOffset.add(checkpoint);
    this.watcher?.placed(checkpoint);
  }

  remove(checkpoint: Checkpoint): void {
    this.#checkpoints.delete(checkpoint.id);
    if (checkpoint.isHeld) this.#heldCount--;
    if (checkpoint.isSleeping) this.#sleepingCount--;

    this.#byTime.delete(checkpoint);
    if (checkpoint === this.#acking) this.#acking = null;
    else this.#byOffset.delete(checkpoint);
  }

  /** Acknowledges a message of one of its checkpoints. @returns false if it was acknowledged before */
  ack(checkpoint: Checkpoint, offset: number): boolean {
    if (checkpoint !== this.#acking && offset === checkpoint.firstLeft()) {
      this.#allByOffset().delete(checkpoint);
      this.#acking = checkpoint;
    }
    return checkpoint.ack(offset);
  }

  #allByOffset(): SortedList<Checkpoint> {
    if (this.#acking !== null) this.#byOffset.add(this.#acking);
    this.#acking = null;
    return this.#byOffset;
  }

  /** Whether it has any checkpoint or waiting message. */
  isPopping(): boolean {
    return this.#checkpoints.size > 0 || this.waiting.size > 0;
  }

  #earliestExcept(skip: Skipped): Checkpoint | null {
    return this.#byTime.find(({ id }) => !skip.has(id)) ?? null;
  }

  /** The checkpoints whose invisible time ends after a log time, earliest first. */
  visibleAfter(logTimeMs: number): Iterable<Checkpoint> {
    return this.#byTime.after(({ invisibleUntilMs }) => invisibleUntilMs <= logTimeMs);
  }

  /** The checkpoints whose invisible time is over, earliest first. */
  *visibleAt(logTimeMs: number): Generator<Checkpoint> {
    for (const checkpoint of this.#byTime.after(() => false)) {
      if (checkpoint.invisibleUntilMs > logTimeMs) return;
      yield checkpoint;
    }
  }

  /** The checkpoints that begin less than `distance` from an offset: first those from it on, then those before it. */
  *around(offset: number, distance: number): Generator<Checkpoint> {
    yield* this.#between(offset, offset + distance);
    yield* this.#between(offset - distance + 1, offset);
  }

  *#between(from: number, to: number): Generator<Checkpoint> {
    for (const checkpoint of this.#allByOffset().after((other) => other.firstLeft() < from)) {
      if (checkpoint.firstLeft() >= to) return;
      yield checkpoint;
    }
  }

  /** Whether the invisible time of any checkpoint is over. */
  hasExpired(logTimeMs: number): boolean {
    return (this.#byTime.first?.invisibleUntilMs ?? Number.POSITIVE_INFINITY) <= logTimeMs;
  }

  /**
   * Whether the invisible time of any checkpoint still lasts. That of a sleeping job does not count: no consumer has
   * chosen it.
   */
  hasInvisible(logTimeMs: number): boolean {
    if (this.#sleepingCount === this.#checkpoints.size) return false;

    for (const { isSleeping } of this.visibleAfter(logTimeMs)) {
      if (!isSleeping) return true;
    }
    return false;
  }

  /** All messages below are done: acknowledged, dead, or deleted by retention. */
  doneOffset(): number {
    const firstUnacked = this.#allByOffset().first?.firstLeft() ?? this.cursor;
    return Math.min(this.cursor, this.waiting.first, firstUnacked);
  }

  /** The checkpoint in which a message is not acknowledged. */
  checkpointWith(offset: number): Checkpoint | undefined {
    const has = (checkpoint: Checkpoint): boolean => checkpoint.contains(offset) && !checkpoint.isAcked(offset);
    const found = this.#allByOffset().findBackwards(
      (checkpoint) => checkpoint.firstLeft() <= offset,
      (checkpoint) => has(checkpoint) || checkpoint.firstLeft() + this.#largestCount <= offset,
    );
    return found !== undefined && has(found) ? found : undefined;
  }

  /** Number of messages from an offset on that wait, or that a checkpoint has not acknowledged. */
  leftFrom(offset: number): number {
    if (offset >= this.cursor) return 0;

    let left = this.waiting.size - this.waiting.countBelow(offset);
    for (const checkpoint of this.#checkpoints.values()) left += checkpoint.leftFrom(offset);
    return left;
  }

  /**
   * The checkpoint that has been visible again for longest.
   * @param skip ids of checkpoints that are being delivered again already
   */
  expired(logTimeMs: number, skip: Skipped): Checkpoint | null {
    const oldest = this.hasExpired(logTimeMs) ? this.#earliestExcept(skip) : null;
    return oldest !== null && oldest.invisibleUntilMs <= logTimeMs ? oldest : null;
  }

  /**
   * The checkpoint with the first message that is not done. Its baseOffset does not tell, since a postponed message
   * moves to a checkpoint of its own. Checkpoints without unacknowledged messages do not count; one can exist after
   * acknowledgements during its redelivery.
   */
  first(): Checkpoint | null {
    return this.#allByOffset().find(({ left }) => left > 0) ?? null;
  }

  /**
   * Number of waiting messages before first(), if that is an urgent job. With order by queue they go first: the job was
   * made urgent before any worker had asked for that order.
   */
  get waitingBeforeUrgent(): number {
    const first = this.waiting.size === 0 ? null : this.first();
    return first?.isUrgent === true ? this.waiting.countBelow(first.baseOffset) : 0;
  }

  /** The checkpoint that holds doneOffset(), if it has no unacknowledged messages and its time is over. */
  firstIfEmpty(logTimeMs: number): Checkpoint | null {
    const { first } = this.#allByOffset();
    return first?.left === 0 && first.invisibleUntilMs <= logTimeMs ? first : null;
  }

  /**
   * For consumption in order, where messages are delivered again before any later ones: the first checkpoint, if it is
   * visible again.
   */
  firstIfExpired(logTimeMs: number, skip: Skipped): Checkpoint | null {
    const first = this.first() ?? this.expired(logTimeMs, skip);
    if (first === null || this.waitingBeforeUrgent > 0) return null;
    return first.invisibleUntilMs <= logTimeMs && !skip.has(first.id) ? first : null;
  }

  /**
   * Log time at which messages become visible again; Infinity: none are invisible.
   * @param skip ids of checkpoints that do not count
   */
  nextVisibleMs(ordered: boolean, skip: Skipped): number {
    const first = ordered ? this.first() : null;
    if (first === null) return this.#earliestExcept(skip)?.invisibleUntilMs ?? Number.POSITIVE_INFINITY;
    return skip.has(first.id) || this.waitingBeforeUrgent > 0 ? Number.POSITIVE_INFINITY : first.invisibleUntilMs;
  }

  /**
   * Writes a PackedPopQueue. Acknowledgements are the only part of a checkpoint that changes, so only they are copied.
   * @param hasRuns from feature level 10 on
   */
  capture(hasRuns: boolean): CapturedTable {
    const { cursor } = this;
    const head = [this.group, this.topicId, this.queueId, cursor];
    const checkpoints = [...this.checkpoints.values()];
    const waiting = this.#copyWaiting(hasRuns);
    const replaced = [...(this.replaced ?? [])];
    const words: number[] = [];
    for (const checkpoint of checkpoints) checkpoint.copyAckedTo(words);

    return new CapturedTable(function* (out) {
      const waitingLists = hasRuns ? 2 : 1;
      const hasTail = waiting.length > 0 || replaced.length > 0;
      out.list(head.length + 1 + (hasTail ? waitingLists : 0) + (replaced.length > 0 ? 1 : 0));
      for (const value of head) out.value(value);

      out.list(checkpoints.length);
      let at = 0;
      for (const { id, baseOffset, count, invisibleUntilMs, attempts, delivery, wordCount } of checkpoints) {
        const acked = words.slice(at, at + wordCount);
        at += wordCount;

        const { phase, sinceMs, deaths, failurePosition, failureToken } = delivery;
        const isPlain = phase === Phase.held && sinceMs === 0 && deaths === 0;
        const packed: PackedCheckpoint = isPlain
          ? [id, baseOffset, count, invisibleUntilMs, attempts, acked]
          : [id, baseOffset, count, invisibleUntilMs, attempts, acked, phase, sinceMs, deaths];
        if (failurePosition !== undefined) packed.push(failurePosition);
        if (failureToken !== undefined) packed.push(failureToken);

        out.value(packed, 2 + packed.length + wordCount);
        if (out.shouldYield()) yield;
      }

      if (!hasTail) return;
      if (hasRuns) out.list(0);
      out.list(waiting.length);
      for (let i = 0; i < waiting.length; i += hasRuns ? 2 : 1) {
        const start = waiting[hasRuns ? i + 1 : i] as number;
        out.value(cursor - start);
        if (hasRuns) out.value((waiting[i] as number) - start);
        if (out.shouldYield()) yield;
      }

      if (replaced.length > 0) out.value(replaced, 3 * replaced.length);
    });
  }

  #copyWaiting(hasRuns: boolean): ArrayLike<number> {
    if (this.#waiting === null) return [];
    return hasRuns ? this.#waiting.copy() : [...this.#waiting.all];
  }

  static unpack(packedQueue: PackedPopQueue): PopQueue {
    const [group, topicId, queueId, cursor, checkpoints, waiting = [], runs = [], replaced] = packedQueue;
    const queue = new PopQueue(group, topicId, queueId, cursor);
    if (replaced !== undefined) queue.replaced = new Map(replaced);

    for (const distance of waiting) queue.look(cursor - distance, cursor - distance + 1);
    for (let at = 0; at < runs.length; at += 2) {
      const start = cursor - (runs[at] as number);
      queue.look(start, start + (runs[at + 1] as number));
    }
    queue.cursor = cursor;
    queue.lastDeliveryMs = Number.POSITIVE_INFINITY;

    for (const packed of checkpoints) queue.put(unpackCheckpoint(packed));
    return queue;
  }
}

function unpackCheckpoint(packed: PackedCheckpoint): Checkpoint {
  const [
    id,
    baseOffset,
    count,
    invisibleUntilMs,
    attempts,
    acked,
    phase = Phase.held,
    sinceMs = 0,
    deaths = 0,
    failurePosition,
    failureToken,
  ] = packed;

  const delivery = {
    phase,
    sinceMs,
    deaths,
    ...(failurePosition !== undefined && { failurePosition }),
    ...(failureToken !== undefined && { failureToken }),
  };
  return new Checkpoint(id, baseOffset, count, invisibleUntilMs, attempts, delivery, acked);
}

type PackedCheckpoint = [
  id: number,
  baseOffset: number,
  count: number,
  invisibleUntilMs: number,
  attempts: number,
  acked: readonly number[],
  // From feature level 8 on.
  phase?: PhaseNumber,
  sinceMs?: number,
  deaths?: number,
  // From feature level 10 on.
  failurePosition?: number,
  // From feature level 14 on.
  failureToken?: number,
];
export type PackedPopQueue = readonly [
  group: string,
  topicId: number,
  queueId: number,
  cursor: number,
  checkpoints: readonly PackedCheckpoint[],
  // From feature level 8 on: the distances of the waiting messages from the cursor, if there are any.
  waiting?: readonly number[],
  // From feature level 10 on, that list is empty. This one has two numbers for each run: its distance from the cursor,
  // and its length.
  runs?: readonly number[],
  // From feature level 15 on.
  replaced?: readonly (readonly [offset: number, sinceMs: number])[],
];
