import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import type { JobQueue } from '../../../src/client/jobs/job-queue.ts';
import type { AddedJob } from '../../../src/client/results/types.ts';
import type { LedgerError } from '../../../src/protocol/errors.ts';
import { MAX_OWN_LIMITS } from '../../../src/protocol/operations/group-controls.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { Prng } from '../../sim/prng.ts';
import { type Cluster, hostOf, simulate } from './cluster.ts';
import { inLab, range } from './moves/lab.ts';

const FOR_EVER_MS = 3_600_000;
/** Two keys with the same hash. */
const TWINS = ['t-19d0f199-4a48', 't-aec7d6ac-1c28'] as const;
const BAD = { code: 'BAD_REQUEST' };

async function created(cluster: Cluster, options = {}): Promise<JobQueue> {
  const jobs = cluster.client().jobs('documents');
  await jobs.create(options);
  return jobs;
}

const fill = (jobs: JobQueue, keys: readonly string[], count: number): Promise<AddedJob[]> =>
  jobs.addMany(keys.flatMap((orderingKey) => range(count).map(() => ({ body: 'x', orderingKey }))));

/** Starts a worker. @returns the jobs that have begun so far, by key */
async function counting(cluster: Pick<Cluster, 'sleep'>, jobs: JobQueue, takesMs = 0): Promise<Record<string, number>> {
  const begun: Record<string, number> = {};
  await jobs.work(
    async ({ orderingKey = '' }) => {
      begun[orderingKey] = (begun[orderingKey] ?? 0) + 1;
      await cluster.sleep(takesMs);
    },
    { concurrency: 30, onError: () => {} },
  );
  return begun;
}

test('a key gets a higher concurrency, a lower one, none, or the common one again', () =>
  simulate(1, ['a'], async (cluster) => {
    const jobs = await created(cluster);
    await jobs.fair({ concurrency: 2 });
    const own = { gold: 5, tin: 1, föhn: 0, former: 6 };
    for (const [orderingKey, concurrency] of Object.entries(own)) await jobs.fair({ orderingKey, concurrency });
    await jobs.fair({ orderingKey: 'former' });
    await fill(jobs, [...Object.keys(own), 'plain'], 8);

    const begun = await counting(cluster, jobs, FOR_EVER_MS);
    await cluster.sleep(1_000);
    expect(begun).toEqual({ gold: 5, tin: 1, föhn: 8, former: 2, plain: 2 });

    await jobs.fair({ orderingKey: 'tin', concurrency: 3 });
    await cluster.sleep(1_000);
    expect(begun['tin']).toBe(3);
  }));

test('a key gets a slower rate than all others, or none', () =>
  simulate(2, ['a'], async (cluster) => {
    const jobs = await created(cluster);
    await jobs.fair({ messages: 1, perMs: 10_000 });
    await jobs.fair({ orderingKey: 'gold', messages: 0 });
    await jobs.fair({ orderingKey: 'trial', messages: 1_000, perMs: 86_400_000 });
    await fill(jobs, ['gold', 'trial', 'plain'], 20);

    const begun = await counting(cluster, jobs);
    await cluster.sleep(95_000);
    expect(begun).toEqual({ gold: 20, trial: 2, plain: 10 });
  }));

test('the pause of a key does not stop a stranger with the same hash', () =>
  simulate(3, ['a'], async (cluster) => {
    const [unpaid, stranger] = TWINS;
    expect(crc32(unpaid) >>> 2).toBe(crc32(stranger) >>> 2);

    const jobs = await created(cluster, { queues: 1 });
    await jobs.fair({ concurrency: 1 });
    await fill(jobs, TWINS, 4);
    const begun = await counting(cluster, jobs, 1_000);
    await cluster.sleep(500);
    await jobs.pause({ orderingKey: unpaid });
    await cluster.sleep(10_000);
    expect(begun).toEqual({ [unpaid]: 1, [stranger]: 4 });

    // The pause passes from one of the keys to the other, while both have jobs.
    await jobs.pause({ orderingKey: stranger });
    await fill(jobs, [stranger], 1);
    await jobs.resume({ orderingKey: unpaid });
    await cluster.sleep(10_000);
    await fill(jobs, [stranger], 1);
    await cluster.sleep(1_000);
    expect((await jobs.busiestKeys()).keys).toMatchObject([{ key: stranger, waiting: 2, heldBy: 'pause' }]);
  }));

