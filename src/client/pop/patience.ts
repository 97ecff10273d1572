import type { Clock } from '../../io/clock.ts';
import type { LeaderRequestOptions } from '../client-core.ts';

/**
 * How long a consumer repeats its requests about popped messages: for as long as their reservation can last. A request
 * that gave up sooner would let a finished job run again after a short outage.
 */
export class Patience {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #invisibleMs: number;
  /** End of the longest reservation that the program has asked for itself. */
  #reservedUntilMs = 0;
  #hasEnded = false;

  constructor(clock: Pick<Clock, 'monotonicMs'>, invisibleMs: number) {
    this.#clock = clock;
    this.#invisibleMs = invisibleMs;
  }

  /** The options of a request that begins now. */
  options(): LeaderRequestOptions {
    const untilMs = Math.max(this.#reservedUntilMs, this.#clock.monotonicMs() + this.#invisibleMs);
    return { goesOn: () => !this.#hasEnded && this.#clock.monotonicMs() < untilMs };
  }

  /** A message is reserved for this time from now. */
  reserved(forMs: number): void {
    this.#reservedUntilMs = Math.max(this.#reservedUntilMs, this.#clock.monotonicMs() + forMs);
  }

  /** From here on, each request ends within the client's requestTimeoutMs. */
  end(): void {
    this.#hasEnded = true;
  }
}
