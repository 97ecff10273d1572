import type { Clock } from '../../io/clock.ts';
import type { DiskSpace } from '../../io/disk.ts';
import { sleep } from '../../io/waits.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { RaftCore, ReplicaId } from '../../raft/types.ts';
import type { LogClock } from '../log-clock.ts';
import {
  type Candidate,
  type HandOver,
  type HandOverReason,
  isFit,
  isFitWithRoom,
  LeadershipWatch,
  type PeerHealth,
  priorityOf,
} from './leadership.ts';

export interface HandOversPorts {
  readonly clock: Clock;
  readonly raft: RaftCore;
  readonly logClock: LogClock;
  readonly electionTimeoutMs: number;
  health(): PeerHealth;
}

/** How long an operator's choice of leader overrides priorities and balance, unless an election or command ends it. */
const STEP_ASIDE_MS = 3_600_000;

/** Decides whether a leader should hand over, and which replicas may take over. The replica carries it out. */
export class HandOvers {
  readonly #ports: HandOversPorts;
  readonly #watch = new LeadershipWatch();
  /** Commit index at the last check of which replica should lead. A replica in sync has stored it. */
  #committedBefore = 0;
  readonly counts: Record<HandOverReason | 'balance', number> = { disk: 0, clock: 0, priority: 0, balance: 0 };

  /** Monotonic time until which this replica has stepped aside. */
  #asideUntilMs = Number.NEGATIVE_INFINITY;

  constructor(ports: HandOversPorts) {
    this.#ports = ports;
  }

  /**
   * Waits until a transfer that a command requested is done. This replica then steps aside, because it may be about to
   * stop. Until it leads or restarts, it reports to its peers that it prefers not to lead. Otherwise they would hand
   * leadership back to it within seconds.
   */
  async commanded(to: ReplicaId, tickMs: number): Promise<void> {
    const { raft, clock, electionTimeoutMs } = this.#ports;
    const deadlineMs = clock.monotonicMs() + 2 * electionTimeoutMs;

    while (raft.role === 'leader') {
      if (clock.monotonicMs() > deadlineMs) {
        throw new LedgerError('DEADLINE_EXCEEDED', `replica ${to} did not take over the leadership in time`);
      }
      await sleep(clock, tickMs);
    }

    this.#asideUntilMs = clock.monotonicMs() + STEP_ASIDE_MS;
  }

  get steppedAside(): boolean {
    return this.#ports.clock.monotonicMs() < this.#asideUntilMs;
  }

  /** This replica has become the leader. */
  restart(lastIndex: number): void {
    this.#asideUntilMs = Number.NEGATIVE_INFINITY;
    this.#watch.restart();
    this.#committedBefore = lastIndex;
  }

  /** A peer has reported its health. */
  heard(peer: ReplicaId, health: PeerHealth): void {
    this.#watch.heard(peer, health, this.#ports.clock.monotonicMs());
  }

  /** Monotonic time before which due() checks nothing. */
  get dueMs(): number {
    return this.#ports.raft.role === 'leader' ? this.#watch.dueMs : Number.POSITIVE_INFINITY;
  }

  /** @returns a transfer to a better leader, because of a full disk, a wrong clock or a higher priority; else null */
  due(nowMs: number): HandOver | null {
    const { raft, logClock, health } = this.#ports;
    if (raft.role !== 'leader') return null;

    const isDue = this.#watch.isDue(nowMs);
    if (!isDue) return null;

    const own = { ...health(), skewMs: logClock.skewMs() };
    const handOver = this.#watch.check(nowMs, own, this.#candidates());
    this.#committedBefore = raft.commitIndex;
    return handOver;
  }

  /** Whether another voter would take over if this leader's disk were full. */
  hasSuccessorWithRoom(): boolean {
    return this.#candidates().some(isFitWithRoom);
  }

  /** Disk space of the other voters, as far as they reported it recently. `position`: the end of their log then. */
  disks(): (DiskSpace & { readonly position: number | undefined })[] {
    return this.#candidates().flatMap(({ health }) =>
      health?.disk === undefined ? [] : { ...health.disk, position: health.diskPosition },
    );
  }

  /** Whether another voter has the log before `position`, or has not said recently that it lacks it. */
  mayHaveLogBefore(position: number): boolean {
    return this.#candidates().some(({ health }) => (health?.filesStart ?? 0) < position);
  }

  /** Voters that are in sync. */
  inSync(): ReplicaId[] {
    return this.#candidates()
      .filter(({ inSync }) => inSync)
      .map(({ replicaId }) => replicaId);
  }

  /** Voters that are fit to lead and whose priority is not lower than this replica's. */
  targets(): ReplicaId[] {
    const { belowReserve, priority } = this.#ports.health();
    const isTarget = (peer: Candidate): boolean => {
      const lacksReport = !belowReserve && peer.health === null;
      return isFit(peer) && !lacksReport && priorityOf(peer) >= priority;
    };

    const targets = this.#candidates().filter(isTarget);
    return targets.map(({ replicaId }) => replicaId);
  }

  /**
   * The most advanced voter among those heard from recently; 0 = none. A voter that is behind in applying is skipped if
   * another voter is fit to lead.
   */
  best(): ReplicaId {
    const { raft, clock, electionTimeoutMs } = this.#ports;
    const nowMs = clock.monotonicMs();
    const hasChoice = this.#candidates().some(isFit);

    let best = 0;
    let bestMatch = -1;
    for (const { id, learner, lastContactMs, matchIndex } of raft.progress()) {
      const isSilent = nowMs - lastContactMs > electionTimeoutMs;
      if (learner || isSilent || matchIndex <= bestMatch) continue;
      if (hasChoice && this.#watch.health(id, nowMs)?.isApplying === true) continue;

      best = id;
      bestMatch = matchIndex;
    }
    return best;
  }

  #candidates(): Candidate[] {
    const { raft, clock, logClock, electionTimeoutMs } = this.#ports;
    const nowMs = clock.monotonicMs();
    const voters = raft.progress().filter((peer) => !peer.learner);

    return voters.map(({ id, lastContactMs, matchIndex, state }) => {
      const isHeard = nowMs - lastContactMs <= electionTimeoutMs;
      return {
        replicaId: id,
        inSync: state === 'replicate' && isHeard && matchIndex >= this.#committedBefore,
        health: this.#watch.health(id, nowMs),
        skewMs: logClock.peerSkewMs(id),
      };
    });
  }
}
