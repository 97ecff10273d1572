import type { Stopwatch } from '../../src/io/turn-scheduler.ts';
import { EventKind, type SimEvent, type SimScheduler } from './scheduler.ts';

/**
 * What work costs on a whole core, in µs. Only the proportions matter. They are roughly those of a real leader.
 */
const COST_US = { event: 8, transfer: 10, byte: 0.003, step: 15, row: 0.5 } as const;

/**
 * Gives work a duration, which it otherwise lacks in the simulator. An event runs at one instant and is charged for
 * what it did. The process then stays busy for that time, and its further events wait in their order, as in an event
 * loop. The same charges drive the budget of each turn.
 */
export class Processor implements Stopwatch {
  /** The part of a core that the process gets. With Infinity, its work takes no time. */
  share = Number.POSITIVE_INFINITY;
  readonly #scheduler: SimScheduler;
  readonly #waiting: SimEvent[] = [];
  #isBusy = false;
  /** The time that the running event has taken so far. */
  #spentUs = 0;

  constructor(scheduler: SimScheduler) {
    this.#scheduler = scheduler;
  }

  nowMs(): number {
    return (this.#scheduler.nowUs + this.#spentUs) / 1_000;
  }

  afterRows(rows: number | undefined): number {
    this.#charge(rows === undefined ? COST_US.step : rows * COST_US.row);
    return this.nowMs();
  }

  /** The process has read from a socket, or written to one. */
  transferred(sizeBytes: number): void {
    this.#charge(COST_US.transfer + sizeBytes * COST_US.byte);
  }

  /** @returns whether the event must wait. It is then run later */
  holds(event: SimEvent): boolean {
    if (this.#isBusy) this.#waiting.push(event);
    return this.#isBusy;
  }

  /** An event of the process has ended, with its microtasks. */
  ran(): void {
    this.#charge(COST_US.event);
    if (this.#spentUs === 0 && this.#waiting.length === 0) return;

    this.#isBusy = true;
    this.#scheduler.schedule(null, this.#spentUs, EventKind.world, () => this.#continue());
    this.#spentUs = 0;
  }

  #continue(): void {
    this.#isBusy = false;
    let next = this.#waiting.shift();
    // A timer may have been cleared while it waited.
    while (next?.run === null) next = this.#waiting.shift();
    if (next !== undefined) this.#scheduler.runNext(next);
  }

  #charge(costUs: number): void {
    this.#spentUs += costUs / this.share;
  }
}
