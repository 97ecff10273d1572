import { describe, expect, onTestFinished, test } from 'vitest';
import { StateLimits } from '../../../src/broker/limits.ts';
import { type AddOptions, type JobQueue, NonRetryableError } from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';

const MINUTE_MS = 60_000;
const DAY_MS = 24 * 60 * MINUTE_MS;
const KEY = { dedupKey: 'k' };
const REPLACING = { ...KEY, replace: true };
const range = (length: number): number[] => Array.from({ length }, (_, i) => i);

const withQueue = (run: (mails: JobQueue, cluster: Cluster) => Promise<void>): Promise<void> =>
  simulate(1, ['a'], async (cluster) => {
    const mails = cluster.client().jobs('mails');
    await mails.create();
    await run(mails, cluster);
  });

/** Starts a worker. @returns the bodies of its jobs */
async function ranBy(mails: JobQueue): Promise<string[]> {
  const ran: string[] = [];
  await mails.work((job) => void ran.push(job.text()));
  return ran;
}

describe.each<AddOptions>([{}, { dedupWindowMs: DAY_MS }, { dedupUntil: 'finished' }, { replace: true }])(
  'a job that was added with %j',
  (options) => {
    test.each([
      ['delayed', 'removed'],
      ['waiting', 'removed'],
      ['retrying', 'removed'],
      ['inProgress', 'inProgress'],
      ['deadLetter', 'deadLetter'],
      ['finished', 'finished'],
    ])('and is %s is %s after its replacement, which has the key', (before, after) =>
      withQueue(async (mails, cluster) => {
        const old = await mails.add('old', { ...KEY, ...options, delayMs: before === 'delayed' ? DAY_MS : 0 });
        const gate = Promise.withResolvers<void>();
        const handle = async (): Promise<void> => {
          if (before === 'retrying') throw new Error('later');
          if (before === 'deadLetter') throw new NonRetryableError('never');
          if (before === 'inProgress') await gate.promise;
        };
        if (before !== 'waiting') await mails.work(handle, { retryBackoffBaseMs: 10 * MINUTE_MS, onError() {} });
        await cluster.sleep(1_000);
        expect(await mails.state(old)).toMatchObject({ state: before });

        const { msgId, duplicate } = await mails.add('new', { ...REPLACING, delayMs: DAY_MS });
        expect([duplicate, (await mails.state(old))?.state]).toEqual([false, after]);
        expect(await mails.counts()).toMatchObject({ delayed: 1, waiting: 0, retrying: 0 });
        expect((await mails.get(old))?.message.text()).toBe(after === 'removed' ? undefined : 'old');
        expect(await mails.add('repeated', KEY)).toMatchObject({ duplicateOf: msgId });

        await mails.remove(KEY);
        expect(await mails.add('after the removal', KEY)).toMatchObject({ duplicate: false });
        gate.resolve();
      }),
    );
  },
);

test('of calls that are not awaited, and within a bulk, the last one wins', () =>
  withQueue(async (mails, cluster) => {
    const ran = await ranBy(mails);
    const debounced = { replace: true, delayMs: 2_000 };
    await Promise.all(range(40).map((i) => mails.add(`call ${i}`, { ...debounced, dedupKey: 'calls' })));
    await mails.addMany(range(40).map((i) => ({ ...debounced, body: `bulk ${i}`, dedupKey: `bulk ${i % 2}` })));
    await cluster.sleep(5_000);
    expect(ran.sort((a, b) => (a < b ? -1 : 1))).toEqual(['bulk 38', 'bulk 39', 'call 39']);
  }));

test('the last call wins whatever its priority, even if the client closes at once', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    const mails = app.jobs('mails');
    await mails.create({ priorities: 3 });
    const calls = [1, 1, 2, 0, 2, 2, 1].map((priority, i) => mails.add(`call ${i}`, { ...REPLACING, priority }));
    await app.close();
    await Promise.all(calls);

    const other = cluster.client().jobs('mails');
    expect([(await other.get(KEY))?.message.text(), await other.counts()]).toMatchObject(['call 6', { waiting: 1 }]);
  }));

