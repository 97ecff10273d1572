import type { Clock } from '../../io/clock.ts';

/** RocketMQ 5's table: a send that took at least this long keeps its broker out of the rotation for that long. */
const LATENCY_MS = [50, 100, 550, 1_800, 3_000, 5_000, 15_000] as const;
const AVOID_MS = [0, 0, 2_000, 5_000, 6_000, 10_000, 30_000] as const;
/** A send that failed counts as one that took this long. */
const FAILURE_LATENCY_MS = 10_000;

/** If a trial is not answered within this time, or was never sent, the next one is admitted. */
const TRIAL_MS = 2_000;

/** Latency fault tolerance: unkeyed sends avoid slow and failing brokers for a while. */
export class LatencyTracker {
  readonly #clock: Clock;
  readonly #avoidUntil = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  answered(brokerName: string, latencyMs: number): void {
    let avoidMs = 0;
    for (let i = LATENCY_MS.length - 1; i >= 0 && avoidMs === 0; i--) {
      if (latencyMs >= (LATENCY_MS[i] as number)) avoidMs = AVOID_MS[i] as number;
    }
    // A fast answer ends the avoidance at once. Even while a broker is avoided, it gets keyed sends, and all sends if
    // there is only one group.
    if (avoidMs === 0) this.#avoidUntil.delete(brokerName);
    else this.#avoidUntil.set(brokerName, this.#clock.monotonicMs() + avoidMs);
  }

  failed(brokerName: string): void {
    this.answered(brokerName, FAILURE_LATENCY_MS);
  }

  /**
   * Whether the next unkeyed batch may go to this broker group. After an avoidance, one batch is admitted as a trial.
   * The others go elsewhere until it is answered, so that a broker that is still slow does not get its full share
   * meanwhile.
   */
  admits(brokerName: string): boolean {
    const until = this.#avoidUntil.get(brokerName);
    if (until === undefined) return true;
    const now = this.#clock.monotonicMs();
    if (now < until) return false;
    this.#avoidUntil.set(brokerName, now + TRIAL_MS);
    return true;
  }
}
