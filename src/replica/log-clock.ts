import type { Clock } from '../io/clock.ts';
import type { ReplicaId } from '../raft/types.ts';

/** Peers' clocks that were last heard longer ago than this are not counted in the median. */
const PEER_CLOCK_MAX_AGE_MS = 10_000;
/**
 * A peer's time is late by its message's transit time. So of all messages within this interval, the one with the
 * shortest transit counts.
 */
const BEST_OF_MS = 2_500;
/** While log time only drifts, it is slewed towards the clocks by at most this part of the elapsed time. */
const MAX_SLEW = 0.05;
/** A larger difference is not drift: the clocks were set, or the machines were suspended. */
const CORRECTION_MS = 1_000;
/** Log time jumps forwards only when the clocks have been ahead of it for this long. */
const SETTLED_MS = 5_000;
/** After this replica's clock has jumped, its peers' clocks are heard within this time. They may have jumped, too. */
const HEARING_MS = 1_000;
/**
 * Speed of log time while the clocks are behind it, as a part of real time. If it stood still, everything delayed would
 * wait until the clocks have caught up.
 */
const CATCH_UP_RATE = 0.5;
/** Log time is compared with the clocks at most this often. The leader asks for it with each entry. */
const REBASE_MS = 1;

interface PeerClock {
  /** Wall clock minus the own monotonic clock: the best value since `sinceMs`, and that of the interval before. */
  offsetMs: number;
  formerMs: number;
  /** The value of the newest message. */
  latestMs: number;
  sinceMs: number;
  heardAtMs: number;
}

/**
 * Log time: the time in log entries, by which "early", "late" and "expired" are measured.
 *
 * A new leader starts with the larger of the last entry's time and the median of the replicas' wall clocks. Log time
 * then follows the leader's monotonic clock, is slewed towards that median, and never goes back. So one replica whose
 * clock is off by an hour changes nothing while a majority agrees.
 *
 * When the median itself is set, log time follows: forwards in one step after some seconds, backwards by running at
 * half speed until the clocks have caught up.
 */
export class LogClock {
  readonly #clock: Clock;
  readonly #peers = new Map<ReplicaId, PeerClock>();
  /** Working memory of #median(). */
  readonly #walls: number[] = [];
  #baseLogMs = 0;
  #baseMonotonicMs = 0;
  #lastMs = 0;
  /** When log time fell behind the clocks by more than drift, monotonic ms; null: it is not behind. */
  #behindSinceMs: number | null = null;
  /** The own wall clock minus the monotonic one, and when that last rose by more than drift. */
  #ownOffsetMs = 0;
  #jumpedAtMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** A peer has sent its wall clock. */
  heard(peer: ReplicaId, wallMs: number): void {
    const now = this.#clock.monotonicMs();
    const offsetMs = wallMs - now;

    const known = this.#peers.get(peer);
    if (known === undefined || now - known.heardAtMs > PEER_CLOCK_MAX_AGE_MS) {
      this.#peers.set(peer, { offsetMs, formerMs: offsetMs, latestMs: offsetMs, sinceMs: now, heardAtMs: now });
      return;
    }

    known.heardAtMs = now;
    known.latestMs = offsetMs;
    if (now - known.sinceMs < BEST_OF_MS) {
      known.offsetMs = Math.max(known.offsetMs, offsetMs);
      return;
    }

    known.formerMs = known.offsetMs;
    known.offsetMs = offsetMs;
    known.sinceMs = now;
  }

  /** Median of this clock and the peers' recently heard ones, ms since 1970. */
  medianMs(offset = offsetOf): number {
    const { lower, upper } = this.#median(offset);
    return Math.floor((lower + upper) / 2);
  }

  /**
   * The two middle clocks, which differ only when the number of clocks is even. When two clocks disagree, it is unknown
   * which one is wrong. A new leader starts with the lower one: delayed messages may then come late, but never early.
   * After that, any log time between the two is right.
   */
  #median(offset = offsetOf): { readonly lower: number; readonly upper: number } {
    const now = this.#clock.monotonicMs();

    // A busy leader needs the median a thousand times a second. sort() costs several times as much as these insertions.
    const walls = this.#walls;
    let count = 1;
    walls[0] = this.#clock.wallMs();
    for (const peer of this.#peers.values()) {
      if (now - peer.heardAtMs > PEER_CLOCK_MAX_AGE_MS) continue;

      const wallMs = offset(peer) + now;
      let at = count;
      while (at > 0 && (walls[at - 1] as number) > wallMs) {
        walls[at] = walls[at - 1] as number;
        at--;
      }
      walls[at] = wallMs;
      count++;
    }

