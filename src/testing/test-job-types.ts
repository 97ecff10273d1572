import type { JobOutcome } from '../client/results/types.ts';
import type { TypedTopic } from '../client/typed/typed-topic.ts';

/** The job that testJob() gives to a handler. */
export interface TestJob {
  /** As in add(). Default `{}`. */
  readonly body?: unknown;
  /** The name of the job queue, or a result of defineTopic(), whose schemas then apply. Default `test`. */
  readonly topic?: string | TypedTopic;
  /** As in add(). */
  readonly tag?: string;
  /** As in add(). */
  readonly orderingKey?: string;
  /** As in add(). */
  readonly keys?: readonly string[];
  /** As in add(). */
  readonly properties?: Readonly<Record<string, string>>;
  /** Checks and keeps the handler's result; `'state'` ignores it. Default false. */
  readonly keepResult?: boolean | 'state';
  /** The number of this attempt. Default 1. */
  readonly attempt?: number;
  /** The progress that an earlier attempt has stored. */
  readonly lastProgress?: unknown;
  /** What `job.earlier()` returns. */
  readonly earlier?: readonly JobOutcome[];
}

/** How the attempt of testJob() has ended. */
export interface TestedAttempt {
  /** `finished`, `retrying`, `deadLetter`, or `postponed` if the job comes again without having used an attempt. */
  readonly state: 'finished' | 'retrying' | 'deadLetter' | 'postponed';
  /** Of a finished job with `keepResult: true`. */
  readonly result?: unknown;
  /** The last error that the worker has reported, such as the one that the handler threw. */
  readonly error?: unknown;
  /** The text that a broker would store for a retry or a dead letter. */
  readonly reason?: string;
  /** When a retry or a postponed job would come again. */
  readonly delayMs?: number;
  /** After backOff(): whether the `group` or the `key` would wait. */
  readonly backOff?: 'group' | 'key';
  /** The last progress that this attempt has stored. */
  readonly progress?: unknown;
  /** The lines of `job.log()`, if there are any. */
  readonly lines?: readonly string[];
}
