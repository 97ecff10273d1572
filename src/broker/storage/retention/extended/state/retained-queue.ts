import { assert } from '../../../../../base/assert.ts';
import { firstWhere } from '../../../../../base/sorted.ts';
import type { Budget, Task } from '../../../../../base/task.ts';
import type { UnitBatch } from '../../../../../log/indexes/consume-queue-types.ts';
import { REFERENCE_BYTES } from '../../../../sending/references/state/delivery.ts';
import type { Gaps } from '../../gaps/state/gaps.ts';
import { endOf, type RetainedUnit } from './retained-unit.ts';
import { batchesOf, isInRun, partOfRun, type RunReader } from './runs.ts';

/**
 * The numbers that a snapshot stores for each unit. In a queue with runs, each unit has two more, for a run's entry.
 */
export const RETAINED_COLUMNS = { plain: 7, withRuns: 9 } as const;
const UNITS_PER_STEP = 4_096;

/**
 * The part of a queue whose messages are read from copies (`retained-messages.ts`), as `QueueState.retained`. Its units
 * are sorted by offset, with nothing but the queue's gaps between them. A queue without such units has null instead.
 */
export class RetainedQueue {
  #units: RetainedUnit[] = [];
  /** This sum and `#messages` are stored, because lists and metrics add them up over all queues. */
  #bytes = 0;
  #messages = 0;
  readonly #runs: RunReader;

  constructor(runs: RunReader) {
    this.#runs = runs;
  }

  get units(): readonly RetainedUnit[] {
    return this.#units;
  }

  /** The number of offsets from `begin` to `end`, including those in gaps. */
  get messages(): number {
    return this.#messages;
  }