describe('a job that is replaced while it runs', () => {
  const QUICK = { retryBackoffBaseMs: 100, onError() {} };

  test.each([
    ['fails', true, 'removed', ['old', 'new']],
    ['is postponed', true, 'removed', ['old', 'new']],
    ['finishes', true, 'finished', ['old', 'new']],
    ['fails', 'waiting', 'finished', ['old', 'old', 'new']],
  ] as const)('and then %s is, with replace: %s, %s', (end, replace, state, expected) =>
    withQueue(async (mails, cluster) => {
      const ran: string[] = [];
      const ordered = { ...KEY, orderingKey: 'a' };
      const old = await mails.add('old', ordered);
      await mails.work(
        async (job) => {
          if (ran.push(job.text()) > 1) return;
          // The reservation is renewed meanwhile.
          await cluster.sleep(15_000);
          if (end === 'fails') throw new Error('later');
          if (end === 'is postponed') await job.giveBack(DAY_MS);
        },
        { ...QUICK, ordered: 'key' },
      );
      await cluster.sleep(1_000);
      await mails.add('new', { ...ordered, replace });

      await cluster.sleep(16_000);
      expect([ran, (await mails.state(old))?.state]).toEqual([expected, state]);
    }),
  );

  test('does not come again after the death of its worker, unlike its neighbour', () =>
    withQueue(async (mails, cluster) => {
      const [old] = await mails.addMany([
        { body: 'old', orderingKey: 'a', ...KEY },
        { body: 'neighbour', orderingKey: 'a' },
      ]);
      const script = cluster.client().popConsumer({ group: 'mails', topic: 'mails', invisibleMs: 5_000 });
      expect(await script.pop(2)).toHaveLength(2);
      await mails.add('new', REPLACING);

      const ran = await ranBy(mails);
      await cluster.sleep(20_000);
      expect([ran, (await mails.state(old ?? ''))?.state]).toEqual([['new', 'neighbour'], 'removed']);
    }));

  test.each(['add()', 'addMany()', 'a batch', 'pop()'])('keeps its retries if it adds the successor: %s', (way) =>
    simulate(1, ['a'], async (cluster) => {
      const app = cluster.client();
      const mails = app.jobs('mails');
      await mails.create();
      const old = await mails.add('old', KEY);
      const next = { ...REPLACING, delayMs: DAY_MS };
      const handler = async (): Promise<void> => {
        await (way === 'addMany()' ? mails.addMany([{ body: 'next', ...next }]) : mails.add('next', next));
        throw new Error('later');
      };

      const slow = { retryBackoffBaseMs: 10 * MINUTE_MS, onError() {} };
      if (way === 'pop()') {
        const [job] = await app.popConsumer({ group: 'mails', topic: 'mails', ...slow }).pop(1);
        await handler().catch((error) => job?.fail(error));
      } else {
        const batchHandler = async (jobs: readonly unknown[]): Promise<void> => {
          // A handler may empty its list.
          while ((jobs as unknown[]).shift() !== undefined) await handler();
        };
        await (way === 'a batch' ? mails.work({ batchHandler, ...slow }) : mails.work(handler, slow));
      }
      await cluster.sleep(5_000);
      expect(await mails.state(old)).toMatchObject({ state: 'retrying' });
    }),
  );
});

test('a debounce keeps cancellations only for its delay', () =>
  withQueue(async (mails, cluster) => {
    for (const _ of range(200)) {
      await mails.add('x', { ...REPLACING, delayMs: 2_000 });
      await cluster.sleep(100);
    }
    const [{ cancelledMessages } = expect.unreachable()] = await cluster.client().admin().delayed();
    expect(cancelledMessages).toBeGreaterThan(0);
    expect(cancelledMessages).toBeLessThanOrEqual(20);
  }));