test('a pause outlasts changes of leader and the calls at a start, and holds an urgent job', () =>
  simulate(
    4,
    ['a'],
    async (cluster) => {
      const jobs = await created(cluster);
      const start = (): Promise<void> => jobs.limit({ concurrency: 20, perKey: { concurrency: 9 } });
      await start();
      await jobs.pause({ orderingKey: 'unpaid' });
      await start();
      await jobs.fair({ orderingKey: 'unpaid', concurrency: 4 });
      await jobs.limit(null);
      await jobs.resume();

      const begun = await counting(cluster, jobs);
      for (const host of [1, 2, 3].map((id) => hostOf('a', id))) {
        cluster.kill(host);
        await jobs.add('x', { orderingKey: 'unpaid', runNow: true });
        await fill(jobs, ['unpaid', 'paying'], 1);
        cluster.start(host);
        await cluster.sleep(4_000);
      }
      expect(begun).toEqual({ paying: 3 });
      const { groups } = await cluster.client().admin().groupControls('documents');
      expect(groups[0]?.limits[0]?.keys).toEqual([{ orderingKey: 'unpaid', concurrency: 4, isPaused: true }]);

      await jobs.resume({ orderingKey: 'unpaid' });
      await jobs.idle();
      expect(begun).toEqual({ paying: 3, unpaid: 6 });
    },
    {},
    [1, 2, 3],
  ));

test('each broker group of a spread queue keeps the pauses of its keys', () =>
  inLab(async (lab) => {
    const jobs = await lab.create('spread', ['a', 'b', 'c']);
    const keys = range(12).map((n) => `k${n}`);
    await jobs.fair();
    for (const orderingKey of keys.slice(1)) await jobs.pause({ orderingKey });
    const begun = await counting(lab, jobs);

    expect(new Set((await fill(jobs, keys, 2)).map(({ brokerName }) => brokerName)).size).toBeGreaterThan(1);
    await lab.sleep(2_000);
    expect(begun).toEqual({ k0: 2 });
  }));

test('a pause names the cause if only some broker groups have the fairness, as in an interrupted move', () =>
  inLab(async (lab) => {
    const jobs = await lab.create('spread', ['a', 'b']);
    await lab.port.ask('a', Op.groupFair, { group: 'spread', topic: 'spread', parts: 2, isFair: true, perKey: {} });

    await expect(jobs.pause({ orderingKey: 'unpaid' })).rejects.toMatchObject({
      code: 'GROUP_MODE_CONFLICT',
      detail: expect.stringMatching(/broker group b: .*being moved.*in effect at a/),
    });
  }));

test.for([0, 5])('after a move, a paused and a slow key hold up no other; common concurrency %i', (concurrency) =>
  inLab(async (lab) => {
    const { queue: jobs } = lab;
    await jobs.fair({ concurrency });
    await jobs.pause({ orderingKey: 'unpaid' });
    await jobs.fair({ orderingKey: 'trial', messages: 1, perMs: 3_600_000 });
    const begun = await counting(lab, jobs);
    await fill(jobs, ['unpaid', 'trial', 'paying'], 3);
    await lab.sleep(1_000);

    await lab.move('b');
    await fill(jobs, ['unpaid', 'trial', 'paying'], 3);
    await lab.sleep(15_000);
    expect(begun).toEqual({ trial: 1, paying: 6 });
    await expect(jobs.add('x', { runNow: true })).rejects.toMatchObject({ code: 'GROUP_MODE_CONFLICT' });

    await jobs.resume({ orderingKey: 'unpaid' });
    await jobs.fair({ orderingKey: 'trial' });
    await jobs.idle();
    expect(begun).toEqual({ unpaid: 6, trial: 6, paying: 6 });
  }),
);

test('a call that would have no effect, or too much, is refused', () =>
  simulate(5, ['a'], async (cluster) => {
    const jobs = await created(cluster, { queues: 1 });
    await expect(jobs.pause({ orderingKey: 'a' })).rejects.toThrow(/only a fair queue/);
    await jobs.fair();
    await Promise.all(range(MAX_OWN_LIMITS).map((n) => jobs.pause({ orderingKey: `k${n}` })));
    await expect(jobs.pause({ orderingKey: 'one more' })).rejects.toMatchObject({ code: 'TOO_MANY' });
    await jobs.resume({ orderingKey: 'k0' });

    const wrong = [{ orderingKey: undefined }, { orderingKey: '' }, { orderingKey: 'ö'.repeat(101) }, { key: 'a' }];
    for (const call of ['pause', 'resume', 'fair'] as const)
      for (const options of [...wrong, { orderingKey: 'a', forMs: 5 }, 'a'])
        await expect(jobs[call](options as never), `${call}(${JSON.stringify(options)})`).rejects.toMatchObject(BAD);
    await expect(jobs.fair({ orderingKey: 'a', messages: 1, perMs: 86_400_000 })).rejects.toMatchObject(BAD);
    await expect(jobs.limit({ perKey: { concurrency: 3 } })).rejects.toMatchObject(BAD);

    const inOrder = cluster.client().jobs('in-order');
    await inOrder.create();
    await inOrder.work(() => {}, { ordered: true });
    await inOrder.fair();
    await cluster.sleep(500);
    await expect(inOrder.pause({ orderingKey: 'a' })).rejects.toMatchObject({ code: 'GROUP_MODE_CONFLICT' });
  }));