  /** Size of the copies. One that several references share counts once. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The part of `bytes` that the units from one index up to another add. It depends on the unit before them, too. */
  #bytesOf(from: number, to: number): number {
    let bytes = 0;
    for (let at = from; at < Math.min(to, this.#units.length); at++) {
      const { position, sizeBytes } = this.#units[at] as RetainedUnit;
      if (at === 0 || position !== (this.#units[at - 1] as RetainedUnit).position) bytes += sizeBytes;
    }
    return bytes;
  }

  /** Updates the sums after units were added from one index up to another. */
  #added(from: number, to: number): void {
    this.#bytes += this.#bytesOf(from, to);
    this.#messages = this.end - this.begin;
  }

  /** Offset of the first message. */
  get begin(): number {
    return this.#units[0]?.baseOffset ?? 0;
  }

  /** Offset after the last message. */
  get end(): number {
    const last = this.#units.at(-1);
    return last === undefined ? 0 : last.baseOffset + last.count;
  }

  /**
   * Adds units, and replaces existing ones at the same offsets.
   * @param units beginning within the existing ones or right after them, apart from the queue's gaps
   */
  put(units: readonly RetainedUnit[]): void {
    const first = units[0] as RetainedUnit;
    const last = units.at(-1) as RetainedUnit;
    assert(this.#units.length === 0 || first.baseOffset >= this.begin, 'kept units grow at their end');
    const end = endOf(last);
    const from = this.indexOf(first.baseOffset);
    let to = this.indexOf(end);
    const head = this.#units[from];
    const tail = this.#units[to];
    const added = [...units];
    if (head?.run !== undefined && head.baseOffset < first.baseOffset)
      added.unshift(partOfRun(head, head.baseOffset, first.baseOffset));
    if (tail !== undefined && tail.baseOffset < end) {
      // A single batch reaches beyond the new units only if they are its slices, and its rest is a gap.
      if (tail.run !== undefined) added.push(partOfRun(tail, end, endOf(tail)));
      to++;
    }
    this.#bytes -= this.#bytesOf(from, to + 1);
    this.#units.splice(from, to - from, ...added);
    this.#added(from, from + added.length + 1);
  }

  /** A new queue without the units that lie within gaps, which may be empty; this queue if there are none. */
  *outside(gaps: Gaps, budget: Budget): Task<RetainedQueue> {
    if (gaps.length === 0) return this;
    const units: RetainedUnit[] = [];
    for (const unit of this.#units) {
      if (!gaps.covers(unit.baseOffset, unit.count)) units.push(unit);
      if (budget.shouldYield(1)) yield;
    }
    return units.length === this.#units.length ? this : yield* this.#with(units, budget);
  }

  /** A new queue without the first `n` units; null if none is left. */
  *without(n: number, budget: Budget): Task<RetainedQueue | null> {
    return n >= this.#units.length ? null : yield* this.#with(this.#units.slice(n), budget);
  }

  *#with(units: RetainedUnit[], budget: Budget): Task<RetainedQueue> {
    const rest = new RetainedQueue(this.#runs);
    rest.#units = units;
    for (let at = 0; at < rest.#units.length; at += UNITS_PER_STEP) {
      rest.#added(at, at + UNITS_PER_STEP);
      if (budget.shouldYield(Math.min(UNITS_PER_STEP, rest.#units.length - at))) yield;
    }
    return rest;
  }

  /**
   * Reads a unit for each batch, from the one with an offset on, as ConsumeQueue.readUnits() does, but none from
   * `before` on.
   * @returns a promise if the entry of a run must be read. It rejects with LedgerError REPAIRING or OFFSET_OUT_OF_RANGE
   */
  readUnits(fromOffset: number, before: number, maxUnits: number, into: UnitBatch): number | Promise<number> {
    into.length = 0;
    const limit = Math.min(maxUnits, into.capacity);
    const add = (unit: RetainedUnit, batches: readonly RetainedUnit[]): number =>
      addBatches(into, limit, unit, batches, fromOffset, before);
    for (let at = this.indexOf(fromOffset); at < this.#units.length && into.length < limit; at++) {
      const unit = this.#units[at] as RetainedUnit;
      if (unit.baseOffset >= before) break;
      const batches = unit.run === undefined ? [unit] : this.#runs.known(unit.run);
      if (batches !== undefined) add(unit, batches);
      else if (into.length > 0) break;
      else
        return this.batchesOf(unit).then(
          (read) => add(unit, read) || this.readUnits(endOf(unit), before, maxUnits, into),
        );
    }
    return into.length;
  }

  async batchesOf(unit: RetainedUnit): Promise<readonly RetainedUnit[]> {
    return unit.run === undefined ? [unit] : batchesOf(unit, await this.#runs.read(unit.run));
  }

  /** The first unit that has a batch with a log time from `logTimeMs` on. */
  unitAtTime(logTimeMs: number): RetainedUnit | undefined {
    return this.#units.find((unit) => unit.logTimeMs >= logTimeMs);
  }

  /**
   * @returns the first offset whose batch has a log time from `logTimeMs` on; null: there is none. Rejects as
   * readUnits() does
   */
  offsetAtTime(logTimeMs: number): number | null | Promise<number | null> {
    const unit = this.unitAtTime(logTimeMs);
    if (unit?.run === undefined) return unit?.baseOffset ?? null;
    // The first part of a cut run keeps the time of the whole. So the batch may be one of the entry that lies behind
    // that part.
    const isFirst = (batch: RetainedUnit): boolean =>
      batch.logTimeMs >= logTimeMs && batch.baseOffset >= unit.baseOffset;
    return this.#runs.read(unit.run).then((all) => all.find(isFirst)?.baseOffset ?? null);
  }

  /** The unit that has an offset, and all later ones. A run begins at that offset. */
  unitsFrom(offset: number): RetainedUnit[] {
    const units = this.#units.slice(this.indexOf(offset));
    const [first] = units;
    if (first?.run !== undefined && first.baseOffset < offset) units[0] = partOfRun(first, offset, endOf(first));
    return units;
  }

  /** The batch that a reference retains; null if there is none, or a newer copy. Rejects as readUnits() does. */
  async unitOfReference(referencePosition: number): Promise<RetainedUnit | null> {
    const mayHave = ({ run, referencePosition: own }: RetainedUnit): boolean =>
      run === undefined
        ? own === referencePosition
        : run.position < referencePosition && referencePosition < run.position + run.sizeBytes;
    for (const unit of this.#units.filter(mayHave)) {
      const found = (await this.batchesOf(unit)).find((batch) => batch.referencePosition === referencePosition);
      if (found !== undefined) return found;
    }
    return null;
  }

  /** Index of the unit that has an offset; if there is none, of the first unit after it. */
  indexOf(offset: number): number {
    return indexIn(this.#units, offset);
  }

  /** The result has one of RETAINED_COLUMNS for each unit. */
  *pack(budget: Budget): Task<{ readonly bytes: Uint8Array; readonly columns: number }> {
    const columns = this.#units.some(({ run }) => run !== undefined)
      ? RETAINED_COLUMNS.withRuns
      : RETAINED_COLUMNS.plain;
    const numbers = new Float64Array(columns * this.#units.length);
    let at = 0;
    for (const { baseOffset, count, referencePosition, position, sizeBytes, tagBloom, logTimeMs, run } of this.#units) {
      numbers.set([baseOffset, count, referencePosition, position, sizeBytes, tagBloom, logTimeMs], at);
      if (run !== undefined) numbers.set([run.position, run.sizeBytes], at + RETAINED_COLUMNS.plain);
      at += columns;
      if (budget.shouldYield(1)) yield;
    }
    return { bytes: new Uint8Array(numbers.buffer), columns };
  }

  /** Appends packed units. @returns how many */
  unpack(bytes: Uint8Array, columns: number = RETAINED_COLUMNS.plain): number {
    // Copies the bytes, since they may begin at any address, and numbers have to begin at a multiple of 8.
    const numbers = new Float64Array(Uint8Array.from(bytes).buffer);
    const before = this.#units.length;
    for (let at = 0; at < numbers.length; at += columns) {
      const row = numbers.subarray(at, at + columns) as unknown as PackedUnit;
      const [
        baseOffset,
        count,
        referencePosition,
        position,
        sizeBytes,
        tagBloom,
        logTimeMs,
        runPosition = 0,
        runBytes = 0,
      ] = row;
      const unit = { baseOffset, count, referencePosition, position, sizeBytes, tagBloom, logTimeMs };
      this.#units.push(runBytes === 0 ? unit : { ...unit, run: { position: runPosition, sizeBytes: runBytes } });
    }
    this.#added(before, this.#units.length);
    return numbers.length / columns;
  }
}

type PackedUnit = [number, number, number, number, number, number, number, number?, number?];

const indexIn = (units: readonly RetainedUnit[], offset: number): number =>
  firstWhere(0, units.length, (at) => endOf(units[at] as RetainedUnit) > offset);

/** Adds the batches of a unit that have the offsets [from, to), until `into` has `limit` units. @returns its length */
function addBatches(
  into: UnitBatch,
  limit: number,
  unit: RetainedUnit,
  batches: readonly RetainedUnit[],
  from: number,
  to: number,
): number {
  for (let at = indexIn(batches, Math.max(from, unit.baseOffset)); at < batches.length && into.length < limit; at++) {
    const batch = batches[at] as RetainedUnit;
    if (batch.baseOffset >= Math.min(to, endOf(unit))) break;
    if (!isInRun(unit, batch)) continue;
    const i = into.length++;
    into.baseOffset[i] = batch.baseOffset;
    into.position[i] = batch.referencePosition;
    into.logTimeMs[i] = batch.logTimeMs;
    into.sizeBytes[i] = REFERENCE_BYTES;
    into.count[i] = batch.count;
    into.tagBloom[i] = batch.tagBloom;
  }
  return into.length;
}
