import type { Clock } from '../../io/clock.ts';

/** If the wall clock gains more on the monotonic one, the machine may have slept. */
const MAX_DRIFT_MS = 1_000;

/** A broker's time, and when it was asked for and received, in monotonic ms. */
export interface TimeSample {
  readonly brokerName: string;
  readonly logTimeMs: number;
  /** It comes from a replica that does not lead. */
  readonly isEstimated: boolean;
  readonly askedMs: number;
  readonly answeredMs: number;
}

interface GroupTime {
  /** Log time minus this process's monotonic clock. */
  readonly offsetMs: number;
  readonly isEstimated: boolean;
}

/**
 * The log time of each broker group, continued by the monotonic clock. It never counts by the wall clock, which may be
 * wrong by hours and would then discard work. The result tends to be behind by the transit time of an answer, so that
 * messages expire late rather than early.
 */
export class LogTimes {
  readonly #clock: Pick<Clock, 'monotonicMs' | 'wallMs'>;
  readonly #groups = new Map<string, GroupTime>();
  /** The wall clock minus the monotonic one, at the last sample. */
  #wallOffsetMs = 0;

  constructor(clock: Pick<Clock, 'monotonicMs' | 'wallMs'>) {
    this.#clock = clock;
  }

  /** The monotonic clock stands still while a machine sleeps, so the times may be behind by the whole sleep. */
  get isOutdated(): boolean {
    return this.#groups.size > 0 && this.#currentWallOffsetMs() - this.#wallOffsetMs > MAX_DRIFT_MS;
  }

  #currentWallOffsetMs(): number {
    return this.#clock.wallMs() - this.#clock.monotonicMs();
  }

  add({ brokerName, logTimeMs, isEstimated, askedMs, answeredMs }: TimeSample): void {
    if (this.isOutdated) this.#groups.clear();
    this.#wallOffsetMs = this.#currentWallOffsetMs();

    const known = this.#groups.get(brokerName);
    // A follower that is cut off from its peers has only its own clock.
    if (isEstimated && known?.isEstimated === false) return;
    // The broker read its clock between request and answer. A slow answer must not replace a better value that fits
    // into this range.
    const least = logTimeMs - answeredMs;
    const most = logTimeMs + 1 - askedMs;
    const fits = known !== undefined && known.offsetMs >= least && known.offsetMs <= most;
    this.#groups.set(brokerName, { offsetMs: fits ? known.offsetMs : least, isEstimated });
  }

  /** @returns ms since 1970, by another group if this one has not told its time; null if none has */
  nowMs(brokerName: string): number | null {
    const known = this.#groups.get(brokerName) ?? this.#groups.values().next().value;
    return known === undefined ? null : Math.floor(known.offsetMs + this.#clock.monotonicMs());
  }
}
