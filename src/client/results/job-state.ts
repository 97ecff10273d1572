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
 * A job is `finished` only if a handler has finished it. One that was filtered or skipped is `unknown`. In a stream, a
 * message stays `waiting` or `retrying` until its offset is committed, and is then `finished` with `isPassed`. A dead
 * letter that was retried or replayed has the state of its copy.
 */
export interface JobState extends BrokerJobState {
  /** The last value of setProgress(). */
  readonly progress?: unknown;
  /** finished: the value that the handler of a job with `keepResult` has returned. */
  readonly result?: unknown;
  /** waiting: set if it waits for other jobs. */
  readonly waitsFor?: JobWait;
}
