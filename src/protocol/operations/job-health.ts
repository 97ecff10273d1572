import { bool, list, map, oneOf, optional, text, u32, u53, type Value } from '../schema.ts';
import { name, operation } from './operation.ts';

/** What can be wrong with a job queue, the most urgent first. src/broker/jobs/health/rule.ts defines them. */
export const TROUBLES = [
  'noWorker',
  'failing',
  'stalled',
  'postponed',
  'paused',
  'unknownTag',
  'failingWorker',
  'blocked',
  'behind',
  'limited',
] as const;
export type Trouble = (typeof TROUBLES)[number];

/** A leader reads each job queue at this interval, and remembers this many steps. */
export const HEALTH_STEP_MS = 10_000;
export const HEALTH_STEPS = 30;
/** A leader needs about 3 KB for each. Further job queues are judged like streams. */
export const MAX_WATCHED = 10_000;

const queueHealth = map({
  group: name,
  topic: name,
  waiting: u53,
  /** The part of `waiting` that waits for other jobs. */
  dependent: u53,
  inProgress: u53,
  retrying: u53,
  /** Missing: not asked for, or too many to count. */
  delayed: optional(u53),
  /** Of all topics of the group. */
  deadLetters: u53,
  workers: u32,
  /** The control that holds jobs back. */
  heldBy: optional(oneOf('pause', 'limit', 'keyLimit')),
  /** false: the leader has not read the queue yet, or watches too many. */
  isJudged: bool,
  /** Without `isJudged`, what an earlier leader has found. `worker`: with failingWorker, if the user may inspect the group. */
  trouble: optional(map({ kind: oneOf(...TROUBLES), forMs: u53, worker: optional(text) })),
  /** Acknowledged jobs and failed attempts in each step, oldest first. */
  finished: list(u53, HEALTH_STEPS),
  failed: list(u53, HEALTH_STEPS),
});
export type QueueHealth = Value<typeof queueHealth>;

/** The job queues that the user sees, with the leader's judgement of each. */
export const jobQueueHealth = operation(225, {
  needs: 'login',
  answeredBy: 'currentLeader',
  isList: true,
  /** `from`: '', then `next` of each response. `group`: only this one. To count delayed jobs, the leader reads the log. */
  request: map({ from: name, group: optional(name), countsDelayed: bool }),
  response: map({ queues: list(queueHealth), next: optional(name) }),
});