// A minute stands for a day, and the limit shrinks with it.
test.each([
  ['a day', 'for days', MINUTE_MS, 3],
  ['a year', 'for a day', 365 * MINUTE_MS, 1],
])('ten replacements a second with a delay of %s fit into the cancellations %s', (_, __, delayMs, minutes) => {
  const { maxCancelledMessagesSinceV10: limit } = StateLimits;
  Object.assign(StateLimits, { maxCancelledMessagesSinceV10: Math.floor((limit * MINUTE_MS) / DAY_MS) });
  onTestFinished(() => void Object.assign(StateLimits, { maxCancelledMessagesSinceV10: limit }));

  return withQueue(async (mails, cluster) => {
    const ran = await ranBy(mails);
    for (const i of range(600 * minutes)) {
      await Promise.all([mails.add(`change ${i}`, { ...REPLACING, delayMs }), cluster.sleep(100)]);
    }
    expect([ran, await mails.counts()]).toMatchObject([[], { delayed: 1, waiting: 0 }]);
    expect((await mails.get(KEY))?.message.text()).toBe(`change ${600 * minutes - 1}`);
  });
});

test('a replaced reminder stays unreadable after its due time', () =>
  withQueue(async (mails, cluster) => {
    const old = await mails.add('old', { ...KEY, delayMs: 1_000 });
    await mails.add('new', { ...REPLACING, delayMs: DAY_MS });
    await cluster.sleep(5_000);
    expect([await mails.get(old), (await mails.state(old))?.state]).toEqual([null, 'removed']);
  }));

test('the next job of an ordering key starts when a retry before it is replaced, and its caller is told', () =>
  withQueue(async (mails, cluster) => {
    const ran: string[] = [];
    const old = await mails.add('old', { ...KEY, orderingKey: 'a', keepResult: true });
    await mails.add('next', { orderingKey: 'a' });
    await mails.work(
      (job) => {
        ran.push(job.text());
        if (job.text() === 'old') throw new Error('later');
      },
      { ordered: 'key', retryBackoffBaseMs: 10 * MINUTE_MS, onError() {} },
    );
    const outcome = mails.outcome(old);
    await cluster.sleep(1_000);

    await mails.add('new', { ...REPLACING, orderingKey: 'a', delayMs: DAY_MS });
    await cluster.sleep(200);
    expect(ran).toEqual(['old', 'next']);
    expect((await outcome).state).not.toBe('finished');
  }));

test('a handler adds its successor under its own key', () =>
  withQueue(async (mails, cluster) => {
    let runs = 0;
    const next = { ...REPLACING, delayMs: 100 };
    await mails.work(async () => {
      if (++runs < 4) await mails.add('x', next);
    });
    await mails.add('x', next);
    await cluster.sleep(2_000);
    expect(runs).toBe(4);
  }));

test('the retry of a dead letter does not replace a newer job', () =>
  withQueue(async (mails) => {
    const dead = await mails.add('old', REPLACING);
    await mails.work(() => Promise.reject(new NonRetryableError('never')), { onError() {} });
    await mails.idle();
    const newer = await mails.add('new', { ...REPLACING, delayMs: DAY_MS });
    await expect(mails.retry(dead)).rejects.toMatchObject({ code: 'KEY_TAKEN' });
    expect(await mails.state(newer)).toMatchObject({ state: 'delayed' });
  }));

test('replace is refused where it cannot be obeyed', () =>
  withQueue(async (mails, cluster) => {
    const app = cluster.client();
    const finishedBy = { dedupUntilFinishedBy: 'g', dedupWindowMs: 1 };
    await expect(mails.add('x', { replace: true })).rejects.toThrow('replace needs a dedupKey');
    await expect(mails.add('x', { ...KEY, replace: 'yes' as never })).rejects.toThrow('replace must be');
    await expect(mails.add('x', { ...REPLACING, ...finishedBy })).rejects.toThrow('replace cannot be combined');

    const message = { topic: 'mails', body: 'x', ...REPLACING };
    const transactions = app.transactionProducer({ group: 'shop', checkLocalTransaction: () => 'rollback' });
    await expect(app.producer().send(message)).rejects.toThrow('client.jobs(topic).add');
    await expect(transactions.begin(message)).rejects.toThrow('outside of a transaction');
    expect(await mails.counts()).toMatchObject({ waiting: 0 });
  }));

