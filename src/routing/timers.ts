import type { Clock, Timer } from '../io/clock.ts';

/** Timers that are all cancelled by one stop(). */
export class Timers {
  readonly #clock: Clock;
  readonly #armed = new Set<Timer>();
  #stopped = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  after(delayMs: number, callback: () => void): void {
    if (this.#stopped) return;

    const timer = this.#clock.setTimer(delayMs, () => {
      this.#armed.delete(timer);
      if (!this.#stopped) callback();
    });
    this.#armed.add(timer);
  }

  every(intervalMs: number, callback: () => void): void {
    this.after(intervalMs, () => {
      callback();
      this.every(intervalMs, callback);
    });
  }

  stop(): void {
    this.#stopped = true;
    for (const timer of this.#armed) this.#clock.clearTimer(timer);
    this.#armed.clear();
  }
}
