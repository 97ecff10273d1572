import { expect, test } from 'vitest';
import { StateLimits } from '../../../src/broker/limits.ts';
import type { WorkOptions } from '../../../src/client/jobs/job-options.ts';
import type { JobQueue } from '../../../src/client/jobs/job-queue.ts';
import type { AddedJob } from '../../../src/client/results/types.ts';
import { Prng } from '../../sim/prng.ts';
import { type Cluster, hostOf, simulate } from './cluster.ts';
import { inLab } from './moves/lab.ts';

const range = (length: number): number[] => Array.from({ length }, (_, i) => i);

async function created(cluster: Cluster, options = {}): Promise<JobQueue> {
  const jobs = cluster.client().jobs('documents');
  await jobs.create(options);
  return jobs;
}

const fill = (jobs: JobQueue, count: number, keys = 0): Promise<AddedJob[]> =>
  jobs.addMany(range(count).map((n) => ({ body: `${n}`, ...(keys > 0 && { orderingKey: `k${n % keys}` }) })));

/** The first jobs are slow, so that the worker fetches none ahead. @returns the bodies in the order of their starts */
async function drain(cluster: Cluster, jobs: JobQueue, options: WorkOptions = {}): Promise<string[]> {
  const ran: string[] = [];
  const worker = await jobs.work(
    async (job, { attempt }) => {
      if (ran.push(attempt === 1 ? job.text() : `attempt ${attempt}`) < 20) await cluster.sleep(150);
    },
    { concurrency: 1, ...options },
  );
  await jobs.idle({ timeoutMs: 120_000 });
  await worker.close();
  return ran;
}

test.for(['plain', 'fair', 'priorities'])('a waiting job and a new one go first: %s', (kind) =>
  simulate(1, ['a'], async (cluster) => {
    const jobs = await created(cluster, kind === 'priorities' ? { priorities: 3 } : { queues: 1 });
    if (kind === 'fair') await jobs.fair();
    const added = await fill(jobs, 100, kind === 'fair' ? 10 : 0);
    await jobs.add('high', kind === 'priorities' ? { priority: 2 } : {});
    const late = added[80] as AddedJob;

    expect([await jobs.runNow(late), await jobs.runNow(late)]).toEqual([true, true]);
    expect(await jobs.add('new', { runNow: true })).not.toHaveProperty('runNowError');
    expect(await jobs.counts()).toMatchObject({ waiting: 102, retrying: 0 });

    const ran = await drain(cluster, jobs);
    expect(ran.slice(0, 2).sort()).toEqual(['80', 'new']);
    expect(ran.toSorted()).toEqual([...range(100).map(String), 'high', 'new'].sort());
    expect(await jobs.runNow(late)).toBe(false);
    expect((await jobs.history(late))?.events.filter(({ type }) => type === 'hastened')).toHaveLength(1);
  }),
);

test.for([false, true])('the earlier jobs of its key go first, also behind thousands of others; fair: %s', (isFair) =>
  simulate(2, ['a'], async (cluster) => {
    const jobs = await created(cluster, { queues: 1 });
    if (isFair) await jobs.fair();
    await fill(jobs, 4_500, 300);
    const own = await jobs.addMany(range(4).map((n) => ({ body: `own${n}`, orderingKey: 'own' })));
    await jobs.runNow(own[2] as AddedJob);

    const ran = await drain(cluster, jobs, { ordered: 'key', concurrency: 2 });
    expect(ran.filter((body) => body.startsWith('own'))).toEqual(['own0', 'own1', 'own2', 'own3']);
    expect(ran.indexOf('own2')).toBeLessThan(10);
    expect(ran).toHaveLength(4_504);
  }),
);

