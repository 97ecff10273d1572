import { assert } from '../../base/assert.ts';
import { readU53 } from '../../base/bytes.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { LoadedFiles, QueueFiles } from './consume-queue-files.ts';
import { endOffsetOf, UnitTail } from './consume-queue-tail.ts';
import {
  type ConsumeQueue,
  QueueUnit,
  CONSUME_QUEUE_UNIT_BYTES as UNIT,
  type UnitBatch,
} from './consume-queue-types.ts';
import { UnitWindow, type UnitWindows, WINDOW_UNITS } from './unit-windows.ts';

/** A binary search in the files ends by reading the last units at once, when there are at most this many: one block. */
const SCAN_UNITS = 100;
/** Number of readers of old units whose next position is cached, so that they need no new search for each block. */
const MAX_CURSORS = 8;
/**
 * A newest file with at most this many units is neither rolled over nor removed. It takes one block, and a new file
 * would take one, too.
 */
const SMALL_FILE_UNITS = 100;

/** Callbacks and settings from the ConsumeQueues that owns the queue. */
export interface QueueOwner {
  readonly hotUnits: number;
  readonly windows: UnitWindows;
  /** The topic was deleted. All its queues share this flag, because a deletion has no time to visit 65,535 of them. */
  readonly isRemoved: boolean;
  markDirty(queue: StoredConsumeQueue): void;
  clear(queue: StoredConsumeQueue): void;
  onDamage(queue: StoredConsumeQueue, cause: Error): void;
}

/** A queue's units: the newest in memory (UnitTail), all flushed ones in files (QueueFiles). */
export class StoredConsumeQueue implements ConsumeQueue {
  readonly topic: string;
  readonly queueId: number;
  minOffset = 0;
  nextOffset = 0;
  files: QueueFiles;
  readonly #owner: QueueOwner;
  #tail: UnitTail;
  #removed: boolean;
  #lastPosition = -1;
  /** First offset that the units cover. Only restore() uses it. */
  #firstOffset = 0;
  /** The highest minOffset that restore() has got. */
  #restoredMinOffset = 0;
  /**
   * Position of a unit in the first half of the newest file. While the log begins before it, a trim need not read that
   * file.
   */
  #halfPosition = -1;
  /**
   * For readers of old units: the offset that they read next → its unit. It is created on first use, because most
   * queues have no such reader.
   */
  #cursors: Map<number, number> | null = null;
  /** The units that were read ahead, oldest first. The list is also created on first use. */
  #windows: UnitWindow[] | null = null;

  private constructor(owner: QueueOwner, topic: string, queueId: number, files: QueueFiles) {
    this.#owner = owner;
    this.topic = topic;
    this.queueId = queueId;
    this.files = files;
    this.#tail = new UnitTail(owner.hotUnits, files.end);
    this.#removed = false;
  }

  static empty(owner: QueueOwner, topic: string, queueId: number, files: QueueFiles): StoredConsumeQueue {
    return new StoredConsumeQueue(owner, topic, queueId, files);
  }

  /** @throws DamagedQueueError */
  static async load(
    owner: QueueOwner,
    topic: string,
    queueId: number,
    { files, first, last }: LoadedFiles,
  ): Promise<StoredConsumeQueue> {
    const queue = new StoredConsumeQueue(owner, topic, queueId, files);
    await queue.#readEnds(first, last);
    return queue;
  }

  /** Whether the queue was deleted with its topic. Reads then return nothing, and nothing is written. */
  get removed(): boolean {
    return this.#removed || this.#owner.isRemoved;
  }

  remove(): void {
    this.#removed = true;
  }

  /** Drops all units. The queue continues empty, in new files. */
  clear(files: QueueFiles): void {
    this.files = files;
    this.#tail = new UnitTail(this.#owner.hotUnits, files.end);
    this.#lastPosition = -1;
    this.#halfPosition = -1;
    this.#forgetReads();
  }

