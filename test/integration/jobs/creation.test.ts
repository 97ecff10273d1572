/** create(), with three broker groups that create no topic on first use. */
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { topicsOf } from '../../../src/client/admin/topics/topic-admin.ts';
import { homeOf } from '../../../src/client/admin/topics/topic-home.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { defineJobs, defineTopic, type LedgerClient, type LedgerError } from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { SocketlessHttp } from '../../tools/support/http-jobs.ts';
import { type Cluster, simulate } from './cluster.ts';

const GROUPS = ['a', 'b', 'c'];
const range = (count: number) => Array.from({ length: count }, (_, i) => i);
const inProduction = (application: (cluster: Cluster) => Promise<void>, seed = 1) =>
  simulate(seed, GROUPS, application);
const errorOf = (call: Promise<unknown>) =>
  call.then(
    () => 'none',
    ({ message }: LedgerError) => message,
  );

/** Like `a:8`, for each broker group that has a topic of this name. */
async function placesOf(app: LedgerClient, topic: string): Promise<string[]> {
  const { topics } = await app.admin().listTopics([topic]);
  return topics.map(({ describedBy, queues }) => `${describedBy}:${queues.length}`);
}

test('create() makes a registered queue in one broker group, for each kind of name', () =>
  inProduction(async ({ client, warnings }) => {
    const app = client();
    const mails = app.jobs('mails');
    const reports = app.jobs(defineTopic('reports', z.object({})), { group: 'reporters' });
    const texts = app.jobs(defineJobs<{ code: object }>('texts'));

    await mails.create();
    await reports.create({ priorities: 4 });
    await texts.create({ queues: 1 });

    expect(await Promise.all([mails, reports, texts].map(({ name }) => placesOf(app, name)))).toEqual([
      ['a:8'],
      ['b:4'],
      ['b:1'],
    ]);
    await app.producer().send({ topic: 'reports', body: {}, priority: 3 });
    expect(await reports.counts()).toMatchObject({ waiting: 1 });
    await expect(app.jobs('reports').create()).rejects.toMatchObject({ code: 'SECOND_GROUP' });
    expect(warnings).toEqual([]);
  }));

test.each([1, 2, 3, 4, 5])('twenty processes that create a queue at once get one (seed %i)', (seed) =>
  inProduction(async ({ client, sleep, setRoundTrip, warnings }) => {
    for (const [at, brokerName] of GROUPS.entries()) setRoundTrip(brokerName, 8 * ((seed + at) % 3));
    const start = async (at: number): Promise<void> => {
      await sleep(at * (seed - 1));
      const imports = client().jobs('imports');
      await imports.create({ priorities: 4 });
      await imports.limit({ concurrency: 1 });
      await imports.add('x', { priority: 3 });
    };
    await Promise.all(range(20).map(start));

    const app = client();
    expect(await placesOf(app, 'imports')).toEqual([`${homeOf('imports', GROUPS)}:4`]);
    expect(await app.jobs('imports').counts()).toMatchObject({ waiting: 20 });
    const { body } = await app.jobs('imports').core.askLeader(homeOf('imports', GROUPS), Op.diagnose, {});
    expect(body.refusals?.map(({ code }) => code)).not.toContain('TOPIC_CONFLICT');
    expect(warnings).toEqual([]);
  }, seed),
);

test('of two processes that want different queues at once, one is refused', () =>
  inProduction(async ({ client }) => {
    const errors = await Promise.all(
      [2, 3].map((priorities) => errorOf(client().jobs('mails').create({ priorities }))),
    );

    expect(errors.toSorted()).toEqual([
      expect.stringMatching(/^TOPIC_EXISTS: mails exists with [23] priorities/),
      'none',
    ]);
    expect(await placesOf(client(), 'mails')).toEqual([`a:${2 + errors.indexOf('none')}`]);
  }));

describe('an existing queue', () => {
  test('must match only the given option', () =>
    inProduction(async ({ client }) => {
      const app = client();
      const mails = app.jobs('mails');
      await mails.create({ queues: 4 });
      await mails.add('x');

      await mails.create();
      await mails.create({ queues: 4 });
      expect(await errorOf(mails.create({ priorities: 4 }))).toMatch(/^TOPIC_EXISTS: mails exists with no priorities/);
      expect(await errorOf(mails.create({ queues: 1 }))).toMatch(/^TOPIC_EXISTS: .* is 4, not 1: .* use another name/);
      expect(await errorOf(mails.create({ queues: 6 }))).toMatch(/is 4, not 6: .*topic update mails/);
      expect(await errorOf(mails.create({ queues: 4, priorities: 4 }))).toMatch(/^BAD_REQUEST: give either/);

      await client().admin().updateTopic('mails', { queues: 6 });
      await mails.create({ queues: 6 });
      expect(await mails.counts()).toMatchObject({ waiting: 1 });
    }));

  test('stays spread, and then cannot be first in, first out', () =>
    inProduction(async ({ client }) => {
      const app = client();
      await app.admin().createTopic('mails', { queues: 1 });

      expect(await errorOf(app.jobs('mails').create({ queues: 1 }))).toContain('is 3, not 1');
      await app.jobs('mails').create();
      expect(await placesOf(app, 'mails')).toEqual(['a:1', 'b:1', 'c:1']);
    }));

  test('stays where it was moved to, and does not need the broker group that it has left', () =>
    inProduction(async ({ client, options, kill, sleep }) => {
      await client().jobs('mails').create({ queues: 1 });
      await topicsOf(openCore(options, 'test')).move('mails', 'c');

      await client().jobs('mails').create({ queues: 1 });
      kill('a');
      await sleep(1_000);
      const mails = client().jobs('mails');
      await mails.create({ queues: 1 });
      expect(await mails.add('x')).toMatchObject({ brokerName: 'c' });
    }));

  test('does not wait for another broker group, and is not made twice while its own is down', () =>
    inProduction(async ({ client, kill, start, sleep, nowMs }) => {
      await client().jobs('mails').create();
      await sleep(1_000);
      kill('c');
      const beganMs = nowMs();
      await client().jobs('mails').create();
      expect(nowMs() - beganMs).toBeLessThan(1_000);

      start('c');
      kill('a');
      await sleep(120_000);
      expect(await errorOf(client().jobs('mails').create())).toMatch(/^NO_ROUTE/);
      start('a');
      await sleep(5_000);
      expect(await placesOf(client(), 'mails')).toEqual(['a:8']);
    }));

  test('is made again, with other options, after another process has deleted it', () =>
    inProduction(async ({ client, warnings }) => {
      const mails = client().jobs('mails');
      const admin = client().admin();
      await admin.createTopic('mails', {}, ['b', 'c']);
      await mails.add('old');
      await admin.deleteTopic('mails');

      await mails.create({ priorities: 2 });
      expect(await mails.add('x', { priority: 1 })).toMatchObject({ brokerName: 'a' });
      expect(await mails.counts()).toMatchObject({ waiting: 1 });
      expect(warnings).toEqual([]);
    }));
});

