import { counted } from '../../base/counted.ts';
import { numberOf } from '../../base/exact-json.ts';
import type { JobState, JobWait } from '../../client/results/job-state.ts';
import type { JobProgress } from '../api/jobs.ts';

export const JOB_STATE_TEXTS: { readonly [State in JobState['state']]: string } = {
  delayed: 'delayed',
  waiting: 'waiting',
  inProgress: 'in progress',
  retrying: 'waiting for a retry',
  finished: 'finished',
  deadLetter: 'dead letter',
  expired: 'expired',
  removed: 'removed',
  notRetained: 'no longer retained',
  unknown: 'unknown',
};

/** A stream has only an offset, which does not tell whether a handler has finished a message. */
export const stateText = ({ state, isPassed }: JobState): string =>
  isPassed === true ? 'passed' : JOB_STATE_TEXTS[state];

/** For an id that finds nothing. The broker's answer to a duplicate does not have the id of the stored message. */
export const DUPLICATE_ID_HINT: string =
  'If send() reported a duplicate, its id was never stored: use `ledgermq message status --dedup-key KEY --topic TOPIC`';

const MAX_NOTE_CHARACTERS = 200;

/** The beginning of a result or of progress. */
export function noteText(value: unknown): string {
  const json = JSON.stringify(value);
  return json.length > MAX_NOTE_CHARACTERS ? `${json.slice(0, MAX_NOTE_CHARACTERS).toWellFormed()}…` : json;
}

export function progressOf(value: unknown): JobProgress {
  const fields = (value ?? {}) as Readonly<Record<string, unknown>>;
  const done = numberOf(fields['done']);
  const total = numberOf(fields['total']);
  return done >= 0 && total > 0 ? { done, total } : noteText(value);
}

/** For pages, which list the parts elsewhere. */
export const awaitedText = ({ ended, jobs, remaining }: JobWait): string =>
  `${remaining === undefined ? 'up to ' : ''}${(remaining ?? jobs - ended).toLocaleString('en-US')} of ${counted(jobs, 'part')}`;

export const waitText = ({ ended, jobs, next, remaining = 1 }: JobWait): string =>
  `job ${ended + 1} of ${jobs} (${next.msgId} in ${next.topic})${remaining > 1 ? ` and ${remaining - 1} more` : ''}`;

/** What is known besides the state, for the page and the command line. It has users' text. */
export function jobDetails(
  job: JobState,
  timeText: (ms: number) => string,
  noun: 'message' | 'job' = 'message',
): string {
  const { state, attempts, consumer, dueAtMs, before, reason, letter, progress, result, waitsFor } = job;
  if (job.isPassed === true) return 'its offset is committed: it was handled, filtered out or has expired';
  if (state === 'finished') return result === undefined ? '' : `result ${noteText(result)}`;
  if (state === 'expired') return 'no handler has finished it within its time to live';
  if (state === 'unknown')
    return reason ?? 'its retry or dead letter may have been dropped, or its batch has too many retries to follow';
  const parts = [
    attempts !== undefined &&
      (state === 'inProgress' ? `attempt ${attempts}` : `after ${counted(attempts, 'attempt')}`),
    consumer !== undefined && `at ${consumer}`,
    progress !== undefined && `progress ${noteText(progress)}`,
    waitsFor !== undefined && `waits for ${waitText(waitsFor)}`,
    dueAtMs !== undefined && `${waitsFor === undefined ? 'due' : 'next look'} ${timeText(dueAtMs)}`,
    before !== undefined && (before === 0 ? 'next in its queue' : `${counted(before, noun)} before it`),
    job.heldBy !== undefined && `held up by the undecided transaction ${job.heldBy}`,
    state === 'deadLetter' && letter === undefined && 'since deleted',
    letter !== undefined && letter.replays > 0 && counted(letter.replays, 'replay'),
  ];
  const facts = parts.filter((part) => part !== false).join(', ');
  return reason === undefined ? facts : `${facts}: ${headlineOf(reason)}`;
}

/**
 * An error in one line. That is its first line, unless this only introduces the rest, as in Prisma's and Zod's errors.
 * Then it is all that comes before the stack.
 */
export function headlineOf(error: string): string {
  const [first = ''] = error.split('\n', 1);
  return /(^|[:[{])\s*$/.test(first) ? withoutStack(error) : first.trim();
}

/** All lines of an error before its stack, as one line. The cause of a failed command is in its second line. */
export function withoutStack(error: string): string {
  const [message = ''] = error.split(/\n[ \t]+at /, 1);
  return message.replace(/\s+/g, ' ').trim();
}

/** What people see of a kind of error (`../search/error-kinds.ts`). */
export const kindText = (kind: string): string => kind.split('\n', 1)[0] as string;

export const UNSEARCHED_LETTERS =
  'Not all dead letters were searched for this dedupKey. The field Key of their list finds it.';
