import { messageOffset } from '../offset-fields.ts';
import { bool, list, map, oneOf, optional, text, u16, u32, u53, type Value } from '../schema.ts';
import { name, operation } from './operation.ts';

/**
 * What can be wrong with a job queue or a stream, the most urgent first. src/broker/jobs/health/rule.ts defines them.
 */
export const TROUBLES = [
  'noWorker',
  'failing',
  'stalled',
  'postponed',
  'paused',
  'expiring',
  'skipping',
  'unknownTag',
  'failingWorker',
  'blocked',
  'partlyFailing',
  'behind',
  'sealed',
  'limited',
] as const;
export type Trouble = (typeof TROUBLES)[number];

const STAND_INS: Readonly<Partial<Record<Trouble, Trouble>>> = {
  expiring: 'behind',
  skipping: 'stalled',
  partlyFailing: 'failing',
  sealed: 'limited',
};

/** The nearest trouble for `kind` in an answer. Clients refuse unknown values there, but not in `exactKind`. */
export const basicKindOf = (kind: Trouble): Trouble => STAND_INS[kind] ?? kind;

/**
 * A stream commits failed and expired messages, so it can have these troubles without lag. The others show in its
 * oldest message.
 */
export const TROUBLES_WITHOUT_LAG: ReadonlySet<Trouble> = new Set(['failing', 'partlyFailing', 'expiring', 'skipping']);

/** A leader reads each job queue and stream at this interval, and remembers this many steps. */
export const HEALTH_STEP_MS = 10_000;
export const HEALTH_STEPS = 30;
/**
 * Of job queues, and again of streams. A leader needs about 4 KB for each. Further ones are judged by their oldest
 * message.
 */
export const MAX_WATCHED = 10_000;

/** The job with which most workers have died in a row. `jobs` counts all with which three or more have. */
const crashes = map({ queueId: u16, offset: messageOffset, deaths: u32, jobs: u32 });
export type Crashes = Value<typeof crashes>;

const queueHealth = map({
  group: name,
  topic: name,
  isStream: optional(bool),
  waiting: u53,
  /** The part of `waiting` that waits for other jobs. */
  dependent: u53,
  inProgress: u53,
  retrying: u53,
  /** Missing: not asked for, or too many to count. */
  delayed: optional(u53),
  /** Of all topics of the group. */
  deadLetters: u53,
  /** Some of them are from the last minutes. */
  hasNewDeadLetters: optional(bool),
  /** Running jobs have just reported their progress. */
  isProgressing: optional(bool),
  crashes: optional(crashes),
  workers: u32,
  /** The control that holds jobs back. */
  heldBy: optional(oneOf('pause', 'limit', 'keyLimit')),
  /** false: the leader has not read the queue yet, or watches too many. */
  isJudged: bool,
  /**
   * Without `isJudged`, what an earlier leader has found. `exactKind` (expiring, skipping, sealed or partlyFailing)
   * replaces `kind` for a client that knows it. `worker`: with failingWorker, if the user may inspect the group.
   */
  trouble: optional(map({ kind: oneOf(...TROUBLES), exactKind: optional(text), forMs: u53, worker: optional(text) })),
  /** Finished jobs and failed attempts in each step of HEALTH_STEP_MS ms, oldest first. An expired job is neither. */
  finished: list(u53, HEALTH_STEPS),
  failed: list(u53, HEALTH_STEPS),
});
export type QueueHealth = Value<typeof queueHealth>;

/** The job queues that the user sees, with the leader's judgement of each. */
export const jobQueueHealth = operation(225, {
  needs: 'login',
  answeredBy: 'currentLeader',
  isList: true,
  /**
   * `from`: '', then `next` of each response. `group`: only this one. To count delayed jobs, the leader reads the log.
   */
  request: map({ from: name, group: optional(name), countsDelayed: bool, withStreams: optional(bool) }),
  response: map({ queues: list(queueHealth), next: optional(name) }),
});
