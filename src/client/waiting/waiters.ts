import type { Clock } from '../../io/clock.ts';
import { DeadlineTimer } from './deadline-timer.ts';

/** Callers that wait for an event, each for a limited time. */
export class Waiters {
  readonly #clock: Clock;
  readonly #waiting = new Set<() => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Calls back once: at the next wake(), or after `timeoutMs`. */
  add(timeoutMs: number, callback: () => void): void {
    const done = (): void => {
      timer.clear();
      this.#waiting.delete(done);
      callback();
    };
    const timer = new DeadlineTimer(this.#clock, timeoutMs, done);
    this.#waiting.add(done);
  }

  wake(): void {
    for (const done of [...this.#waiting]) done();
  }
}
