/** removeAll() with `force`, as an application sees it. `TEST_SEEDS=1-200` runs more seeds. */
import { DatabaseSync } from 'node:sqlite';
import { expect, onTestFinished, test, vi } from 'vitest';
import { WorkerNotices } from '../../../src/broker/jobs/removal/worker-notices.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { PoppedDelivery } from '../../../src/client/pop/popped-delivery.ts';
import { answerAction } from '../../../src/dashboard/answers/dispatch.ts';
import { clusterOf } from '../../../src/dashboard/cluster.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import { type JobQueue, type LedgerClient, NonRetryableError, SqliteOutcomes } from '../../../src/index.ts';
import { Prng } from '../../sim/prng.ts';
import { seedsFrom, seedsOr } from '../../tools/seeds/chosen.ts';
import { type Cluster, hostOf, simulate } from './cluster.ts';

const SEEDS = seedsOr(seedsFrom(1, 1));
const HOUR_MS = 3_600_000;
const KEY = 'document-7';
const OF_KEY = { keys: [KEY] };
const CANCEL = { key: KEY, force: true };
const REPLICAS = [1, 2, 3];

async function queueIn(client: LedgerClient, name: string, brokerNames = ['a']): Promise<JobQueue> {
  await client.admin().createTopic(name, { queues: 2 }, brokerNames);
  const queue = client.jobs(name);
  await queue.register();
  return queue;
}

async function jobsLeft(queue: JobQueue): Promise<number> {
  const { waiting, inProgress, retrying, delayed, deadLetter } = await queue.counts();
  return waiting + inProgress + retrying + delayed + deadLetter;
}

const aborted = (signal: AbortSignal): Promise<void> =>
  new Promise((resolve) => (signal.aborted ? resolve() : signal.addEventListener('abort', () => resolve())));

/** The code of the error, or of the first one of a bulk. */
const codeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'accepted',
    (error) => error.results?.[0].reason.code ?? error.code,
  );

test('the jobs of a key go in all states, their signals abort, and nothing is logged', () =>
  simulate(1, ['a'], async (cluster) => {
    const queue = await queueIn(cluster.client(), 'pages');
    const signals = new Map<string | undefined, AbortSignal>();
    const errors: string[] = [];
    await queue.work(
      {
        running: async (job, { signal }) => {
          signals.set(job.keys[0], signal);
          await aborted(signal);
          signal.throwIfAborted();
        },
        retrying: () => Promise.reject(new Error('status 503')),
        dead: () => Promise.reject(new NonRetryableError('status 400')),
        postponed: (job) => job.giveBack(HOUR_MS),
      },
      { retryBackoffBaseMs: HOUR_MS, retryBackoffCapMs: HOUR_MS, onError: (error) => errors.push(String(error)) },
    );
    const add = (tag: string, delayMs = 0) =>
      queue.addMany([KEY, 'other'].map((key) => ({ body: tag, tag, keys: [key], delayMs })));
    const [running] = await add('running');
    for (const tag of ['retrying', 'dead', 'postponed']) await add(tag);
    await cluster.sleep(3_000);
    await queue.pause();
    await add('waiting');
    await add('delayed', HOUR_MS);
    errors.length = 0;

    const support = cluster.client();
    const cancel = (dryRun: boolean) => support.jobs('pages').removeAll({ ...CANCEL, dryRun });
    expect(await cancel(true)).toEqual({ removed: 6, running: 1, failed: [] });
    expect(await cancel(false)).toEqual({ removed: 6, running: 0, failed: [] });
    expect([signals.get(KEY)?.aborted, signals.get('other')?.aborted]).toEqual([true, false]);
    expect([(await cancel(false)).removed, await jobsLeft(queue)]).toEqual([0, 6]);

    await cluster.sleep(30_000);
    expect(errors).toEqual([]);
    expect((await queue.history(running?.msgId as string))?.events.at(-1)).toMatchObject({
      type: 'removed',
      by: support.clientId,
    });
  }));

