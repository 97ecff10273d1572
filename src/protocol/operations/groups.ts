import { needsOf } from '../access/actions.ts';
import { ALLOCATE_STRATEGIES, type GroupStrategy } from '../allocate-strategies.ts';
import { boundaryOffset, boundaryOffsetOrNone, messageOffset } from '../offset-fields.ts';
import {
  bool,
  list,
  longList,
  map,
  nullable,
  oneOf,
  optional,
  text,
  u16,
  u32,
  u53,
  u53OrNone,
  type Value,
} from '../schema.ts';
import { empty } from './connection.ts';
import { namedTags } from './diagnosis.ts';
import { controlsNotice } from './group-controls.ts';
import { needsOfOffsets, OFFSET_ACTIONS } from './offsets.ts';
import { name, operation } from './operation.ts';
import { popDescription } from './pops.ts';
import { handoverWait } from './seals.ts';

const queue = map({ topic: name, queueId: u16 });
const strategy = oneOf(...ALLOCATE_STRATEGIES);

/**
 * Where a group begins in a queue without a committed offset. `last`: at the end. `time`: at the first message stored
 * at `timeMs` or later. `young`: at the first message while the queue is young (RocketMQ's rule;
 * src/broker/streams/offsets/group-starts.ts), otherwise by `timeMs`, or at the end when that is 0.
 */
const groupBegin = map({
  from: oneOf('young', 'first', 'last', 'time'),
  /** Log time. */
  timeMs: u53,
});
export type GroupBegin = Value<typeof groupBegin>;

const assignedQueue = map({
  topic: name,
  queueId: u16,
  /** −1 = never committed: the consumer applies its consumeFromWhere. */
  committedOffset: boundaryOffsetOrNone,
  /** Epoch at which this member became the owner: sent with pulls and commits. */
  epoch: u53,
  /**
   * Number of consecutive owners that hung, with their connection open, before they had processed the message at
   * committedOffset; missing: none.
   */
  silentOwners: optional(u32),
  /** The same for owners that died or hung. */
  deadOwners: optional(u32),
  /** One of them died after a groupIsolate for this message, and no owner has given the queue up since. */
  isCause: optional(bool),
  /** The message was the cause when an owner gave the queue up: it must run alone, however few owners have died. */
  isSuspect: optional(bool),
});
export type AssignedQueue = Value<typeof assignedQueue>;

/**
 * The queues of one member at this broker group. Also pushed when they change. One frame has the whole assignment. With
 * the 100,000 queues that a broker group can have, it takes 5 MB, and up to 36 MB with the longest topic names.
 */
export const assignment = map({
  group: name,
  member: name,
  /** Raised at each change. For queues that changed their owner, older epochs are rejected. */
  epoch: u53,
  /** All queues that the member currently owns, those in `revoking` included. */
  queues: longList(assignedQueue),
  /**
   * Queues that another member is to get: this member finishes its messages, then sends groupRelease with the final
   * offset. It keeps a queue until then, or until its session ends.
   */
  revoking: longList(queue),
  /** In the response to a join with `begin`: every queue of the group has a committed offset. */
  placed: optional(bool),
  /**
   * The first epoch since a recovery, restore or promotion. Offsets that were read under a lower one may have other
   * messages now. So a member that has read a queue under a lower epoch begins again at `committedOffset`.
   */
  epochFloor: optional(u53),
  /**
   * No offset was reset after this epoch. If a member's last assignment had a lower epoch, it begins again at
   * `committedOffset` in each queue whose epoch has changed.
   */
  resetEpoch: optional(u53),
});
export type Assignment = Value<typeof assignment>;

