import type { GroupIndex } from './group-index.ts';
import type { Memberships } from './memberships.ts';
import type { Outbox } from './outbox.ts';
import { Quorum } from './quorum.ts';
import type { RaftConfig, ReplicaId, Role } from './types.ts';

/**
 * State that all roles share (paper, figure 2). `Raft` owns it. The role classes read it and update commitIndex and
 * storedIndex.
 */
export interface CoreState {
  readonly config: RaftConfig;
  readonly memberships: Memberships;
  /** Quorum of the current membership, updated by membershipChanged(). */
  quorum: Quorum;
  /** All other replicas of the group: voters of both sets, and learners. */
  others: readonly ReplicaId[];
  readonly log: GroupIndex;
  readonly outbox: Outbox;
  /** Monotonic ms of the last tick() or setTime(). */
  nowMs: number;
  term: number;
  votedFor: ReplicaId;
  role: Role;
  leader: ReplicaId;
  commitIndex: number;
  /** Last index of this replica's log that is on stable storage. */
  storedIndex: number;
}

/** Must be called after every change of `memberships`: updates the fields that depend on it. */
export function membershipChanged(core: CoreState): void {
  const { current } = core.memberships;
  core.quorum = new Quorum(current);
  core.others = [...core.quorum.voters, ...current.learners].filter((id) => id !== core.config.id);
}
