import type { Scheduler } from '../../../io/scheduler.ts';
import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import { isAfter, type TimerKey } from './state/timer-wheel.ts';
import { kthKey } from './timer-heap.ts';
import type { WaitingUnit } from './waiting-references.ts';

const UNITS_PER_READ = 4_096;

/** The timers that a scan has found, in the order of the log. Columns avoid an object for each timer. */
export class TimerColumns {
  length = 0;
  dueMs = new Float64Array(UNITS_PER_READ);
  position = new Float64Array(UNITS_PER_READ);
  sizeBytes = new Uint32Array(UNITS_PER_READ);
  count = new Uint32Array(UNITS_PER_READ);
  tagBloom = new Uint32Array(UNITS_PER_READ);

  /** Appends unit `i` as a timer. */
  take(units: UnitBatch, i: number): void {
    if (this.length === this.dueMs.length) this.#grow();
    const at = this.length++;
    this.dueMs[at] = units.logTimeMs[i] as number;
    this.position[at] = units.position[i] as number;
    this.sizeBytes[at] = units.sizeBytes[i] as number;
    this.count[at] = units.count[i] as number;
    this.tagBloom[at] = units.tagBloom[i] as number;
  }

  unit(i: number): WaitingUnit {
    return {
      position: this.position[i] as number,
      sizeBytes: this.sizeBytes[i] as number,
      count: this.count[i] as number,
      tagBloom: this.tagBloom[i] as number,
    };
  }

  /** Keeps only the first `keep` timers in the order of delivery. @returns the last of them */
  truncate(keep: number): TimerKey {
    const last = kthKey(this.dueMs.subarray(0, this.length), this.position.subarray(0, this.length), keep);
    let kept = 0;
    for (let i = 0; i < this.length; i++) {
      if (isAfter(this.dueMs[i] as number, this.position[i] as number, last)) continue;
      this.dueMs[kept] = this.dueMs[i] as number;
      this.position[kept] = this.position[i] as number;
      this.sizeBytes[kept] = this.sizeBytes[i] as number;
      this.count[kept] = this.count[i] as number;
      this.tagBloom[kept] = this.tagBloom[i] as number;
      kept++;
    }
    this.length = kept;
    return last;
  }

  #grow(): void {
    const grown = <T extends Float64Array | Uint32Array>(old: T, made: T): T => {
      made.set(old as never);
      return made;
    };
    const size = 2 * this.length;
    this.dueMs = grown(this.dueMs, new Float64Array(size));
    this.position = grown(this.position, new Float64Array(size));
    this.sizeBytes = grown(this.sizeBytes, new Uint32Array(size));
    this.count = grown(this.count, new Uint32Array(size));
    this.tagBloom = grown(this.tagBloom, new Uint32Array(size));
  }
}

export interface TimerScanOptions {
  readonly queue: QueueState;
  /** Timers up to here are in memory or delivered already. */
  readonly after: TimerKey;
  /** The bucket's end. */
  readonly last: TimerKey;
  /** Number of timers that are wanted; up to twice as many may be found. */
  readonly keep: number;
  readonly scheduler: Scheduler;
  /** Whether the caller does not need the result any more. */
  readonly ended: () => boolean;
}

/**
 * Reads the timers of a bucket that are due first, for the leader's heap (wheel-delivery.ts). The bucket's units are in
 * log order, so all of them have to be read; the event loop can run other work in between.
 * @param found called in the same turn in which the queue's last units were read, so no timer can be added unseen;
 * `columns` has every timer after `after` up to `upTo`
 */
export async function scanTimers(
  { queue, after, last, keep, scheduler, ended }: TimerScanOptions,
  found: (columns: TimerColumns, upTo: TimerKey) => void,
): Promise<void> {
  const units = new UnitBatch(UNITS_PER_READ);
  const columns = new TimerColumns();
  let upTo = last;
  for (let offset = queue.minOffset; offset < queue.nextOffset;) {
    await scheduler.pause('request');
    if (ended()) return;
    const reading = queue.index.readUnits(offset, UNITS_PER_READ, units);
    const length = typeof reading === 'number' ? reading : await reading;
    // Leadership may have ended during the read. Timers that are handed over then would be loaded again by the next
    // scan.
    if (ended()) return;
    if (length === 0) break;
    for (let i = 0; i < length; i++) {
      const dueMs = units.logTimeMs[i] as number;
      const position = units.position[i] as number;
      if (isAfter(dueMs, position, after) && !isAfter(dueMs, position, upTo)) columns.take(units, i);
    }
    if (columns.length >= 2 * keep) upTo = columns.truncate(keep);
    offset = (units.baseOffset[length - 1] as number) + (units.count[length - 1] as number);
  }
  found(columns, upTo);
}
