import type { ControlsNotice } from '../../protocol/operations/group-controls.ts';

/** A consumer pops as many messages ahead as its handlers finish in this time. */
export const AHEAD_MS = 100;
/** The same as a fraction of the invisible time, if that is short. */
const AHEAD_OF_INVISIBLE = 0.25;
const MAX_AHEAD = 4_096;
/**
 * The same in a fair group, for each handler. With one or more, a key with slow jobs could get all handlers while
 * another key waits.
 */
const FAIR_AHEAD = 0.75;

/**
 * Decides how many messages to pop before handlers are free for them. Quick handlers would otherwise wait for each pop.
 * Slow ones get nothing ahead: idle consumers could handle these messages now.
 *
 * A fair worker gets little ahead, so the round trip limits its quick jobs: with 20 handlers and 30 ms, to about 1,000
 * a second, or 650 with limits for each key. A higher `concurrency` raises that.
 */
export class FetchAhead {
  readonly #windowMs: number;
  /** Those of the last answer. */
  controls: ControlsNotice | undefined;
  #beganMs = 0;
  /** Quick handlers that ended in the current time window, and in the one before. */
  #ended = 0;
  #endedBefore = 0;

  constructor(invisibleMs: number) {
    this.#windowMs = Math.min(AHEAD_MS, invisibleMs * AHEAD_OF_INVISIBLE);
  }

  /** A handler that takes longer than the time window does not count: to wait for a pop costs it little. */
  finished(tookMs: number, nowMs: number): void {
    this.#advance(nowMs);
    if (tookMs < this.#windowMs) this.#ended++;
  }

  /** @param oldestMs arrival of the oldest message that is not finished */
  messages(nowMs: number, concurrency: number, oldestMs: number): number {
    this.#advance(nowMs);
    const ahead = Math.min(MAX_AHEAD, Math.max(this.#ended, this.#endedBefore));
    if (this.controls?.isLimited !== true) return ahead;
    // Under a limit, waiting messages would take places from other consumers, or start closer together than its rate
    // allows.
    if (this.controls.isOnlyFair !== true) return 0;
    // The leader shares out waiting and running jobs alike. Slow ones would leave only the waiting places to the other
    // keys.
    return nowMs - oldestMs >= this.#windowMs ? 0 : Math.min(ahead, Math.floor(concurrency * FAIR_AHEAD));
  }

  #advance(nowMs: number): void {
    const passedMs = nowMs - this.#beganMs;
    if (passedMs < this.#windowMs) return;
    this.#endedBefore = passedMs < 2 * this.#windowMs ? this.#ended : 0;
    this.#ended = 0;
    this.#beganMs = nowMs;
  }
}
