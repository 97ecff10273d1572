import type { ControlsNotice } from '../../protocol/operations/group-controls.ts';

/** A consumer pops as many messages ahead as its handlers finish in this time. */
export const AHEAD_MS = 100;
/** The same as a fraction of the invisible time, if that is short. */
const AHEAD_OF_INVISIBLE = 0.25;
const MAX_AHEAD = 4_096;
/** While pops are slow, the handlers that end are counted over the time of this many pops, but at most for `mostMs`. */
const SLOW_POPS = { count: 2, mostMs: 4_000 } as const;
/**
 * The same in a fair group, for each handler. With one or more, a key with slow jobs could get all handlers while
 * another key waits.
 */
const FAIR_AHEAD = 0.75;

/**
 * Decides how many messages to pop before handlers are free for them. Quick handlers would otherwise wait for each pop.
 * Slow ones get nothing ahead: idle consumers could handle these messages now.
 *
 * An overloaded or distant broker can take longer than AHEAD_MS for a pop. The handlers are then idle most of the time,
 * and what they have finished in the last AHEAD_MS says nothing. So they are counted over the last pops instead, and the
 * pops grow until they bring what the handlers could finish in AHEAD_MS. Otherwise 50 handlers would get 50 jobs for
 * each pop of a second, however quick they are.
 *
 * A fair worker gets little ahead, so the round trip limits its quick jobs: with 20 handlers and 30 ms, to about 1,000
 * a second, or 650 with limits for each key. A higher `concurrency` raises that.
 */
export class FetchAhead {
  readonly #aheadMs: number;
  /** The time over which handlers are counted. */
  #windowMs: number;
  /** Those of the last answer. */
  controls: ControlsNotice | undefined;
  #beganMs = 0;
  /** Quick handlers that ended in the current time window and in the one before, and the time that all handlers took. */
  #ended = 0;
  #endedBefore = 0;
  #busyMs = 0;
  #busyBeforeMs = 0;

  constructor(invisibleMs: number) {
    this.#aheadMs = Math.min(AHEAD_MS, invisibleMs * AHEAD_OF_INVISIBLE);
    this.#windowMs = this.#aheadMs;
  }

  /** @param tookMs the time of a pop, without the time for which it may have waited for messages */
  popped(tookMs: number): void {
    this.#windowMs = Math.max(this.#aheadMs, Math.min(SLOW_POPS.count * tookMs, SLOW_POPS.mostMs));
  }

  /** A handler that takes longer than AHEAD_MS does not count: to wait for a pop costs it little. */
  finished(tookMs: number, nowMs: number): void {
    this.#advance(nowMs);
    if (tookMs < this.#aheadMs) this.#ended++;
    this.#busyMs += tookMs;
  }

  /** @param oldestMs arrival of the oldest message that is not finished */
  messages(nowMs: number, concurrency: number, oldestMs: number): number {
    this.#advance(nowMs);
    const ahead = Math.min(MAX_AHEAD, Math.max(this.#ended, this.#endedBefore), this.#capacity(concurrency));
    if (this.controls?.isLimited !== true) return ahead;
    // Under a limit, waiting messages would take places from other consumers, or start closer together than its rate
    // allows.
    if (this.controls.isOnlyFair !== true) return 0;
    // The leader shares out waiting and running jobs alike. Slow ones would leave only the waiting places to the other
    // keys.
    return nowMs - oldestMs >= this.#aheadMs ? 0 : Math.min(ahead, Math.floor(concurrency * FAIR_AHEAD));
  }

  /** How many messages the handlers could finish in AHEAD_MS. Only a longer time window can have counted more. */
  #capacity(concurrency: number): number {
    const busyMs = this.#busyMs + this.#busyBeforeMs;
    if (this.#windowMs === this.#aheadMs || busyMs === 0) return Number.POSITIVE_INFINITY;
    return Math.floor((concurrency * this.#aheadMs * (this.#ended + this.#endedBefore)) / busyMs);
  }

  #advance(nowMs: number): void {
    const passedMs = nowMs - this.#beganMs;
    if (passedMs < this.#windowMs) return;
    const isRecent = passedMs < 2 * this.#windowMs;
    this.#endedBefore = isRecent ? this.#ended : 0;
    this.#busyBeforeMs = isRecent ? this.#busyMs : 0;
    this.#ended = 0;
    this.#busyMs = 0;
    this.#beganMs = nowMs;
  }
}