describe('without options', () => {
  test('a key counts once, and a backlog keeps it unless it has a window', () =>
    withQueue(async (mails, cluster) => {
      const admin = cluster.client().admin();
      const keys = async () => (await admin.topics(['mails'])).map(({ dedup }) => dedup?.keys);
      await mails.addMany(
        range(50).map((i) => ({ body: 'x', dedupKey: `k${i}`, ...(i >= 20 && { dedupWindowMs: MINUTE_MS }) })),
      );
      expect(await keys()).toEqual([50]);

      await cluster.sleep(6 * MINUTE_MS);
      await mails.add('x', KEY);
      await cluster.sleep(5_000);
      expect(await keys()).toEqual([21]);
      expect(await mails.add('x', { dedupKey: 'k0' })).toMatchObject({ duplicate: true });
    }));

  test('a full table refuses new keys, serves the old ones, and has room when the jobs have run', () =>
    withQueue(async (mails) => {
      const { maxJobKeys } = StateLimits;
      Object.assign(StateLimits, { maxJobKeys: 50 });
      onTestFinished(() => void Object.assign(StateLimits, { maxJobKeys }));
      await mails.addMany(range(40).map((i) => ({ body: 'x', dedupKey: `k${i}` })));

      await expect(mails.add('x', KEY)).rejects.toThrow('unfinished jobs with a dedupKey');
      expect(await mails.add('x', { dedupKey: 'k0' })).toMatchObject({ duplicate: true });
      await mails.add('x', { dedupKey: 'k1', replace: true });
      const ran = await ranBy(mails);
      await mails.idle();
      expect([ran.length, (await mails.add('x', KEY)).duplicate]).toEqual([40, false]);
    }));

  test('the retry of a dead letter has its key again, so it can be replaced', () =>
    withQueue(async (mails) => {
      const old = await mails.add('old', KEY);
      const worker = await mails.work(() => Promise.reject(new NonRetryableError('never')), { onError() {} });
      await mails.idle();
      await worker.close();

      await mails.retry(old);
      await mails.add('new', REPLACING);
      expect(await mails.state(old)).toMatchObject({ state: 'removed' });
    }));

  test('a delayed job keeps its key until it starts, so its handler can add a successor', () =>
    withQueue(async (mails, cluster) => {
      const { msgId } = await mails.add('first', { ...KEY, delayMs: 7 * MINUTE_MS });
      await cluster.sleep(6 * MINUTE_MS);
      cluster.kill('a');
      cluster.start('a');
      expect(await mails.add('at once', KEY)).toMatchObject({ duplicateOf: msgId });

      await mails.work(() => mails.add('successor', { ...KEY, delayMs: DAY_MS }));
      await cluster.sleep(2 * MINUTE_MS);
      expect((await mails.get(KEY))?.message.text()).toBe('successor');
    }));

  test('a job with a short delay keeps its key for five minutes', () =>
    withQueue(async (mails, cluster) => {
      const ran = await ranBy(mails);
      for (const minute of [0, 2, 4, 6]) {
        await mails.add(`minute ${minute}`, { ...KEY, delayMs: 100 });
        await cluster.sleep(2 * MINUTE_MS);
      }
      expect(ran).toEqual(['minute 0', 'minute 6']);
    }));

  // Within a second, the sweep finds the key of a job that was removed from its queue.
  describe.each([0, 5_000])('%i ms after its removal', (afterMs) => {
    test.each<[AddOptions, boolean]>([
      [{ delayMs: DAY_MS }, true],
      [{ delayMs: 1 }, true],
      [{}, true],
      [{ dedupWindowMs: MINUTE_MS }, false],
      [{ delayMs: DAY_MS, dedupWindowMs: MINUTE_MS }, false],
    ])('the key of a job with %j is free: %s', (options, isFree) =>
      withQueue(async (mails, cluster) => {
        await mails.add('old', { ...KEY, ...options });
        await cluster.sleep(100);
        expect(await mails.remove(KEY)).toBe(true);
        await cluster.sleep(afterMs);
        expect(await mails.add('new', KEY)).toMatchObject({ duplicate: !isFree });
        expect(await mails.add('repeated', KEY)).toMatchObject({ duplicate: true });
      }),
    );
  });
});
