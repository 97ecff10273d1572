import assert from 'node:assert/strict';
import { NonRetryableError } from '../../../src/index.ts';
import { describeJob, type Job } from '../account.ts';
import type { Feature } from '../feature.ts';
import type { Stage } from '../stage.ts';
import { DAY_MS, DAYS } from '../times.ts';

const PAYOUTS = 5;
/** The payout before which a job rests. */
const RESTS_AT = 3;

interface Payouts {
  readonly rest: 'deadLetter' | 'postponed' | 'retry';
  readonly restMs: number;
}

const OUTCOMES = { deadLetter: 'dead', postponed: 'returned', retry: 'failed' } as const;

/** @returns what the operator does after the rest */
async function beginPayouts(stage: Stage<Payouts>, restMs: number): Promise<() => Promise<void>> {
  const jobs: Job[] = [];
  for (const [rest, outcome] of Object.entries(OUTCOMES)) {
    const job = await stage.add({ rest: rest as Payouts['rest'], restMs });
    await stage.untilRun(outcome, job);
    jobs.push(job);
  }

  return async () => {
    const dead = jobs[0] as Job;
    assert.equal((await stage.untilState(dead, 'deadLetter')).progress, RESTS_AT, describeJob(dead));
    await stage.operate((queue) => queue.retry(dead.msgId as string));
    await stage.untilRun('finished', ...jobs);
    for (const job of jobs) assert.ok(!stage.application.setup.flags.has(`${job.id}.twice`), describeJob(job));
  };
}

export const progress: Feature<Payouts> = {
  name: 'payouts',
  promise: 'a job continues from its progress after a retry, a postponement or a dead letter, also after weeks',
  queues: ['mails', 'hooks'],
  round: (stage) => beginPayouts(stage, 1_500).then((finish) => finish()),
  beforeDays: (stage) => beginPayouts(stage, (DAYS - 0.5) * DAY_MS),
  async handle(job, { context, flags, noteReturn }) {
    const { id, rest, restMs } = job.data;
    for (let payout = (await job.lastProgress<number>()) ?? 0; payout < PAYOUTS; payout++) {
      if (payout === RESTS_AT && !flags.has(`${id}.rested`)) {
        flags.add(`${id}.rested`);
        if (rest === 'deadLetter') throw new NonRetryableError('the bank has refused');
        if (rest === 'retry') {
          context.retryDelayMs = restMs;
          throw new Error('the bank is closed');
        }
        noteReturn();
        return job.giveBack(restMs);
      }

      flags.add(flags.has(`${id}.${payout}`) ? `${id}.twice` : `${id}.${payout}`);
      await job.setProgress(payout + 1);
    }
  },
};