const groupJoinRequest = map({
  group: name,
  /**
   * Unique name chosen by the client: `<clientId>@<number>`. Joining again with the same name renews the membership.
   */
  member: name,
  topics: list(name),
  /** The same for all members. */
  strategy: oneOf(...ALLOCATE_STRATEGIES, 'byClients'),
  /**
   * A gateway joins for its client at this address. Only for `byClients` and `broadcasting`; such members may differ in
   * their topics.
   */
  address: optional(name),
  sessionTimeoutMs: u32,
  /** byConfig: the queues that this member wants, at most 1,000. */
  queues: optional(list(map({ topic: name, brokerName: name, queueId: u16 }))),
  /**
   * For strategies by zone: the zones of broker groups, the same for all members. The member's own zone is in its
   * hello. At most 1,024.
   */
  brokerZones: optional(list(map({ brokerName: name, zone: name }))),
  /** byMachineRoom: zones whose queues are consumed, the same for all members. */
  machineRooms: optional(list(name)),
  /**
   * The member supports retries: it may own the group's %RETRY% queue, and reads PulledBatch.reference. Such members
   * share these queues without naming them.
   */
  retries: optional(bool),
  /**
   * Hash of the filters that the broker applies for the member; 0 = none. The same for all members that send it. The
   * client library defines the hash.
   */
  filterHash: optional(u32),
  /**
   * Where the group begins in queues without an offset; the broker commits it before it responds. Missing: the member
   * determines the offset itself.
   */
  begin: optional(groupBegin),
  /** The member obeys the push skipWanted. */
  canSkip: optional(bool),
});
export type GroupJoinRequest = Value<typeof groupJoinRequest>;
export const groupJoin = operation(14, {
  needs: { group: 'Sub', topics: 'Sub' },
  answeredBy: 'leader',
  needsItsClient: true,
  movesMessages: true,
  request: groupJoinRequest,
  response: assignment,
});

const groupHeartbeatRequest = map({
  group: name,
  member: name,
  /** Of the assignment that the member has. */
  epoch: u53,
  /** As in the join. After a join without it, the answer is UNKNOWN_MEMBER, and the member must join again. */
  retries: optional(bool),
  tags: optional(namedTags),
  /** The member handles the messages of a queue side by side, so its group need not wait at a seal. */
  isUnordered: optional(bool),
  /** As in the join, which a new leader may not have seen yet. */
  canSkip: optional(bool),
});
export type GroupHeartbeatRequest = Value<typeof groupHeartbeatRequest>;
/**
 * The assignment is nil when the member's epoch is current, so the next heartbeat makes up for a lost push. It is also
 * nil if the connection is congested or a large assignment has to wait; it is then pushed later.
 */
export const groupHeartbeat = operation(15, {
  needs: { group: 'Sub' },
  answeredBy: 'leader',
  needsItsClient: true,
  request: groupHeartbeatRequest,
  response: map({ assignment: nullable(assignment), controls: optional(controlsNotice) }),
});

const groupReleaseRequest = map({
  group: name,
  member: name,
  queues: list(map({ topic: name, queueId: u16, epoch: u53, offset: boundaryOffsetOrNone })),
});
export type GroupReleaseRequest = Value<typeof groupReleaseRequest>;
/**
 * Gives queues up, each with its final offset or −1. It needs Sub on the group, and Sub or Update on each topic for
 * which it has an offset.
 */
export const groupRelease = operation(16, {
  needs: ({ group, queues }: GroupReleaseRequest) =>
    needsOfOffsets(
      group,
      queues.filter(({ offset }) => offset >= 0),
    ),
  answeredBy: 'leader',
  isRemembered: true,
  request: groupReleaseRequest,
  response: empty,
});

export const groupLeave = operation(17, {
  needs: { group: 'Sub' },
  answeredBy: 'leader',
  request: map({ group: name, member: name }),
  response: empty,
});

/**
 * The owner is about to run nothing but the message at the committed offset. FENCED: `offset`
 * is not the committed one. With `isOver`, the message no longer runs alone, although the offset has
 * not moved.
 */
export const groupIsolate = operation(19, {
  needs: { topic: 'Sub', group: 'Sub' },
  answeredBy: 'leader',
  request: map({
    group: name,
    member: name,
    topic: name,
    queueId: u16,
    epoch: u53,
    offset: messageOffset,
    isOver: optional(bool),
  }),
  response: empty,
});

