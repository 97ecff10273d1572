/**
 * The vocabulary between the Raft core and its driver (src/replica/).
 *
 * The core is pure: it reads no clock and does no I/O. The driver feeds it events and carries out the effects.
 * Indexes and terms count from 1; 0 means "none". Everything is below 2^53.
 */

/** Stable number of a replica within its broker group, 1…7. It never changes; addresses may. */
export type ReplicaId = number;

/**
 * A write group as Raft sees it: the entries firstIndex…lastIndex, all proposed by the leader of `term`.
 * Groups are stored, replicated and truncated whole, so two logs that share one entry of a group share the group.
 */
export interface GroupMeta {
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly term: number;
  /** Byte position of the group in the CommitLog. */
  readonly position: number;
  /** Padded size, a multiple of the block size. */
  readonly sizeBytes: number;
  /**
   * Set when the group is a membership entry, which is always alone in its group. The membership is in force as soon
   * as the entry is in the log.
   */
  readonly membership?: Membership;
}

/**
 * Term and vote. They are on stable storage before any message that depends on them is sent (Raft paper, figure 2,
 * "persistent state").
 */
export interface HardState {
  readonly term: number;
  /** 0 = none. */
  readonly votedFor: ReplicaId;
}

/**
 * The voters and learners of a group (paper section 6; thesis 4.2.1 learners, 4.3 joint consensus: `outgoing` is null
 * outside it). A replica that was not added to a group yet has a membership without voters: it accepts a leader's
 * entries and never campaigns.
 */
export interface Membership {
  readonly voters: readonly ReplicaId[];
  readonly learners: readonly ReplicaId[];
  readonly outgoing: readonly ReplicaId[] | null;
}

interface MessageBase {
  readonly from: ReplicaId;
  readonly to: ReplicaId;
  /** The sender's term; for a pre-vote the term it would campaign in. Every reply carries it. */
  readonly term: number;
}

export interface PreVoteRequest extends MessageBase {
  readonly type: 'preVoteRequest';
  readonly lastIndex: number;
  readonly lastTerm: number;
}
export interface PreVoteResponse extends MessageBase {
  readonly type: 'preVoteResponse';
  readonly granted: boolean;
}
export interface VoteRequest extends MessageBase {
  readonly type: 'voteRequest';
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** Set by leadership transfer: the receiver may grant the vote although it still hears a leader. */
  readonly transfer: boolean;
}
export interface VoteResponse extends MessageBase {
  readonly type: 'voteResponse';
  readonly granted: boolean;
}

/**
 * AppendEntries. The core names the range to send: `firstIndex`…`lastIndex`, in whole groups. The range is empty when
 * lastIndex < firstIndex. The sending driver adds the bytes of these groups, and the receiving driver decodes `groups`
 * from them.
 */
export interface AppendRequest extends MessageBase {
  readonly type: 'appendRequest';
  readonly prevIndex: number;
  readonly prevTerm: number;
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly commitIndex: number;
  /** Filled by the receiving driver; the core passes `groups` back in its store effect. */
  readonly groups: readonly GroupMeta[];
}
export interface AppendResponse extends MessageBase {
  readonly type: 'appendResponse';
  /**
   * false: prevIndex or prevTerm did not match, and `lastIndex` and `hintTerm` say where to try next. A rejection
   * counts as contact.
   */
  readonly success: boolean;
  /**
   * On success, everything up to this index is stored durably and equals the leader's log (cumulative). On rejection,
   * the hint index.
   */
  readonly lastIndex: number;
  readonly hintTerm: number;
  /** The prevIndex that was rejected, to recognise stale rejections. 0 on success. */
  readonly rejectedIndex: number;
}

/** Leader contact, commit index, check-quorum and ReadIndex in one small message. */
export interface HeartbeatRequest extends MessageBase {
  readonly type: 'heartbeatRequest';
  readonly commitIndex: number;
  /** ReadIndex round; 0 = none. */
  readonly readContext: number;
}
export interface HeartbeatResponse extends MessageBase {
  readonly type: 'heartbeatResponse';
  readonly readContext: number;
}

/** Leadership transfer (thesis 3.10): tells the receiver to campaign at once. */
export interface TimeoutNow extends MessageBase {
  readonly type: 'timeoutNow';
}

/**
 * The follower is behind the log's start. The driver sends the state at the log's start; the follower then gets every
 * retained group, so that its log is byte-identical. `index`, `lastTerm`: the last entry that the snapshot covers.
 */
