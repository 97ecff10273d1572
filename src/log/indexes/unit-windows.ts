import { readU53 } from '../../base/bytes.ts';
import { firstWhere } from '../../base/sorted.ts';
import { endOffsetOf, takeUnit } from './consume-queue-tail.ts';
import { QueueUnit, CONSUME_QUEUE_UNIT_BYTES as UNIT, type UnitBatch } from './consume-queue-types.ts';

/** 160 KiB. */
export const WINDOW_UNITS = 4_096;
/** Of all queues: 15 MiB. */
export const MAX_WINDOWS = 96;
/** Enough for a few groups at different offsets. One long backlog then leaves the windows of other queues in place. */
const MAX_WINDOWS_OF_QUEUE = 4;
/** At MAX_WINDOWS, only one in this many readers without a window gets one. */
const ADMITTED_EVERY = 16;

/** The verified units [first, end) of a queue's files. */
export class UnitWindow {
  readonly first: number;
  readonly end: number;
  readonly #bytes: Uint8Array;

  /** @param bytes at least one unit */
  constructor(first: number, bytes: Uint8Array) {
    this.first = first;
    this.end = first + bytes.length / UNIT;
    this.#bytes = bytes;
  }

  /** Whether the offset is in one of its units, or begins the next unit. */
  reaches(offset: number): boolean {
    return offset >= readU53(this.#bytes, QueueUnit.baseOffset) && offset <= this.endOffset(this.end - 1);
  }

  /** @param offset one for which reaches() is true */
  unitOf(offset: number): number {
    return firstWhere(this.first, this.end, (unit) => this.endOffset(unit) > offset);
  }

  endOffset(unit: number): number {
    return endOffsetOf(this.#bytes, (unit - this.first) * UNIT);
  }

  /** @param into has capacity for `maxUnits` */
  read(from: number, maxUnits: number, into: UnitBatch): number {
    into.length = 0;
    const to = Math.min(this.end, from + maxUnits);
    for (let unit = from; unit < to; unit++) takeUnit(this.#bytes, (unit - this.first) * UNIT, into);
    return into.length;
  }
}

/**
 * Bounds the windows that the queues of a replica keep for the consumers of backlogs. Without a window, each pop would
 * search the files for its first unit. Consumers move forwards, so the oldest window is dropped first.
 */
export class UnitWindows {
  /** Window → the list of windows of its queue. The map and the lists have the oldest first. */
  readonly #all = new Map<UnitWindow, UnitWindow[]>();
  #asked = 0;

  /**
   * Whether a reader without a window should read one. With more backlogs than windows, each window would be dropped
   * before its second use, and every read would verify eight times the units that it needs.
   */
  admits(): boolean {
    if (this.#all.size < MAX_WINDOWS) return true;

    const isAdmitted = this.#asked % ADMITTED_EVERY === 0;
    this.#asked++;
    return isAdmitted;
  }

  add(window: UnitWindow, ofQueue: UnitWindow[]): void {
    if (ofQueue.length === MAX_WINDOWS_OF_QUEUE) {
      this.#dropOldest(ofQueue);
    } else if (this.#all.size === MAX_WINDOWS) {
      const listWithOldest = this.#all.values().next().value as UnitWindow[];
      this.#dropOldest(listWithOldest);
    }

    ofQueue.push(window);
    this.#all.set(window, ofQueue);
  }

  #dropOldest(ofQueue: UnitWindow[]): void {
    const oldest = ofQueue.shift() as UnitWindow;
    this.#all.delete(oldest);
  }
}
