import type { Clock } from '../../io/clock.ts';
import { asLedgerError, type LedgerError } from '../../protocol/errors.ts';
import type { Router } from '../connections/router.ts';

/** Minimum duration of one search for a route. A send may wait this much longer than its deadline. */
const LEAST_SEARCH_MS = 1_000;

export interface UnroutedSend {
  /** Monotonic ms: when send() was called. */
  readonly calledAt: number;
  settle(error: LedgerError | null): void;
}

/**
 * Sends that wait for the route of their topic or for the brokers' time, in order, each until its own delivery deadline.
 * The producer's buffer limits their number.
 */
export class UnroutedSends {
  readonly #clock: Clock;
  readonly #router: Pick<Router, 'findToSend' | 'refreshTimes'>;
  readonly #topic: string;
  readonly #deliveryTimeoutMs: number;
  /** Called before the sends are settled. false: the topic was not found, and no send waits for it any more. */
  readonly #ended: (found: boolean) => void;
  #waiting: UnroutedSend[] = [];

  constructor(
    clock: Clock,
    router: Pick<Router, 'findToSend' | 'refreshTimes'>,
    topic: string,
    deliveryTimeoutMs: number,
    ended: (found: boolean) => void,
  ) {
    this.#clock = clock;
    this.#router = router;
    this.#topic = topic;
    this.#deliveryTimeoutMs = deliveryTimeoutMs;
    this.#ended = ended;
  }

  get isEmpty(): boolean {
    return this.#waiting.length === 0;
  }

  add(send: UnroutedSend): void {
    if (this.#waiting.push(send) === 1) this.#find();
  }

  /** Searches until the deadline of the oldest send, then again for the remaining ones. */
  #find(): void {
    const { calledAt } = this.#waiting[0] as UnroutedSend;
    // Search for a minimum time, even if the next deadline is only a few ms away: searches follow each other without a
    // pause.
    const leastMs = Math.min(LEAST_SEARCH_MS, this.#deliveryTimeoutMs);
    const leftMs = (): number => Math.max(leastMs, calledAt + this.#deliveryTimeoutMs - this.#clock.monotonicMs());
    this.#router
      .findToSend(this.#topic, leftMs())
      .then(() => this.#router.refreshTimes(leftMs()))
      .then(
        () => this.#wake(null),
        (error: unknown) => this.#wake(asLedgerError(error)),
      );
  }

  #wake(error: LedgerError | null): void {
    const latest =
      error?.code === 'NO_ROUTE' ? this.#clock.monotonicMs() - this.#deliveryTimeoutMs : Number.POSITIVE_INFINITY;
    const settled = this.#waiting.filter(({ calledAt }) => calledAt <= latest);
    this.#waiting = this.#waiting.filter(({ calledAt }) => calledAt > latest);
    if (error !== null && this.#waiting.length > 0) this.#find();
    else this.#ended(error === null);
    for (const { settle } of settled) settle(error);
  }
}
