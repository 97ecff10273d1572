import { describe, expect, test } from 'vitest';
import type { JobHandler, JobQueue, LedgerClient } from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';

const HOUR_MS = 3_600_000;
/** Log time has made its step, and each client has asked for it again. */
const SETTLED_MS = 40_000;

interface Woken extends Cluster {
  readonly app: LedgerClient;
  readonly mails: JobQueue;
}

describe.each([
  ['the broker', ['a']],
  ['the broker and the application', ['a', 'application']],
])('just after a sleep of %s', (_title, machines) => {
  /** During a sleep, the wall clock goes on and the monotonic one does not. */
  const afterSleep = (act: (woken: Woken) => Promise<void>): Promise<void> =>
    simulate(1, ['a'], async (cluster) => {
      const app = cluster.client();
      const mails = app.jobs('mails');
      await mails.create();
      await mails.remove(await mails.add('connects', { ttlMs: HOUR_MS }));
      await mails.setSchedule('paused', { everyMs: HOUR_MS });
      await app.admin().pauseSchedule('mails', 'paused');

      for (const machine of machines) cluster.setClockAhead(machine, 8 * HOUR_MS);
      await act({ ...cluster, app, mails });
    });

  test('a delay counts from its send, and a job without one does not wait', () =>
    afterSleep(async ({ app, mails, sleep, nowMs }) => {
      const beganMs = nowMs();
      await mails.add('now');
      expect(nowMs() - beganMs).toBeLessThan(1_000);

      const producer = app.transactionProducer({ group: 'shop', checkLocalTransaction: () => 'commit' });
      await Promise.all([
        mails.add('x', { delayMs: HOUR_MS }),
        app.producer().send({ topic: 'mails', body: 'x', delayTimeLevel: 17 }),
        producer.sendInTransaction({ topic: 'mails', body: 'x', delayMs: HOUR_MS }, () => 'commit'),
      ]);
      await sleep(SETTLED_MS);
      expect(await mails.counts()).toMatchObject({ waiting: 1, delayed: 3 });
    }));

  test("the delay of a stream's retry counts from the failure", () =>
    afterSleep(async ({ app, mails, sleep }) => {
      let attempts = 0;
      const handler = (message: { text(): string }): void => {
        if (message.text() !== 'x') return;
        attempts++;
        throw new Error('declined');
      };
      const delays = { retryBackoffBaseMs: HOUR_MS, retryBackoffCapMs: HOUR_MS, retryJitter: false };
      await mails.add('x');
      await app
        .consumer({ group: 'audit', topic: 'mails', consumeFromWhere: 'first', handler, onError() {}, ...delays })
        .start();
      await sleep(SETTLED_MS);
      expect(attempts).toBe(1);
    }));

  test.each<[string, JobHandler]>([
    ['a retry', () => Promise.reject(new Error('declined'))],
    ['giveBack()', (job) => job.giveBack(HOUR_MS)],
    ['backOff()', (job) => job.backOff(HOUR_MS)],
    ['backOff() of a key', (job) => job.backOff(HOUR_MS, { only: 'key' })],
  ])("the delay of %s counts from the end of a worker's attempt", (_, end) =>
    afterSleep(async ({ mails, sleep }) => {
      let attempts = 0;
      const delays = { retryBackoffBaseMs: HOUR_MS, retryBackoffCapMs: HOUR_MS, retryJitter: false };
      await mails.add('x', { orderingKey: 'k' });
      await mails.work((job, context) => (++attempts === 1 ? end(job, context) : undefined), {
        ordered: 'key',
        onError() {},
        ...delays,
      });
      await sleep(SETTLED_MS);
      expect(attempts).toBe(1);

      await sleep(HOUR_MS);
      expect(attempts).toBe(2);
    }),
  );

  test('a pause counts from its call', () =>
    afterSleep(async ({ mails, sleep }) => {
      await mails.pause({ forMs: HOUR_MS });
      await mails.add('x');
      await mails.work(() => {}, { onError() {} });
      await sleep(SETTLED_MS);
      expect(await mails.counts()).toMatchObject({ waiting: 1 });

      await sleep(HOUR_MS);
      expect(await mails.counts()).toMatchObject({ waiting: 0 });
    }));

  test('a window counts from its send', () =>
    afterSleep(async ({ mails, sleep }) => {
      const add = () => mails.add('x', { dedupKey: 'o-1', dedupWindowMs: HOUR_MS });
      await add();
      await sleep(SETTLED_MS);
      expect(await add()).toMatchObject({ duplicate: true });
    }));

  test('a schedule that is set or resumed makes up no earlier occurrence', () =>
    afterSleep(async ({ app, mails, sleep }) => {
      await Promise.all([
        mails.setSchedule('new', { everyMs: HOUR_MS }),
        app.admin().resumeSchedule('mails', 'paused'),
      ]);
      await sleep(SETTLED_MS);
      expect(await mails.counts()).toMatchObject({ waiting: 0 });
    }));

  test('a time to live counts from its send', () =>
    afterSleep(async ({ mails, sleep, client }) => {
      // A client that stayed awake has lost its connection during the sleep.
      const queue = machines.includes('application') ? mails : client().jobs('mails');
      const job = await queue.add('x', { ttlMs: HOUR_MS });
      await sleep(SETTLED_MS);
      expect(await mails.state(job)).toMatchObject({ state: 'waiting' });

      await sleep(HOUR_MS);
      expect(await mails.state(job)).toMatchObject({ state: 'expired' });
    }));
});
