import type { ListedState } from '../../../protocol/operations/job-lists.ts';
import type { Candidates } from './candidates.ts';
import { deadJobs } from './dead.ts';
import { delayedJobs } from './delayed.ts';
import { finishedJobs } from './finished.ts';
import { poppedJobs } from './popped.ts';
import { waitingJobs } from './waiting.ts';

/** The function that finds the candidates of each list (`candidates.ts`). Lists and removals both walk them. */
export const CANDIDATES: Readonly<Record<ListedState | 'finished', Candidates>> = {
  waiting: waitingJobs,
  inProgress: poppedJobs('inProgress'),
  retrying: poppedJobs('retrying'),
  delayed: delayedJobs,
  deadLetter: deadJobs,
  finished: finishedJobs,
};
