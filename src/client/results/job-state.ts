// The dashboard's page uses these types, so this file must not need those of Node.
import type { JobState as BrokerJobState } from '../../protocol/operations/jobs.ts';

/** What a job with `after` waited for when a worker last looked. */
export interface JobWait {
  /** Number of jobs in its list. */
  readonly jobs: number;
  /** Number of leading jobs that had ended. Later ones may have ended, too. */
  readonly ended: number;
  /** The first job that had not ended. */
  readonly next: { readonly topic: string; readonly group: string; readonly msgId: string };
}

/** What has become of a message in one consumer group. */
export interface JobState extends BrokerJobState {
  /** The last value of setProgress(). */
  readonly progress?: unknown;
  /** finished: the value that the handler of a job with `keepResult` has returned. */
  readonly result?: unknown;
  /** waiting: set if it waits for other jobs. */
  readonly waitsFor?: JobWait;
}
