import type { DiskSpace } from '../../io/disk.ts';
import type { ReplicaId } from '../../raft/types.ts';

/** A leader whose wall clock is off the group's median by more than this hands over. */
export const MAX_CLOCK_SKEW_MS = 500;
/** Interval between two checks of which replica should lead. */
const CHECK_INTERVAL_MS = 250;
/** How long a peer's last health report is valid: three keep-alives. */
const HEALTH_MAX_AGE_MS = 3_000;
/**
 * How long a reason must persist. A clock may be in the middle of being set, and a replica that has just returned may
 * leave again.
 */
const HOLD_MS = { disk: 500, clock: 1_000, priority: 5_000 } as const satisfies Record<HandOverReason, number>;
/** Minimum time between two hand-overs: the last one may have failed, or leadership may have come back. */
const RETRY_MS = 5_000;

export type HandOverReason = 'disk' | 'clock' | 'priority';

/** Health that a replica reports to its peers with each keep-alive of a link. */
export interface PeerHealth {
  /** Its disk has less space than the reserve. */
  readonly belowReserve: boolean;
  /** Setting `leaderPriority`. */
  readonly priority: number;
  /** Missing: not known. */
  readonly disk?: DiskSpace;
  /** End of its log when `disk` was measured. Missing: the log was not recovered yet. */
  readonly diskPosition?: number;
  /**
   * The replica is behind in applying its log, and would serve no client until that is done. Missing: it is not behind.
   */
  readonly isApplying?: boolean;
  /** Start of the log after the trims that it has applied. */
  readonly logStart?: number;
  /** Position of the oldest entry in its files. Missing: the log was not recovered yet. */
  readonly filesStart?: number;
}

/** Another voter, as the leader sees it. */
export interface Candidate {
  readonly replicaId: ReplicaId;
  /** Heard from recently, and everything that was committed at the last check is on its disk. */
  readonly inSync: boolean;
  /** Null: not heard from recently. */
  readonly health: PeerHealth | null;
  /** Difference of its wall clock from the median, ms; null: not heard from recently. */
  readonly skewMs: number | null;
}

export interface LeaderState extends PeerHealth {
  readonly skewMs: number;
}

export interface HandOver {
  readonly to: ReplicaId;
  readonly reason: HandOverReason;
}

const clockIsRight = (skewMs: number | null): boolean => skewMs !== null && Math.abs(skewMs) <= MAX_CLOCK_SKEW_MS;

/** Fit to lead: in sync, its log applied, its disk not known to be full, and its clock close to the median. */
export function isFit({ inSync, health, skewMs }: Candidate): boolean {
  return inSync && health?.isApplying !== true && health?.belowReserve !== true && clockIsRight(skewMs);
}

/** Fit to lead, and it has reported that its disk has room. */
export function isFitWithRoom(candidate: Candidate): boolean {
  return isFit(candidate) && candidate.health !== null;
}

/**
 * Chooses the replica that should take over from this leader; null: none. For each reason, the other replica must be
 * better in that respect and not worse in the more serious ones. So two equally bad replicas never pass leadership back
 * and forth.
 */
export function decideHandOver(own: LeaderState, candidates: readonly Candidate[]): HandOver | null {
  const fit = candidates.filter(isFit);
  fit.sort((a, b) => priorityOf(b) - priorityOf(a) || a.replicaId - b.replicaId);

  const roomy = fit.find(isFitWithRoom);
  if (own.belowReserve) return roomy === undefined ? null : { to: roomy.replicaId, reason: 'disk' };

  const first = fit[0];
  if (first === undefined) return null;
  if (!clockIsRight(own.skewMs)) return { to: first.replicaId, reason: 'clock' };
  return priorityOf(first) > own.priority ? { to: first.replicaId, reason: 'priority' } : null;
}

/** A replica that has not been heard from has the default, 0. */
export function priorityOf({ health }: Candidate): number {
  return health?.priority ?? 0;
}

/** Decides when a leader hands over: the reason must persist for a while, and hand-overs are not repeated quickly. */
export class LeadershipWatch {
  readonly #health = new Map<ReplicaId, { readonly health: PeerHealth; readonly heardMs: number }>();
  #checkAtMs = 0;
  #wanted: HandOver | null = null;
  #wantedSinceMs = 0;
  #notBeforeMs = 0;

  heard(peer: ReplicaId, health: PeerHealth, nowMs: number): void {
    this.#health.set(peer, { health, heardMs: nowMs });
  }

  health(peer: ReplicaId, nowMs: number): PeerHealth | null {
    const known = this.#health.get(peer);
    return known !== undefined && nowMs - known.heardMs <= HEALTH_MAX_AGE_MS ? known.health : null;
  }

  /** Leadership has changed: forgets the hand-over that was considered before. */
  restart(): void {
    this.#wanted = null;
  }

  get dueMs(): number {
    return this.#checkAtMs;
  }

  isDue(nowMs: number): boolean {
    if (nowMs < this.#checkAtMs) return false;
    this.#checkAtMs = nowMs + CHECK_INTERVAL_MS;
    return true;
  }

  /** @returns the hand-over to start now; null: none */
  check(nowMs: number, own: LeaderState, candidates: readonly Candidate[]): HandOver | null {
    const wanted = decideHandOver(own, candidates);
    const isSame = wanted !== null && wanted.to === this.#wanted?.to && wanted.reason === this.#wanted.reason;
    if (!isSame) {
      this.#wanted = wanted;
      this.#wantedSinceMs = nowMs;
    }

    if (wanted === null || nowMs < this.#notBeforeMs) return null;
    if (nowMs - this.#wantedSinceMs < HOLD_MS[wanted.reason]) return null;

    this.#notBeforeMs = nowMs + RETRY_MS;
    return wanted;
  }
}
