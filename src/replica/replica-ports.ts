import type { Clock } from '../io/clock.ts';
import type { Disk } from '../io/disk.ts';
import type { Scheduler } from '../io/scheduler.ts';
import type { HardStateFile } from '../log/metadata/hard-state.ts';
import type { SnapshotStore } from '../log/metadata/snapshot-store.ts';
import type { Log } from '../log/types.ts';
import type { ReportEvent } from '../metrics/events.ts';
import type { LogDamage } from '../protocol/operations/replicas.ts';
import type { RaftCore, ReplicaId } from '../raft/types.ts';
import type { DerivedFiles } from './derived.ts';
import type { HandOverReason } from './leadership/leadership.ts';
import type { RecoverNote } from './membership/forced-recovery.ts';
import type { MajorityLossPorts } from './membership/majority-loss.ts';
import type { GroupMembership } from './membership/membership.ts';
import type { PeerLinks } from './peers/peer-links.ts';
import type { ProposeRefusal, StateMachine } from './types.ts';

/** Dependencies of a replica, and callbacks to its owner. */
export interface ReplicaPorts {
  readonly id: ReplicaId;
  readonly brokerName: string;
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  /** As in Io. */
  readonly busyMs: () => number;
  readonly raft: RaftCore;
  readonly log: Log;
  readonly hardState: HardStateFile;
  readonly links: PeerLinks;
  readonly stateMachine: StateMachine;
  /** Among replicas that are equally fit to lead, the one with the highest priority should lead. Default 0. */
  readonly leaderPriority?: number;
  readonly electionTimeoutMs: number;
  /** Time between two checks of a condition that has no deadline and no event. */
  readonly tickMs: number;
  readonly catchUpBytesPerSecond: number;
  readonly segmentBytes: number;
  /** Last index that the restored state includes, and the position behind it. */
  readonly applied: { readonly index: number; readonly position: number };
  readonly disk: Disk;
  /** The data directory. */
  readonly directory: string;
  readonly snapshots: SnapshotStore;
  readonly derived: DerivedFiles;
  readonly snapshotIntervalBytes: number;
  damagedRead?(position: number): void;
  damages?(): readonly LogDamage[];
  /**
   * The membership was decided by an operator (`raft recover`) and is not in the log yet. onForced() is called when it
   * is committed there.
   */
  readonly forced?: RecoverNote | undefined;
  onForced?(): Promise<void>;
  /** Used when all other voters have lost their data. Missing: wait for an operator. */
  readonly majorityLoss?: Pick<MajorityLossPorts, 'graceMs' | 'lost'>;
  /** The group has a feature level that this release serves. A new leader raises a lower one first. */
  mayChangeMembership?(): boolean;
  /** No downgrade to a release that cannot read compressed segments is possible any more (feature level). */
  mayCompress?(): boolean;
  /** Entries were applied, or a snapshot from the leader was installed. */
  onApplied?(): void;
  /**
   * The newest membership in the log has changed. This replica's own writes count only after the promise resolves:
   * damage may hide the membership from the next start, which must still know the other voters. Rejects when the
   * replica must end.
   */
  onMembership?(membership: GroupMembership): Promise<void>;
  readonly onEvent: ReportEvent;
  /** The replica cannot continue. It has given up leadership and acknowledges nothing more; the process must end. */
  onFailed(error: unknown): void;
}

export interface ReplicaCounts {
  readonly elections: number;
  readonly leaderChanges: number;
  readonly uncommittedBytes: number;
  readonly refusedProposals: Readonly<Record<ProposeRefusal, number>>;
  readonly readBarriers: number;
  readonly snapshotsSent: number;
  readonly handOvers: Readonly<Record<HandOverReason | 'balance', number>>;
}
