import type { Budget, Task } from '../../../base/task.ts';
import { queueKey, type TopicState } from '../../admin/topics/state/topics.ts';
import { CapturedTable } from '../../state/packed-writer.ts';
import type { LargeStateTable } from '../../state/state-table.ts';
import { OffsetRuns, type ReadonlyRuns } from '../pop/state/offset-runs.ts';
import type { PopQueueAddress } from '../pop/state/pop-queue.ts';

interface Row extends PopQueueAddress {
  readonly offsets: OffsetRuns;
}
/**
 * The offsets are the bytes of OffsetRuns.copy(): the end and then the start of each run. Below feature level 11, they
 * are a list of single offsets.
 */
type PackedRow = readonly [group: string, topicId: number, queueId: number, offsets: number[] | Uint8Array];

/** Gives an offset for each queue of a group. */
export type OffsetOf = (place: PopQueueAddress) => number;
/** The table has dropped the offsets of a place below `end`. */
export type Forgotten = readonly [place: PopQueueAddress, end: number];

/**
 * A set of offsets for each pair of consumer group and queue, stored as *runs*: ranges of consecutive offsets. The
 * state has such tables for the jobs that have ended without being finished (`removed-jobs.ts`, `skipped-jobs.ts`).
 *
 * The table has no limit of its own. Its owner bounds it with deleteBelow() and shrinkTo(). A row goes with its last
 * offset, its group or its topic.
 */
export class RunTable implements LargeStateTable {
  readonly name: string;
  readonly level: number;
  /**
   * The order is part of the state, and must be the same in all replicas: snapshots have it, and of two rows with
   * equally many runs, shrinkTo() shrinks the earlier one first.
   */
  readonly #rows = new Set<Row>();
  /** By queueKey(), then by group. */
  readonly #byQueue = new Map<number, Map<string, Row>>();
  #size = 0;
  #runCount = 0;

  constructor(name: string, level: number) {
    this.name = name;
    this.level = level;
  }

  /** Number of all offsets. */
  get size(): number {
    return this.#size;
  }

  get runCount(): number {
    return this.#runCount;
  }

  of(place: PopQueueAddress): ReadonlyRuns | undefined {
    return this.#rows.size === 0 ? undefined : this.#row(place)?.offsets;
  }

  has(place: PopQueueAddress, offset: number): boolean {
    return this.of(place)?.has(offset) === true;
  }