export interface SnapshotRequest extends MessageBase {
  readonly type: 'snapshotRequest';
  readonly index: number;
  readonly lastTerm: number;
}
export interface SnapshotResponse extends MessageBase {
  readonly type: 'snapshotResponse';
  readonly index: number;
  readonly success: boolean;
}

export type Message =
  | PreVoteRequest
  | PreVoteResponse
  | VoteRequest
  | VoteResponse
  | AppendRequest
  | AppendResponse
  | HeartbeatRequest
  | HeartbeatResponse
  | TimeoutNow
  | SnapshotRequest
  | SnapshotResponse;

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader';

/** Work for the driver, which carries it out in the order of the fields. */
export interface Effects {
  /** Must be on stable storage before `messages`, or any later message with this term or vote, is sent. */
  readonly hardState: HardState | null;
  /**
   * Follower: truncate the log from index truncateFrom on (null: no truncation), then append `groups`. Report the
   * durable write with stored().
   */
  readonly store: readonly StoreEffect[];
  readonly messages: readonly Message[];
  /** The new commit index, up to which entries are applied in order; null when it did not change. */
  readonly commitIndex: number | null;
  /**
   * ReadIndex answers: state applied up to `index` may serve the reads of `context`; index null = refused (not leader).
   */
  readonly reads: readonly { readonly context: number; readonly index: number | null }[];
  /**
   * Set when role, term or leader changed. When this replica becomes leader, the driver appends a no-op group at once.
   */
  readonly roleChange: { readonly role: Role; readonly term: number; readonly leader: ReplicaId } | null;
  /**
   * Follower: fetch and install the state at `index` from the leader; end with installed() or installFailed().
   * Until then the core takes no entries and does not campaign.
   */
  readonly install: { readonly from: ReplicaId; readonly index: number; readonly lastTerm: number } | null;
}

export interface StoreEffect {
  readonly truncateFrom: number | null;
  /** The groups of the message that are not in the log yet: a suffix of them. */
  readonly groups: readonly GroupMeta[];
}

export interface RaftConfig {
  readonly id: ReplicaId;
  /** The newest membership that is known to be committed. */
  readonly membership: Membership;
  /** Index of its entry. Default 0: the membership that the group was formed with. */
  readonly membershipIndex?: number;
  /** Later memberships in the log, by ascending index, committed or not. */
  readonly laterMemberships?: readonly { readonly index: number; readonly membership: Membership }[];
  /**
   * Whether this replica's id in `membership` means this replica, and not an earlier one with the same id. While a
   * replica that took over an id catches up, it reads old memberships in which that id votes. They don't allow it to
   * campaign. Default: always true.
   */
  readonly isSelf?: (membership: Membership) => boolean;
  /** Election timeout, ms: each election draws from [electionTimeoutMs, 2 * electionTimeoutMs). */
  readonly electionTimeoutMs: number;
  readonly heartbeatIntervalMs: number;
  /** Limits for messages that were sent to one follower and are not acknowledged yet. */
  readonly maxInflightMessages: number;
  readonly maxInflightBytes: number;
  /** Limit for one append message. A group that is larger is sent alone. */
  readonly maxAppendBytes: number;
  /** Limit for uncommitted bytes at the leader. Beyond it canPropose() returns false. */
  readonly maxUncommittedBytes: number;
  /** Uniform in [0, 1); randomises election timeouts. */
  readonly random: () => number;
}

/** How the leader sends to a follower; see `Progress`. */
export type ProgressState = 'probe' | 'replicate' | 'snapshot';

export interface PeerStatus {
  readonly id: ReplicaId;
  readonly learner: boolean;
  readonly state: ProgressState;
  /** Up to this index the follower has stored the leader's log durably. */
  readonly matchIndex: number;
  readonly nextIndex: number;
  readonly inflightMessages: number;
  readonly inflightBytes: number;
  /** Monotonic time of the last response in this term. */
  readonly lastContactMs: number;
}

/**
 * The port between the core and its driver. Implemented by `Raft` (src/raft/raft.ts), whose package comment shows the
 * loop.
 */
