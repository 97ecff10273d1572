import assert from 'node:assert/strict';
import { checkBullCounts } from '../bullmq.ts';
import { checkCounts } from '../ours.ts';
import type { Row } from '../row.ts';
import { drainRate, firstAttempts, numberOf, rateOf } from '../work.ts';
import { PLAIN_WORKER } from './worker.ts';

const QUIET = { onError: (): void => {} };
/** Only to make dead letters quickly. */
const MANY_HANDLERS = 500;

/** @param delayMs of the retry; default: LedgerMQ's, up to a second */
const failing = (name: string, title: string, every: number, size: number, delayMs?: number): Row => ({
  name,
  title,
  size,
  plain: PLAIN_WORKER,
  async ours(ours, jobs) {
    const queue = await ours.filled(jobs);
    const mustFail = firstAttempts(jobs, every);
    const rate = await drainRate(jobs, (done) =>
      queue.work((job, context) => {
        const at = numberOf(job.text());
        if (!mustFail(at)) return done.add(at);
        if (delayMs !== undefined) context.retryDelayMs = delayMs;
        throw new Error('the service is down');
      }, QUIET),
    );
    await checkCounts(queue);
    return rate;
  },
  async bullmq(bull, jobs) {
    const backoff = delayMs ?? { type: 'exponential', delay: 1_000, jitter: 1 };
    const mustFail = firstAttempts(jobs, every);
    return bull.drain(await bull.filled(jobs, () => ({ attempts: 16, backoff })), jobs, ({ data }) => {
      if (mustFail(numberOf(data))) throw new Error('the service is down');
    });
  },
});

export const FAILURE_ROWS: readonly Row[] = [
  failing('each-fails', 'each job fails once, and waits up to 1 s', 1, 10_000),
  { ...failing('tenth-fails', 'one job in ten fails once, and waits 1 ms', 10, 20_000, 1), bullmqShare: 0.25 },
  {
    name: 'give-back',
    title: 'each job is given back once, for 1 ms',
    size: 3_000,
    plain: PLAIN_WORKER,
    async ours(ours, size) {
      const queue = await ours.filled(size);
      const mustWait = firstAttempts(size);
      const rate = await drainRate(size, (done) =>
        queue.work((job) => {
          const at = numberOf(job.text());
          return mustWait(at) ? job.giveBack(1) : done.add(at);
        }),
      );
      await checkCounts(queue);
      return rate;
    },
    async bullmq(bull, size) {
      const mustWait = firstAttempts(size);
      return bull.drain(await bull.filled(size), size, async (job) => {
        if (!mustWait(numberOf(job.data))) return;
        await job.moveToDelayed(Date.now() + 1, job.token);
        throw new bull.library.DelayedError();
      });
    },
  },
  {
    name: 'retry-all',
    title: '`retryAll()` of dead letters',
    size: 20_000,
    plain: PLAIN_WORKER,
    async ours(ours, size) {
      const queue = await ours.filled(size);
      await drainRate(size, (done) =>
        queue.work(
          (job) => {
            done.add(numberOf(job.text()));
            throw new Error('the service is down');
          },
          { ...QUIET, maxAttempts: 1, concurrency: MANY_HANDLERS },
        ),
      );

      const rate = await rateOf(size, async () =>
        assert.deepEqual(await queue.retryAll(), { retried: size, refused: [] }),
      );
      await checkCounts(queue, { waiting: size });
      return rate;
    },
    async bullmq(bull, size) {
      const queue = await bull.filled(size);
      await drainRate(size, async (done) =>
        bull.work(
          queue,
          ({ data }) => {
            done.add(numberOf(data));
            throw new Error('the service is down');
          },
          MANY_HANDLERS,
        ),
      );

      const rate = await rateOf(size, () => queue.retryJobs());
      await checkBullCounts(queue, { waiting: size });
      return rate;
    },
    bullmqShare: 0.5,
  },
];
