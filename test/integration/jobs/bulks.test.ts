import { expect, test } from 'vitest';
import type { JobQueue, PartlyAddedError, SendResult } from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';

const HOUR_MS = 3_600_000;
const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
/** Each needs a batch of its own, and the jobs of one key share a queue, which takes 8 batches in a round trip. */
const slowJobs = (count: number) => range(count).map((i) => ({ body: 'x', orderingKey: 'acme', delayMs: HOUR_MS + i }));

async function open({ client }: Cluster, deliveryTimeoutMs = 30_000, queues = 2) {
  const app = client();
  await app.admin().createTopic('mails', { queues });
  const mails: JobQueue = app.jobs('mails', { producer: { deliveryTimeoutMs } });
  await mails.register();
  return { app, mails };
}

test.each([1, 40])(
  'jobs of %i calls are stored although they take longer than their timeout, and another job passes them',
  (calls) =>
    simulate(1, ['a'], async (cluster) => {
      const timeoutMs = 150;
      const { mails } = await open(cluster, timeoutMs);
      const beganMs = cluster.nowMs();
      const added = Promise.all(range(calls).map(() => mails.addMany(slowJobs(4_000 / calls))));
      await mails.add('password reset');
      expect((await added).flat()).toHaveLength(4_000);
      expect(cluster.nowMs() - beganMs).toBeGreaterThan(timeoutMs);
      expect(await mails.counts()).toMatchObject({ delayed: 4_000, waiting: 1 });
    }),
);

test('a generator may refill one object, and an invalid value fails only its own job', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails } = await open(cluster);
    const row: { value?: unknown } = {};
    function* jobs() {
      for (const value of [...range(2_000), new Set([1]), 'last']) yield { body: Object.assign(row, { value }) };
    }
    const { results } = await mails.addMany(jobs()).catch((error) => error);

    expect(results[2_000].reason.message).toContain('Set');
    for (const [at, value] of [
      [0, 0],
      [1_999, 1_999],
      [2_001, 'last'],
    ] as const)
      expect((await mails.get(results[at].value))?.message.data).toEqual({ value });
  }));

test('a generator may refill the list of the jobs to wait for', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails } = await open(cluster);
    const after = [await mails.add('part', { keepResult: true, delayMs: 60_000 })];
    function* jobs() {
      yield { body: 'waits', after };
      after.length = 0;
      yield { body: 'runs', after };
    }
    await mails.addMany(jobs());

    const ran: string[] = [];
    await mails.work((job) => void ran.push(job.text()));
    await cluster.sleep(5_000);
    expect(ran).toEqual(['runs']);
  }));

test('a bulk whose JSON would fill the memory is refused, and stores nothing', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails } = await open(cluster);
    await mails.register();
    const body = { template: 'x'.repeat(2 ** 21) };
    await expect(mails.addMany(range(100_000).map(() => ({ body })))).rejects.toThrow('up to jobs[511] have more than');
    expect(await mails.counts()).toMatchObject({ waiting: 0 });
  }));

test.each([
  ['an ordering key', 2, { orderingKey: 'acme' }],
  ['a queue', 2, { queue: { topic: 'mails', brokerName: 'a', queueId: 1 } }],
  ['the only queue', 1, {}],
])('calls that share %s keep their order', (_what, queues, options) =>
  simulate(1, ['a'], async (cluster) => {
    const { mails } = await open(cluster, 30_000, queues);
    const bulk = (): Promise<SendResult[]> => mails.addMany(range(3_000).map(() => ({ body: 'x', ...options })));
    const results = await Promise.all([bulk(), mails.add('y', options), bulk(), mails.add('z', options)]);
    expect(results.flat().map(({ offset }) => offset)).toEqual(range(6_002));
  }),
);

test('a job that waits behind a bulk is stored as it was at its call', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails } = await open(cluster);
    const [body, properties, keys] = [{ to: 'ann' }, { user: 'ann' }, ['ann']];
    const calls = Promise.all([
      mails.addMany(slowJobs(300)),
      mails.add(body, { orderingKey: 'acme', properties, keys }),
    ]);
    [body.to, properties.user, keys[0]] = ['bob', 'bob', 'bob'];
    const [, { msgId }] = await calls;
    const { message } = (await mails.get(msgId)) ?? {};
    expect([message?.json(), message?.properties, message?.keys]).toEqual([{ to: 'ann' }, { user: 'ann' }, ['ann']]);
  }));

