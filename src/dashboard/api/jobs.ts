import type { TagTimes } from '../../client/admin/job-times-types.ts';
import type { JobState, JobWait } from '../../client/results/job-state.ts';
import type { EventRow } from '../../protocol/operations/job-events.ts';
import type { ListedState } from '../../protocol/operations/job-lists.ts';
import type { PageBase, Rows } from './common.ts';
import type { BodyStart } from './messages.ts';

/** The figures for a bar, or else the beginning of the JSON. */
export type JobProgress = { readonly done: number; readonly total: number } | string;

/** Keys, tag, body and error are users' text. */
export interface JobRow {
  readonly msgId: string;
  readonly brokerName: string;
  /** null for a delayed job. For a dead letter, its offset among the dead letters. */
  readonly offset: number | null;
  /** With the deduplication key. */
  readonly keys: readonly string[];
  readonly tag: string | null;
  readonly orderingKey: string | null;
  readonly priority: number | null;
  /** null: the body is damaged. */
  readonly bodyStart: BodyStart | null;
  /** When it entered its queue; or was delivered, stored with a delay, or became a dead letter, or finished. */
  readonly sinceMs: number;
  /** Of a finished job: the time until its last attempt, and the length of that attempt. */
  readonly waitedMs?: number;
  readonly durationMs?: number;
  readonly attempts: number;
  readonly dueMs: number | null;
  /** The worker that has it, or that made its last attempt. */
  readonly worker: string | null;
  readonly reason: string | null;
  readonly progress?: JobProgress;
  /** The beginning of its JSON. */
  readonly result?: string;
  readonly waitsFor?: JobWait;
}

/** The jobs of a consumer group in one topic and state. */
export interface JobsPage extends PageBase {
  readonly topic: string;
  readonly state: ListedState | 'finished';
  /** Without the narrowing; null without a group. */
  readonly counts: Readonly<Record<ListedState, number>> | null;
  /** false: there may be more delayed jobs and dead letters, and with `failed` more of all states. */
  readonly areCountsComplete: boolean;
  /** false: the viewer may not read the topic, and gets no rows. */
  readonly isReadable: boolean;
  readonly rows: readonly JobRow[];
  /** Pass it as `cursor` to go on; null = the end. A search that ends at its limit has it, even without rows. */
  readonly next: string | null;
}

export interface QueueEventRow extends Pick<EventRow, 'type' | 'timeMs'> {
  /** null for a reset. */
  readonly msgId: string | null;
  /** Has users' text. */
  readonly summary: string;
}

/** The latest events of a job queue, newest first. */
export interface EventsPage extends PageBase {
  /** false: the viewer may not read the topic, and gets no rows. */
  readonly isReadable: boolean;
  readonly rows: readonly QueueEventRow[];
}

export interface Frequent {
  readonly text: string;
  readonly count: number;
  /** As `errorKind` or `worker` of a list, it selects exactly the jobs that were counted here. */
  readonly value: string;
}

/** What the retries or dead letters of a group in one topic have in common. */
export interface FailuresPage extends PageBase {
  /** Number of jobs that were read, from the start of their list. */
  readonly searched: number;
  readonly isComplete: boolean;
  /** The most frequent ones first. “…” stands for words that differ from job to job. */
  readonly errors: readonly Frequent[];
  readonly workers: readonly Frequent[];
}

export interface TimesRow extends Omit<TagTimes, 'tag'> {
  /** Users' text; null: the jobs without a tag. */
  readonly tag: string | null;
}

/** How long the last finished jobs of a group in one topic have waited and run. */
export interface TimesPage extends PageBase {
  /** false: the viewer may not read the topic, and gets no rows. */
  readonly isReadable: boolean;
  /** When the earliest of the jobs finished; null if there is none. */
  readonly sinceMs: number | null;
  readonly jobs: number;
  readonly tagCount: number;
  /** The most frequent tags, the one with the most jobs first. */
  readonly rows: readonly TimesRow[];
}

/** A job that another one waits for. */
export interface PartRow extends Pick<JobRow, 'msgId' | 'keys' | 'bodyStart' | 'progress' | 'reason'> {
  /** Its position in `after`, from 1. */
  readonly number: number;
  readonly group: string;
  /** `skipped`: it has ended without a result. `reason` has the cause of that, and of `unknown`. */
  readonly state: JobState['state'] | 'skipped';
}

/** The parts of a job: failed ones first, then those that run or wait, then finished ones. */
export interface PartsPage extends PageBase, Pick<Rows<PartRow>, 'rows' | 'total' | 'page' | 'pages'> {
  /** false: the search for failed parts has not reached its end, so later pages may have some. */
  readonly isComplete: boolean;
}
