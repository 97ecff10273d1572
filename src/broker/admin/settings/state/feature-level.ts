import { AssertionError } from '../../../../base/assert.ts';

/**
 * The feature level of a broker group says which formats all its replicas can read. It is replicated state. A release
 * writes a newer entry, command, field or state only after the group was raised to the level that introduced it. So
 * replicas of two releases can run in one group, and a downgrade is possible until the level is raised. The numbers are
 * stored on disk and never reused.
 *
 * The first release, commit 33f687c, supports level 6; the second, commit af1efb57, level 7; the third, commit
 * 8dec11c3, level 8; the fourth, commit 9034037a, level 9; the fifth, commit 0bc96e5c, level 10; the sixth, commit
 * b752791e, level 11; the seventh, commit c8cde8eb, level 12; the eighth, commit 5eba3c1a, level 13; the ninth,
 * commit fb5347d8e, level 14.
 *
 * Every log begins at level 1. A leader raises its group to `LOWEST_SERVED_LEVEL` before it serves, so services need no
 * branches for lower levels. But new replicas, standbys and restores replay old logs: apply, snapshots and the readers
 * of stored data must handle every level.
 */
export const FEATURE_LEVELS = {
  v1: 1,
  v2: 2,
  v3: 3,
  v4: 4,
  v5: 5,
  v6: 6,
  v7: 7,
  v8: 8,
  v9: 9,
  v10: 10,
  v11: 11,
  v12: 12,
  v13: 13,
  v14: 14,
  v15: 15,
} as const;
const { v1, v2, v3, v4, v5, v6, v7, v8, v9, v10, v11, v12, v13, v14, v15 } = FEATURE_LEVELS;

/**
 * The level that introduced each capability. Other code asks for one by its name: `featureLevel >= LevelOf.keptOrders`.
 * Only replicated files and the code for stored data may ask for one up to `LOWEST_SERVED_LEVEL`.
 *
 * Each comment says what holds from that level on, in the terms of `docs/internals/glossary.md`.
 */
