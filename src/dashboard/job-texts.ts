import type { JobState } from '../protocol/operations/jobs.ts';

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

const counted = (count: number, noun: string): string => `${count.toLocaleString('en-US')} ${noun}${count === 1 ? '' : 's'}`;

/** What is known besides the state, for the page and the command line. It has users' text. */
export function jobDetails(job: JobState, timeText: (ms: number) => string): string {
  const { state, attempts, consumer, dueAtMs, before, reason, letter } = job;
  if (state === 'finished') return 'acknowledged, filtered or skipped';
  if (state === 'unknown') return 'its retry or dead letter may have been dropped, or its batch has too many retries to follow';
  const parts = [
    attempts !== undefined && (state === 'inProgress' ? `attempt ${attempts}` : `after ${counted(attempts, 'attempt')}`),
    consumer !== undefined && `at ${consumer}`,
    dueAtMs !== undefined && `due ${timeText(dueAtMs)}`,
    before !== undefined && (before === 0 ? 'next in its queue' : `${counted(before, 'message')} before it`),
    letter !== undefined && letter.replays > 0 && counted(letter.replays, 'replay'),
  ];
  const facts = parts.filter((part) => part !== false).join(', ');
  return reason === undefined ? facts : `${facts}: ${reason.split('\n', 1)[0]}`;
}