test('a worker that asks for first in, first out later is refused, and the other workers go on', () =>
  simulate(6, ['a'], async (cluster) => {
    const jobs = await created(cluster, { queues: 1 });
    await jobs.fair();
    await jobs.pause({ orderingKey: 'unpaid' });
    await fill(jobs, ['unpaid', 'paying'], 2);

    const seen = new Set<unknown>();
    const onError = (error: unknown): void => void seen.add((error as LedgerError).code);
    await jobs.work((job) => void seen.add(job.orderingKey), { ordered: true, onError });
    await cluster.sleep(2_000);
    const begun = await counting(cluster, cluster.client().jobs('documents'));
    await cluster.sleep(2_000);
    expect([[...seen], begun]).toEqual([['GROUP_MODE_CONFLICT'], { paying: 2 }]);
  }));

test('the setting of first in, first out is refused while a key is paused', () =>
  simulate(6, ['a'], async (cluster) => {
    const jobs = await created(cluster);
    await jobs.fair();
    await jobs.pause({ orderingKey: 'unpaid' });
    const setOrder = () => cluster.client().admin().setGroupSettings('documents', { order: 'queue' });

    await expect(setOrder()).rejects.toMatchObject({ code: 'GROUP_MODE_CONFLICT' });
    await jobs.resume({ orderingKey: 'unpaid' });
    await setOrder();
  }));

test('fairness does not end while a key is paused', () =>
  simulate(7, ['a'], async (cluster) => {
    const jobs = await created(cluster);
    await jobs.fair();
    await jobs.pause({ orderingKey: 'unpaid' });
    await expect(jobs.fair(false)).rejects.toThrow(/resume/);
    await expect(jobs.limit({ concurrency: 5, fair: false })).rejects.toThrow(/resume/);

    await jobs.resume({ orderingKey: 'unpaid' });
    await jobs.fair(false);
  }));

test.for(range(3))('keys with one hash keep their order while their pauses begin and end: seed %i', (seed) =>
  simulate(seed, ['a'], async (cluster) => {
    const prng = new Prng(seed);
    const keys = [...TWINS, 'other'];
    const jobs = await created(cluster, { queues: 1 });
    await jobs.fair();
    await jobs.addMany(range(150).map((n) => ({ body: `${n}`, orderingKey: keys[n % 3] as string })));

    const running = new Set<unknown>();
    const finished = new Map<string | undefined, number[]>();
    let overlaps = 0;
    await jobs.work(
      async (job) => {
        if (running.has(job.orderingKey)) overlaps++;
        running.add(job.orderingKey);
        await cluster.sleep(prng.pick([0, 5, 120]));
        running.delete(job.orderingKey);
        if (prng.chance(0.1)) return job.giveBack(100);
        finished.getOrInsert(job.orderingKey, []).push(Number(job.text()));
      },
      { concurrency: 4, ordered: 'key' },
    );
    for (const _ of range(60)) {
      await jobs[prng.pick(['pause', 'resume'] as const)]({ orderingKey: prng.pick(keys) });
      await cluster.sleep(prng.pick([0, 3, 80]));
    }
    for (const orderingKey of keys) await jobs.resume({ orderingKey });
    await jobs.idle({ timeoutMs: 600_000 });

    expect(overlaps).toBe(0);
    for (const [at, key] of keys.entries()) expect(finished.get(key)).toEqual(range(50).map((n) => 3 * n + at));
  }),
);

test('the leader decodes no key in a queue without own limits, and finds a stranger behind thousands of jobs', () =>
  simulate(8, ['a'], async (cluster) => {
    const [unpaid, stranger] = TWINS;
    const jobs = await created(cluster, { queues: 1 });
    await jobs.fair({ concurrency: 1 });
    await fill(jobs, [unpaid], 4_500);
    await fill(jobs, [stranger], 1);
    const begun = await counting(cluster, jobs, FOR_EVER_MS);
    await cluster.sleep(1_000);
    // Only a comparison of their texts would tell the two keys apart.
    expect(begun).toEqual({ [unpaid]: 1 });

    await jobs.pause({ orderingKey: unpaid });
    await cluster.sleep(1_000);
    expect(begun).toEqual({ [unpaid]: 1, [stranger]: 1 });
  }));
