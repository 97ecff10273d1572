import { createHistogram, type Histogram, performance, type RecordableHistogram } from 'node:perf_hooks';
import type { Timer } from '../clock.ts';
import { untilBeat } from '../waits.ts';
import { NodeClock } from './clock.ts';
import { realTimers } from './real-time.ts';

const INTERVAL_MS = 10;
/** Interval while the loop is idle. It shares its wake-ups with the replica's other periodic work. */
const IDLE_INTERVAL_MS = 500;
/**
 * Interval while the loop is idle, but has stalled within WATCH_MS. A delay or work of this length counts as a stall.
 */
const WATCH_INTERVAL_MS = 100;
const WATCH_MS = 60_000;
/** The loop is idle if it has worked for less than this share of the time since the last sample. */
const IDLE_SHARE = 0.1;
/** If the event loop stalls for this long, Prometheus may time out, and discard the page that reports the stall. */
const LONG_DELAY_MS = 400;
/**
 * After a long delay, the samples are kept for this time, so that a later scrape reports them again. A scrape can take
 * 3 s.
 */
const KEEP_MS = 5_000;

/**
 * Samples how late this thread's event loop runs a timer. Unlike Node's monitorEventLoopDelay(), it samples an idle
 * loop less often. The price is that a stall which begins in an idle loop can read up to one interval too short. So a
 * stall shortens the interval for a while: the alert is about stalls that repeat.
 */
export class LoopDelay {
  readonly #delaysNs: RecordableHistogram = createHistogram();
  readonly #clock: NodeClock = new NodeClock();
  #timer: Timer | null = null;
  #intervalMs: number = INTERVAL_MS;
  #sampledMs: number = performance.now();
  #idleMs: number = performance.nodeTiming.idleTime;
  /** null before the first drain(): the stalls of a start are no reason to watch. */
  #watchUntilMs: number | null = null;
  #keepUntilMs = 0;
  #isClosed = false;

  constructor() {
    this.#sample();
  }

  /**
   * Passes the delays since the last call, in nanoseconds, to `read`. There is at least one. Long ones can be passed
   * again (KEEP_MS).
   */
  drain(read: (delaysNs: Histogram) => void): void {
    this.#watchUntilMs ??= 0;
    // A caller that has waited behind a stall can run before the overdue timer.
    this.#sample();
    read(this.#delaysNs);
    if (this.#sampledMs >= this.#keepUntilMs) this.#delaysNs.reset();
  }

  close(): void {
    this.#isClosed = true;
    if (this.#timer !== null) realTimers.clearTimer(this.#timer);
  }

  #sample(): void {
    const nowMs = performance.now();
    const idleMs = performance.nodeTiming.idleTime;
    const elapsedMs = nowMs - this.#sampledMs;
    const workedMs = elapsedMs - (idleMs - this.#idleMs);
    const delayMs = elapsedMs - this.#intervalMs;
    if (delayMs >= LONG_DELAY_MS) this.#keepUntilMs = nowMs + KEEP_MS;
    const hasStalled = Math.max(delayMs, workedMs) >= WATCH_INTERVAL_MS;
    if (hasStalled && this.#watchUntilMs !== null) this.#watchUntilMs = nowMs + WATCH_MS;
    // Percentiles are shares of time, so a long interval also counts the samples that were skipped in it.
    for (let atMs = INTERVAL_MS; atMs < Math.min(elapsedMs, this.#intervalMs); atMs += INTERVAL_MS)
      this.#delaysNs.record(1);
    this.#delaysNs.record(Math.max(1, Math.round(1e6 * delayMs)));
    this.#sampledMs = nowMs;
    this.#idleMs = idleMs;
    if (workedMs >= IDLE_SHARE * elapsedMs) this.#intervalMs = INTERVAL_MS;
    else
      this.#intervalMs =
        nowMs < (this.#watchUntilMs ?? 0) ? WATCH_INTERVAL_MS : untilBeat(this.#clock, IDLE_INTERVAL_MS);
    if (this.#timer !== null) realTimers.clearTimer(this.#timer);
    if (!this.#isClosed) this.#timer = realTimers.setWeakTimer(this.#intervalMs, () => this.#sample());
  }
}
