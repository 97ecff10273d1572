import type { AllocateStrategy } from '../../../../protocol/allocate-strategies.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { command, field, flag, type GroupOffset, number, text } from '../../../state/command.ts';
import type { ConfiguredQueue } from './assignment/types.ts';

/** [topicId, queueId, offset, owner epoch] */
export type QueueOffset = readonly [topicId: number, queueId: number, offset: number, epoch: number];
/** Offset commits of one member; with an empty member name they are not fenced. */
export type GatheredCommit = readonly [group: string, member: string, offsets: readonly QueueOffset[]];

const groupOffsetsOf = ([group, , offsets]: GatheredCommit): GroupOffset[] =>
  offsets.map(([topicId, queueId, offset]) => ({ group, topicId, queueId, offset }));

/** Offsets of consumer groups. */
export const OFFSET_COMMANDS = {
  offsetCommit: command(
    4,
    LevelOf.base,
    {
      commits: field<readonly GatheredCommit[]>(),
    },
    { work: 'running', readsFrom: ({ commits }) => commits.flatMap(groupOffsetsOf) },
  ),
  /** A commit that may also move offsets back. */
  offsetRewind: command(
    152,
    LevelOf.offsetRewinds,
    {
      group: text,
      member: text,
      offsets: field<readonly QueueOffset[]>(),
    },
    { work: 'running', readsFrom: 'anywhere' },
  ),
  /** Workers begin at these offsets. In a queue in which the group already has an offset, they begin at that one. */
  offsetStart: command(
    154,
    LevelOf.safeStarts,
    { group: text, offsets: field<readonly QueueOffset[]>() },
    { work: 'running', readsFrom: ({ group, offsets }) => groupOffsetsOf([group, '', offsets]) },
  ),
  /** The member commits its last offsets in these queues, and each queue goes to the member that should own it. */
  groupRelease: command(8, LevelOf.base, {
    group: text,
    member: text,
    queues: field<readonly QueueOffset[]>(),
  }),
};

const expiryFields = {
  group: text,
  member: text,
  /** Index of the join that the session belongs to. A member that has joined again meanwhile stays. */
  joinIndex: number,
};

const isolationFields = { group: text, member: text, topicId: number, queueId: number, epoch: number, offset: number };

export const GROUP_COMMANDS = {
  /** Adds a member with the strategy `sticky`, or begins a new session of a member. It creates a missing group. */
  groupJoin: command(
    5,
    LevelOf.base,
    {
      group: text,
      member: text,
      address: text,
      /** Sorted, without duplicates. */
      topics: field<readonly string[]>(),
      strategy: field<'sticky'>(),
      sessionTimeoutMs: number,
    },
    { work: 'running', readsFrom: 'anywhere' },
  ),
  /** A join with more fields than `sticky` needs. Lists are sorted and without duplicates. */
  groupJoinBy: command(
    16,
    LevelOf.assignmentStrategies,
    {
      group: text,
      member: text,
      address: text,
      topics: field<readonly string[]>(),
      strategy: field<AllocateStrategy>(),
      sessionTimeoutMs: number,
      /** Zone of the member. */
      zone: text,
      /** byConfig: the queues that the member wants. */
      queues: field<readonly ConfiguredQueue[]>(),
      /** The zones of broker groups, and the zones whose queues are consumed: the same for all members. */
      brokerZones: field<readonly (readonly [brokerName: string, zone: string])[]>(),
      machineRooms: field<readonly string[]>(),
      /** The member supports retries. */
      retries: flag,
      /** Hash of the filters that the broker applies for its subscriptions; NO_FILTER_HASH: not known. */
      filterHash: number,
    },
    { work: 'running', readsFrom: 'anywhere' },
  ),
  /**
   * The join of a gateway's client. Such members own no queues, may differ in their topics, and may name only topics
   * that are elsewhere.
   */
  groupJoinClient: command(
    235,
    LevelOf.selfAssignedMembers,
    {
      group: text,
      member: text,
      address: text,
      topics: field<readonly string[]>(),
      strategy: field<'byClients' | 'broadcasting'>(),
      sessionTimeoutMs: number,
      /** Creates the group's %RETRY% topic, in which the member waits from its start. */
      retries: flag,
    },
    { work: 'running' },
  ),
  groupLeave: command(6, LevelOf.base, {
    group: text,
    member: text,
  }),
  /** From feature level 8 on, the member counts as dead (death-counts.ts). */
  groupExpire: command(7, LevelOf.base, expiryFields),
  /**
   * Like groupExpire, for a member whose connection was open all the time. Its process hangs, perhaps because of the
   * messages that it was handling. Leaders propose it only at level 7, but logs of releases up to 0.5.0 have it at all
   * later levels.
   */
  groupSilence: command(150, LevelOf.hangCounts, expiryFields),
  /** The owner runs nothing but the message at the committed offset. If it dies there, that message is the cause. */
  groupIsolate: command(151, LevelOf.deathCounts, isolationFields),
  /** The owner goes on with other messages, so a later death is not that message's fault. */
  groupIsolationEnd: command(153, LevelOf.isolationEnds, isolationFields),
  /** The owner did not release the queue in time. Only logs of releases up to 0.8.0 have this command. */
  groupRevokeTimeout: command(9, LevelOf.base, {
    group: text,
    topicId: number,
    queueId: number,
    epoch: number,
  }),
  /** An operator moves the group's offset in one queue, forward or back. The result is the previous offset, or −1. */
  groupResetOffset: command(
    10,
    LevelOf.base,
    {
      group: text,
      topicId: number,
      queueId: number,
      offset: number,
    },
    { readsFrom: (offset) => [offset] },
  ),
  /** Refused while the group has members. `deadLetters`: deletes its dead letters, too. */
  groupDelete: command(120, LevelOf.groupRemoval, {
    group: text,
    deadLetters: flag,
  }),
  /**
   * Removes the group's offsets in a topic that it no longer consumes. The results are their number, and that of
   * unfinished messages.
   */
  groupForget: command(136, LevelOf.keptBacklogs, { group: text, topicId: number }),
  /** Deletes those of the groups that were not used for `groupIdleMs` and have nothing left to consume. */
  groupsExpire: command(121, LevelOf.groupRemoval, {
    groups: field<readonly string[]>(),
  }),
};

const lockFields = {
  group: text,
  member: text,
  queues: field<readonly (readonly [topicId: number, queueId: number])[]>(),
};

export const LOCK_COMMANDS = {
  /** Takes or renews locks. The results are the index of the entry, then an error number for each queue. */
  queuesLock: command(236, LevelOf.queueLocks, lockFields, { work: 'running' }),
  /** Ends the member's locks, unless they were taken or renewed after the entry `upToIndex`. */
  queuesUnlock: command(237, LevelOf.queueLocks, { ...lockFields, upToIndex: number }),
  /** Ends the locks that were not renewed after this entry. */
  queueLocksExpire: command(238, LevelOf.queueLocks, { upToIndex: number }),
};
