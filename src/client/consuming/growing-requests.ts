import type { Clock } from '../../io/clock.ts';

/** How often waiting requests are checked. */
const CHECK_MS = 5;

interface Waiting {
  readonly isGrowing: () => boolean;
  readonly send: () => void;
}

/**
 * Delays requests to which more is about to be added. All that wait share one deadline: they then leave in one turn,
 * and the brokers store them with one write.
 */
export class GrowingRequests {
  readonly #clock: Clock;
  readonly #maxWaitMs: number;
  readonly #waiting: Waiting[] = [];
  #deadlineMs = 0;

  constructor(clock: Clock, maxWaitMs: number) {
    this.#clock = clock;
    this.#maxWaitMs = maxWaitMs;
  }

  /**
   * Calls `send` when the request has stopped growing, after `maxWaitMs` at the latest. Calls it at once if there is no
   * reason to wait.
   */
  sendWhenGrown(isGrowing: () => boolean, send: () => void): void {
    if (this.#maxWaitMs < CHECK_MS || !isGrowing()) send();
    else if (this.#waiting.push({ isGrowing, send }) === 1) {
      this.#deadlineMs = this.#clock.monotonicMs() + this.#maxWaitMs;
      this.#clock.setTimer(CHECK_MS, () => this.#check());
    }
  }

  #check(): void {
    const isLast = this.#clock.monotonicMs() + CHECK_MS > this.#deadlineMs;
    const grown: Waiting[] = [];
    for (const request of this.#waiting.splice(0))
      (isLast || !request.isGrowing() ? grown : this.#waiting).push(request);
    if (this.#waiting.length > 0) this.#clock.setTimer(CHECK_MS, () => this.#check());
    for (const { send } of grown) send();
  }
}