    const lower = Math.floor(walls[(count - 1) >> 1] as number);
    const upper = Math.floor(walls[count >> 1] as number);
    return { lower, upper };
  }

  /**
   * How far this replica's wall clock is from the median, ms (positive: ahead). It is behind only as far as the newest
   * messages confirm: the best value of a clock that runs slow is seconds old, and so too high.
   */
  skewMs(): number {
    const wallMs = this.#clock.wallMs();
    const skewMs = wallMs - this.medianMs();
    return skewMs >= 0 ? skewMs : Math.min(0, wallMs - this.medianMs(latestOf));
  }

  /** How far a peer's wall clock is from the median, ms; null: it was not heard from recently. */
  peerSkewMs(peer: ReplicaId): number | null {
    const known = this.#peers.get(peer);
    const now = this.#clock.monotonicMs();
    if (known === undefined || now - known.heardAtMs > PEER_CLOCK_MAX_AGE_MS) return null;

    return offsetOf(known) + now - this.medianMs();
  }

  /**
   * The log time with which this replica would begin to lead now.
   * @param lastLogTimeMs time of the last entry in its log
   */
  startMs(lastLogTimeMs: number): number {
    return Math.max(lastLogTimeMs, this.#median().lower);
  }

  /** This replica has become the leader. @param lastLogTimeMs time of the last entry in its log */
  lead(lastLogTimeMs: number): void {
    this.#baseMonotonicMs = this.#clock.monotonicMs();
    this.#baseLogMs = this.startMs(lastLogTimeMs);
    this.#lastMs = this.#baseLogMs;
    this.#ownOffsetMs = this.#clock.wallMs() - this.#baseMonotonicMs;
    this.#behindSinceMs = null;
  }

  /** The leader's log time now, ms since 1970, integer, never smaller than the last answer. */
  nowMs(): number {
    const monotonic = this.#clock.monotonicMs();
    if (monotonic - this.#baseMonotonicMs >= REBASE_MS) this.#rebase(monotonic);

    const logMs = Math.floor(this.#baseLogMs + (monotonic - this.#baseMonotonicMs));
    this.#lastMs = Math.max(this.#lastMs, logMs);
    return this.#lastMs;
  }

  /**
   * Whether log time may jump forwards within seconds, as after the machines have slept. A duration that began now would
   * be shortened by that step.
   */
  isStepPending(): boolean {
    const monotonic = this.#clock.monotonicMs();
    this.#rebase(monotonic);
    return this.#behindSinceMs !== null || monotonic - this.#jumpedAtMs < HEARING_MS;
  }

  /** Makes that step now. For a test that has set the clock of a single replica. */
  stepNow(): void {
    this.lead(this.nowMs());
    this.#jumpedAtMs = Number.NEGATIVE_INFINITY;
  }

  #rebase(monotonic: number): void {
    const ownOffsetMs = this.#clock.wallMs() - monotonic;
    if (ownOffsetMs - this.#ownOffsetMs > CORRECTION_MS) this.#jumpedAtMs = monotonic;
    this.#ownOffsetMs = ownOffsetMs;

    const elapsed = monotonic - this.#baseMonotonicMs;
    this.#baseLogMs += elapsed;
    this.#baseLogMs += this.#correction(-this.#aheadMs(), elapsed, monotonic);
    this.#baseMonotonicMs = monotonic;
  }

  /** How far log time is ahead of the clocks, ms; negative: behind. 0 anywhere between two differing middle clocks. */
  aheadMs(): number {
    this.#rebase(this.#clock.monotonicMs());
    return this.#aheadMs();
  }

  #aheadMs(): number {
    const { lower, upper } = this.#median();
    return Math.max(0, this.#baseLogMs - upper) + Math.min(0, this.#baseLogMs - lower);
  }

  /** @param error clocks minus log time, ms @returns what log time gains in addition to the elapsed time */
  #correction(error: number, elapsed: number, monotonic: number): number {
    const slew = Math.max(-MAX_SLEW * elapsed, Math.min(MAX_SLEW * elapsed, error));

    if (error <= CORRECTION_MS) {
      this.#behindSinceMs = null;
      const isFarAhead = error < -CORRECTION_MS;
      return isFarAhead ? Math.max(error, (CATCH_UP_RATE - 1) * elapsed) : slew;
    }

    this.#behindSinceMs ??= monotonic;
    if (monotonic - this.#behindSinceMs < SETTLED_MS) return slew;

    this.#behindSinceMs = null;
    return error;
  }
}

const latestOf = ({ latestMs }: PeerClock): number => latestMs;
const offsetOf = ({ offsetMs, formerMs }: PeerClock): number => Math.max(offsetMs, formerMs);
