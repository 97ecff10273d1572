// The dashboard's page uses these types, so this file must not need those of Node.
import type { JobState as BrokerJobState } from '../../protocol/operations/jobs.ts';

/** What a job with `after` waits for. */
export interface JobWait {
  /** Number of jobs in its list. */
  readonly jobs: number;
  /** Number of leading jobs that have ended: the position of `next` in the list. */
  readonly ended: number;
  /**
   * Number of jobs that have not ended. Missing while the leader cannot tell, as when the broker group of one is down.
   */
  readonly remaining?: number;
  /** The first job that has not ended. */
  readonly next: { readonly topic: string; readonly group: string; readonly msgId: string };
}

/**
 * What has become of a message in one consumer group.
 *
 * Brokers derive the state from offsets. So without `keepResult`, a job that the group has passed can show as
 * `finished` although it was filtered, skipped, expired or removed, or was a dead letter that is deleted by now.
 * With `keepResult`, a filtered or skipped job is `removed`. In a stream, a message stays `waiting` or `retrying`
 * until its offset is committed. A dead letter that was retried or replayed has the state of its copy.
 */
export interface JobState extends BrokerJobState {
  /** The last value of setProgress(). */
  readonly progress?: unknown;
  /** finished: the value that the handler of a job with `keepResult` has returned. */
  readonly result?: unknown;
  /** waiting: set if it waits for other jobs. */
  readonly waitsFor?: JobWait;
}