test('first in, first out holds, even if its first worker comes later, and refuses a new job unstored', () =>
  simulate(3, ['a'], async (cluster) => {
    const jobs = await created(cluster, { queues: 1 });
    const added = await fill(jobs, 9);
    for (const n of [6, 3]) await jobs.runNow(added[n] as AddedJob);
    expect(await drain(cluster, jobs, { ordered: true })).toEqual(range(9).map(String));

    const conflict = { code: 'GROUP_MODE_CONFLICT', message: expect.stringContaining('first in, first out') };
    const [refused, plain] = [jobs.add('urgent', { runNow: true }), jobs.add('plain', { runNow: false })];
    await expect(refused).rejects.toMatchObject(conflict);
    await expect(jobs.runNow(await plain)).rejects.toMatchObject(conflict);
    await expect(jobs.add('late', { runNow: true, delayMs: 5 })).rejects.toMatchObject({ code: 'BAD_REQUEST' });
    expect(await jobs.counts()).toMatchObject({ waiting: 1, delayed: 0 });
  }));

test('jobs are stored in the order of their calls, although an urgent one asks first', () =>
  simulate(4, ['a'], async (cluster) => {
    const jobs = await created(cluster);
    const orderingKey = 'acme';
    const [first, [second], third] = await Promise.all([
      jobs.add('first', { orderingKey, runNow: true }),
      jobs.addMany([{ body: 'second', orderingKey, runNow: true }]),
      jobs.add('third', { orderingKey }),
    ]);
    expect([first.offset, second?.offset, third.offset]).toEqual([0, 1, 2]);
  }));

test.for([false, true])('an urgent job that has expired or is filtered out does not run; fair: %s', (isFair) =>
  simulate(9, ['a'], async (cluster) => {
    await created(cluster, { queues: 1 });
    const jobs = cluster.client().jobs('documents', { group: 'picky', consumeFromWhere: 'first' });
    await jobs.register();
    if (isFair) await jobs.fair();
    await jobs.addMany(range(6).map((n) => ({ body: `${n}`, tag: n % 2 === 0 ? 'wanted' : 'other' })));
    const unwanted = [
      await jobs.add('expired', { tag: 'wanted', ttlMs: 1_000, runNow: true }),
      await jobs.add('filtered', { tag: 'other', runNow: true }),
    ];
    await jobs.add('urgent', { tag: 'wanted', runNow: true });
    await cluster.sleep(2_000);

    expect(await drain(cluster, jobs, { filter: 'wanted' })).toEqual(['urgent', '0', '2', '4']);
    for (const job of unwanted) expect(await jobs.state(job)).not.toMatchObject({ state: 'finished' });
  }),
);

test('the number of urgent jobs is bounded', async ({ onTestFinished }) => {
  const { maxUrgentJobs } = StateLimits;
  Object.assign(StateLimits, { maxUrgentJobs: 2 });
  onTestFinished(() => void Object.assign(StateLimits, { maxUrgentJobs }));

  await simulate(5, ['a'], async (cluster) => {
    const jobs = await created(cluster);
    // All three pass the check before any is urgent.
    const added = await Promise.all(range(3).map(() => jobs.add('x', { runNow: true })));
    const late = added.filter(({ runNowError }) => runNowError?.code === 'TOO_MANY');
    expect(late).toHaveLength(1);

    await expect(jobs.add('x', { runNow: true })).rejects.toMatchObject({ code: 'TOO_MANY' });
    await expect(jobs.runNow(late[0] as AddedJob)).rejects.toMatchObject({ code: 'TOO_MANY' });
    expect(await jobs.counts()).toMatchObject({ waiting: 3 });
  });
});

test('postponed jobs start also beyond the limit on urgent ones', async ({ onTestFinished }) => {
  const { maxUrgentJobs } = StateLimits;
  Object.assign(StateLimits, { maxUrgentJobs: 2 });
  onTestFinished(() => void Object.assign(StateLimits, { maxUrgentJobs }));

  await simulate(8, ['a'], async (cluster) => {
    const jobs = await created(cluster);
    const added = await fill(jobs, 5);
    const worker = await jobs.work((job) => job.giveBack(3_600_000));
    await cluster.sleep(1_000);
    await worker.close();

    expect(await Promise.all(added.map((job) => jobs.runNow(job)))).toEqual(added.map(() => true));
    expect(await drain(cluster, jobs)).toHaveLength(5);
  });
});

