import { afterEach, expect, test, vi } from 'vitest';
import { type JobQueue, LedgerClient } from '../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../src/testing.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const HOURLY_RETRIES = { retryBackoffBaseMs: HOUR_MS, retryBackoffCapMs: HOUR_MS, retryJitter: false, onError() {} };

interface Lab {
  readonly broker: TestBroker;
  readonly client: LedgerClient;
  readonly mails: JobQueue;
}

async function inLab(run: (lab: Lab) => Promise<void>): Promise<void> {
  await using broker = await startTestBroker();
  await using client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
  const mails = client.jobs('mails');
  await mails.create();
  await run({ broker, client, mails });
}

afterEach(() => void vi.useRealTimers());

test('jobs with each kind of delay are in their queue when their time has come, and not before', () =>
  inLab(async ({ broker, mails }) => {
    const ran: string[] = [];
    await mails.work((job) => void ran.push(job.text()));
    await mails.add('level', { delayTimeLevel: 18 });
    await mails.add('day', { deliverAt: Date.now() + DAY_MS });
    await mails.add('year', { delayMs: 365 * DAY_MS });

    const after = async (ms: number): Promise<string[]> => {
      await broker.advance(ms);
      await mails.idle();
      return ran.splice(0);
    };
    expect(await after(HOUR_MS)).toEqual([]);
    expect(await after(HOUR_MS)).toEqual(['level']);
    expect(await after(DAY_MS)).toEqual(['day']);
    expect(await after(364 * DAY_MS)).toEqual(['year']);

    await mails.add('next year', { delayMs: 365 * DAY_MS });
    expect(await after(364 * DAY_MS)).toEqual([]);
    expect(await after(DAY_MS)).toEqual(['next year']);
  }));

test('one call brings all retries in its time, also if the first attempt still runs', () =>
  inLab(async ({ broker, mails }) => {
    const attempts: number[] = [];
    const begun = Promise.withResolvers<void>();
    await mails.work(async (_, { attempt }) => {
      attempts.push(attempt);
      begun.resolve();
      await mails.counts();
      if (attempt < 5) throw new Error('not yet');
    }, HOURLY_RETRIES);

    await mails.add('x');
    await begun.promise;
    await broker.advance(3 * HOUR_MS);
    expect(attempts).toEqual([1, 2, 3, 4]);

    await broker.advance(DAY_MS);
    await mails.idle();
    expect(attempts).toEqual([1, 2, 3, 4, 5]);
  }));

test.each([{}, { ordered: 'key' }] as const)(
  'a year brings twelve renewals, each within its time to live: %j',
  (options) =>
    inLab(async ({ broker, mails }) => {
      let renewals = 0;
      const next = { dedupKey: 'ann', orderingKey: 'ann', delayMs: 30 * DAY_MS, ttlMs: HOUR_MS, replace: true };
      await mails.add('x', next);
      await mails.work(async () => {
        renewals++;
        await mails.add('x', next);
      }, options);

      await broker.advance(360 * DAY_MS);
      expect(renewals).toBe(12);
    }),
);

test.each(['once', 'skip'] as const)('a week brings seven jobs of a daily schedule with missed: %s', (missed) =>
  inLab(async ({ broker, mails }) => {
    await mails.setSchedule('daily', { everyMs: DAY_MS, startAt: Date.now() + HOUR_MS, missed });
    await broker.advance(7 * DAY_MS);
    expect(await mails.counts()).toMatchObject({ waiting: 7 });
  }),
);

test('a frequent schedule gets a limited number of stops, and takes none from another', () =>
  inLab(async ({ broker, client, mails }) => {
    const checks = client.jobs('checks');
    await checks.setSchedule('minutely', { everyMs: 60_000, startAt: Date.now() + HOUR_MS });
    await mails.setSchedule('daily', { everyMs: DAY_MS, startAt: Date.now() + 12 * HOUR_MS });
    await checks.work(() => {});
    let runs = 0;
    await mails.work(() => void runs++);

    await broker.advance(7 * DAY_MS);
    expect(runs).toBe(7);
  }));