  /** The groups that have offsets in a queue. */
  groupsIn(topicId: number, queueId: number): string[] {
    return [...(this.#byQueue.get(queueKey(topicId, queueId))?.keys() ?? [])];
  }

  /** Number of the offsets, or of the runs, in one topic. */
  countIn(topicId: number, unit: 'size' | 'runCount'): number {
    let count = 0;
    for (const row of this.#rows) if (row.topicId === topicId) count += row.offsets[unit];
    return count;
  }

  /** Adds the offsets [from, to). Some of them may be in the table already. */
  addRun(place: PopQueueAddress, from: number, to: number): void {
    this.#change(this.#row(place) ?? this.#newRow(place), (offsets) => offsets.add(from, to));
  }

  deleteFrom(place: PopQueueAddress, offset: number): void {
    const row = this.#row(place);
    if (row === undefined || row.offsets.firstFrom(offset) === Number.POSITIVE_INFINITY) return;

    this.#drop(row);
    this.#change(this.#newRow(row), (kept) => {
      for (const [from, to] of row.offsets.runs()) kept.add(from, Math.min(to, offset));
    });
  }

  deleteBelow(offsetOf: OffsetOf): void {
    for (const row of this.#rows) {
      const offset = offsetOf(row);
      if (row.offsets.first < offset) this.#change(row, (offsets) => offsets.deleteBelow(offset));
    }
  }

  /**
   * Drops old runs until `runCount` are left, as far as it can. The largest rows go first and keep their newer half, so
   * a busy queue does not push out the few runs of a quiet one.
   * @param endOf the offset from which a row must stay
   */
  shrinkTo(runCount: number, endOf: OffsetOf): Forgotten[] {
    const rows = [...this.#rows].filter((row) => row.offsets.first < endOf(row));
    const forgotten: Forgotten[] = [];
    for (const row of rows.sort((a, b) => b.offsets.runCount - a.offsets.runCount)) {
      if (this.#runCount <= runCount) break;
      const runs = Math.ceil(Math.min(this.#runCount - runCount, row.offsets.runCount / 2));
      const end = endOfRuns(row.offsets, runs, endOf(row));
      this.#change(row, (offsets) => offsets.deleteBelow(end));
      forgotten.push([row, end]);
    }
    return forgotten;
  }

  /** @param id of the only topic to drop; default: all */
  dropGroup(name: string, id?: number): void {
    for (const row of this.#rows) if (row.group === name && row.topicId === (id ?? row.topicId)) this.#drop(row);
  }

  /** Gives the rows of a group to another one. @param id of the only topic; default: all */
  handOver(name: string, heir: string, id?: number): void {
    const rows = [...this.#rows].filter((row) => row.group === name && row.topicId === (id ?? row.topicId));
    for (const row of rows) {
      const place = { ...row, group: heir };
      const both = [row, this.#row(place) ?? this.#newRow(place)];
      const [smaller, larger] = both.sort((a, b) => a.offsets.runCount - b.offsets.runCount) as [Row, Row];

      for (const each of both) this.#drop(each);
      this.#put({ ...place, offsets: larger.offsets });
      for (const [from, to] of smaller.offsets.runs()) this.addRun(place, from, to);
    }
  }

  topicDropped({ id }: TopicState): void {
    for (const row of this.#rows) if (row.topicId === id) this.#drop(row);
  }

  #row({ group, topicId, queueId }: PopQueueAddress): Row | undefined {
    return this.#byQueue.get(queueKey(topicId, queueId))?.get(group);
  }

  #newRow({ group, topicId, queueId }: PopQueueAddress): Row {
    return { group, topicId, queueId, offsets: this.newRuns() };
  }

  protected newRuns(): OffsetRuns {
    return new OffsetRuns();
  }

  #change(row: Row, change: (offsets: OffsetRuns) => void): void {
    this.#count(row, -1);
    change(row.offsets);
    if (row.offsets.size === 0) this.#drop(row);
    else this.#put(row);
  }

  #put(row: Row): void {
    this.#count(row, 1);
    this.#rows.add(row);
    this.#byQueue.getOrInsertComputed(queueKey(row.topicId, row.queueId), () => new Map()).set(row.group, row);
  }

  #drop(row: Row): void {
    this.#count(row, -1);
    this.#rows.delete(row);

    const key = queueKey(row.topicId, row.queueId);
    const groups = this.#byQueue.get(key);
    groups?.delete(row.group);
    if (groups?.size === 0) this.#byQueue.delete(key);
  }

  #count({ offsets }: Row, sign: 1 | -1): void {
    this.#size += sign * offsets.size;
    this.#runCount += sign * offsets.runCount;
  }

  clear(): void {
    this.#rows.clear();
    this.#byQueue.clear();
    this.#size = 0;
    this.#runCount = 0;
  }

  *capture(budget: Budget): Task<CapturedTable> {
    const rows: CapturedTable[] = [];
    for (const { group, topicId, queueId, offsets } of this.#rows) {
      const address = [group, topicId, queueId].map((value) => CapturedTable.of(value));
      rows.push(CapturedTable.ofList([...address, this.captureOffsets(offsets)]));
      if (budget.shouldYield()) yield;
    }
    return CapturedTable.ofList(rows);
  }

  protected captureOffsets(offsets: ReadonlyRuns): CapturedTable {
    return CapturedTable.ofBytes(offsets.copy());
  }

  unpack(packed: unknown): void {
    for (const [group, topicId, queueId, offsets] of packed as PackedRow[]) {
      const runs = Array.isArray(offsets)
        ? offsets.flatMap((offset) => [offset + 1, offset])
        : new Float64Array(Uint8Array.from(offsets).buffer);

      this.#change(this.#newRow({ group, topicId, queueId }), (own) => {
        for (let at = 0; at < runs.length; at += 2) own.add(runs[at + 1] as number, runs[at] as number);
      });
    }
  }
}

/** The end of the first `count` runs, or of fewer if they reach `limit`. */
function endOfRuns(offsets: ReadonlyRuns, count: number, limit: number): number {
  let end = 0;
  let left = count;
  for (const [from, to] of offsets.runs()) {
    if (left-- === 0 || from >= limit) break;
    end = Math.min(to, limit);
  }
  return end;
}