export interface RaftCore {
  readonly role: Role;
  readonly term: number;
  /** 0 = unknown. */
  readonly leader: ReplicaId;
  readonly votedFor: ReplicaId;
  readonly commitIndex: number;
  /** Last index of this replica's log that is on stable storage. */
  readonly storedIndex: number;
  /** Committed entries have waited to be applied for a heartbeat interval or longer; see setApplyBacklog(). */
  readonly hasLastingBacklog: boolean;
  /** This replica leads, or has heard its leader within the election timeout. */
  readonly hasLiveLeader: boolean;
  readonly isSingleVoter: boolean;
  /** Whether the newest membership in the log has this replica as a voter (see RaftConfig.isSelf). */
  readonly isVoter: boolean;
  /**
   * True for the leader, and for a follower that has committed up to the commit index in the latest append of this
   * term's leader.
   */
  readonly holdsCommitted: boolean;
  /** The commit index, if it covers all that was acknowledged before the leader's latest append; otherwise null. */
  readonly confirmedIndex: number | null;
  /** The newest membership in the log, and the index of its entry. */
  readonly membership: Membership;
  readonly membershipIndex: number;
  /**
   * Leader: a membership change may be proposed, because the current membership and an entry of this term are
   * committed.
   */
  readonly mayChangeMembership: boolean;
  /** Elections that this replica started since its construction, without pre-votes. */
  readonly elections: number;
  /** Leader: bytes in the log that are not committed yet. 0 on other replicas. */
  readonly uncommittedBytes: number;
  /** Target of the leadership transfer in progress, else 0. */
  readonly transferTarget: ReplicaId;
  /** Monotonic time before which tick() has no effect. Valid after the first tick, until the next call. */
  readonly dueMs: number;
  /**
   * Sets the current monotonic time and does what is due. Must be the first call of a turn, because all other calls use
   * this time.
   */
  tick(nowMs: number): void;
  /** Sets the time without doing what is due, so the role stays. Not enough before step() or stored(). */
  setTime(nowMs: number): void;
  step(message: Message): void;
  /**
   * Leader: adds `group`, which starts at lastIndex + 1 and has the current term. It checks no limits, so the caller
   * must ask canPropose() first.
   * @returns false when this replica is not the leader
   */
  propose(group: GroupMeta): boolean;
  /**
   * True for a leader without a transfer in progress, within maxUncommittedBytes. The first group of a term is always
   * allowed.
   */
  canPropose(sizeBytes: number): boolean;
  /** This replica's log is on stable storage up to `lastIndex`. `term` is the term of that entry. */
  stored(lastIndex: number, term: number): void;
  /** Starts a linearizable read. The answer comes in `Effects.reads` with the same `context`. */
  readIndex(context: number): void;
  /** @returns false when this replica is not the leader, `to` is not another voter, or a transfer is in progress */
  transferLeadership(to: ReplicaId): boolean;
  /**
   * The connection to `id` was reset. A follower suspects that its leader died; a leader treats messages in flight as
   * lost.
   */
  peerReset(id: ReplicaId): void;
  /**
   * Call it after the first tick. A new group has no leader to wait for, so it elects one as quickly as after a reset.
   */
  hastenFirstElection(): void;
  /**
   * For a failed disk or a drain: hands leadership to the voter with the longest matching log. No campaign until
   * allowCampaign().
   */
  stepDown(): void;
  allowCampaign(): void;
  /**
   * Whether committed entries wait to be applied. If that lasts for a heartbeat interval, the other voters get to
   * campaign first.
   */
  setApplyBacklog(hasBacklog: boolean): void;
  /**
   * Another replica reported a leader in the higher `term`: a leader steps down and adopts the term, so that the next
   * leader's term is above it. Other roles ignore it.
   */
  heardTerm(term: number): void;
  /**
   * Grants no vote to a candidate whose log ends before `index`, and does not campaign with such a log. The driver
   * persists the floor.
   * @param term term of the entry at `index`; logs are compared by term first (paper section 5.4.1). 0 = unknown: only
   * the index counts
   */
  setVoteFloor(index: number | null, term?: number): void;
  /**
   * The snapshot of an install effect is durable: the log starts after `index`, and the next group lies at `position`.
   * @param membership the newest membership up to `index`, from the snapshot; default: keep the newest committed one
   */
  installed(
    index: number,
    term: number,
    position: number,
    membership?: { readonly index: number; readonly membership: Membership },
  ): void;
  installFailed(index: number): void;
  /**
   * Retention removed the head of the log: the first retained entry is startIndex + 1, at startPosition. startIndex
   * must not exceed the commit index.
   */
  trimStart(startIndex: number, startTerm: number, startPosition: number): void;
  /** Returns the effects that accumulated since the last call. */
  takeEffects(): Effects;
  /** Leader: the replication status of each follower. Empty on other replicas. */
  progress(): readonly PeerStatus[];
  /** Whether this replica leads and heard from a quorum within the last election timeout. */
  quorumFresh(nowMs: number): boolean;
}
