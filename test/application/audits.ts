/**
 * What the account must say of every job, whatever its feature. No incident of the application permits an exception.
 */
import assert from 'node:assert/strict';
import { ERRORS, type ErrorCode } from '../../src/protocol/errors.ts';
import { type Account, countOf, describeJob, type Job, mostAtOnce, type Run } from './account.ts';

export function assertNone(jobs: readonly Job[], what: string, isWrong: (job: Job) => boolean): void {
  const wrong = jobs.filter(isWrong);
  assert.ok(wrong.length === 0, `${wrong.length} jobs ${what}:\n${wrong.slice(0, 5).map(describeJob).join('\n')}`);
}

export function noJobIsRepeated(jobs: readonly Job[]): void {
  assertNone(jobs, 'ran beside themselves', (job) => mostAtOnce([job]) > 1);
  assertNone(jobs, 'ran again after they had finished', ({ runs }) =>
    runs.slice(0, -1).some(({ outcome }) => outcome === 'finished'),
  );
}

/** Holds only at the end of a run. */
export function eachJobMeetsItsFate(jobs: readonly Job[]): void {
  assertNone(jobs, 'are lost', (job) => job.fate === 'finished' && countOf(job, 'finished') === 0);
  assertNone(jobs, 'finished although they must not', (job) => job.fate !== 'finished' && countOf(job, 'finished') > 0);
  assertNone(jobs, 'ran although they were not stored', ({ fate, runs }) => fate === 'unstored' && runs.length > 0);
}

export function onlyFailuresUseAttempts(jobs: readonly Job[]): void {
  assertNone(jobs, 'have a wrong attempt', ({ runs }) =>
    runs.some(({ attempt }, at) => attempt !== attemptAfter(runs[at - 1])),
  );
}

/** A dead letter that an operator retries gets all its attempts again. */
function attemptAfter(run: Run | undefined): number {
  if (run === undefined || run.outcome === 'dead') return 1;
  return run.outcome === 'failed' ? run.attempt + 1 : run.attempt;
}

/** An outage makes workers report that brokers do not answer. It is no reason for a refusal. */
export function workersAreNotRefused({ errors }: Account): void {
  const refusals = errors.filter(({ code }) => (ERRORS[code as ErrorCode]?.retry ?? 'no') === 'no');
  assert.deepEqual(refusals.slice(0, 5), []);
}
