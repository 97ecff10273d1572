import { TokenBucket } from '../../base/token-bucket.ts';
import type { Clock, Timer } from '../../io/clock.ts';

/** Size of the burst that is allowed after a pause, in seconds of the rate. */
const BURST_SECONDS = 0.05;

/** The option maxMessagesPerSecond: limits the messages that a consumer gives to its handlers. */
export class RateLimit extends TokenBucket {
  readonly #clock: Clock;
  readonly #onAllowed: () => void;
  #timer: Timer | null = null;
  #closed = false;

  /** @param onAllowed called when a message may pass, after allows() has returned false */
  constructor(clock: Clock, perSecond: number, onAllowed: () => void) {
    super(perSecond, BURST_SECONDS, clock.monotonicMs());
    this.#clock = clock;
    this.#onAllowed = onAllowed;
  }

  allows(): boolean {
    const waitMs = this.waitMs(this.#clock.monotonicMs());
    if (waitMs === 0 || this.#closed) return waitMs === 0;
    this.#timer ??= this.#clock.setTimer(waitMs, () => {
      this.#timer = null;
      this.#onAllowed();
    });
    return false;
  }

  close(): void {
    this.#closed = true;
    if (this.#timer !== null) this.#clock.clearTimer(this.#timer);
    this.#timer = null;
  }
}