  #forgetReads(): void {
    this.#cursors = null;
    this.#windows = null;
  }

  get topicId(): number {
    return this.files.topicId;
  }

  /** Number of units that are not written to the files yet. */
  get unflushedUnits(): number {
    return this.#tail.end - this.files.end;
  }

  get #isEmpty(): boolean {
    return this.files.first === this.#tail.end;
  }

  append(
    baseOffset: number,
    position: number,
    logTimeMs: number,
    sizeBytes: number,
    count: number,
    tagBloom: number,
  ): void {
    // The texts of the assertions are built only on failure, because they would cost more than the unit.
    if (this.#isEmpty) {
      this.#firstOffset = baseOffset;
    } else if (baseOffset !== this.nextOffset) {
      assert(false, `${this.topic}/${this.queueId}: unit at offset ${baseOffset}, not ${this.nextOffset}`);
    }
    const followsLog = position > this.#lastPosition && count > 0;
    if (!followsLog) assert(false, `${this.topic}/${this.queueId}: units follow the log`);

    this.#tail.append(this.files.end, baseOffset, position, logTimeMs, sizeBytes, count, tagBloom);
    this.#lastPosition = position;
    this.nextOffset = baseOffset + count;
    this.#owner.markDirty(this);
  }

  restore(minOffset: number, nextOffset: number): boolean {
    this.minOffset = minOffset;

    // Recovery tries the newest snapshot first. An older one still counts the units that a later trim has deleted, but
    // does not need them, because the replay repeats that trim.
    this.#restoredMinOffset = Math.max(this.#restoredMinOffset, minOffset);
    const neededFrom = Math.min(this.#restoredMinOffset, nextOffset);

    if (neededFrom === nextOffset || this.#isEmpty) {
      // An empty range needs no units; units that end at another offset are dropped. Without units the next offset is
      // that of the state.
      if (!this.#isEmpty && this.nextOffset !== nextOffset) this.#owner.clear(this);
      this.nextOffset = nextOffset;
      return neededFrom === nextOffset;
    }

    return this.#firstOffset <= neededFrom && this.nextOffset === nextOffset;
  }

  readUnits(fromOffset: number, maxUnits: number, into: UnitBatch, readsAhead = false): number | Promise<number> {
    into.length = 0;
    const tail = this.#tail;
    if (this.removed || fromOffset >= this.nextOffset || this.#isEmpty || maxUnits <= 0) return 0;

    const inTail = tail.first < tail.end && fromOffset >= tail.field(tail.first, QueueUnit.baseOffset);
    if (!inTail && this.files.first < tail.first) {
      const count = Math.min(maxUnits, into.capacity);
      return readsAhead ? this.#readAhead(fromOffset, count, into) : this.#readCold(fromOffset, count, into, null);
    }

    // The unit that holds the offset is the last one that starts at or before it.
    const after = tail.lowerBound(QueueUnit.baseOffset, fromOffset + 1);
    return tail.read(Math.max(after - 1, tail.first), maxUnits, into);
  }

  offsetAtTime(logTimeMs: number): number | Promise<number> {
    const offset = this.#offsetAt(QueueUnit.logTimeMs, logTimeMs);
    return typeof offset === 'number' ? this.#atLeastMin(offset) : offset.then((cold) => this.#atLeastMin(cold));
  }

  offsetAtPosition(position: number): number | Promise<number> {
    return this.#offsetAt(QueueUnit.position, position);
  }

  /** First offset of the first unit whose `field` is >= value, else nextOffset. */
  #offsetAt(field: number, value: number): number | Promise<number> {
    const tail = this.#tail;
    if (this.removed || this.#isEmpty) return this.nextOffset;

    const unit = tail.lowerBound(field, value);
    if (unit === tail.first && this.files.first < tail.first) return this.#coldOffsetAt(field, value);
    return unit < tail.end ? tail.field(unit, QueueUnit.baseOffset) : this.nextOffset;
  }

  /** Whether takeFlushable() would return any units. */
  hasFlushable(durablePosition: number): boolean {
    return this.#flushableEnd(durablePosition) > this.files.end;
  }

  /** Bytes of the unflushed units whose entries end at or before the durable position. Empty when there are none. */
  takeFlushable(durablePosition: number): Uint8Array {
    return this.#tail.copy(this.files.end, this.#flushableEnd(durablePosition));
  }

  #flushableEnd(durablePosition: number): number {
    const from = this.files.end;
    let to = this.#tail.end;
    while (to > from && this.#tail.endPosition(to - 1) > durablePosition) to--;
    return to;
  }

  /** Whether the queue has a unit whose entry starts at or after `position`. */
  reaches(position: number): boolean {
    return !this.#isEmpty && this.#lastPosition >= position;
  }

  /** Drops units whose entries start at or after `position`. Must not run during a flush. */
  async truncateFrom(position: number): Promise<void> {
    if (!this.reaches(position)) return;

    const inTail = this.#tail.lowerBound(QueueUnit.position, position);
    const end = inTail > this.#tail.first ? inTail : await this.#searchFiles(QueueUnit.position, position);
    this.#tail.truncate(Math.max(Math.min(end, this.#tail.end), this.files.first));
    if (end < this.files.end) await this.files.truncate(end);

    this.#forgetReads();
    await this.#readEnds();
  }

  /** Whether trimBefore() may have work. */
  mayTrim(position: number): boolean {
    const { end, newestFileStart, secondFileStart } = this.files;
    if (secondFileStart !== undefined) return true;
    return end - newestFileStart > SMALL_FILE_UNITS && this.#halfPosition < position;
  }

  /**
   * Removes files whose units are all before `position`. A slow queue would take months to fill its newest file, and
   * each start reads that file. So it is rolled over when half of its units are before `position`, as after a
   * relocation of its timers.
   */
  async trimBefore(position: number): Promise<void> {
    for (let second = this.files.secondFileStart; second !== undefined; second = this.files.secondFileStart) {
      const lastPositionInOldest = await this.#fieldAt(second - 1, QueueUnit.position);
      if (lastPositionInOldest >= position) return;

      await this.files.removeOldestFile();
      this.#firstOffset = await this.#fieldAt(second, QueueUnit.baseOffset);
      this.#forgetReads();
    }

    const { files } = this;
    if (!this.mayTrim(position)) return;
    if (this.#lastPosition < position && this.unflushedUnits === 0) {
      this.clear(files);
      return await files.removeOldestFile();
    }

    const middle = Math.floor((files.first + files.end - 1) / 2);
    this.#halfPosition = await this.#fieldAt(middle, QueueUnit.position);
    if (this.#halfPosition < position) files.rollOver();
  }

  /** Finds the offsets that the queue covers from its first and last unit. Reads those that are not given. */
  async #readEnds(firstUnit: Uint8Array | null = null, lastUnit: Uint8Array | null = null): Promise<void> {
    if (this.#isEmpty) {
      this.#lastPosition = -1;
      this.nextOffset = this.#firstOffset;
      return;
    }

    const first = firstUnit ?? (await this.#unitBytes(this.files.first));
    this.#firstOffset = readU53(first, QueueUnit.baseOffset);

    const last = lastUnit ?? (await this.#unitBytes(this.#tail.end - 1));
    this.#lastPosition = readU53(last, QueueUnit.position);
    this.nextOffset = endOffsetOf(last, 0);
  }

  #isInTail(unit: number): boolean {
    return unit >= this.#tail.first && unit < this.#tail.end;
  }

  async #fieldAt(unit: number, field: number): Promise<number> {
    if (this.#isInTail(unit)) return this.#tail.field(unit, field);
    return readU53(await this.#unitBytes(unit), field);
  }

  async #unitBytes(unit: number): Promise<Uint8Array> {
    if (this.#isInTail(unit)) return this.#tail.copy(unit, unit + 1);

    const bytes = new Uint8Array(UNIT);
    await this.files.read(unit, bytes);
    return bytes;
  }

  /** First unit before the tail whose `field` is >= value, else the tail's first. */
  async #searchFiles(field: number, value: number): Promise<number> {
    let low = this.files.first;
    let high = this.#tail.first;
    while (low < high) {
      if (high - low <= SCAN_UNITS) {
        const block = new Uint8Array((high - low) * UNIT);
        const units = await this.files.read(low, block);
        for (let i = 0; i < units; i++) {
          if (readU53(block, i * UNIT + field) >= value) return low + i;
        }
        // A read ends at the end of a file. The rest, if any, is in the next one.
        low += units;
        continue;
      }

      const middle = Math.floor((low + high) / 2);
      const bytes = await this.#unitBytes(middle);
      if (readU53(bytes, field) >= value) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  /**
   * A window serves a read only if it has as many units as the files would give. A short answer looks like the end of a
   * backlog.
   */
  #readAhead(fromOffset: number, maxUnits: number, into: UnitBatch): number | Promise<number> {
    this.#windows ??= [];
    const window = this.#windows.findLast((each) => each.reaches(fromOffset));
    if (window !== undefined) {
      const unit = window.unitOf(fromOffset);
      const count = Math.min(maxUnits, this.files.end - unit);
      const hasAll = unit >= this.files.first && count > 0 && unit + count <= window.end;
      if (hasAll) return window.read(unit, count, into);
      this.#remember(fromOffset, fromOffset, unit);
    }

    const getsWindow = window !== undefined || this.#owner.windows.admits();
    return this.#readCold(fromOffset, maxUnits, into, getsWindow ? this.#windows : null);
  }

  /**
   * Reads units from the files.
   * @param windows the list that gets a new window from this offset on; null: none is kept. If units are dropped during
   * the read, the queue no longer uses that list
   */
  async #readCold(
    fromOffset: number,
    maxUnits: number,
    into: UnitBatch,
    windows: UnitWindow[] | null,
  ): Promise<number> {
    return this.#guard(async () => {
      // When #guard() repeats the read, a trim may have removed all files.
      if (this.files.first >= this.#tail.first) return await this.readUnits(fromOffset, maxUnits, into);

      let unit = this.#cursors?.get(fromOffset);
      if (unit === undefined || unit < this.files.first) {
        const after = await this.#searchFiles(QueueUnit.baseOffset, fromOffset + 1);
        unit = Math.max(after - 1, this.files.first);
      }

      const wantedUnits = windows === null ? maxUnits : WINDOW_UNITS;
      const storedUnits = Math.max(this.files.end - unit, 1);
      const block = new Uint8Array(Math.min(wantedUnits, storedUnits) * UNIT);
      const loadedUnits = await this.files.read(unit, block);
      const window = new UnitWindow(unit, block.subarray(0, loadedUnits * UNIT));
      if (windows !== null) this.#owner.windows.add(window, windows);

      const units = window.read(unit, maxUnits, into);
      this.#remember(fromOffset, window.endOffset(unit + units - 1), unit + units);
      return units;
    }, 0);
  }

  /** Moves a reader's cursor from `fromOffset` to `nextOffset`, which is in `unit`. */
  #remember(fromOffset: number, nextOffset: number, unit: number): void {
    this.#cursors ??= new Map();
    this.#cursors.delete(fromOffset);
    if (unit >= this.files.end) return;

    this.#cursors.set(nextOffset, unit);
    if (this.#cursors.size <= MAX_CURSORS) return;

    for (const oldest of this.#cursors.keys()) {
      this.#cursors.delete(oldest);
      return;
    }
  }

  async #coldOffsetAt(field: number, value: number): Promise<number> {
    return this.#guard(async () => {
      const unit = await this.#searchFiles(field, value);
      if (unit >= this.#tail.end) return this.nextOffset;
      return this.#fieldAt(unit, QueueUnit.baseOffset);
    }, this.nextOffset);
  }

  #atLeastMin(offset: number): number {
    return Math.max(offset, this.minOffset);
  }

  /**
   * Runs a cold read. If it fails because a concurrent trim removed its file, it is repeated; if the queue was removed,
   * returns `gone`.
   */
  async #guard(read: () => Promise<number>, gone: number): Promise<number> {
    for (;;) {
      const first = this.files.first;
      try {
        return await read();
      } catch (error) {
        if (this.removed) return gone;
        if (this.files.first !== first) continue;

        this.#owner.onDamage(this, error as Error);
        const reason = (error as Error).message;
        throw new LedgerError('INTERNAL', `cannot read the index of queue ${this.topic}/${this.queueId}: ${reason}`);
      }
    }
  }
}
