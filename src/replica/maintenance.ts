import type { RaftDriver } from './driver.ts';
import { DiskWatch } from './leadership/disk-watch.ts';
import type { HandOvers } from './leadership/hand-overs.ts';
import type { HandOver } from './leadership/leadership.ts';
import type { LogClock } from './log-clock.ts';
import { MajorityLoss } from './membership/majority-loss.ts';
import type { GroupMembership } from './membership/membership.ts';
import type { MembershipChanges } from './membership/membership-changes.ts';
import type { ReplicaPorts } from './replica-ports.ts';
import type { SnapshotInstaller } from './snapshots/snapshot-transfer.ts';
import { Ticker } from './ticker.ts';
import type { ReplicaRole } from './types.ts';

/** The parts of a replica that depend on time. */
export interface MaintenanceParts {
  readonly driver: RaftDriver;
  readonly handOvers: HandOvers;
  readonly logClock: LogClock;
  readonly changes: MembershipChanges;
  readonly installer: SnapshotInstaller;
  /** Returns a new object after each change, so roles can be compared by identity. */
  role(): ReplicaRole;
  /** retry() has work: a term's no-op waits for capacity in the log, or sends wait for a possibly silent follower. */
  isWaiting(): boolean;
  retry(): void;
  /** Gives Raft the open write group, before the leader steps down. */
  endTerm(): void;
  handOver(handOver: HandOver): void;
  watchMembership(): void;
}

/**
 * The work that a replica does because time has passed. Each line of #tick() is covered by a deadline in #dueMs() or by
 * a condition in #isPolling(), or it would stall. A leader's log time, and its check for peers with an emptied
 * directory, need neither: their time limits are seconds, and a leader ticks at each heartbeat.
 */
export class Maintenance {
  readonly ticker: Ticker;
  readonly #ports: ReplicaPorts;
  readonly #parts: MaintenanceParts;
  readonly #disk: DiskWatch;
  readonly #majorityLoss: MajorityLoss | null;
  #roleAtTick: ReplicaRole | null = null;

  constructor(ports: ReplicaPorts, parts: MaintenanceParts) {
    const { id, clock, log, links, tickMs, majorityLoss } = ports;
    this.#ports = ports;
    this.#parts = parts;

    this.#disk = new DiskWatch(log, ports.electionTimeoutMs);
    this.#majorityLoss =
      majorityLoss === undefined
        ? null
        : new MajorityLoss({ id, identity: (peer) => links.identityOf(peer), ...majorityLoss });

    this.ticker = new Ticker({
      clock,
      tickMs,
      dueMs: () => this.#dueMs(),
      isPolling: () => this.#isPolling(),
      tick: () => this.#tick(),
    });
  }

  /** Groups were given to the disk. */
  diskGiven(nowMs: number): void {
    const hasBegunToWait = this.#disk.given(nowMs);
    if (hasBegunToWait) this.ticker.update();
  }

  /** The disk has stored something. */
  diskStored(nowMs: number): void {
    this.#disk.stored(nowMs);
    this.ticker.update();
  }

  #dueMs(): number {
    return Math.min(this.#ports.raft.dueMs, this.#disk.dueMs, this.#parts.handOvers.dueMs);
  }

  #isPolling(): boolean {
    const parts = this.#parts;
    const role = parts.role();
    const hasNewRole = role !== this.#roleAtTick;
    const watchesMajority = role.leader === 0 && this.#majorityLoss !== null;
    if (hasNewRole || watchesMajority) return true;

    return parts.isWaiting() || this.#disk.isStuck || parts.changes.isBusy || parts.installer.isBusy;
  }

  #tick(): void {
    const { clock, raft } = this.#ports;
    const parts = this.#parts;
    this.#roleAtTick = parts.role();
    this.#watchDisk(clock.monotonicMs());

    // The clock is read again, because a leader that has just ended its term has given Raft a later time.
    const nowMs = clock.monotonicMs();
    raft.tick(nowMs);
    parts.driver.run();
    parts.retry();

    const handOver = parts.handOvers.due(nowMs);
    if (handOver !== null) parts.handOver(handOver);

    if (parts.role().role === 'leader') parts.logClock.nowMs();
    parts.changes.tick(nowMs);
    parts.installer.tick(nowMs);
    this.#majorityLoss?.tick(raft.membership as GroupMembership, parts.role().leader, nowMs);
    parts.watchMembership();
  }

  /**
   * A leader whose disk is stuck steps down, and does not campaign before the disk syncs again. A single voter does not
   * step down, because it has no successor.
   */
  #watchDisk(nowMs: number): void {
    const { raft, onEvent } = this.#ports;
    const waitingMs = this.#disk.changed(nowMs);
    if (waitingMs === null) return;
    if (waitingMs === 0) {
      raft.allowCampaign();
      return;
    }

    onEvent('disk stuck', { waitingMs: Math.round(waitingMs) });
    if (raft.isSingleVoter) return;

    raft.setTime(nowMs);
    this.#parts.endTerm();
    raft.stepDown();
  }
}
