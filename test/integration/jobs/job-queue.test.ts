import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { defineTopic, type JobQueue, type LedgerClient, PartlyAddedError } from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';

const ONE_AND_TWO = [[['a']], [['a', 'b']]];

async function withTopic({ client }: Cluster, brokerNames?: string[]): Promise<LedgerClient> {
  const app = client();
  await app.admin().createTopic('mails', { queues: 2 }, brokerNames);
  return app;
}

/** Runs a worker for a second. @returns the bodies of its jobs, sorted */
async function drain({ sleep }: Cluster, queue: JobQueue): Promise<string[]> {
  const ran: string[] = [];
  const worker = await queue.work((job) => void ran.push(job.text()));
  await sleep(1_000);
  await worker.close();
  return ran.sort((a, b) => a.localeCompare(b));
}

const jobsOf = (bodies: string) => [...bodies].map((body) => ({ body }));

describe.each(ONE_AND_TWO)('with the broker groups %j', (brokerNames) => {
  test('jobs are counted, looked up and removed before the first worker', () =>
    simulate(1, brokerNames, async (cluster) => {
      const app = await withTopic(cluster);
      const mails = app.jobs('mails');
      const [first] = await mails.addMany(jobsOf('abcd'));
      expect((await app.admin().backlog('mails', 'mails')).lag).toBe(4);
      expect(await mails.state(first?.msgId as string)).toMatchObject({ state: 'waiting' });
      expect(await mails.remove(first?.msgId as string)).toBe(true);
      expect(await drain(cluster, cluster.client().jobs('mails'))).toEqual([...'bcd']);
      expect(cluster.warnings).toEqual([]);
    }));

  test('a mistyped group is refused, adds nothing and leaves nothing behind', () =>
    simulate(1, brokerNames, async (cluster) => {
      const app = await withTopic(cluster);
      await app.jobs('mails').add('a');
      expect(await drain(cluster, app.jobs('mails'))).toEqual(['a']);
      const mistyped = cluster.client().jobs('mails', { group: 'mials' });
      const refusal = { code: 'SECOND_GROUP', message: expect.stringContaining('workers (mails)') };
      await expect(mistyped.work(() => {})).rejects.toMatchObject(refusal);
      await expect(mistyped.add('b')).rejects.toMatchObject(refusal);
      await expect(mistyped.pause()).rejects.toMatchObject(refusal);
      await expect(mistyped.resume()).rejects.toMatchObject(refusal);
      await expect(mistyped.retryAll()).rejects.toMatchObject({ code: 'GROUP_NOT_FOUND' });
      expect(await app.admin().groups()).toMatchObject([{ group: 'mails', lag: 0 }]);
    }));

  test('a second group begins where its options say, and is never moved', () =>
    simulate(1, brokerNames, async (cluster) => {
      const app = await withTopic(cluster);
      const old = await app.jobs('mails').add('a');
      const audit = app.jobs('mails', { group: 'audit', consumeFromWhere: 'last' });
      const added = await audit.add('b');
      expect(
        await drain(cluster, cluster.client().jobs('mails', { group: 'audit', consumeFromWhere: 'last' })),
      ).toEqual(['b']);
      expect(await drain(cluster, app.jobs('mails', { group: 'copy', consumeFromWhere: 'first' }))).toEqual(['a', 'b']);
      expect(await drain(cluster, app.jobs('mails', { group: 'copy' }))).toEqual([]);
      expect(await audit.state(old.msgId)).toMatchObject({
        state: 'unknown',
        reason: expect.stringContaining('began behind'),
      });
      expect(await audit.state(added.msgId)).toMatchObject({ state: 'finished' });
    }));
});

