import { shareBetweenCopies } from '../../base/shared-class.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { JobOutcome } from './types.ts';

export const FAILED_ENDS = {
  deadLetter: 'is a dead letter',
  skipped: 'was skipped',
  unknown: 'has an unknown outcome',
} as const;

/** result() throws it for a job that has ended without a result. Its code is JOB_FAILED. */
export class JobFailedError extends LedgerError {
  static {
    shareBetweenCopies(JobFailedError, 'JobFailedError');
  }

  /** Empty if no job was found for a `dedupKey`. */
  readonly msgId: string;
  /** As in outcome(). With `unknown`, the job may have finished long ago. */
  readonly state: 'deadLetter' | 'skipped' | 'unknown';
  /** For a dead letter, the error of its last attempt. */
  readonly reason: string;

  constructor(topic: string, { msgId, state, reason }: Exclude<JobOutcome, { state: 'finished' }>) {
    super('JOB_FAILED', `${msgId === '' ? 'a job' : `job ${msgId}`} of ${topic} ${FAILED_ENDS[state]}: ${reason}`);
    this.msgId = msgId;
    this.state = state;
    this.reason = reason;
  }
}
