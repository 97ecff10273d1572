import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import {
  type AddedJob,
  defineTopic,
  JobFailedError,
  type LedgerClient,
  NonRetryableError,
  type PoppedMessage,
} from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';

const KEEP = { keepResult: true };
const STATE = { keepResult: 'state' } as const;
const QUIET = { onError: () => {} };
const range = (count: number) => Array.from({ length: count }, (_, i) => i);

/** The topic T has two queues in each of three broker groups. */
const inThreeGroups = (application: (app: LedgerClient, cluster: Cluster) => Promise<void>) => () =>
  simulate(1, ['a', 'b', 'c'], async (cluster) => {
    const app = cluster.client();
    await app.admin().createTopic('T', { queues: 2 });
    await application(app, cluster);
  });

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

function echo(job: PoppedMessage): string {
  if (job.text() === 'bad') throw new NonRetryableError('no such user');
  return job.text();
}

describe("keepResult: 'state'", () => {
  test(
    'ignores a value that would make a dead letter, whose reason names the option',
    inThreeGroups(async (app) => {
      const jobs = app.jobs('T', STATE);
      await jobs.work(() => ({ id: 7n }), QUIET);
      const parts = await jobs.addMany([{ body: 'x' }]);
      const next = await app.jobs('T', KEEP).add('x', { ...STATE, after: parts });
      expect(await jobs.outcome(next)).toEqual({ msgId: next.msgId, state: 'finished' });

      await expect(jobs.result(await jobs.add('x', KEEP))).rejects.toThrow(
        /the work was done.*keepResult: 'state'.*stored as JSON/,
      );
      await expect(jobs.add('x', { keepResult: 'status' as never })).rejects.toThrow(
        "keepResult must be true, false or 'state'",
      );
    }),
  );

  test(
    'holds for ack(), despite a reply schema, and after the retry of a dead letter',
    inThreeGroups(async (app) => {
      const topic = defineTopic('T', z.object({}), { reply: z.number() });
      const jobs = app.jobs(topic, STATE);
      const added = await jobs.add({});
      const worker = app.popConsumer({ group: 'T', topic });
      await (await worker.pop(1))[0]?.deadLetter();
      expect(await jobs.retry(added)).toBe(true);
      await (await worker.pop(1))[0]?.ack('no number');
      expect(await jobs.result(added)).toBeUndefined();
    }),
  );

  test(
    'lets a batch return a list of any length',
    inThreeGroups(async (app) => {
      const jobs = app.jobs('T', STATE);
      const errors: unknown[] = [];
      const added = await jobs.addMany(range(3).map(() => ({ body: 'x', orderingKey: 'one queue' })));
      await jobs.work({
        batchWaitMs: 1_000,
        batchHandler: () => range(7),
        onError: (error) => void errors.push(error),
      });
      for (const job of added) expect(await jobs.result(job)).toBeUndefined();
      expect(errors).toEqual([]);
    }),
  );

  test(
    'holds for the jobs of a schedule',
    inThreeGroups(async (app) => {
      const jobs = app.jobs('T', STATE);
      const { message } = await jobs.setSchedule('often', { everyMs: 1_000 });
      expect(message).toMatchObject({ keepResultIn: 'T', stateOnly: true });
      const { promise: first, resolve } = Promise.withResolvers<PoppedMessage>();
      await jobs.work((job) => {
        resolve(job);
        return 7n;
      });
      expect(await jobs.result(await first)).toBeUndefined();

      const withoutGroup = { everyMs: 1_000, message: { topic: 'T', body: '', stateOnly: true } };
      await expect(app.admin().setSchedule('other', withoutGroup)).rejects.toThrow('stateOnly needs keepResultIn');
    }),
  );
});