test('a job stays urgent through changes of leader, also behind thousands of removed jobs', () =>
  simulate(
    6,
    ['a'],
    async (cluster) => {
      const jobs = await created(cluster, { queues: 1 });
      await jobs.addMany(range(4_200).map(() => ({ body: 'x', tag: 'junk' })));
      await jobs.removeAll({ tag: 'junk' });
      const added = await fill(jobs, 30);
      for (const n of [25, 15, 5]) await jobs.runNow(added[n] as AddedJob);
      await jobs.remove(added[15] as AddedJob);

      for (const host of [1, 2, 3].map((id) => hostOf('a', id))) {
        cluster.kill(host);
        await cluster.sleep(3_000);
        cluster.start(host);
        await cluster.sleep(3_000);
      }
      const ran = await drain(cluster, jobs);
      expect([ran.slice(0, 3), ran.length]).toEqual([['25', '5', '0'], 29]);
    },
    {},
    [1, 2, 3],
  ));

test('in a queue that is spread over broker groups, urgent jobs overtake while workers run', () =>
  simulate(7, ['a', 'b', 'c'], async (cluster) => {
    const client = cluster.client();
    await client.admin().createTopic('documents', {}, ['a', 'b', 'c']);
    const jobs = client.jobs('documents');
    await fill(jobs, 300, 50);
    const ran: string[] = [];
    await jobs.work(
      async (job) => {
        ran.push(job.text());
        await cluster.sleep(200);
      },
      { concurrency: 6 },
    );
    await cluster.sleep(1_000);

    const urgent = await jobs.addMany(range(9).map((n) => ({ body: 'urgent', orderingKey: `k${n}`, runNow: true })));
    expect(new Set(urgent.map(({ brokerName }) => brokerName)).size).toBeGreaterThan(1);
    const from = ran.length;
    await jobs.idle();
    expect(ran.lastIndexOf('urgent') - from).toBeLessThan(30);
    expect(ran).toHaveLength(309);
  }));

test.for(range(6))('drawn urgent jobs and failures keep the order of each key, and lose nothing: seed %i', (seed) =>
  simulate(seed, ['a'], async (cluster) => {
    const prng = new Prng(seed);
    const jobs = await created(cluster, { queues: 2 });
    if (seed % 2 === 0) await jobs.fair();
    const added = await fill(jobs, 240, 12);
    const hastenOne = (): Promise<boolean> => jobs.runNow(prng.pick(added));
    for (const _ of range(5)) await hastenOne();

    const finished = new Map<string | undefined, number[]>();
    await jobs.work(
      async (job) => {
        await cluster.sleep(prng.pick([0, 5, 120]));
        if (prng.chance(0.05)) throw new Error('drawn failure');
        if (prng.chance(0.05)) return job.giveBack(300);
        finished.getOrInsert(job.orderingKey, []).push(Number(job.text()));
      },
      { concurrency: 4, ordered: 'key', onError: () => {} },
    );
    for (const _ of range(40)) await Promise.all([hastenOne(), cluster.sleep(40)]);
    await jobs.idle({ timeoutMs: 600_000 });

    for (const key of range(12)) expect(finished.get(`k${key}`)).toEqual(range(20).map((n) => 12 * n + key));
  }),
);

test('after a move, no job goes next until a worker has shown that it needs no order', () =>
  inLab(async (lab) => {
    const jobs = lab.queue;
    await jobs.add('older', { orderingKey: 'k' });
    await lab.move('b');
    const newer = await jobs.add('newer', { orderingKey: 'k' });
    await expect(jobs.runNow(newer)).rejects.toMatchObject({ code: 'GROUP_MODE_CONFLICT' });

    await jobs.pause();
    await jobs.work(() => {});
    await lab.sleep(1_000);
    expect(await jobs.runNow(newer)).toBe(true);
  }));
