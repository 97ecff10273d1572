import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { checkCounts, drain } from '../ours.ts';
import { type Row, WARM_UP_SIZE } from '../row.ts';
import { bodyOf, drainRate, numberOf, times } from '../work.ts';

const PRIORITIES = 8;

export const PLAIN_WORKER: Row = {
  name: 'worker-plain',
  title: 'a worker takes a backlog',
  size: 100_000,
  ours: async (ours, size) => drain(await ours.filled(size), size),
  bullmq: async (bull, size) => bull.drain(await bull.filled(size), size),
  bullmqShare: 0.05,
};

const withBodies = (name: string, words: string, sizeBytes: number, size: number): Row => ({
  name,
  title: `bodies of ${words}`,
  size,
  ours: async (ours, jobs) => drain(await ours.filled(jobs, (at) => ({ body: bodyOf(at, sizeBytes) })), jobs),
  bullmq: async (bull, jobs) => bull.drain(await bull.filled(jobs, (at) => ({ data: bodyOf(at, sizeBytes) })), jobs),
});

const limited = (concurrency: number, size: number): Row => ({
  name: `limit-${concurrency}`,
  title: `\`limit()\`: ${concurrency} at a time`,
  size,
  plain: PLAIN_WORKER,
  async ours(ours, jobs) {
    const queue = await ours.filled(jobs);
    await queue.limit({ concurrency });
    return drain(queue, jobs);
  },
  async bullmq(bull, jobs) {
    const queue = await bull.filled(jobs);
    await queue.setGlobalConcurrency(concurrency);
    return bull.drain(queue, jobs);
  },
});

/** Under a limit, each round has few jobs. So the rows' own sizes would end before V8 has compiled a round. */
const LIMITED_WARM_UP: Row = { ...limited(20, WARM_UP_SIZE), name: 'warm-limits' };

/** Adds delayed jobs, and waits until the first is due. A slow machine needs a further try with more time. */
async function whenDue<Queue>(add: (dueMs: number) => Promise<Queue>, leadMs = 600): Promise<Queue> {
  const dueMs = Date.now() + leadMs;
  const queue = await add(dueMs);
  if (Date.now() >= dueMs) return whenDue(add, 2 * (Date.now() - dueMs + leadMs));

  await sleep(dueMs - Date.now());
  return queue;
}

const due = (name: string, title: string, spreadMs: number, size: number, bullmqShare: number): Row => ({
  name,
  title,
  size,
  plain: PLAIN_WORKER,
  async ours(ours, jobs) {
    const queue = await whenDue((dueMs) => ours.filled(jobs, (at) => ({ deliverAt: dueMs + (at % spreadMs) })));
    return drain(queue, jobs);
  },
  async bullmq(bull, jobs) {
    const timestamp = Date.now();
    const queue = await whenDue((dueMs) =>
      bull.filled(jobs, (at) => ({ timestamp, delay: dueMs - timestamp + (at % spreadMs) })),
    );
    return bull.drain(queue, jobs);
  },
  bullmqShare,
});

export const WORKER_ROWS: readonly Row[] = [
  PLAIN_WORKER,
  withBodies('worker-20k', '20 KiB', 20 * 1024, 1_500),
  withBodies('worker-1m', '1 MiB', 1024 * 1024, 40),
  { ...limited(20, 3_000), warmUp: LIMITED_WARM_UP },
  { ...limited(1, 400), warmUp: LIMITED_WARM_UP },
  {
    name: 'priorities',
    title: `${PRIORITIES} priorities`,
    size: 60_000,
    plain: PLAIN_WORKER,
    async ours(ours, size) {
      const queue = await ours.filled(size, (at) => ({ priority: at % PRIORITIES }), { priorities: PRIORITIES });
      return drain(queue, size);
    },
    bullmq: async (bull, size) =>
      bull.drain(await bull.filled(size, (at) => ({ priority: 1 + (at % PRIORITIES) })), size),
    bullmqShare: 0.08,
  },
  {
    name: 'results',
    title: '`keepResult`',
    size: 25_000,
    plain: PLAIN_WORKER,
    async ours(ours, size) {
      const queue = await ours.newQueue();
      const added = await queue.addMany(times(size, (at) => ({ body: bodyOf(at), keepResult: true })));
      const rate = await drainRate(size, (done) =>
        queue.work((job) => {
          const at = numberOf(job.text());
          done.add(at);
          return { at };
        }),
      );

      await checkCounts(queue);
      for (const [at, job] of added.entries()) if (at % 1_000 === 0) assert.deepEqual(await queue.result(job), { at });
      return rate;
    },
  },
  {
    name: 'progress',
    title: 'each job stores its progress once',
    size: 4_000,
    plain: PLAIN_WORKER,
    async ours(ours, size) {
      const queue = await ours.filled(size);
      const rate = await drainRate(size, (done) =>
        queue.work(async (job) => {
          await job.setProgress(50);
          done.add(numberOf(job.text()));
        }),
      );
      await checkCounts(queue);
      return rate;
    },
    bullmq: async (bull, size) => bull.drain(await bull.filled(size), size, (job) => job.updateProgress(50)),
  },
  due('due-at-once', 'delayed jobs that are due at once', 1, 40_000, 0.1),
  due('due-spread', 'delayed jobs that are due within 200 ms', 200, 20_000, 0.2),
];
