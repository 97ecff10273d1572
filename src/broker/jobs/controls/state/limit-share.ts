import type { TopicLimit } from '../../../../protocol/operations/group-controls.ts';

/**
 * A limit in the replicated state. `keepsFairness`: `groupFair` has set its `perKey`, so `groupLimit` leaves that
 * alone.
 */
export type GroupLimit = TopicLimit & { readonly keepsFairness?: true };

/** A burst can have the messages that the rate allows in this time, and at least one. */
const BURST_MS = 100;

/**
 * One broker group's share of a limit on rate and concurrency. The limit of a spread topic is divided into `parts`
 * equal shares, which the broker groups enforce without talking to each other. The rates of single keys use this class,
 * too.
 *
 * The rate is a leaky bucket in whole numbers, so it does not drift: a message adds `perMs × parts` to the debt, and
 * each millisecond of log time removes `messages`. With 100 messages in 1,000 ms and 2 parts, a message adds 2,000 and
 * each millisecond removes 100. So this share allows one message in 20 ms.
 */
export class LimitShare {
  readonly limit: GroupLimit;
  #debt: number;
  /** Log time at which #debt was right. */
  #chargedMs: number;

  constructor(limit: GroupLimit, debt = 0, chargedMs = 0) {
    this.limit = limit;
    this.#debt = debt;
    this.#chargedMs = chargedMs;
  }

  /** A share whose whole allowance was used at that time. */
  static exhausted(limit: TopicLimit, logTimeMs: number): LimitShare {
    return new LimitShare(limit, new LimitShare(limit).#capacity, logTimeMs);
  }

  /** Infinity: no limit. The first shares get the remainder of the division. */
  get concurrency(): number {
    const { concurrency, part, parts } = this.limit;
    return concurrency === 0
      ? Number.POSITIVE_INFINITY
      : Math.floor(concurrency / parts) + (part < concurrency % parts ? 1 : 0);
  }

  get hasRate(): boolean {
    return this.limit.messages > 0;
  }

  /** Time in which the rate allows one message. */
  get intervalMs(): number {
    return this.#cost / this.limit.messages;
  }

  /** The arguments of the constructor after `limit`. */
  get bucket(): readonly [debt: number, chargedMs: number] {
    return [this.#debt, this.#chargedMs];
  }

  /** Number of messages that the rate allows now. */
  allowance(logTimeMs: number): number {
    return this.hasRate
      ? Math.floor((this.#capacity - this.#debtAt(logTimeMs)) / this.#cost)
      : Number.POSITIVE_INFINITY;
  }

  /** Time until the rate allows this many messages, if none is charged meanwhile and a burst can have so many. */
  waitMs(messages: number, logTimeMs: number): number {
    return Math.max(
      0,
      Math.ceil((this.#debtAt(logTimeMs) + messages * this.#cost - this.#capacity) / this.limit.messages),
    );
  }

  /** Time until earlier deliveries have no effect any more. */
  emptyInMs(logTimeMs: number): number {
    return Math.ceil(this.#debtAt(logTimeMs) / this.limit.messages);
  }

  /**
   * Whether a charge of this age may be taken back. A later refund would be a second allowance: the rate has renewed
   * the first by then.
   */
  mayRefund(ageMs: number): boolean {
    return this.hasRate && ageMs < Math.max(this.intervalMs, BURST_MS);
  }

  charge(messages: number, logTimeMs: number): void {
    if (!this.hasRate) return;
    this.#debt = this.#debtAt(logTimeMs) + messages * this.#cost;
    this.#chargedMs = logTimeMs;
  }

  /** Takes back the charge of one message, except the part that the rate had renewed before a later charge. */
  undoCharge(chargedMs: number): void {
    const renewed = Math.max(0, this.#chargedMs - chargedMs) * this.limit.messages;
    this.#debt = Math.max(0, this.#debt - Math.max(0, this.#cost - renewed));
  }

  /**
   * The share after a change of the limit. Programs that set or adjust their limit must not gain a burst by that. So an
   * unchanged rate keeps its debt, and the bucket of another rate begins as full as this one is. With the same debt in
   * messages, a much lower rate would stop the group for many of its periods.
   * @param keepsLevel false below feature level 9, where another rate begins without debt
   */
  changedTo(limit: GroupLimit, logTimeMs: number, keepsLevel: boolean): LimitShare {
    const next = new LimitShare(limit);
    if (limit.messages === this.limit.messages && next.#cost === this.#cost)
      return new LimitShare(limit, ...this.bucket);
    if (!keepsLevel || !next.hasRate) return next;
    return new LimitShare(
      limit,
      Math.ceil(Math.min(1, this.#debtAt(logTimeMs) / this.#capacity) * next.#capacity),
      logTimeMs,
    );
  }

  get #cost(): number {
    return this.limit.perMs * this.limit.parts;
  }

  get #capacity(): number {
    return Math.max(this.#cost, BURST_MS * this.limit.messages);
  }

  #debtAt(logTimeMs: number): number {
    return Math.max(0, this.#debt - Math.max(0, logTimeMs - this.#chargedMs) * this.limit.messages);
  }
}
