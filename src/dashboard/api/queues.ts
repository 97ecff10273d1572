import type { Crashes, Trouble } from '../../protocol/operations/job-health.ts';
import type { BrokerPlace, PageBase, Rows } from './common.ts';

/** What is wrong with a job queue or a stream, as its leaders judge it. */
export interface QueueTrouble {
  readonly kind: Trouble;
  readonly isStream?: true;
  readonly topic: string;
  /** Time since the group was last healthy, unless `isMessageAge` is set. */
  readonly forMs: number;
  /** `forMs` is the age of a stream's oldest message, which can be much older than the trouble. */
  readonly isMessageAge?: true;
  /** The worker that fails every job. */
  readonly worker?: string | undefined;
}

/** The job with which most workers have died in a row. */
export interface QueueCrashes extends Crashes {
  readonly topic: string;
  readonly brokerName: string;
}

/** A group of workers or a stream, over all its topics and broker groups. */
export interface QueueRow {
  readonly group: string;
  readonly topics: readonly string[];
  readonly trouble: QueueTrouble | null;
  /** false: a leader has not judged it yet, so no trouble does not mean health. */
  readonly isJudged: boolean;
  readonly heldBy: 'pause' | 'limit' | 'keyLimit' | null;
  /** Queues with a lower number need attention sooner. */
  readonly rank: number;
  readonly waiting: number;
  /** The part of `waiting` that waits for other jobs. */
  readonly dependent: number;
  readonly inProgress: number;
  readonly retrying: number;
  readonly delayed: number | null;
  readonly deadLetters: number;
  readonly hasNewDeadLetters?: true;
  /** It has dead letters, and no job that was finished in the last minutes shows that its handler works again. */
  readonly isQuietAfterDeaths?: true;
  /** Running jobs have just reported their progress. */
  readonly isProgressing?: true;
  readonly crashes?: QueueCrashes;
  readonly workers: number;
  readonly finishedPerMin: number | null;
  readonly failedPerMin: number | null;
  /** Finished jobs and failed attempts in each step of the last minutes, oldest first. */
  readonly finished: readonly number[];
  readonly failed: readonly number[];
}

export interface PlacedQueue extends QueueRow {
  readonly brokerGroups: readonly BrokerPlace[];
}

/** Sorted by `rank` by default. The filter matches group, topics and broker groups. */
export interface QueuesPage extends PageBase, Rows<PlacedQueue> {
  /** Number of queues in trouble, on all pages. */
  readonly troubled: number;
}

/** The act that ends a cause. A page offers its button, and the command line prints its command. */
export interface Remedy {
  readonly act: 'resume' | 'limit' | 'fair' | 'retry';
  readonly topic: string;
}
