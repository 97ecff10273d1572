/** What must hold for every job, whatever its feature. */
import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import { POP_CONSUMER_DEFAULTS } from '../../../src/index.ts';
import { ERRORS, type ErrorCode } from '../../../src/protocol/errors.ts';
import { type Account, countOf, describeJob, type Fate, type Job, mostAtOnce } from './account.ts';
import type { Stage } from './stage.ts';

/** Each lookup reads the log, so only some jobs of a bulk are looked up. */
const LOOKUPS_OF_A_FEATURE = 25;

/** Brokers may forget a removal or an expiry once the group has passed the job. */
const STATES: Record<Exclude<Fate, 'unstored'>, readonly string[]> = {
  finished: ['finished'],
  removed: ['removed', 'finished'],
  expired: ['expired', 'finished'],
};

export function assertNone(jobs: readonly Job[], what: string): void {
  assert.ok(jobs.length === 0, `${jobs.length} jobs ${what}:\n${jobs.slice(0, 5).map(describeJob).join('\n')}`);
}

export function eachJobEndsOnce(jobs: readonly Job[]): void {
  const check = (what: string, isWrong: (job: Job) => boolean): void => assertNone(jobs.filter(isWrong), what);
  check('are lost', (job) => job.fate === 'finished' && countOf(job, 'finished') === 0);
  check('ran beside themselves', (job) => mostAtOnce([job]) > 1);
  check('ran again after they had finished', ({ runs }) => runs.slice(0, -1).some(({ outcome }) => outcome === 'finished'));
  check('finished although they must not', (job) => job.fate !== 'finished' && countOf(job, 'finished') > 0);
  check('ran although they were not stored', ({ fate, runs }) => fate === 'unstored' && runs.length > 0);
}

/**
 * Only a failure uses an attempt. The exception is a delivery that never reached its worker: the job then comes again after its
 * reservation, so the account shows a long wait.
 */
export function onlyFailuresUseAttempts(jobs: readonly Job[]): void {
  const skipsAttempt = ({ runs, addedMs }: Job): boolean =>
    runs.some(({ attempt, beganMs }, at) => {
      const before = runs[at - 1] ?? { attempt: 1, outcome: null, beganMs: addedMs };
      const hasWaited = beganMs - before.beganMs > POP_CONSUMER_DEFAULTS.invisibleMs / 2;
      return attempt > before.attempt + (before.outcome === 'failed' ? 1 : 0) && !hasWaited;
    });
  assertNone(jobs.filter(skipsAttempt), 'lost an attempt without a failure');
}

/** The web server's view of the queue agrees with the account. */
export async function clusterAgrees(stage: Stage, jobs: readonly Job[]): Promise<void> {
  const empty = { waiting: 0, inProgress: 0, retrying: 0, delayed: 0, deadLetter: 0, isComplete: true, failed: [] };
  let counts: object = {};
  await stage.until(
    () => `an empty queue: ${JSON.stringify(counts)}`,
    async () => {
      counts = await stage.operate(() => stage.web.counts());
      return isDeepStrictEqual(counts, empty);
    },
    500,
  );
  const stored = jobs.filter(({ msgId, fate }) => msgId !== undefined && fate !== 'unstored');
  for (const alike of Map.groupBy(stored, ({ tag, fate }) => `${tag} ${fate}`).values()) {
    const lookups = stage.random
      .shuffle(alike)
      .slice(0, LOOKUPS_OF_A_FEATURE)
      .map(async (job) => {
        const state = (await stage.operate(() => stage.web.state(job.msgId as string)))?.state ?? 'not found';
        assert.ok(STATES[job.fate as keyof typeof STATES].includes(state), `the cluster says ${state} of ${describeJob(job)}`);
      });
    await Promise.all(lookups);
  }
}

/** An outage makes workers report that brokers do not answer. It is no reason for a refusal, unless it has outlasted a reservation. */
export function workersAreNotRefused({ errors, longOutages }: Account): void {
  const followsLongOutage = (atMs: number): boolean =>
    longOutages.some(({ beganMs, endedMs }) => atMs > beganMs && atMs < endedMs + POP_CONSUMER_DEFAULTS.invisibleMs);
  const refusals = errors
    .filter(({ code }) => (ERRORS[code as ErrorCode]?.retry ?? 'no') === 'no')
    .filter(({ code, atMs }) => code !== 'RECEIPT_EXPIRED' || !followsLongOutage(atMs));
  assert.deepEqual(refusals.slice(0, 5), []);
}