test(
  'result() returns the value, and throws for each other end',
  inThreeGroups(async (app) => {
    const jobs = app.jobs('T', KEEP);
    const removed = await jobs.add('x', { delayMs: 60_000 });
    await jobs.remove(removed);
    await jobs.work(echo, QUIET);
    expect(await jobs.result(await jobs.add('good'))).toBe('good');

    const dead = await jobs.add('bad');
    const errors = await Promise.all(
      [dead, removed, { dedupKey: 'none' }].map((job) => jobs.result(job).catch((error) => error)),
    );
    expect(errors[0]).toBeInstanceOf(JobFailedError);
    expect(errors).toMatchObject([
      { code: 'JOB_FAILED', msgId: dead.msgId, state: 'deadLetter', reason: 'NonRetryableError: no such user' },
      { state: 'skipped', message: `JOB_FAILED: job ${removed.msgId} of T was skipped: it was removed` },
      { msgId: '', state: 'unknown', reason: expect.stringContaining('no job with the key "none"') },
    ]);
  }),
);

describe('an outcome by dedupKey', () => {
  const KEY = { dedupKey: 'export 7' };
  const UNIQUE = { ...KEY, dedupUntil: 'finished' } as const;

  test(
    'is that of the newest job, whatever its broker group and its kind of key',
    inThreeGroups(async (app, { sleep }) => {
      const jobs = app.jobs('T', KEEP);
      await jobs.work(echo, QUIET);
      const kinds = [
        UNIQUE,
        { ...KEY, dedupWindowMs: 500 },
        { ...KEY, dedupUntil: 'started', delayMs: 3_000 },
      ] as const;
      const brokerNames = new Set<string>();
      for (const at of range(18)) {
        const added = await jobs.add(at % 4 === 0 ? 'bad' : `file ${at}`, {
          ...kinds[at % 3],
          orderingKey: `user ${at}`,
        });
        const awaited = await jobs.outcome(KEY);
        await sleep(5_000);
        expect([awaited, await jobs.outcome(KEY)]).toEqual(Array(2).fill(await jobs.outcome(added)));
        brokerNames.add(added.brokerName);
      }
      expect(brokerNames.size).toBe(3);
    }),
  );

  test(
    'is not that of a duplicate, of another group, or of an older job that is retried',
    inThreeGroups(async (app, { sleep }) => {
      const jobs = app.jobs('T', KEEP);
      await jobs.work(echo, QUIET);
      const options = { ...KEY, dedupWindowMs: 1_000 };
      const older = await jobs.add('bad', options);
      await sleep(2_000);
      for (const body of ['newest', 'duplicate']) await jobs.add(body, options);
      await sleep(2_000);
      expect(await jobs.retry(older)).toBe(true);
      await app.jobs('T', { group: 'other', consumeFromWhere: 'last', ...KEEP }).add('other', UNIQUE);
      expect(await jobs.result(KEY)).toBe('newest');

      const plain = await jobs.add('plain', { ...UNIQUE, keepResult: false });
      await jobs.idle();
      await expect(jobs.outcome(KEY)).rejects.toThrow(`${plain.msgId} was added without keepResult`);
    }),
  );

  test(
    'waits for a broker group that is down, which may have a newer job',
    inThreeGroups(async (app, { kill, start, sleep }) => {
      const jobs = app.jobs('T', KEEP);
      await jobs.work(echo, QUIET);
      for (const brokerName of ['a', 'b']) {
        await jobs.result(await jobs.add(brokerName, { ...UNIQUE, queue: { topic: 'T', brokerName, queueId: 0 } }));
        await sleep(1_000);
      }
      kill('b');
      await expect(jobs.result(KEY, { timeoutMs: 60_000 })).rejects.toMatchObject({ code: 'DEADLINE_EXCEEDED' });
      start('b');
      expect(await jobs.result(KEY)).toBe('b');
    }),
  );
});

test(
  'each call takes the result of add(), and refuses that of another queue',
  inThreeGroups(async (app) => {
    const jobs = app.jobs('T');
    const added = await jobs.add('x', { delayMs: 60_000 });
    expect(await jobs.get(added)).toMatchObject({ msgId: added.msgId, state: 'delayed' });
    expect([await jobs.runNow(added), await jobs.retry(added), await jobs.remove(added)]).toEqual([true, false, true]);
    expect((await jobs.state(added))?.state).toBe('removed');

    for (const call of ['state', 'get', 'runNow', 'retry', 'remove', 'result'] as const) {
      await expect(app.jobs('other')[call](added)).rejects.toThrow('was added to T, not to other');
      await expect(jobs[call](Promise.resolve(added) as never)).rejects.toThrow('awaited');
    }
  }),
);