test('a pause of the queue ends in time for a retry, and a paused worker is not awaited', () =>
  inLab(async ({ broker, mails }) => {
    let attempts = 0;
    const worker = await mails.work(() => {
      if (++attempts === 1) throw new Error('not yet');
    }, HOURLY_RETRIES);
    await mails.pause({ forMs: HOUR_MS });
    await mails.add('x');
    await broker.advance(DAY_MS);
    expect(attempts).toBe(2);

    worker.pause();
    await mails.add('x', { delayMs: HOUR_MS });
    await broker.advance(DAY_MS);
    expect(await mails.counts()).toMatchObject({ waiting: 1 });
  }));

test.each([{ messages: 1, perMs: 60_000 }, { perKey: { messages: 1, perMs: 60_000 } }])(
  'the jobs run that the limit %j allows in the time',
  (limit) =>
    inLab(async ({ broker, mails }) => {
      let runs = 0;
      await mails.limit(limit);
      await mails.addMany(Array.from({ length: 10 }, () => ({ body: 'x', orderingKey: 'k' })));
      await mails.work(() => void runs++);

      await broker.advance(4.5 * 60_000);
      expect(runs).toBe(5);
      await broker.advance(HOUR_MS);
      expect(runs).toBe(10);
    }),
);

test('the reservation of a job that the test has taken ends', () =>
  inLab(async ({ broker, client, mails }) => {
    await mails.add('x');
    const consumer = client.popConsumer({ group: 'mails', topic: 'mails' });
    expect(await consumer.pop()).toHaveLength(1);
    await broker.advance(DAY_MS);
    expect(await consumer.pop()).toHaveLength(1);
  }));

test('a client counts a time to live from the new time, and skips what has expired', () =>
  inLab(async ({ broker, mails }) => {
    await mails.add('expired', { ttlMs: HOUR_MS });
    await broker.advance(DAY_MS);
    await mails.add('fresh', { ttlMs: HOUR_MS });

    const ran: string[] = [];
    await mails.work((job) => void ran.push(job.text()));
    await mails.idle();
    expect(ran).toEqual(['fresh']);
  }));

test('the consumer of a stream stays in its group, and gets a delayed message once', () =>
  inLab(async ({ broker, client }) => {
    const got: string[] = [];
    const last = Promise.withResolvers<void>();
    await client.producer().send({ topic: 'events', body: 'delayed', delayMs: 100 * DAY_MS, orderingKey: 'k' });
    const handler = (message: { text(): string }): void => {
      if (got.push(message.text()) === 2) last.resolve();
    };
    await client
      .consumer({ group: 'audit', topic: 'events', consumeFromWhere: 'first', ordered: true, handler })
      .start();

    await broker.advance(100 * DAY_MS);
    await client.producer().send({ topic: 'events', body: 'later', orderingKey: 'k' });
    await last.promise;
    expect(got).toEqual(['delayed', 'later']);
  }));

test('a fake Date that moves by the same time does not double the step', () =>
  inLab(async ({ broker, mails }) => {
    await mails.addMany([1, 2].map((days) => ({ body: 'x', delayMs: days * DAY_MS })));
    vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + DAY_MS });
    await broker.advance(DAY_MS);
    expect(await mails.counts()).toMatchObject({ waiting: 1, delayed: 1 });
  }));

test('a wrong time and a stopped broker are refused', async () => {
  await using broker = await startTestBroker();
  for (const wrong of [-1, Number.NaN, 4_000 * DAY_MS, '1h'])
    await expect(broker.advance(wrong as number)).rejects.toThrow('the time for advance() must be');

  await broker.stop();
  await expect(broker.advance(1)).rejects.toMatchObject({ code: 'CLOSED' });
});
