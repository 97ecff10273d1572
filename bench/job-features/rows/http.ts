import assert from 'node:assert/strict';
import { needWrk, postFor } from '../../wrk.ts';
import { checkBullCounts } from '../bullmq.ts';
import { call, urlOf } from '../http.ts';
import { checkCounts } from '../ours.ts';
import { type Row, WARM_UP_SIZE } from '../row.ts';
import { bodyOf, drainRate, numberOf, rateOf, rateOfLoops, Tally, times } from '../work.ts';
import { PLAIN_ADD } from './add.ts';
import { PLAIN_WORKER } from './worker.ts';

const SENDERS = 64;
/** wrk runs for whole seconds, and not for a number of requests. */
const JOBS_FOR_A_SECOND = 10_000;
const BULK_JOBS = 1_000;
const BULK_SENDERS = 4;

interface Taken {
  readonly jobs: readonly { readonly receipt: string; readonly body: string }[];
}

/** Works as the guide's workers do, one job at a time, until no job waits. */
async function work(url: string, done: Tally): Promise<void> {
  const take = async (path: string): Promise<Taken['jobs'][number] | undefined> =>
    (JSON.parse(await call('POST', `${url}/${path}`, '', { Prefer: 'wait=0' })) as Taken).jobs[0];

  for (let job = await take('take'); job !== undefined;) {
    done.add(numberOf(job.body));
    job = (await take(`attempts/${job.receipt}/finish?take=1`)) ?? (await take('take'));
  }
}

const workers = (count: number): Row => ({
  name: `http-workers-${count}`,
  title: `${count} workers over HTTP; at BullMQ, Node workers with one handler`,
  size: 3_000,
  plain: PLAIN_WORKER,
  async ours(ours, size) {
    const queue = await ours.filled(size);
    const url = await urlOf(ours, queue);
    const done = new Tally(size);
    const rate = await rateOf(size, () => Promise.all(times(count, () => work(url, done))));

    done.check();
    await checkCounts(queue);
    return rate;
  },
  async bullmq(bull, size) {
    // The workers connect before the clock starts, as those over HTTP have done in the warm-up.
    const queue = await bull.filled(size);
    await queue.pause();
    let tally: Tally;
    const all = times(count, () => bull.work(queue, ({ data }) => tally.add(numberOf(data)), 1));
    await Promise.all(all.map((worker) => worker.waitUntilReady()));

    const rate = await drainRate(size, async (done) => {
      tally = done;
      await queue.resume();
      return { close: async () => {} };
    });
    await Promise.all(all.map((worker) => worker.close()));
    await checkBullCounts(queue);
    return rate;
  },
});

const NODE_SENDERS: Row = {
  name: 'node-senders',
  title: `${SENDERS} senders in Node wait for each answer`,
  size: 30_000,
  async ours(ours, size) {
    const queue = await ours.newQueue();
    const rate = await rateOfLoops(SENDERS, size, (at) => queue.add(bodyOf(at)));
    await checkCounts(queue, { waiting: size });
    return rate;
  },
};

const HTTP_SENDERS: Row = {
  name: 'http-senders',
  title: `${SENDERS} senders over HTTP wait for each answer; plain: in Node`,
  size: 2 * JOBS_FOR_A_SECOND,
  plain: NODE_SENDERS,
  async ours(ours, size) {
    needWrk();
    const queue = await ours.newQueue();
    const url = `${await urlOf(ours, queue)}/jobs`;
    const { requests, seconds } = await postFor(url, bodyOf(0), SENDERS, Math.ceil(size / JOBS_FOR_A_SECOND));

    // wrk does not wait for its last requests.
    const { waiting } = await queue.counts();
    assert(waiting >= requests && waiting <= requests + SENDERS, `${requests} requests have added ${waiting} jobs`);
    return requests / seconds;
  },
};

const WARM_WORKERS: Row = { ...workers(64), size: WARM_UP_SIZE };

export const HTTP_ROWS: readonly Row[] = [
  { ...HTTP_SENDERS, warmUp: { ...HTTP_SENDERS, size: WARM_UP_SIZE } },
  {
    name: 'http-bulks',
    title: `${BULK_SENDERS} senders post bulks of ${BULK_JOBS.toLocaleString('en')}`,
    size: 40_000,
    plain: PLAIN_ADD,
    async ours(ours, size) {
      const queue = await ours.newQueue();
      const url = `${await urlOf(ours, queue)}/bulk`;
      const bulk = JSON.stringify({ jobs: times(BULK_JOBS, (at) => ({ body: bodyOf(at) })) });
      const bulks = Math.ceil(size / BULK_JOBS);
      const rate = await rateOfLoops(BULK_SENDERS, bulks, () =>
        call('POST', url, bulk, { 'Content-Type': 'application/json' }),
      );
      await checkCounts(queue, { waiting: bulks * BULK_JOBS });
      return rate * BULK_JOBS;
    },
  },
  { ...workers(16), warmUp: WARM_WORKERS },
  { ...workers(64), warmUp: WARM_WORKERS },
];