describe('listAll()', () => {
  test(
    'goes over all pages of each list',
    inThreeGroups(async (app, { sleep }) => {
      const jobs = app.jobs('T');
      const add = (tag: string, options = {}) =>
        jobs.addMany(range(7).map((at) => ({ body: 'bad', tag, dedupKey: `${tag}${at}`, ...options })));
      const handlers = {
        inProgress: () => sleep(600_000),
        retrying: () => Promise.reject(new Error('later')),
        deadLetter: echo,
      };
      await jobs.work(handlers, { ...QUIET, concurrency: 30 });
      const added = {
        inProgress: await add('inProgress'),
        retrying: await add('retrying'),
        deadLetter: await add('deadLetter'),
      };
      await sleep(3_000);
      await jobs.pause();
      const all = { ...added, waiting: await add('waiting'), delayed: await add('delayed', { delayMs: 600_000 }) };

      const idsOf = (some: readonly { msgId: string }[]) => some.map(({ msgId }) => msgId).sort();
      for (const state of Object.keys(all) as (keyof typeof all)[])
        expect(idsOf(await collect(jobs.listAll({ state, limit: 2 }))), state).toEqual(idsOf(all[state]));

      for await (const job of jobs.listAll({ state: 'deadLetter', limit: 2 })) await jobs.remove(job);
      expect((await jobs.counts()).deadLetter).toBe(0);
    }),
  );

  test(
    'throws if the jobs of a broker group are missing',
    inThreeGroups(async (app, { kill }) => {
      const jobs = app.jobs('T');
      kill((await jobs.add('x')).brokerName);
      const { failed } = await jobs.list({ state: 'waiting' });
      await expect(collect(jobs.listAll({ state: 'waiting' }))).rejects.toMatchObject({ code: failed[0]?.error.code });
    }),
  );
});

describe('retryAll() by the first error', () => {
  async function failChains(app: LedgerClient, count: number) {
    const jobs = app.jobs('T', STATE);
    let isDown = true;
    await jobs.work(() => isDown && Promise.reject(new NonRetryableError('the mail server is down')), QUIET);
    const addChain = async (chain: number) => {
      const steps: AddedJob[] = [];
      for (const at of range(8))
        steps.push(await jobs.add('x', { orderingKey: `${chain}/${5 * at}`, after: steps.slice(-1) }));
      return steps;
    };
    const steps = (await Promise.all(range(count).map(addChain))).flat();
    const ends = await Promise.all(steps.map((step) => jobs.outcome(step)));
    isDown = false;
    return { jobs, steps, ends };
  }

  test(
    'mends all steps of chains that span broker groups and pages',
    inThreeGroups(async (app, { setRoundTrip }) => {
      const { jobs, steps, ends } = await failChains(app, 14);
      const cause = `The cause, ${steps[0]?.msgId} of T, is a dead letter: NonRetryableError: the mail server is down`;
      expect(ends[7]?.reason).toBe(`NonRetryableError: 1 of the 1 jobs before it did not finish. ${cause}`);

      setRoundTrip('c', 100);
      expect(await jobs.retryAll({ filter: ({ reason }) => reason?.includes('is down') === true })).toEqual({
        retried: 112,
        refused: [],
      });
      await Promise.all(steps.map((step) => jobs.result(step)));
    }),
  );

  test(
    'retries a part first that has failed again after the steps behind it',
    inThreeGroups(async (app) => {
      const jobs = app.jobs('T', STATE);
      let failures = 2;
      await jobs.work(() => failures-- > 0 && Promise.reject(new NonRetryableError('down')), {
        ...QUIET,
        ordered: 'key',
      });
      const part = await jobs.add('x', { orderingKey: 'ann' });
      const next = await jobs.add('x', { orderingKey: 'ann', after: [part] });
      await jobs.outcome(next);
      await jobs.retry(part);
      await jobs.outcome(part);

      expect((await jobs.retryAll()).retried).toBe(2);
      await jobs.result(next);
    }),
  );
});