test('a group that one broker group knows is no second group at another', () =>
  simulate(1, ['a', 'b'], async (cluster) => {
    const app = await withTopic(cluster, ['a']);
    await app.jobs('mails').register();
    await cluster.client().jobs('mails', { group: 'audit', consumeFromWhere: 'last' }).register();
    await app.admin().updateTopic('mails', { queues: 2 }, ['a', 'b']);
    await cluster.sleep(2_000);
    await app.jobs('mails').addMany(jobsOf('abcdefgh'));
    await cluster.sleep(1_000);
    expect((await app.admin().describeGroup('mails')).map(({ queues }) => queues.length)).toEqual([2, 2]);
    await cluster.client().jobs('mails', { group: 'audit' }).register();
    expect((await app.admin().backlog('audit', 'mails')).lag).toBe(8);
  }));

test('jobs are added while a broker group is down, and a later one registers the queue there', () =>
  simulate(1, ['a', 'b'], async (cluster) => {
    const app = await withTopic(cluster);
    await cluster.sleep(2_000);
    cluster.kill('b');
    await app.jobs('mails').add('a');
    expect(cluster.warnings).toEqual([expect.stringContaining('job queue mails is not registered')]);
    cluster.start('b');
    await cluster.sleep(10_000);
    await app.jobs('mails').add('b');
    await cluster.sleep(1_000);
    expect(await app.admin().describeGroup('mails')).toHaveLength(2);
  }));

test('a group that is to begin at the end is registered in all broker groups or in none', () =>
  simulate(1, ['a', 'b'], async (cluster) => {
    const app = await withTopic(cluster);
    await cluster.sleep(2_000);
    cluster.kill('b');
    const queueOf = (client: typeof app) => client.jobs('mails', { consumeFromWhere: 'last' });
    await expect(queueOf(app).add('a')).rejects.toMatchObject({ code: 'NO_ROUTE' });

    cluster.start('b');
    await queueOf(app).add('b');
    expect(await queueOf(app).counts()).toMatchObject({ waiting: 1 });

    cluster.kill('b');
    await queueOf(cluster.client()).add('c');
  }));

test('jobs that wait for the registration keep their order, and close() stores them', () =>
  simulate(1, ['a'], async (cluster) => {
    await withTopic(cluster);
    const sender = cluster.client();
    const added = [...'abcdef'].map((body) => sender.jobs('mails').add(body, { orderingKey: 'k' }));
    await sender.close();
    expect((await Promise.all(added)).map(({ offset }) => offset)).toEqual([0, 1, 2, 3, 4, 5]);
  }));

test('add() waits for a broker as long as a send does', () =>
  simulate(1, ['a'], async (cluster) => {
    await withTopic(cluster);
    cluster.kill('a');
    const mails = cluster.client().jobs('mails');
    await expect(mails.add('a')).rejects.toMatchObject({ code: 'NO_ROUTE' });
    const added = mails.add('b');
    await cluster.sleep(20_000);
    cluster.start('a');
    await added;
    expect(await drain(cluster, mails)).toEqual(['b']);
  }));

test('a first add() fails within a timeout that is shorter than a request', () =>
  simulate(1, ['a'], async (cluster) => {
    await withTopic(cluster);
    cluster.kill('a');
    const app = cluster.client();
    const patient = app.jobs('mails').add('a');
    const beganMs = cluster.nowMs();
    await expect(app.jobs('mails', { producer: { deliveryTimeoutMs: 500 } }).add('b')).rejects.toMatchObject({
      code: 'NO_ROUTE',
    });
    expect(cluster.nowMs() - beganMs).toBeLessThan(600);
    cluster.start('a');
    await patient;
    expect(await drain(cluster, app.jobs('mails'))).toEqual(['a']);
  }));

test('a first add() stores its job as it was at the call', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = await withTopic(cluster);
    const [body, keys, properties] = [{ to: 'ann' }, ['ann'], { to: 'ann' }];
    const added = app.jobs('mails').add(body, { keys, properties });
    [body.to, keys[0], properties.to] = ['bob', 'bob', 'bob'];
    const stored = await app.admin().message((await added).msgId);
    expect([stored.json(), stored.keys, stored.properties]).toEqual([{ to: 'ann' }, ['ann'], { to: 'ann' }]);
  }));