test('remove() with force aborts the signal at once, and leaves the handler free to add', () =>
  simulate(1, ['a'], async (cluster) => {
    const queue = await queueIn(cluster.client(), 'pages');
    const ends: string[] = [];
    await queue.work(async (_, { signal }) => {
      await aborted(signal);
      ends.push(await codeOf(queue.add('clean up', { ...OF_KEY, delayMs: HOUR_MS })));
    });
    const [job] = await queue.addMany([{ body: 'removed', ...OF_KEY }, { body: 'stays' }]);
    await cluster.sleep(100);

    await cluster
      .client()
      .jobs('pages')
      .remove(job?.msgId as string, { force: true });
    await cluster.sleep(200);
    expect(ends).toEqual(['accepted']);
  }));

type Send = (key: string) => Promise<unknown>;
const page = (key: string) => ({ topic: 'pages', body: 'page', keys: [key] });

const WAYS: Record<string, (client: LedgerClient, cluster: Cluster) => Send> = {
  add: (client) => (key) => client.jobs('pages').add('page', { keys: [key] }),
  'add with a delay': (client) => (key) => client.jobs('pages').add('page', { keys: [key], delayMs: HOUR_MS }),
  'add with a dedupKey': (client) => (key) => client.jobs('pages').add('page', { dedupKey: key, replace: true }),
  addMany: (client) => (key) => client.jobs('pages').addMany([{ body: 'page', keys: [key] }]),
  send: (client) => (key) => client.producer().send(page(key)),
  'send with a callback': (client) => (key) =>
    new Promise((resolve, reject) =>
      client.producer().send(page(key), (error) => (error ? reject(error) : resolve(0))),
    ),
  sendBatch: (client) => (key) => client.producer().sendBatch([page(key), page(key)]),
  'a transaction': (client, cluster) => {
    const producer = client.transactionProducer({ group: 'splitters', checkLocalTransaction: () => 'unknown' });
    return (key) => producer.sendInTransaction(page(key), () => cluster.sleep(700).then(() => 'commit' as const));
  },
  'a database': (client, cluster) => {
    const store = new SqliteOutcomes(new DatabaseSync(':memory:'), { clock: cluster.options.io.clock });
    const producer = client.databaseProducer({ group: 'splitters', store });
    const topic = client.jobs('pages');
    return (key) => producer.sendInTransaction({ ...page(key), topic }, () => 0);
  },
};

test.each(Object.entries(WAYS))('a handler that ignores its signal leaves no job by %s', (_, way) =>
  simulate(1, ['a', 'b'], async (cluster) => {
    const client = cluster.client();
    const splits = await queueIn(client, 'splits');
    await queueIn(client, 'pages', ['b']);
    const send = way(cluster.client(), cluster);
    const ends: string[] = [];
    await splits.work(async () => {
      do ends[0] = await codeOf(send(KEY));
      while (ends[0] === 'accepted');
      await cluster.sleep(5_000);
      ends[1] = await codeOf(send('audit'));
    });

    // The handler's sends take far longer than the removal, which runs beside the brokers.
    cluster.setRoundTrip('b', 600);
    await splits.add('split', OF_KEY);
    await cluster.sleep(5_000);
    cluster.spawn('support', async (support) => {
      for (const name of ['splits', 'pages']) await support.jobs(name).removeAll(CANCEL);
    });

    await cluster.sleep(15_000);
    expect(ends).toEqual(['RECEIPT_EXPIRED', 'accepted']);
    expect((await client.jobs('pages').removeAll({ key: KEY, dryRun: true })).removed).toBe(0);
  }),
);

test('the branches that a failed handler leaves running add nothing', () =>
  simulate(1, ['a'], async (cluster) => {
    const client = cluster.client();
    const splits = await queueIn(client, 'splits');
    const pages = await queueIn(client, 'pages');
    const render = (ms: number) => cluster.sleep(ms).then(() => pages.add('page', OF_KEY));
    await splits.work(async () => void (await Promise.all([1_000, 2_000, 3_000].map(render))));
    await splits.add('split', OF_KEY);
    await cluster.sleep(100);

    await splits.removeAll(CANCEL);
    await cluster.sleep(5_000);
    expect([await jobsLeft(pages), cluster.warnings]).toEqual([0, []]);
    // The key is refused only to that handler.
    expect(await codeOf(pages.add('page', OF_KEY))).toBe('accepted');
  }));