/**
 * A consumer has skipped messages, because log time had reached their property `__RMQ.TRANSIENT.EXPIRES` (ms since
 * 1970). The leader only counts them, for operators.
 */
export const groupExpired = operation(220, {
  needs: { topic: 'Sub', group: 'Sub' },
  answeredBy: 'leader',
  request: map({
    group: name,
    topic: name,
    messages: u32,
    /** Their acknowledgements have `isSkipped`. */
    isSkipped: optional(bool),
  }),
  response: empty,
});

/** The names of the members, sorted; none if the group does not exist. */
export const groupMembers = operation(235, {
  needs: { group: ['Sub', 'Get'] },
  answeredBy: 'currentLeader',
  request: map({ group: name }),
  response: map({ members: list(name) }),
});

const lockFields = { group: name, member: name, queues: list(queue) };
const lockRequest = map(lockFields);
/**
 * Takes or renews locks for 60 s, in a group with the strategy `byClients`, whose members share out the queues
 * themselves. It needs Sub on the group and on each topic.
 */
export const groupLock = operation(236, {
  needs: ({ group, queues }: Value<typeof lockRequest>) =>
    needsOf({ group: 'Sub', topics: 'Sub' }, { group, topics: queues.map(({ topic }) => topic) }),
  answeredBy: 'leader',
  request: lockRequest,
  response: map({
    /** Of the log entry that took or renewed the locks. */
    index: u53,
    /** One error number for each queue, in order; NOT_OWNER: another member holds its lock. */
    errors: list(u16),
  }),
});

/**
 * `upToIndex` is from the last answer to groupLock. Locks that were taken or renewed later stay, so a late request does
 * no harm.
 */
export const groupUnlock = operation(237, {
  needs: { group: 'Sub' },
  answeredBy: 'leader',
  request: map({ ...lockFields, upToIndex: u53 }),
  response: empty,
});

/**
 * Failed messages of a stream that wait for their retry. They are no part of the lag. Missing: none; null: they are
 * being counted.
 */
const retrying = optional(nullable(u53));

export const groupList = operation(34, {
  needs: 'login',
  answeredBy: 'currentLeader',
  isList: true,
  request: map({
    /** For all groups in parts: '', then `next` of each response. */
    from: optional(name),
  }),
  response: map({
    groups: list(
      map({
        group: name,
        epoch: u53,
        members: u32,
        lag: u53,
        popConsumers: optional(u32),
        /** Stored dead letters that have a mark, because they were replayed or removed. */
        settledLetters: optional(u53),
        retrying,
        /** Its members keep their own offsets, so `lag` does not tell how far they have read. */
        isBroadcasting: optional(bool),
      }),
    ),
    /** Where the next part begins. Missing: this was the last one. */
    next: optional(name),
  }),
});

/** Progress of a consumer group in a queue. */
const groupQueueFields = {
  topic: name,
  queueId: u16,
  owner: name,
  /** −1 = nothing was committed yet. */
  committedOffset: boundaryOffsetOrNone,
  maxOffset: boundaryOffset,
  /** Messages that are not consumed. */
  lag: u53,
  /** Messages behind the committed offset that are done or removed, and so no part of the lag; missing: none. */
  doneAhead: optional(u53),
};
const groupQueue = map(groupQueueFields);
export type GroupQueue = Value<typeof groupQueue>;