test('popConsumer() warns of a second group, unless it says where it begins', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = await withTopic(cluster);
    await app.jobs('mails').register();
    await app.popConsumer({ group: 'audit', topic: 'mails', consumeFromWhere: 'first', handler: () => {} }).start();
    await cluster.sleep(1_000);
    await app.popConsumer({ group: 'mials', topic: 'mails', handler: () => {} }).start();
    await cluster.sleep(60_000);
    expect(cluster.warnings).toEqual([expect.stringContaining('(audit, mails). The new group mials')]);
  }));

test('a job can be removed after a pop consumer that stayed idle, also after a restart', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = await withTopic(cluster);
    const worker = app.popConsumer({ group: 'g', topic: 'mails', handler: () => {} });
    await worker.start();
    await cluster.sleep(1_000);
    await worker.close();
    const { msgId } = await app.producer().send({ topic: 'mails', body: 'x' });
    cluster.kill('a');
    cluster.start('a');
    expect(await app.admin().removeJob('g', 'mails', msgId)).toBe(true);
  }));

test.each(['popConsumer', 'consumer'] as const)(
  'a job before the beginning of a %s is finished only when it has run',
  (kind) =>
    simulate(1, ['a'], async (cluster) => {
      const app = await withTopic(cluster);
      const { msgId } = await app.producer().send({ topic: 'mails', body: 'x' });
      await app[kind]({ group: 'g', topic: 'mails', consumeFromWhere: 'last', handler: () => {} }).start();
      await cluster.sleep(1_000);
      expect(await app.admin().jobState('g', 'mails', msgId)).toMatchObject({ state: 'unknown' });
      await app.admin().resetOffsets('g', 'mails', 'first');
      await cluster.sleep(5_000);
      const isPassed = kind === 'consumer' || undefined;
      expect(await app.admin().jobState('g', 'mails', msgId)).toEqual({ group: 'g', state: 'finished', isPassed });
    }),
);

test('a deleted group is no longer in the way of a new one', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = await withTopic(cluster);
    await app.jobs('mails', { group: 'old' }).add('a');
    await app.admin().deleteGroup('old', { force: true });
    expect(await drain(cluster, app.jobs('mails'))).toEqual(['a']);
  }));

test('a typed queue checks its jobs, and addMany() tells which were stored', () =>
  simulate(1, ['a'], async (cluster) => {
    const mails = (await withTopic(cluster)).jobs(defineTopic('mails', z.object({ to: z.string() })));
    const error = await mails
      // @ts-expect-error: the second body does not match the schema
      .addMany([{ body: { to: 'ann' } }, { body: { to: 7 } }])
      .catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(PartlyAddedError);
    expect(error).toMatchObject({ code: 'INVALID_BODY', results: [{ status: 'fulfilled' }, { status: 'rejected' }] });
    const ran: string[] = [];
    await mails.work((job) => void ran.push(job.data.to));
    await cluster.sleep(1_000);
    expect(ran).toEqual(['ann']);
  }));

test('schedules, pauses and limits work before the first worker', () =>
  simulate(1, ['a'], async (cluster) => {
    const mails = (await withTopic(cluster)).jobs('mails');
    await mails.setSchedule('digest', { everyMs: 1_000, job: { body: 'x' } });
    expect(await mails.schedules()).toMatchObject([{ name: 'digest' }]);
    await cluster.sleep(10_000);
    expect(await mails.removeSchedule('digest')).toBe(true);
    await mails.pause();
    expect(await drain(cluster, mails)).toEqual([]);
    await mails.resume();
    await mails.limit({ messages: 1, perMs: 60_000 });
    expect(await drain(cluster, mails)).toHaveLength(1);
    await mails.limit(null);
    expect((await drain(cluster, mails)).length).toBeGreaterThanOrEqual(8);
  }));