test('a batch goes on for its other jobs, and cannot add the removed key', () =>
  simulate(1, ['a'], async (cluster) => {
    const client = cluster.client();
    const splits = await queueIn(client, 'splits');
    const pages = await queueIn(client, 'pages');
    await splits.addMany([KEY, 'other'].map((key) => ({ body: key, keys: [key] })));
    const ends: Record<string, unknown> = {};
    await splits.work({
      batchSize: 2,
      batchHandler: async (jobs, { signal }) => {
        await cluster.sleep(3_000);
        for (const job of jobs) ends[job.text()] = await codeOf(pages.add('page', { keys: job.keys }));
        ends['isAborted'] = signal.aborted;
      },
    });
    await cluster.sleep(1_000);

    await splits.removeAll(CANCEL);
    await splits.idle();
    expect(ends).toEqual({ [KEY]: 'RECEIPT_EXPIRED', other: 'accepted', isAborted: false });
  }));

test('a job that its worker has fetched ahead does not start', () =>
  simulate(1, ['a'], async (cluster) => {
    const client = cluster.client();
    await client.admin().createTopic('pages', { queues: 1 });
    const queue = client.jobs('pages');
    await queue.addMany([{ body: 'first' }, { body: 'cancelled', ...OF_KEY }, { body: 'last' }]);
    const started: string[] = [];
    await queue.work((job) => cluster.sleep(1_000 * started.push(job.text())), { ordered: true });
    await cluster.sleep(300);
    expect((await queue.counts()).inProgress).toBe(3);

    await queue.removeAll(CANCEL);
    await queue.idle();
    expect(started).toEqual(['first', 'last']);
  }));

test('the call fails while a removed handler has an open transaction, and also when it is repeated', () =>
  simulate(1, ['a'], async (cluster) => {
    const client = cluster.client();
    const queue = await queueIn(client, 'pages');
    const producer = client.transactionProducer({ group: 'splitters', checkLocalTransaction: () => 'unknown' });
    await queue.work(async () => {
      const transaction = await producer.begin({ ...page(KEY), delayMs: HOUR_MS });
      await cluster.sleep(100_000);
      await transaction.commit();
    });
    await queue.add('split', OF_KEY);
    await cluster.sleep(100);

    await expect(queue.removeAll(CANCEL)).rejects.toThrow(`JOB_RUNNING: worker ${client.clientId} has not confirmed`);
    await cluster.sleep(75_000);
    expect(await codeOf(queue.removeAll(CANCEL))).toBe('JOB_RUNNING');
    await cluster.sleep(5_000);
    expect([(await queue.removeAll(CANCEL)).removed, await jobsLeft(queue)]).toEqual([1, 0]);
  }));

test('a worker does not confirm a removal before a renewal has told it which jobs it has lost', () =>
  simulate(1, ['a'], async (cluster) => {
    const queue = await queueIn(cluster.client(), 'pages');
    const added = Promise.withResolvers<string>();
    const split = async (): Promise<void> => {
      await cluster.sleep(3_000);
      added.resolve(await codeOf(queue.add('page', OF_KEY)));
    };
    await queue.work(split, { onError: () => {} });
    await queue.add('split', OF_KEY);
    await cluster.sleep(100);

    // The leader has not met the worker when it proposes the removal, and the worker's first renewal fails.
    vi.spyOn(WorkerNotices.prototype, 'proposed').mockReturnValue();
    vi.spyOn(PoppedDelivery, 'renewAll').mockRejectedValueOnce(new Error('no answer'));
    onTestFinished(() => void vi.restoreAllMocks());
    await queue.removeAll(CANCEL);
    expect(await added.promise).toBe('RECEIPT_EXPIRED');
  }));

