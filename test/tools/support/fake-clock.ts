import type { Clock, Timer } from '../../../src/io/clock.ts';

interface Armed {
  readonly atMs: number;
  readonly number: number;
  readonly callback: () => void;
}

/** A clock that the test advances. Deferred calls run at the end of advance(). */
export class FakeClock implements Clock {
  #nowMs = 1_000;
  #number = 0;
  /** Number of timers set so far, to measure the cost of an idle broker. */
  armedCount = 0;
  /** Called after each timer and each deferred call. */
  afterTurn: (() => void) | null = null;
  readonly #armed = new Set<Armed>();
  #deferred: (() => void)[] = [];

  wallMs(): number {
    return 1_700_000_000_000 + this.#nowMs;
  }
  monotonicMs(): number {
    return this.#nowMs;
  }
  get timers(): number {
    return this.#armed.size;
  }
  setTimer(delayMs: number, callback: () => void): Timer {
    const timer = { atMs: this.#nowMs + delayMs, number: this.#number++, callback };
    this.armedCount++;
    this.#armed.add(timer);
    return timer;
  }
  clearTimer(timer: Timer): void {
    this.#armed.delete(timer as Armed);
  }
  defer(callback: () => void): void {
    this.#deferred.push(callback);
  }

  runDeferred(): void {
    while (this.#deferred.length > 0) {
      this.#deferred.shift()?.();
      this.afterTurn?.();
    }
  }

  /** Runs the calls that are deferred now, and leaves those that they defer. */
  endTurn(): void {
    for (const callback of this.#deferred.splice(0)) callback();
  }

  /** Advances time and fires the timers that become due, in order. */
  advance(ms: number): void {
    const end = this.#nowMs + ms;
    for (;;) {
      this.runDeferred();
      const next = [...this.#armed]
        .filter(({ atMs }) => atMs <= end)
        .sort((a, b) => a.atMs - b.atMs || a.number - b.number)[0];
      if (next === undefined) break;
      this.#armed.delete(next);
      this.#nowMs = Math.max(this.#nowMs, next.atMs);
      next.callback();
      this.afterTurn?.();
    }
    this.#nowMs = end;
    this.runDeferred();
  }
}