test('wrong arguments are refused with their remedy', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = await withTopic(cluster);
    const mails = app.jobs('mails') as unknown as Record<string, (...given: unknown[]) => Promise<unknown>>;
    const handler = (): void => {};
    const calls: [string, unknown[], string][] = [
      ['add', ['welcome', { to: 'ann' }], 'to: jobs have no such field'],
      ['add', ['x', { to: 'ann' }], 'replace, runNow, keepResult, after'],
      ['add', ['x', { keepResults: true }], 'did you mean keepResult?'],
      ['add', ['x', { jobId: 'a' }], 'use dedupKey'],
      ['addMany', [[{ body: 'x', afer: [] }]], 'did you mean after?'],
      ['result', [{ dedupKey: 'k' }, { timeout: 5 }], 'options of result()'],
      ['result', [[{ dedupKey: 'k' }]], 'one job, not a list'],
      ['add', ['welcome', { to: 'ann' }], 'data of your own belongs in the body'],
      ['add', ['x', new Date(0)], 'must be an object like { tag, deliverAt }, not Date'],
      ['add', ['x', new Map([['delayMs', 5]])], 'must be an object like { tag, deliverAt }, not a Map'],
      ['add', [{}, 'welcome'], 'options of add() must be an object'],
      ['addMany', [[{ name: 'welcome', data: {} }]], 'jobs[0] has data, but no body'],
      ['work', ['welcome', handler], 'the handler must be a function'],
      ['work', [{ handler }], 'use the first argument of work()'],
      ['work', [{}], 'handlers has no tag'],
      ['work', [{ welcome: handler, concurrency: 5 }], 'handlers.concurrency must be a function'],
      ['work', [handler, { group: 'g' }], 'use the arguments of client.jobs()'],
      ['work', [handler, { batchSize: 5 }], 'batchSize needs a batchHandler'],
      ['work', [handler, { batchHandler: handler }], 'handler and batchHandler cannot be combined'],
      ['setSchedule', ['digest', { everyMs: 1_000, message: {} }], 'job must be an object'],
      ['setSchedule', ['digest', { everyMs: 1_000 }, { name: 'a', data: {} }], 'takes no third argument'],
      ['setSchedule', ['digest', { everyMs: 1_000, body: 'x' }], 'use job.body'],
      ['setSchedule', ['digest', { everyMs: 1_000, limit: 3 }], 'missed, skipIfUnfinished, job'],
      ['setSchedule', ['digest', { everyMs: 1_000, job: { to: 'ann' } }], 'job.to: scheduled jobs have no such field'],
    ];
    for (const [method, given, text] of calls) await expect(mails[method]?.(...given)).rejects.toThrow(text);
    const missing = {
      code: 'TOPIC_NOT_FOUND',
      message: expect.stringContaining('`ledgermq topic create mials --workers mials`'),
    };
    await expect(app.jobs('mials').work(handler)).rejects.toMatchObject(missing);
    await expect(app.jobs('mials').result({ dedupKey: 'k' })).rejects.toThrow('there is no job queue mials');
    await expect(app.jobs('mials').add('x')).rejects.toMatchObject(missing);
  }));

test("the arguments of BullMQ's add(), and another topic among the fields of a job, are refused", () =>
  simulate(31, ['a'], async (cluster) => {
    const queue = (await withTopic(cluster)).jobs('mails');
    const add = queue.add.bind(queue) as (...given: unknown[]) => Promise<unknown>;
    const ofNews = { body: 'x', topic: 'news' } as { body: string };
    await add('cleanup', {}, undefined);
    await queue.addMany([{ body: 'x', topic: 'mails' } as { body: string }]);

    await expect(add('cleanup', {}, { delay: 5 })).rejects.toThrow(/no third argument.*add\(data, { tag: name/);
    await expect(add('sms', { body: 'Hello' })).rejects.toThrow(/body: .*add\(data, { tag: name/);
    const otherTopic = 'a job of mails cannot have the topic string "news"';
    await expect(add('x', { topic: 'news' })).rejects.toThrow(otherTopic);
    await expect(queue.addMany([{ body: 'x' }, ofNews])).rejects.toThrow(otherTopic);
    await expect(queue.setSchedule('s', { everyMs: 1_000, job: ofNews })).rejects.toThrow(otherTopic);
    expect(await queue.counts()).toMatchObject({ waiting: 2 });
  }));
