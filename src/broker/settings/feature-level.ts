import { assert } from '../../base/assert.ts';

/**
 * The feature level of a broker group says which formats all its replicas can read. It is replicated state. A release writes a
 * newer entry, command, field or state only after the group was raised to the level that introduced it. So replicas of two releases
 * can run in one group, and a downgrade is possible until the level is raised. The numbers are stored on disk and never reused.
 *
 * The first release, commit 33f687c, supports level 6; the second, commit af1efb57, level 7; the third, commit 8dec11c3, level 8; the
 * fourth, commit 9034037a, level 9; the fifth, commit 0bc96e5c, level 10.
 *
 * Every log begins at level 1, and the first leader raises it. With `featureLevelAutoRaise=off`, a group stays at level 1 until an
 * operator raises it. So a release must read the entries and snapshots of level 1, and serve such a group. It must also read levels 2 to
 * 5, to which an operator can raise a group by number. But no release had one of them as its newest, so features need no fallbacks for
 * them: they answer FEATURE_LEVEL.
 */
export const FEATURE_LEVELS = {
  /** Formats of the first release: one broker group with fixed replicas. */
  v1: 1,
  /** Membership entries, cluster-wide topic records. */
  v2: 2,
  /**
   * Entries that deliver by reference, and internal topics. Features that need them: delay, transactions, retries, dead letters, pop.
   * Assignment strategies of consumer groups.
   */
  v3: 3,
  /** Batches that are still needed are appended to the log again before a trim removes the originals. */
  v4: 4,
  /** Extended retention of single topics and of dead letters. Deleted and moved topics are remembered. */
  v5: 5,
  /** Popped messages can be returned without counting an attempt. The pop state of a group can be removed without setting an offset. */
  v6: 6,
  /**
   * Answers are remembered by request id, so that retries are idempotent. Consumer groups can be deleted and expire. Dead letters
   * have a reason. Members that hang are distinguished from members that died. Offsets that an operator sets before a group
   * begins are distinguished from those that it committed. Users and their permissions. Gossip between brokers of this level is
   * encrypted. Commands of several requests can share an entry, and outcomes of transactions a command. The files of deleted
   * segments are written again. One reference can retry a series of messages.
   */
  v7: 7,
  /**
   * Tokens continue above the lost ones after a recovery. Timers for a time of day can be
   * postponed until the clocks have reached it. A renewal keeps the receipt of a pop. The type of a topic can change.
   * Popped messages that are with a consumer are distinguished from those that wait for a retry. Deaths of consumers are counted.
   * The log can be archived, and a restored group is held.
   * Half messages can have a delay.
   * Topics can have priorities.
   * Consumer groups have settings, pauses and limits. Popped messages can wait for their ordering key.
   * Guarded batches. Deduplication keys.
   */
  v8: 8,
  /**
   * Sealed segments can be compressed. Backlogs can be kept, and drops are counted. A commit can move an offset back. Waiting retries
   * have a limit of their own, and a changed rate grants no burst. Jobs can be removed, and their deduplication keys released. The
   * archive overwrites no object.
   */
  v9: 9,
  /**
   * A pop takes from several queues, and acknowledgements are ranges. Groups of workers are
   * registered, and their beginnings noted. Keys can follow their job, and dead letters can be retried or removed. Each topic has a
   * share of the cancellations. A message can be sent back after its commit. The log has a bounded number of places for trims. Timers
   * are relocated without rows, and expired messages leave a backlog before a trim. Small writes go into the ring. Ordering keys take
   * turns, and have limits. A failed job has its reason, and a delayed one can run early.
   */
  v10: 10,
  /**
   * Not released yet: new formats go here. Jobs have results and progress, and can be removed in runs or while they are in progress. The
   * reason of a dead letter lies with it. A kept backlog is copied in runs. A group can stop for a standby.
   */
  v11: 11,
} as const;

/** The highest level that this release supports. The first leader of a new group raises the group to it. */
export const NEWEST_FEATURE_LEVEL: number = FEATURE_LEVELS.v11;
/** Level of a group before its first log entry, and of peers that announce none. */
export const FIRST_FEATURE_LEVEL: number = FEATURE_LEVELS.v1;

/** @throws AssertionError if a newer release wrote it: applying only a part would make the replicas diverge */
export function assertLevelKnown(level: number, newest: number, what: string): void {
  assert(
    Number.isSafeInteger(level) && level >= FIRST_FEATURE_LEVEL && level <= newest,
    `${what} needs feature level ${level}, but this release supports only ${newest}: the broker group was upgraded, start the newer release`,
  );
}