export const LevelOf = {
  base: v1, // topics and consumer groups in one broker group with fixed replicas

  topicRecords: v2, // cluster-wide records of topics

  references: v3, // entries that deliver by reference, internal topics, and the added tables of a snapshot
  delays: v3, // messages can be delayed
  transactions: v3, // a half message enters its queue when its transaction commits
  retries: v3, // a failed message is retried, or becomes a dead letter
  pops: v3, // consumers can pop messages, which stay invisible to their group for a time
  assignmentStrategies: v3, // a consumer group can choose how its queues are assigned to its members
  topicChanges: v3, // a change of a topic is refused if the topic has changed since it was read
  quotas: v3, // operators can set quotas

  relocation: v4, // batches that are still needed are appended again before a trim removes the originals

  extendedRetention: v5, // the messages of a topic, or dead letters, can stay longer than the rest of the log
  pastTopics: v5, // deleted and moved topics are remembered

  popReturns: v6, // popped messages can be returned without counting an attempt
  popForgetting: v6, // the pop state of a group can be removed without setting an offset

  rememberedAnswers: v7, // a repeated request gets its first answer
  groupRemoval: v7, // consumer groups can be deleted, and expire
  manyGroups: v7, // the limit on the number of consumer groups is higher
  deadLetterReasons: v7, // the state has the last error of a dead letter
  hangCounts: v7, // members that hang are distinguished from members that died
  presetOffsets: v7, // offsets that an operator sets before a group begins are distinguished from those that it committed
  users: v7, // the state has users and their permissions
  sharedEntries: v7, // commands of several requests share an entry
  outcomeLists: v7, // outcomes of transactions share a command
  segmentReuse: v7, // the files of deleted segments are written again
  retrySeries: v7, // one reference retries a series of messages
  lastingDelays: v7, // waiting messages keep their delay when the delay levels change
  diskThresholds: v7, // a setting records that the group was formed at this level or later; nothing reads it any more

  lastingTokens: v8, // fencing tokens continue above the lost ones after a recovery
  postponedTimers: v8, // timers for a time of day wait until the clocks have reached it
  popRenewal: v8, // a renewal keeps the receipt of a pop
  popPhases: v8, // popped messages that are with a consumer are distinguished from those that wait for a retry
  popsByKey: v8, // popped messages can wait for their ordering key
  deathCounts: v8, // deaths of consumers are counted, and a message that causes them is isolated
  topicTypeChanges: v8, // the type of an existing topic can be changed
  archive: v8, // the log can be archived, and a restored group is suspended until an operator resumes it
  priorities: v8, // a topic can have priorities
  groupControls: v8, // settings, pauses and limits of consumer groups
  dedupKeys: v8, // messages can have deduplication keys, and apply can store a batch under a condition
  schedules: v8, // a schedule stores its message at recurring times
  selfAssignedMembers: v8, // the members of a group can share out its queues themselves
  queueLocks: v8, // such a member can lock a queue against the others

  compressedSegments: v9, // closed segments can be compressed
  keptBacklogs: v9, // backlogs and dead letters can be kept, and drops are counted
  offsetRewinds: v9, // a commit can move an offset back
  separateRetryLimit: v9, // popped messages that wait for a retry have a limit of their own
  rateChangeWithoutBurst: v9, // a change of a group's rate limit allows no extra burst of jobs
  jobRemoval: v9, // a job that no consumer has can be removed
  dedupUntilFinishedBy: v9, // a deduplication key is released when its job has finished

  multiQueuePops: v10, // one entry delivers messages from several queues
  ackRanges: v10, // one acknowledgement names a range of messages
  workerGroups: v10, // groups of workers are registered
  groupBeginnings: v10, // the state has the offsets at which a group has started
  jobKeys: v10, // a deduplication key follows its job, and a dead letter is retried once
  deadLetterRemoval: v10, // single dead letters can be removed
  cancellationShares: v10, // one topic can use only a share of the table of cancelled delayed messages
  lateSendBacks: v10, // a failed message can be returned for a retry after its group's offset has passed it
  boundedTrimPoints: v10, // the number of points at which the log can be trimmed is limited
  relocatedTimers: v10, // retention relocates timers without a row in the state for each
  backlogExpiry: v10, // expired messages leave a backlog before a trim
  ring: v10, // small writes go into a ring file before they reach their segment
  fairKeys: v10, // ordering keys are served in rotation, and have limits
  popBackOff: v10, // a handler can return its job for a time, and stop its ordering key meanwhile
  failureReasons: v10, // a failed job has its reason
  earlyRuns: v10, // a delayed job can run early

  jobNotes: v11, // a worker can write a job's result and progress to the log
  bulkRemoval: v11, // one command removes ranges of jobs
  forcedRemoval: v11, // a job in progress can be removed
  reasonsInReferences: v11, // the last error of a dead letter is in the entry that makes the letter
  queueTroubles: v11, // the state knows since when a job queue has been unhealthy
  fairSwitch: v11, // fairness is switched apart from the limits of a group
  backlogRuns: v11, // the copied batches of a kept backlog share index units
  lostStart: v11, // the log can be trimmed although no replica has its oldest segments; their timers are dropped
  standby: v11, // a broker group can stop serving, so that its standby at another site takes over

  isolationEnds: v12, // a member can report that it no longer runs one suspect message alone
  shiftedOffsets: v12, // offsets skip ahead after the log has lost its end; tokens rise when a site takes over again
  popExpiry: v12, // the leader can end the invisible time of popped messages early
  sleepingJobs: v12, // a job that waits for others stays invisible until its leader wakes it
  checkpointFloor: v12, // a queue with few checkpoints delivers beyond the limits on checkpoints
  lastingMarks: v12, // the record that a dead letter was retried or removed outlasts the letter
  indexedDedupKeys: v12, // the key index finds the newest job with a deduplication key
  spreadRetries: v12, // the retry queues of different broker groups go to different members
  streamTakeover: v12, // members remove the cursors of their group's former workers
  keptResults: v12, // results of jobs are copied into hidden topics that outlast the log
  foreignTopics: v12, // the topics of other broker groups are remembered
  queueMoves: v12, // delayed jobs and deduplication keys follow a job queue to another broker group
  topicMerges: v12, // two topics of one name can become one
  seals: v12, // a topic changes its queues without breaking the order of keys
  loans: v12, // a broker group with closed queues borrows a share of a job queue's limit from an open one
  gaps: v12, // finished jobs behind an unfinished one are deleted
  retentionDrops: v12, // an extended retention that ends early counts as a drop

  lenientWaits: v13, // all consumer groups wait at a *lenient* seal, which a leader before 0.8.0 has logged
  longDelays: v13, // a message can be delayed for ten years
  slicedTimers: v13, // retention can copy delayed batches without their cancelled messages, and frees empty buckets
  lastingAnswers: v13, // the remembered answers to repeated requests outlast a jump of log time

  removedGaps: v14, // retention deletes removed jobs and dead letters behind an earlier one that is kept
  earlyEnds: v14, // the leader ends an old segment before it is full
  extendedRuns: v14, // copies for extended retentions share index units, and come before results and unread topics
  unreadTopics: v14, // a topic keeps its messages for its first reader
  lastingIdleGroups: v14, // an idle consumer group no longer expires early because the table of groups is nearly full
  skippedJobs: v14, // jobs that end without a handler are recorded, and a removal includes a job's earlier copies
  clockedTokens: v14, // each term's tokens begin at the clock, so they rise although all volumes are put back
  keptOrders: v14, // the order that workers ask for outlasts them and their leader
  replacedJobs: v14, // a job can replace the one with its key, and a key with a window also follows its job
  givenUpGroups: v14, // a broker group that was removed while it was down stays out of the cluster
  formerHomesOfKeys: v14, // after each move of keys, the broker groups of the topic ask each other about them
  keyMoves: v14, // delayed messages are held back until they have followed their keys
  importRecords: v14, // a topic remembers its imports, so that a repeated one stores nothing
  soleSealPurpose: v14, // a topic that is sealed for a move cannot also be sealed for another change, or the reverse
  waitlists: v14, // the transactions of an ordering key enter its queue in the order of the database's commits
  joinedRetries: v14, // retries that are due together share a delivery
  sharedReleases: v14, // the failures and returns of a worker share an entry
  progressTopics: v14, // the state knows in which topics jobs have reported progress
  recentRuns: v14, // a schedule remembers runs started by hand, and can skip occurrences while one is unfinished
  safeStarts: v14, // when workers start, their group keeps each offset that it already has
  singleSchedules: v14, // a client with an outdated route cannot create a schedule in a second broker group

  // All levels above are released. Further formats go into level 15.
  lastingLetters: v15, // a dead letter stays until it is retried or removed, and a retried one is no longer kept
  lastingKeys: v15, // a key without options stays until its job starts, and the retry of a dead letter takes it again
  urgentJobs: v15, // a waiting job can go before all others
  ownKeyLimits: v15, // one ordering key can have its own limit, or a pause
  lastAttempts: v15, // a job that is replaced while it runs gets no further attempt
  erasedResults: v15, // the removal of a finished job hides its result
  lastingProgress: v15, // the progress of a job is copied before a trim, and ends with its finish
  jobHistory: v15, // an entry can name who asked for it, a failure has its stack, and a job has log lines
} as const;

/** The highest level that this release supports. The first leader of a new group raises the group to it. */
export const NEWEST_FEATURE_LEVEL: number = v15;
/**
 * The level of the last release, to which a group can go back. A leader serves no lower one, and a replica refuses
 * peers that support less.
 */
export const LOWEST_SERVED_LEVEL: number = v14;
/** Level of a group before its first log entry, and of peers that announce none. */
export const FIRST_FEATURE_LEVEL: number = v1;

/** @throws AssertionError if a newer release wrote it: applying only a part would make the replicas diverge */
export function assertLevelKnown(level: number, newest: number, what: string): void {
  if (Number.isSafeInteger(level) && level >= FIRST_FEATURE_LEVEL && level <= newest) return;
  throw new AssertionError(
    `${what} needs feature level ${level}, but this release supports only ${newest}: the broker group was upgraded, start the newer release`,
  );
}

/** The state machine, as seen by a table that needs nothing else from it. */
export interface AtFeatureLevel {
  readonly featureLevel: number;
}