test('the call fails if matching jobs keep coming, or a broker group is down', () =>
  simulate(1, ['a', 'b'], async (cluster) => {
    const queue = await queueIn(cluster.client(), 'pages', ['a', 'b']);
    const onProgress = (): void => void queue.add('page', OF_KEY).catch(() => {});
    cluster.setRoundTrip('a', 50);
    await expect(queue.removeAll({ ...CANCEL, onProgress })).rejects.toThrow('matching ones keep coming');

    cluster.kill('b');
    expect(await codeOf(queue.removeAll(CANCEL))).toBe('NO_ROUTE');
  }));

test.each([{ state: 'waiting' }, { error: 'status 400' }, {}] as const)('force is refused with %j', (options) =>
  simulate(1, ['a'], async (cluster) => {
    const queue = await queueIn(cluster.client(), 'pages');
    expect(await codeOf(queue.removeAll({ ...options, force: true }))).toBe('BAD_REQUEST');
  }),
);

test('in a backlog of 100,000 jobs, the running ones end first', () =>
  simulate(1, ['a'], async (cluster) => {
    const queue = await queueIn(cluster.client(), 'pages');
    await queue.addMany(Array.from({ length: 100_000 }, (_, at) => ({ body: '', keys: [at % 2 ? 'other' : KEY] })));
    const worker = await queue.work((_, { signal }) => aborted(signal), { concurrency: 2 });
    await cluster.sleep(100);
    worker.pause();

    const steps: number[] = [];
    const { removed } = await queue.removeAll({ ...CANCEL, onProgress: (soFar) => steps.push(soFar.removed) });
    expect([steps[0], removed, await jobsLeft(queue)]).toEqual([1, 50_000, 50_000]);
  }));

test('a chain of jobs ends although each of them is quicker than a commit', () =>
  simulate(
    1,
    ['a'],
    async (cluster) => {
      const queue = await queueIn(cluster.client(), 'steps');
      for (const from of REPLICAS)
        for (const to of REPLICAS) cluster.links.set(hostOf('a', from), hostOf('a', to), { distanceMs: 25 });
      await queue.work(async () => {
        await cluster.sleep(20);
        await queue.add('step', OF_KEY);
      });

      for (const afterMs of [1_000, 1_020, 1_040, 1_060]) {
        await queue.add('step', OF_KEY);
        await cluster.sleep(afterMs);
        await queue.removeAll(CANCEL);
        await cluster.sleep(1_000);
        expect([await jobsLeft(queue), cluster.warnings]).toEqual([0, []]);
      }
    },
    {},
    REPLICAS,
  ));

test('if the leader fails before it has told the worker, the next one does', () =>
  simulate(1, ['a'], async (cluster) => {
    const queue = await queueIn(cluster.client(), 'pages');
    const ends: string[] = [];
    await queue.work(async () => {
      await cluster.sleep(20_000);
      ends.push(await codeOf(queue.add('page', { ...OF_KEY, delayMs: HOUR_MS })));
    });
    await queue.add('split', OF_KEY);
    await cluster.sleep(100);

    const silent = vi.spyOn(WorkerNotices.prototype, 'telling');
    silent.mockImplementationOnce((_subject, _needsAnswers, revoke) => revoke().then(() => new Promise(() => {})));
    onTestFinished(() => silent.mockRestore());
    const removal = cluster.client().jobs('pages').removeAll(CANCEL);
    await cluster.sleep(1_000);
    cluster.kill('a');
    cluster.start('a');

    expect(await removal).toEqual({ removed: 0, isLowerBound: true, running: 0, failed: [] });
    await cluster.sleep(20_000);
    expect([ends, await jobsLeft(queue)]).toEqual([['RECEIPT_EXPIRED'], 0]);
  }));

