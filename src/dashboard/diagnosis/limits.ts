/** From here on something is a problem: the thresholds of k8s/monitoring/rules.yaml. A test compares them. */
export const LIMITS = {
  /**
   * Age of the oldest message that a consumer group has not committed, or the time for which a job queue is in trouble:
   * LedgerMQConsumerLag.
   */
  oldestMs: 300_000,
  /** Distance of a replica from its leader, in log entries: LedgerMQReplicaLagging. */
  behindEntries: 10_000,
  /** Time since a leader heard from a replica: LedgerMQReplicaSilent. */
  silentMs: 15_000,
  /** Used part of a disk: LedgerMQDiskHigh. */
  diskUsed: 0.85,
  /** LedgerMQDiskNearlyFull */
  diskNearlyFull: 0.9,
  /** Dead letters and failed deliveries count as new for this time: LedgerMQDeadLetters. */
  recentMs: 600_000,
  /** Part of the sends to a broker group that fail: LedgerMQSendErrors. */
  failedSends: 0.01,
  /** Time in which 99% of the sends are answered: LedgerMQSendSlow. */
  sendP99Ms: 1_000,
} as const;

/**
 * A queue counts as blocked when its next message is this old, and its offset was the same for this time. Members
 * commit more often.
 */
export const BLOCKED = { oldestMs: 30_000, unmovedMs: 10_000 } as const;

/** A group with an older message is behind. Messages that are processed as they come are younger. */
export const WATCHED_MS = 5_000;
/** The same for the causes of a stream. Its members commit only every 5 s. */
export const STREAM_BEHIND_MS = 10_000;
