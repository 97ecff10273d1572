/**
 * A token bucket that may go into debt. While it has at least one token, a whole batch may pass, even one that is
 * larger than the burst. The debt delays the next batch, so that the rate still holds over a longer time.
 */
export class TokenBucket {
  readonly #perSecond: number;
  readonly #burst: number;
  #tokens: number;
  #atMs: number;

  /** @param burstSeconds capacity of the bucket, in seconds of the rate */
  constructor(perSecond: number, burstSeconds: number, nowMs: number) {
    this.#perSecond = perSecond;
    this.#burst = Math.max(1, perSecond * burstSeconds);
    this.#tokens = this.#burst;
    this.#atMs = nowMs;
  }

  /** Time in ms until the next batch may pass; 0 = now. */
  waitMs(nowMs: number): number {
    this.#tokens = Math.min(this.#burst, this.#tokens + ((nowMs - this.#atMs) * this.#perSecond) / 1_000);
    this.#atMs = nowMs;
    return this.#tokens >= 1 ? 0 : Math.ceil(((1 - this.#tokens) * 1_000) / this.#perSecond) + 1;
  }

  /** The part of `wanted` that leaves no debt, but at least 1. Call it only after waitMs() returned 0. */
  atMost(wanted: number): number {
    return Math.max(1, Math.min(wanted, Math.floor(this.#tokens)));
  }

  /** Removes tokens. Call it only after waitMs() returned 0. */
  take(count: number): void {
    this.#tokens -= count;
  }
}