test.each(SEEDS)('seed %i: chains in three broker groups end, although a leader fails during the call', (seed) =>
  simulate(
    seed,
    ['a', 'b', 'c'],
    async (cluster) => {
      const random = new Prng(seed);
      const queue = await queueIn(cluster.client(), 'steps', ['a', 'b', 'c']);
      const started = { [KEY]: 0, other: 0 } as Record<string, number>;
      const own = cluster.client().jobs('steps');
      await own.work(
        async (job) => {
          const key = job.text();
          started[key] = (started[key] ?? 0) + 1;
          // A long job adds delayed ones again and again. Any other adds its successor.
          for (let left = job.tag === 'long' ? 300 : 1; left > 0; left--) {
            await cluster.sleep(random.between(50, 200));
            await own.add(key, {
              keys: [key],
              delayMs: job.tag === 'long' ? HOUR_MS : 30 * Number(random.chance(0.3)),
            });
          }
        },
        { concurrency: 20, onError: () => {} },
      );
      for (const tag of ['long', 'long', 'long', 'step', 'step']) await queue.add(KEY, { ...OF_KEY, tag });
      await queue.add('other', { keys: ['other'] });
      await cluster.sleep(1_000);

      const brokerName = 'abc'.charAt(seed % 3);
      const leader = queue.core.router.leader(brokerName)?.hello?.replicaId as number;
      void cluster.sleep(random.between(0, 20)).then(() => cluster.kill(hostOf(brokerName, leader)));
      await queue.removeAll(CANCEL);

      const before = { ...started };
      await cluster.sleep(12_000);
      expect(await queue.removeAll({ ...CANCEL, dryRun: true })).toEqual({ removed: 0, running: 0, failed: [] });
      expect(started[KEY]).toBe(before[KEY]);
      expect(started['other']).toBeGreaterThan(before['other'] as number);
    },
    {},
    REPLICAS,
  ),
);

test('the recipe of the guide cancels a flow, whose waiting job becomes no dead letter', () =>
  simulate(1, ['a'], async (cluster) => {
    const client = cluster.client();
    const [splits, finals, pages] = (await Promise.all(
      ['splits', 'finals', 'pages'].map((name) => queueIn(client, name)),
    )) as [JobQueue, JobQueue, JobQueue];
    const merges: string[] = [];
    await splits.work(async (_, { signal }) => {
      const parts = await pages.addMany(['1', '2', '3'].map((body) => ({ body, ...OF_KEY, keepResult: true })));
      merges.push((await finals.add('merge', { ...OF_KEY, after: parts })).msgId);
      await aborted(signal);
    });
    await pages.work((_, { signal }) => aborted(signal), { concurrency: 2 });
    await finals.work(() => expect.unreachable());
    await splits.add('split', OF_KEY);
    await cluster.sleep(2_000);

    for (const queue of [splits, finals, pages]) {
      await queue.removeAll({ key: 'document-7', force: true });
      await cluster.sleep(5_000);
    }
    expect(await Promise.all([splits, finals, pages].map(jobsLeft))).toEqual([0, 0, 0]);
    const history = await finals.history(merges[0] as string);
    expect(history?.events.map(({ type }) => type)).toEqual(['added', 'started', 'returned', 'removed']);
    expect(cluster.warnings).toEqual([]);
  }));

test('the dashboard counts and ends the jobs of a key, and refuses to do so without a filter', () =>
  simulate(1, ['a'], async (cluster) => {
    const queue = await queueIn(cluster.client(), 'pages');
    await queue.work((_, { signal }) => aborted(signal));
    await queue.addMany([
      { body: 'runs', ...OF_KEY },
      { body: 'later', ...OF_KEY, delayMs: HOUR_MS },
      { body: 'stays' },
    ]);
    await cluster.sleep(100);

    const sources = sourcesOf(clusterOf(openCore(cluster.options, 'dashboard'), []));
    const act = (act: string, narrowing: object) =>
      answerAction(sources, { act, group: 'pages', topic: 'pages', narrowing });
    expect(await act('previewEnd', { key: KEY })).toEqual({ jobs: 2, running: 1 });
    for (const narrowing of [{}, { key: KEY, worker: 'web-2' }])
      await expect(act('endJobs', narrowing)).rejects.toThrow();
    expect([await act('endJobs', { key: KEY }), await jobsLeft(queue)]).toEqual([{ removed: 2 }, 1]);
  }));
