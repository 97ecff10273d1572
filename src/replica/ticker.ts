import type { Clock, Timer } from '../io/clock.ts';

export interface TickerPorts {
  readonly clock: Clock;
  /** Time between two ticks while isPolling(). */
  readonly tickMs: number;
  /** Monotonic time at which a tick next has work, if no event comes before. */
  dueMs(): number;
  /** Some work waits for a condition that has no deadline and no event. */
  isPolling(): boolean;
  tick(): void;
}

/**
 * The replica's timer, set to the next moment at which something is due. It is only ever moved to an earlier time: each
 * message of the leader postpones the election, and a tick without work is cheaper than a timer for each message.
 */
export class Ticker {
  readonly #ports: TickerPorts;
  #timer: Timer | null = null;
  /** Time of the next tick. -Infinity while no timer may be set: before the start, in a tick and after the stop. */
  #nextMs = Number.NEGATIVE_INFINITY;
  #lastMs = 0;
  #stopped = false;

  constructor(ports: TickerPorts) {
    this.#ports = ports;
  }

  get nextMs(): number {
    return this.#nextMs;
  }

  /** Ticks at once, and sets the timer. The first call starts the ticker. */
  tick(): void {
    if (this.#stopped) return;

    this.#disarm();
    this.#lastMs = this.#ports.clock.monotonicMs();
    this.#ports.tick();
    if (this.#stopped) return;

    this.#nextMs = Number.POSITIVE_INFINITY;
    this.update();
  }

  /** Must follow every event that can make work due earlier. */
  update(): void {
    const ports = this.#ports;
    const deadlineMs = ports.dueMs();
    const pollMs = ports.isPolling() ? this.#lastMs + ports.tickMs : Number.POSITIVE_INFINITY;
    const dueMs = Math.min(deadlineMs, pollMs);
    if (dueMs >= this.#nextMs) return;

    this.#disarm();
    this.#nextMs = dueMs;

    // The deadline may have passed since it was computed, and Node's timers can fire a fraction of a millisecond early.
    // The tick then finds nothing due and sets the timer again, so a delay of 0 could spin.
    const delayMs = Math.max(1, Math.ceil(dueMs - ports.clock.monotonicMs()));
    this.#timer = ports.clock.setTimer(delayMs, () => this.tick());
  }

  stop(): void {
    this.#stopped = true;
    this.#disarm();
  }

  #disarm(): void {
    if (this.#timer !== null) this.#ports.clock.clearTimer(this.#timer);
    this.#timer = null;
    this.#nextMs = Number.NEGATIVE_INFINITY;
  }
}
