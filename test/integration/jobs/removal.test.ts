/** removeAll(), as an application sees it. `TEST_SEEDS=1-200` runs more seeds. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { Removals } from '../../../src/broker/jobs/removal/removals.ts';
import { type JobQueue, LedgerError, NonRetryableError, type RemoveAllOptions } from '../../../src/index.ts';
import { Prng } from '../../sim/prng.ts';
import { seedsFrom, seedsOr } from '../../tools/seeds/chosen.ts';
import { type Cluster, simulate } from './cluster.ts';

const SEEDS = seedsOr(seedsFrom(1, 6));
const HOUR_MS = 3_600_000;
const QUIET = { retryBackoffBaseMs: HOUR_MS, retryBackoffCapMs: HOUR_MS, onError: () => {} };

async function queueOf(cluster: Cluster): Promise<JobQueue> {
  const client = cluster.client();
  await client.admin().createTopic('hooks', { queues: 2 });
  return client.jobs('hooks');
}

/** Two tenants, each with one job in each state, and one more that is postponed. */
async function inAllStates(cluster: Cluster): Promise<JobQueue> {
  const queue = await queueOf(cluster);
  const add = (body: string, delayMs = 0) =>
    queue.addMany(['acme', 'tiny'].map((orderingKey) => ({ body, tag: body, orderingKey, delayMs })));
  await queue.work(
    {
      running: () => cluster.sleep(600_000),
      retrying: () => Promise.reject(new Error('status 503')),
      dead: () => Promise.reject(new NonRetryableError('status 400')),
      postponed: (job) => job.giveBack(HOUR_MS),
    },
    QUIET,
  );
  for (const body of ['running', 'retrying', 'dead', 'postponed']) await add(body);
  await cluster.sleep(3_000);
  await queue.pause();
  await add('waiting');
  await add('delayed', HOUR_MS);
  return queue;
}

test.each<[RemoveAllOptions, removed: number, running: number, left: number[]]>([
  [{ orderingKey: 'acme' }, 5, 1, [2, 2, 1, 1, 1]],
  [{ state: 'waiting', tag: 'postponed' }, 2, 0, [2, 2, 2, 2, 2]],
  [{ error: 'STATUS' }, 4, 0, [4, 2, 0, 2, 0]],
  [{ all: true }, 10, 2, [0, 2, 0, 0, 0]],
])('%j removes what matches, and nothing when it is repeated', (options, removed, running, left) =>
  simulate(1, ['a', 'b'], async (cluster) => {
    const queue = await inAllStates(cluster);
    const shown: number[] = [];
    expect(await queue.removeAll({ ...options, dryRun: true })).toEqual({ removed, running, failed: [] });
    expect(await queue.removeAll({ ...options, onProgress: (soFar) => shown.push(soFar.removed) })).toEqual({
      removed,
      running,
      failed: [],
    });
    expect([shown.at(-1), (await queue.removeAll(options)).removed]).toEqual([removed, 0]);
    const { waiting, inProgress, retrying, delayed, deadLetter } = await queue.counts();
    expect([waiting, inProgress, retrying, delayed, deadLetter]).toEqual(left);
  }),
);

test('if the leadership ends before the answer, all jobs are removed, and the count says that it is too low', () =>
  simulate(1, ['a'], async (cluster) => {
    const queue = await queueOf(cluster);
    await queue.addMany(Array.from({ length: 100 }, () => ({ body: 'x' })));
    const { of } = Removals.prototype;
    const deposed = vi.spyOn(Removals.prototype, 'of').mockImplementationOnce(async function (
      this: Removals,
      ...found
    ) {
      await of.apply(this, found);
      throw new LedgerError('NOT_LEADER');
    });
    onTestFinished(() => deposed.mockRestore());
    expect(await queue.removeAll({ state: 'waiting' })).toEqual({
      removed: 0,
      isLowerBound: true,
      running: 0,
      failed: [],
    });
    expect((await queue.counts()).waiting).toBe(0);
  }));

test('a missing or empty filter removes nothing, and a broker group that is down is named', () =>
  simulate(2, ['a', 'b'], async (cluster) => {
    const queue = await queueOf(cluster);
    await queue.addMany(Array.from({ length: 20 }, (_, i) => ({ body: 'x', orderingKey: `k${i}` })));
    await expect(queue.removeAll()).rejects.toThrow('{ all: true }');
    for (const orderingKey of [undefined, ''])
      await expect(queue.removeAll({ state: 'waiting', orderingKey } as RemoveAllOptions)).rejects.toThrow('not empty');
    await expect(queue.removeAll({ state: 'waiting', error: 'x' })).rejects.toThrow('only retries and dead letters');
    cluster.kill('b');
    const first = await queue.removeAll({ all: true });
    cluster.start('b');
    await cluster.sleep(5_000);
    const second = await queue.removeAll({ all: true });
    expect([first.failed.map(({ brokerName }) => brokerName), first.removed + second.removed]).toEqual([['b'], 20]);
  }));

test.each(SEEDS)('beside workers, each job either runs or is removed, seed %i', (seed) =>
  simulate(seed, seed % 2 === 0 ? ['a'] : ['a', 'b'], async (cluster) => {
    const prng = new Prng(seed);
    const queue = await queueOf(cluster);
    const keys = Array.from({ length: 300 }, () => (prng.chance(0.8) ? 'flood' : prng.pick(['a', 'b', 'c'])));
    const jobs = keys.map((orderingKey, i) => ({
      body: String(i),
      orderingKey,
      delayMs: prng.pick([0, 0, 0, 300, 5_000]),
    }));
    const added = await queue.addMany(jobs);
    if (prng.chance(0.5)) await queue.fair({ concurrency: prng.pick([0, 2]) });
    if (prng.chance(0.3)) await queue.limit({ messages: 200 });
    const done: number[] = [];
    const options = {
      ...QUIET,
      retryBackoffBaseMs: 200,
      retryBackoffCapMs: 200,
      concurrency: 4,
      ordered: prng.chance(0.3) && ('key' as const),
    };
    await queue.work(async (job) => {
      await cluster.sleep(prng.exponential(20));
      if (prng.chance(0.2)) throw new Error('down');
      done.push(Number(job.text()));
    }, options);
    await cluster.sleep(prng.between(0, 600));
    const { removed } = await queue.removeAll({ orderingKey: 'flood' });
    await cluster.sleep(30_000);
    const gone = [...keys.keys()].filter((i) => !done.includes(i));
    expect([new Set(done).size, gone.length, new Set(gone.map((i) => keys[i]))]).toEqual([
      done.length,
      removed,
      new Set(['flood']),
    ]);
    expect(removed).toBeGreaterThan(100);
    expect((await queue.state(added[prng.pick(gone)]?.msgId as string))?.state ?? 'removed').toBe('removed');
    expect(await queue.counts()).toMatchObject({ waiting: 0, inProgress: 0, retrying: 0, delayed: 0 });
  }),
);
