import { RenewedMap } from '../base/renewed-map.ts';
import type { Clock, Timer } from './clock.ts';

/** A clock whose timers can be cancelled all at once, so that a stopped component does not keep its process alive. */
export class StoppableClock implements Clock {
  readonly #clock: Clock;
  readonly #pending = new RenewedMap<Timer, Timer>();
  #isStopped = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  wallMs(): number {
    return this.#clock.wallMs();
  }

  monotonicMs(): number {
    return this.#clock.monotonicMs();
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    const timer = this.#clock.setTimer(delayMs, () => {
      this.#pending.take(timer);
      callback();
    });
    if (this.#isStopped) this.#clock.clearTimer(timer);
    else this.#pending.set(timer, timer);
    return timer;
  }

  clearTimer(timer: Timer): void {
    this.#pending.take(timer);
    this.#clock.clearTimer(timer);
  }

  defer(callback: () => void): void {
    this.#clock.defer(callback);
  }

  /** Cancels the pending timers, and all that are set later. */
  stop(): void {
    this.#isStopped = true;
    for (const [timer] of this.#pending.entries()) this.clearTimer(timer);
  }
}