test('a job in a bulk takes its deduplication key before a later call, and a job without it does not wait', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails } = await open(cluster);
    const ended: string[] = [];
    const added = mails
      .addMany([...slowJobs(1_000), { body: 'first', dedupKey: 'k' }])
      .finally(() => ended.push('bulk'));
    const other = mails.add('other', { dedupKey: 'l' }).finally(() => ended.push('other'));
    expect(await mails.add('second', { dedupKey: 'k' })).toMatchObject({
      duplicate: true,
      msgId: (await added).at(-1)?.msgId,
    });
    await other;
    expect(ended).toEqual(['other', 'bulk']);
  }));

test('in an outage, a bulk and the calls behind it fail within one timeout, and tell which jobs are stored', () =>
  simulate(1, ['a'], async (cluster) => {
    const timeoutMs = 5_000;
    const { mails } = await open(cluster, timeoutMs);
    const calls = [
      mails.addMany(slowJobs(20_000)),
      mails.addMany(slowJobs(2_000)),
      mails.add('x', { orderingKey: 'acme' }),
    ];
    const errors = Promise.all(calls.map((call) => call.then(null, (error: unknown) => error)));
    await cluster.sleep(200);
    cluster.kill('a');
    const killedMs = cluster.nowMs();
    const [first, ...later] = await errors;
    expect(cluster.nowMs() - killedMs).toBeLessThan(1.1 * timeoutMs);
    expect(later).toMatchObject([{ code: 'RETRIES_EXHAUSTED' }, { code: 'RETRIES_EXHAUSTED' }]);
    const outcomes = (first as PartlyAddedError).results.map((each) =>
      each.status === 'fulfilled' ? 'stored' : each.reason.code,
    );
    const count = (...wanted: string[]): number => outcomes.filter((each) => wanted.includes(each)).length;
    expect([outcomes.length, outcomes[0], outcomes.at(-1)]).toEqual([20_000, 'stored', 'RETRIES_EXHAUSTED']);
    cluster.start('a');
    await cluster.sleep(10_000);
    const { delayed } = await mails.counts();
    expect(delayed).toBeGreaterThanOrEqual(count('stored'));
    expect(delayed).toBeLessThanOrEqual(count('stored', 'OUTCOME_UNKNOWN'));
  }));

test('an invalid job does not stop the later parts, and close() waits for them', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails } = await open(cluster);
    const jobs = range(5_000).map((i) => ({ body: i === 1 ? (5 as never) : 'x' }));
    const [error] = await Promise.all([mails.addMany(jobs).catch((thrown: unknown) => thrown), app.close()]);
    expect(error).toMatchObject({
      code: 'BAD_REQUEST',
      message: expect.stringContaining('1 of 5000 jobs have failed'),
    });
    expect(await cluster.client().jobs('mails').counts()).toMatchObject({ waiting: 4_999 });
  }));

test("a date before 1970 is due, and BullMQ's bulk gets a hint", () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails } = await open(cluster);
    await mails.add('x', { deliverAt: new Date('1960-01-01') });
    expect(await mails.counts()).toMatchObject({ waiting: 1 });

    await expect(mails.addMany([{ name: 'n', data: {} }] as never)).rejects.toThrow('{ tag: name, body: data');
  }));

test('options in a second argument are refused, and the index from map() is not', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails } = await open(cluster);
    const producer = app.producer();
    const message = { topic: 'mails', body: 'x', orderingKey: 'acme' };
    const calls: Record<string, (second: unknown) => unknown> = {
      addMany: (second) => Reflect.apply(mails.addMany, mails, [[{ body: 'x' }], second]),
      sendMany: (second) => Reflect.apply(producer.sendMany, producer, [[message], second]),
      sendOneWay: (second) => Reflect.apply(producer.sendOneWay, producer, [message, second]),
      sendBatch: (second) => producer.sendBatch([message], second),
      send: (second) => producer.send(message, second),
    };
    for (const call of Object.values(calls))
      await expect(async () => call(new Date())).rejects.toThrow('put deliverAt');
    for (const name of ['addMany', 'sendMany', 'sendOneWay'])
      await expect(async () => calls[name]?.('acme')).rejects.toThrow('put orderingKey');

    class Options {
      delayMs = 5;
    }

    for (const [name, call] of Object.entries(calls)) {
      await call(0);
      for (const options of [{ delayMs: 5 }, new Options()])
        await expect(async () => call(options)).rejects.toThrow(`${name}() takes no options: put delayMs`);
    }
    await expect(Reflect.apply(producer.send, producer, [message, 'key', { delayMs: 5 }])).rejects.toThrow(
      'no options',
    );
    expect(await mails.counts()).toMatchObject({ waiting: 5 });

    const selecting = app.producer({ messageQueueSelector: (queues, _, arg) => queues[(arg as { at: number }).at] });
    expect(await selecting.send(message, { at: 1 })).toMatchObject({ queueId: 1 });
  }));
