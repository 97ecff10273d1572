import type { Clock } from '../../io/clock.ts';
import { ABANDONED_MS } from '../handover.ts';
import type { ReplicaReport } from '../report.ts';

export const PATIENCE_MS = ABANDONED_MS / 2;
/** A standby replica makes up to this many calls to the store before it begins its last read. */
const CALLS_BEFORE_READ = 20;

/**
 * How long a promotion waits for the last entries. A planned one has a fixed time, because the other site could serve
 * instead. A forced one has no such choice, so it waits while a replica makes progress.
 */
export class Patience {
  readonly #clock: Clock;
  readonly #isForced: boolean;
  readonly #lastIndexes = new Map<string, number>();
  #sinceMs: number;
  #limitMs = PATIENCE_MS;

  constructor(clock: Clock, isForced: boolean) {
    this.#clock = clock;
    this.#isForced = isForced;
    this.#sinceMs = clock.monotonicMs();
  }

  get isOver(): boolean {
    return this.#clock.monotonicMs() - this.#sinceMs >= this.#limitMs;
  }

  /** Measures a call to the store, which is as slow for the replicas. */
  async timing<T>(call: Promise<T>): Promise<T> {
    const beganMs = this.#clock.monotonicMs();
    const result = await call;
    if (this.#isForced)
      this.#limitMs = Math.max(this.#limitMs, CALLS_BEFORE_READ * (this.#clock.monotonicMs() - beganMs));
    return result;
  }

  /** @param archivedIndex later entries are no progress: a replica that misses the stop could follow them for ever */
  observe({ brokerName, replicaId, copy, problem }: ReplicaReport, archivedIndex = 0): void {
    if (!this.#isForced || copy === null) return;
    const key = `${brokerName}-${replicaId}`;
    const lastIndex = Math.min(copy.point.lastIndex, archivedIndex);
    const hasAdvanced = lastIndex > (this.#lastIndexes.get(key) ?? lastIndex);
    this.#lastIndexes.set(key, lastIndex);

    // Each call to the store has a deadline, so a long read ends with entries or with a problem.
    if (hasAdvanced || (copy.isInLongRead === true && problem === '')) this.#sinceMs = this.#clock.monotonicMs();
  }
}