test('each call that misses the queue names create(), except over HTTP', () =>
  inProduction(async ({ client }) => {
    const mails = client().jobs('mails');
    const id = 'A'.repeat(16) + '0'.repeat(16);
    const calls = {
      add: () => mails.add('x'),
      work: () => mails.work(() => {}),
      limit: () => mails.limit({ concurrency: 1 }),
      counts: () => mails.counts(),
      idle: () => mails.idle(),
      state: () => mails.state(id),
      get: () => mails.get({ dedupKey: 'k' }),
      list: () => mails.list({ state: 'waiting' }),
      listAll: () => mails.listAll({ state: 'deadLetter' })[Symbol.asyncIterator]().next(),
      runNow: () => mails.runNow(id),
      runRetries: () => mails.runRetries(),
      remove: () => mails.remove({ dedupKey: 'k' }),
      removeAll: () => mails.removeAll({ all: true }),
      retry: () => mails.retry(id),
      busiestKeys: () => mails.busiestKeys(),
      removeSchedule: () => mails.removeSchedule('nightly'),
    };
    for (const [name, call] of Object.entries(calls))
      expect(await errorOf(call()), name).toMatch(
        /^TOPIC_NOT_FOUND: no topic "mails".* create\(\) or `ledgermq topic create mails/,
      );

    const { json } = await new SocketlessHttp(client()).call('POST mails/jobs', 'x');
    expect(json).toMatchObject({
      status: 404,
      detail: expect.stringContaining('create the queue with `ledgermq topic create'),
    });
  }));

describe('the order in which jobs begin', () => {
  const COUNT = 540;

  /** Two thirds of the jobs wait for the workers, and the rest arrives later. @returns the starts, in their order */
  function begun(queues: number, workers: number, limit: { concurrency: number } | null = null) {
    return simulate(1, GROUPS, async ({ client, sleep }) => {
      const imports = client().jobs<{ n: number }>('imports');
      await imports.create({ queues });
      await imports.limit(limit);
      await imports.addMany(range(COUNT / 3).map((n) => ({ body: { n } })));
      for (let n = COUNT / 3; n < (2 * COUNT) / 3; n++) await imports.add({ n });

      const starts: { n: number; worker: number; running: number }[] = [];
      let running = 0;
      for (const worker of range(workers)) {
        const queue = client().jobs<{ n: number }>('imports');
        await queue.work(
          async ({ data: { n } }) => {
            starts.push({ n, worker, running: ++running });
            await sleep((n * 7) % 40);
            running--;
          },
          { concurrency: 5 },
        );
      }
      for (let n = (2 * COUNT) / 3; n < COUNT; n++) await imports.add({ n });
      await imports.idle();
      return starts;
    });
  }
  const numbersOf = (starts: readonly { n: number }[]) => starts.map(({ n }) => n);

  test('is that of add() with one queue, although several run at once', async () => {
    const starts = await begun(1, 1);
    expect(numbersOf(starts)).toEqual(range(COUNT));
    expect(Math.max(...starts.map(({ running }) => running))).toBe(5);
    expect(numbersOf(await begun(8, 1))).not.toEqual(range(COUNT));
  });

  test('holds within each of several workers', async () => {
    const starts = await begun(1, 3);
    expect(starts).toHaveLength(COUNT);
    const ofWorkers = [...Map.groupBy(starts, ({ worker }) => worker).values()].map(numbersOf);
    expect(ofWorkers).toHaveLength(3);
    for (const numbers of ofWorkers) expect(numbers).toEqual(numbers.toSorted((a, b) => a - b));
  });

  test('holds across workers with a limit of one job at a time', async () => {
    expect(numbersOf(await begun(1, 3, { concurrency: 1 }))).toEqual(range(COUNT));
  });

  test('lets later jobs pass one that waits for its retry', () =>
    inProduction(async ({ client }) => {
      const imports = client().jobs('imports');
      await imports.create({ queues: 1 });
      await imports.addMany(['fails', 'next'].map((body) => ({ body })));

      const starts: string[] = [];
      const handler = (job: { text(): string }) =>
        starts.push(job.text()) === 1 ? Promise.reject(new Error('503')) : undefined;
      await imports.work(handler, { concurrency: 1, retryJitter: false, onError: () => {} });
      await imports.idle();
      expect(starts).toEqual(['fails', 'next', 'fails']);
    }));
});
