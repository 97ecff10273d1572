import type { Clock } from '../io/clock.ts';
import type { Scheduler } from '../io/scheduler.ts';
import type { ErrorCode } from '../protocol/errors.ts';
import type { ProposeRefusal, ReplicaApi } from '../replica/types.ts';
import type { Access } from './admin/access/access.ts';
import type { Observations } from './admin/diagnosis/observations.ts';
import { LOWEST_SERVED_LEVEL } from './admin/settings/state/feature-level.ts';
import type { BrokerLimits } from './limits.ts';
import type { BrokerMetrics } from './ports.ts';
import type { Deadlines } from './requests/deadlines.ts';
import type { QuotaMeters } from './sending/quotas/quota-meters.ts';
import type { BrokerStateMachine } from './state/state-machine.ts';

/** Dependencies that all services of a broker share. */
export interface BrokerContext {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  /** Aborted when the broker closes. */
  readonly signal: AbortSignal;
  readonly state: BrokerStateMachine;
  readonly replica: ReplicaApi;
  readonly deadlines: Deadlines;
  readonly limits: BrokerLimits;
  readonly metrics: BrokerMetrics;
  readonly leadership: Leadership;
  readonly quotas: QuotaMeters;
  readonly access: Access;
  readonly observations: Observations;
}

/**
 * Reports whether this replica leads, and whether it is ready. It is ready once it has applied an entry of its own
 * term: then its state includes everything that earlier leaders acknowledged (Raft paper, section 8). Before that,
 * committed topics or owners may be missing. Its group must also have `LOWEST_SERVED_LEVEL`.
 *
 * A leader is not ready either while it is barred, because another site may serve its group (src/standby).
 */
export class Leadership {
  /** Term in which this replica leads; 0 if it does not lead. */
  #leaderTerm = 0;
  /** The term of the last no-op that was applied. Each leader begins its term with one. */
  #appliedTerm = 0;
  /** The group's feature level is at least `LOWEST_SERVED_LEVEL`. */
  #hasServedLevel = false;
  #isClosed = false;
  #bar: string | null = null;
  #ending = new AbortController();

  /** For the leader's tasks: aborted when the current leadership ends or the broker closes. */
  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  get ready(): boolean {
    return this.isEstablished && this.#bar === null;
  }

  /** Why this replica must not serve; null: it may. */
  get bar(): string | null {
    return this.#bar;
  }

  /** Like `ready`, but also while the leader is barred. */
  get isEstablished(): boolean {
    return this.hasAppliedNoop && this.#hasServedLevel;
  }

  /** Like `isEstablished`, but at any feature level. */
  get hasAppliedNoop(): boolean {
    return this.#leaderTerm !== 0 && this.#appliedTerm === this.#leaderTerm && !this.#isClosed;
  }

  get leader(): boolean {
    return this.#leaderTerm !== 0;
  }

  /** @returns whether a leadership of this replica ended, also if it leads again in a later term */
  roleChanged(leader: boolean, term: number): boolean {
    const before = this.#leaderTerm;
    this.#leaderTerm = leader ? term : 0;
    if (before === 0 || before === this.#leaderTerm) return false;
    this.#endTasks();
    return true;
  }

  /** Barring a ready leader ends its tasks, as the end of its term would. */
  setBar(cause: string | null): void {
    const wasReady = this.ready;
    this.#bar = cause;
    if (wasReady && !this.ready) this.#endTasks();
  }

  #endTasks(): void {
    this.#ending.abort();
    if (!this.#isClosed) this.#ending = new AbortController();
  }

  /** The no-op that begins a leader's term was applied. @returns whether this replica became ready by it */
  noopApplied(term: number): boolean {
    const before = this.ready;
    this.#appliedTerm = term;
    return this.ready && !before;
  }

  /** @returns whether this replica became ready by the group's feature level */
  levelApplied(featureLevel: number): boolean {
    const before = this.ready;
    this.#hasServedLevel = featureLevel >= LOWEST_SERVED_LEVEL;
    return this.ready && !before;
  }

  /** The broker is never ready again, which ends the leader's work that waits for a turn or a read. */
  close(): void {
    this.#isClosed = true;
    this.#ending.abort();
  }

  /** The error for a request that needs a ready leader; null if this replica is one. */
  refusal(): ErrorCode | null {
    if (!this.leader) return 'NOT_LEADER';
    return this.ready ? null : 'NOT_READY';
  }
}

/** Error code for clients when the replica rejects a proposal. Nothing was stored in any of these cases. */
export function refusalCode(refusal: ProposeRefusal): ErrorCode {
  switch (refusal) {
    case 'notLeader':
      return 'NOT_LEADER';
    case 'tooManyUncommitted':
      return 'BUSY';
    case 'diskFull':
      return 'DISK_FULL';
    case 'poisoned':
      return 'STORE_POISONED';
  }
}
