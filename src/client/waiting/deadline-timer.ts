import type { Clock, Timer } from '../../io/clock.ts';

/** A timer that fires this much too late shows that the process was frozen or its event loop blocked. */
const LATE_MS = 100;
/** Time to catch up afterwards: to read long answers, and to get those to requests that left only after the pause. */
const CATCH_UP_MS = 200;

/** The time for an answer, if it can be extended. */
export interface Deadline {
  readonly ms: number;
  /** The caller's whole time limit, if earlier attempts have used a part of it. */
  readonly wholeMs?: number;
  /** Asked when the time is over. @returns further ms; 0 ends the request */
  extension(): number;
}

/**
 * A timer for a deadline whose answer may already be waiting. An event loop runs timers before it reads sockets, so
 * after a pause of the process, as between two calls of a serverless function, a plain timer would report a silence
 * that never was. This one calls back after the sockets were read.
 */
export class DeadlineTimer {
  readonly #clock: Clock;
  #timer: Timer;
  #isCleared = false;

  /**
   * @param onDue gets a monotonic time. Answers that had arrived by then have been read; later deadlines must not be
   * judged yet
   */
  constructor(clock: Clock, delayMs: number, onDue: (readUpToMs: number) => void) {
    this.#clock = clock;
    const waitMs = Math.max(0, delayMs);
    const dueMs = clock.monotonicMs() + waitMs;
    this.#timer = clock.setTimer(waitMs, () => {
      const firedMs = clock.monotonicMs();
      const afterReading = (): void =>
        clock.defer(() => {
          if (!this.#isCleared) onDue(firedMs);
        });
      if (firedMs - dueMs < LATE_MS) afterReading();
      else this.#timer = clock.setTimer(CATCH_UP_MS, afterReading);
    });
  }

  clear(): void {
    this.#isCleared = true;
    this.#clock.clearTimer(this.#timer);
  }
}
