/**
 * # The health of a job queue
 *
 * A queue is in trouble when jobs that could run do not, or when it finishes fewer jobs than arrive. The age of its oldest job says
 * nothing: a job may wait by intent for its retry, for other jobs, for a limit, or for the end of a pause.
 *
 * Only this file decides that. The leader applies it to each queue (watch.ts), and reports the trouble and how long it has lasted. The
 * alerts, the dashboard and the commands repeat that report.
 */

import type { Trouble } from '../../../protocol/operations/job-health.ts';
import type { Streak } from './attempts.ts';
import type { Reading, Sample } from './reading.ts';

/** Fewer jobs that fail or are postponed say nothing about their queue. */
const MANY_JOBS = 5;
/** An event is current for this long. It is less than an alert waits, so one burst raises none. */
const CURRENT_MS = 120_000;
/** Workers look at a job with an unknown tag at least every 30 s. */
const UNKNOWN_TAG_MS = 45_000;
/** A backlog has stalled when no attempt has ended for this many steps. */
const RECENT_STEPS = 6;
/** A backlog has turned when it has lost this part in that time. */
const TURN = 0.2;
/** A backlog that is gone within this time is a burst. */
const CATCH_UP_MS = 300_000;

/** @param earlier the samples of the last minutes, oldest first @returns null if the queue is healthy */
export function troubleOf(now: Reading, earlier: readonly Sample[]): Trouble | null {
  const { sample, attempts, unfinished } = now;
  if (now.isBackingOff) return unfinished > 0 && sample.finished === earlier[0]?.finished ? 'postponed' : null;
  if (now.heldBy === 'pause') return null;
  if (sample.ready > 0 && now.workers.length + now.inProgress === 0) return 'noWorker';
  if (unfinished > 0 && sample.atMs - attempts.unknownTagMs < UNKNOWN_TAG_MS) return 'unknownTag';
  if (failingWorkerOf(now) !== undefined) return 'failingWorker';
  if (isFailing(now, earlier.at(-RECENT_STEPS) ?? earlier[0] ?? sample)) return 'failing';
  if (now.postponed >= MANY_JOBS && isCurrent(attempts.postponements, sample)) return 'postponed';
  const trouble = backlogTrouble(now, earlier);
  return trouble !== null && 2 * now.blocked > sample.ready ? 'blocked' : trouble;
}

/** A worker that fails every job, while another one finishes its jobs. */
export function failingWorkerOf({ workers, sample }: Reading): string | undefined {
  if (!workers.some(({ acknowledged, failures }) => acknowledged > 0 && failures.length === 0)) return undefined;
  return workers.find(({ failures }) => isCurrent(failures, sample))?.name;
}

const isCurrent = ({ length, lastMs }: Streak, { atMs }: Sample): boolean => length >= MANY_JOBS && atMs - lastMs < CURRENT_MS;

/** All jobs fail, or the retries pile up faster than jobs are finished. */
function isFailing({ sample, attempts: { failures } }: Reading, before: Sample): boolean {
  if (isCurrent(failures, sample) || Math.min(failures.length, sample.retrying) >= MANY_JOBS) return true;
  return sample.retrying - before.retrying >= Math.max(MANY_JOBS, sample.finished - before.finished);
}

function backlogTrouble({ sample: now, hasLanes }: Reading, earlier: readonly Sample[]): 'stalled' | 'behind' | null {
  const backlog = earlier.slice(earlier.findLastIndex(({ ready }) => ready === 0) + 1);
  const [first, last] = [backlog[0], backlog.at(-1)];
  // A busy queue has ready jobs at any moment. They are a backlog only if some have waited for a whole step.
  if (first === undefined || last === undefined || now.ready === 0 || now.moved - last.moved >= last.ready) return null;
  const recent = backlog.at(-RECENT_STEPS) ?? first;
  if (now.moved === recent.moved) return 'stalled';
  const isWorkedOffSince = ({ arrived, ready, atMs }: Sample): boolean => {
    const shrinksPerMs = (ready - now.ready) / (now.atMs - atMs);
    // A bulk may take as long as it needs, unless new jobs wait behind it.
    return hasLanes || now.arrived === arrived ? shrinksPerMs > 0 : shrinksPerMs * CATCH_UP_MS >= now.ready;
  };
  // Trouble ends soon when more workers start, but a lull between two bursts must not end it.
  return isWorkedOffSince(first) || (isWorkedOffSince(recent) && recent.ready - now.ready >= now.ready * TURN) ? null : 'behind';
}