const groupDescription = map({
  group: name,
  epoch: u53,
  /** How queues are assigned; `broadcasting`: every member reads all of them. */
  strategy: optional(strategy),
  /**
   * In place of `strategy`: the members share out the queues
   * themselves.
   */
  isByClients: optional(bool),
  members: list(map({ member: name, address: text, topics: list(name) })),
  queues: longList(groupQueue),
  /** Missing if the group does not pop. */
  pop: optional(popDescription),
  /** Expired messages that consumers have reported to this leader. Missing: none. */
  expired: optional(u53),
  /** Messages that the group's tags or expression have skipped at this leader. Missing: none. */
  filtered: optional(u53),
  waits: optional(list(handoverWait)),
  retrying,
});
export type GroupDescription = Value<typeof groupDescription>;
export const groupDescribe = operation(35, {
  needs: { group: ['Sub', 'Get'] },
  answeredBy: 'currentLeader',
  isList: true,
  request: map({ group: name }),
  response: groupDescription,
});

/** The response has the previous committed offset; −1 = none. */
export const groupResetOffset = operation(36, {
  needs: { topic: OFFSET_ACTIONS, group: 'Update' },
  answeredBy: 'leader',
  isRemembered: true,
  request: map({ group: name, topic: name, queueId: u16, offset: boundaryOffset }),
  response: map({ previous: boundaryOffsetOrNone }),
});

/**
 * `passed`: the group has committed a later offset. `notNext`: an earlier message comes first, or the message does not
 * exist. The other states tell whether the queue has an owner that can give the message up.
 */
const skipState = oneOf('passed', 'notNext', 'ownerAble', 'ownerUnable', 'noOwner');
export type SkipState = Value<typeof skipState>;

/** Asks the owner of a stream's queue to give up a message, if it is able to. Repeat it until the state is `passed`. */
export const groupSkip = operation(238, {
  needs: { topic: OFFSET_ACTIONS, group: 'Update' },
  answeredBy: 'currentLeader',
  request: map({
    group: name,
    topic: name,
    queueId: u16,
    offset: messageOffset,
    /** The leader answers with the state, and does not ask the owner. */
    isTrial: optional(bool),
  }),
  response: map({ state: skipState }),
});

/**
 * Pushed for groupSkip. If this is its oldest unfinished message, the owner counts it as finished, and commits. Only
 * members with `canSkip` get it.
 */
export const skipWanted = map({
  group: name,
  member: name,
  topic: name,
  queueId: u16,
  epoch: u53,
  offset: messageOffset,
});
export type SkipWanted = Value<typeof skipWanted>;

const groupLagResponse = map({
  /** Current log time of the broker group, from which ages are computed. */
  logTimeMs: u53,
  queues: longList(
    map({
      ...groupQueueFields,
      /**
       * Log time of the oldest message that is neither committed nor postponed; −1 = there is no lag, or it could not
       * be read. If all are postponed, it is the current log time.
       */
      oldestTimeMs: u53OrNone,
      /** The part of `lag` that consumers have returned with a delay, and that is not due yet; missing: none. */
      postponed: optional(u53),
    }),
  ),
  retrying,
  /** The answer to `place`: the part of `doneAhead` from that offset on. */
  doneFromPlace: optional(u53),
});
export type GroupLagResponse = Value<typeof groupLagResponse>;
/** An empty topic requests all topics. */
export const groupLag = operation(91, {
  needs: { group: ['Sub', 'Get'] },
  answeredBy: 'currentLeader',
  isList: true,
  request: map({
    group: name,
    topic: name,
    /** Asks for `doneFromPlace` in place of the queues. */
    place: optional(map({ queueId: u16, offset: boundaryOffset })),
  }),
  response: groupLagResponse,
});

/** Rejected with GROUP_IN_USE while the group has members, workers or unacknowledged popped messages. */
export const groupDelete = operation(120, {
  needs: { group: 'Delete' },
  answeredBy: 'leader',
  isRemembered: true,
  request: map({
    group: name,
    /** Deletes the group's dead letters too. Otherwise they stay until an operator removes them. */
    deadLetters: bool,
  }),
  /** Number of dead letters that stay. */
  response: map({ deadLetters: u53 }),
});

export const strategyOf = ({ strategy, isByClients }: GroupDescription): GroupStrategy | undefined =>
  isByClients ? 'byClients' : strategy;
