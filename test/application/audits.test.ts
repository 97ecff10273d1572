import { describe, expect, test } from 'vitest';
import { Account, type Job } from './account.ts';
import { eachJobMeetsItsFate, noJobIsRepeated, onlyFailuresUseAttempts } from './audits.ts';
import { fencingLosesNoWrite } from './fencing.ts';
import type { Entry, Outcome } from './journal.ts';
import { keysKeepTheirOrder, onlyUncommittedAreRepeated } from './streams/audits.ts';

/**
 * @param texts the runs of each job, like `1 failed 0 5; 2 finished 9 12`: attempt, outcome, begin and end in ms, and
 * perhaps a token. All jobs have one key
 */
function jobsOf(...texts: string[]): Job[] {
  const entries = texts.flatMap((id) =>
    id.split('; ').flatMap((run): Entry[] => {
      const [attempt, outcome, beganMs, endedMs, token] = run.split(' ');
      const delivery = { id, queue: 'q', tag: '', brokerName: 'a', attempt: Number(attempt), token: Number(token) };
      return [
        { event: 'began', worker: 'w', run, ...delivery, atMs: Number(beganMs) },
        { event: 'ended', worker: 'w', run, outcome: outcome as Outcome, atMs: Number(endedMs) },
      ];
    }),
  );
  const account = new Account({ newEntries: () => entries.sort((a, b) => a.atMs - b.atMs) });
  const jobs = texts.map((id) => account.open({ id, queue: 'q', tag: '', key: 'k', addedMs: 0 }));
  account.update();
  return jobs;
}

describe('the audits of jobs', () => {
  function audit(jobs: Job[]) {
    for (const check of [noJobIsRepeated, onlyFailuresUseAttempts, eachJobMeetsItsFate]) check(jobs);
  }

  test('accept a return, a retry and a dead letter that is retried', () => {
    expect(() => audit(jobsOf('1 returned 0 1; 1 failed 1 2; 2 dead 3 4; 1 finished 5 6'))).not.toThrow();
  });

  test.for([
    ['2 finished 70000 70001', 'wrong attempt'],
    ['1 returned 0 1; 2 finished 70000 70001', 'wrong attempt'],
    ['1 failed 0 1; 1 finished 2 3', 'wrong attempt'],
    ['1 finished 0 1; 2 finished 70000 70001', 'ran again'],
    ['1 failed 0 5; 2 finished 4 6', 'beside themselves'],
    ['1 failed 0 1', 'lost'],
  ] as const)('refuse %s: %s', ([runs, fault]) => expect(() => audit(jobsOf(runs))).toThrow(fault));

  test('refuse a removed job that has finished', () => {
    expect(() => audit(jobsOf('1 finished 0 1').map((job) => ({ ...job, fate: 'removed' })))).toThrow('must not');
  });
});

describe('the audits of streams', () => {
  const repeat = (run: string, isConcerned = true) =>
    onlyUncommittedAreRepeated(jobsOf(`${run}; 1 finished 9000 9001`), [
      { beganMs: 1_000, endedMs: 5_000, concerns: () => isConcerned },
    ]);

  test('accept a repetition only if a rewind has met its commit', () => {
    expect(() => repeat('1 finished 899 900')).not.toThrow();
    expect(() => repeat('1 failed 899 900; 1 finished 6000 6001')).not.toThrow();
    expect(() => repeat('1 failed 699 700; 1 finished 6000 6001')).toThrow('repeated');
    expect(() => repeat('1 finished 899 900', false)).toThrow('repeated');
    expect(() => repeat('1 finished 699 700')).toThrow('repeated');
    expect(() => repeat('1 finished 5001 5002')).toThrow('repeated');
  });

  test('refuse an event that begins before the previous one of its key has finished', () => {
    expect(() => keysKeepTheirOrder(jobsOf('1 finished 0 2', '1 finished 3 4'))).not.toThrow();
    expect(() => keysKeepTheirOrder(jobsOf('1 finished 0 2', '1 finished 1 4'))).toThrow('overtook');
    expect(() => keysKeepTheirOrder(jobsOf('1 finished 0 2; 1 finished 5 6', '1 finished 3 4'))).toThrow('overtook');
    expect(() => keysKeepTheirOrder(jobsOf('1 failed 0 2; 2 finished 5 6', '1 finished 3 4'))).toThrow('overtook');
  });
});

test('fencing may refuse a stale run, but not all runs of a job', () => {
  const audit = (...texts: string[]) => fencingLosesNoWrite(jobsOf(...texts));
  expect(() => audit('1 finished 0 9 1; 1 finished 2 3 2', '1 finished 4 5 2')).not.toThrow();
  expect(() => audit('1 finished 0 9000 2', '1 finished 9001 9002 1')).toThrow('refused');
});
