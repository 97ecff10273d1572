import { expect, test, vi } from 'vitest';
import { StateLimits } from '../../../src/broker/limits.ts';
import { NO_METRICS } from '../../../src/broker/ports.ts';
import type { Interceptor } from '../../../src/client/admin/group-port.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { answerAction, answerPage } from '../../../src/dashboard/answers/dispatch.ts';
import { partsPage } from '../../../src/dashboard/answers/parts.ts';
import { clusterOf } from '../../../src/dashboard/cluster.ts';
import { groupNow } from '../../../src/dashboard/diagnosis/group-state.ts';
import { type Sources, sourcesOf } from '../../../src/dashboard/sources.ts';
import { NonRetryableError } from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { intercepted, query } from '../../tools/support/dashboard/fake-cluster.ts';
import { type Cluster, simulate } from './cluster.ts';

const HOUR_MS = 3_600_000;
const WORKER = {
  retryBackoffBaseMs: HOUR_MS,
  retryBackoffCapMs: HOUR_MS,
  retryJitter: false,
  onError: () => {},
} as const;

const dashboardOf = (options: Cluster['options']): Sources => sourcesOf(clusterOf(openCore(options, 'dashboard'), []));

/** A job in broker group a, whose parts are in b. The body of each part is its number. */
async function addFlow({ client, options }: Cluster, length: number) {
  const app = client();
  await app.admin().createTopic('mails', { queues: 1 }, ['a']);
  await app.admin().createTopic('reports', { queues: 4 }, ['b']);
  const reports = app.jobs('reports');
  const parts = await reports.addMany(Array.from({ length }, (_, at) => ({ body: String(at + 1), keepResult: true })));
  const { msgId } = await app.jobs('mails').add('all', { after: parts });
  await app.jobs('mails').work(() => {}, WORKER);
  return { reports, parts, sources: dashboardOf(options), job: { id: msgId, group: 'mails' } };
}

test('among 10,000 parts, few requests find the failed ones, also behind one that hangs', () =>
  simulate(1, ['a', 'b'], async (cluster) => {
    const { reports, parts, sources, job } = await addFlow(cluster, 10_000);
    await reports.remove(parts[5_499]?.msgId as string);
    await reports.work(
      async (part) => {
        if (part.text() === '9000') throw new NonRetryableError('no such customer');
        if (part.text() === '7000') throw new Error('503');
        if (part.text() !== '5000') return;
        await part.setProgress({ done: 3, total: 8 });
        await cluster.sleep(HOUR_MS);
      },
      { ...WORKER, concurrency: 500 },
    );
    await cluster.sleep(20_000);

    let requests = 0;
    const intercept: Interceptor = (request, send) => {
      requests++;
      return send(request);
    };
    const { rows, ...page } = await partsPage(sourcesOf(intercepted(sources.cluster, intercept)), query(job));
    expect(page).toMatchObject({ total: 10_000, pages: 1_000, isComplete: true });
    expect(rows.slice(0, 5)).toMatchObject([
      {
        number: 9_000,
        state: 'deadLetter',
        reason: expect.stringContaining('no such customer'),
        bodyStart: { text: '9000' },
      },
      { number: 5_500, state: 'skipped' },
      { number: 7_000, state: 'retrying', reason: expect.stringContaining('503') },
      { number: 5_000, state: 'inProgress', progress: { done: 3, total: 8 } },
      { number: 1, state: 'finished' },
    ]);
    expect(requests).toBeLessThan(50);
  }));

test('a part is unknown if its topic may not be read, or its broker group is down', () =>
  simulate(1, ['a', 'b'], async (cluster) => {
    const { sources, job } = await addFlow(cluster, 11);
    const last = query({ ...job, page: '2' });
    const unknown = (cause: RegExp) => ({
      isComplete: false,
      rows: [{ state: 'unknown', bodyStart: null, reason: expect.stringMatching(cause) }],
    });
    expect(await partsPage(sources, last)).toMatchObject({
      isComplete: true,
      rows: [{ number: 11, state: 'waiting' }],
    });

    const intercept: Interceptor = async (request, send) => {
      const reply = await send(request);
      if (request.op === Op.topicReadable)
        Object.assign(reply.body, { isReadable: (request.body as { topic: string }).topic === 'mails' });
      return reply;
    };
    expect(await partsPage(sourcesOf(intercepted(sources.cluster, intercept)), last)).toMatchObject(
      unknown(/permission Sub/),
    );
    const anonymous = sourcesOf(sources.cluster, { user: null, isReadOnly: true });
    await expect(answerPage(anonymous, 'parts', last)).rejects.toMatchObject({ code: 'READ_ONLY' });

    cluster.kill('b');
    expect(await partsPage(sources, last)).toMatchObject(unknown(/\bb\b/));
  }));

test('a retry puts a part before its job, although the part has died later', () =>
  simulate(1, ['a'], async ({ client, options, sleep }) => {
    const app = client();
    await app.admin().createTopic('steps', { queues: 1 });
    const steps = app.jobs('steps');
    const part = await steps.add('part', { keepResult: true });
    await steps.add('whole', { after: [part] });
    const ran: string[] = [];
    await steps.work((job) => {
      if (ran.push(job.text()) <= 2) throw new NonRetryableError('503');
    }, WORKER);
    await sleep(5_000);
    await steps.retry(part);
    await sleep(5_000);

    const { jobs } = await app.admin().listJobs('steps', 'steps', { state: 'deadLetter' });
    const letters = jobs.map(({ brokerName, offset }) => ({ brokerName, offset, replays: 0 }));
    expect(jobs).toMatchObject([{ msgId: part.msgId }, {}]);
    const result = await answerAction(dashboardOf(options), { act: 'replay', group: 'steps', letters, retry: true });
    expect(result).toMatchObject({ replayed: letters.map(({ offset }) => ({ offset })), refused: [] });
    await sleep(5_000);
    expect(ran).toEqual(['part', 'part', 'part', 'whole']);
  }));

test('a handler that never settles is explained before and after its job is ended, and keeps its slot until its timeout', () =>
  simulate(1, ['a'], async ({ client, options, sleep }) => {
    const app = client();
    await app.admin().createTopic('T', { queues: 1 });
    const jobs = app.jobs('T');
    const cause = async () => (await groupNow(dashboardOf(options), 'T')).cause?.text;
    const { msgId } = await jobs.add('hangs');
    const signals: AbortSignal[] = [];
    const settings = { concurrency: 1, consumeTimeoutMs: 200_000, onError: () => {} };
    await jobs.work((_, { signal }) => (signals.push(signal) === 1 ? new Promise(() => {}) : undefined), settings);
    await jobs.add('waits');
    await sleep(60_000);
    expect(await cause()).toContain('`ledgermq message remove ID --topic T --group T --force`');

    await jobs.remove(msgId, { force: true });
    await sleep(60_000);
    expect(signals[0]?.reason).toMatchObject({
      code: 'RECEIPT_EXPIRED',
      message: expect.not.stringContaining('invisibleMs'),
    });
    expect(await cause()).toMatch(/removed job.*consumeTimeoutMs.*restart/);
    expect(signals).toHaveLength(1);

    await sleep(90_000);
    expect(signals).toHaveLength(2);
  }));

test.each([
  ['another topic', 'videos', 'a'],
  ['another broker group', 'videos', 'b'],
  ['the same topic', 'orders', 'a'],
])('jobs behind one that waits for a long part in %s are no trouble', (_, topic, brokerName) =>
  simulate(1, ['a', 'b'], async ({ client, options, sleep }) => {
    using event = vi.spyOn(NO_METRICS, 'event');
    const app = client();
    await app.admin().createTopic('orders', { queues: 1 }, ['a']);
    await app.admin().createTopic('videos', { queues: 1 }, [brokerName]);
    for (const name of ['orders', 'videos'])
      await app.jobs(name).work(
        async (job) => {
          for (let step = 0; job.text() === 'encode' && step < 80; step++)
            await sleep(10_000).then(() => job.setProgress(step));
        },
        { ordered: 'key' },
      );
    const orders = app.jobs('orders');
    const part = await app.jobs(topic).add('encode', { orderingKey: 'part', keepResult: true });
    await orders.add('publish', { orderingKey: 'k', after: [part] });
    const later = await orders.add('notify', { orderingKey: 'k', keepResult: true });
    // Within one broker group, the leader also sees through a second flow that needs the later job.
    if (brokerName === 'a') await orders.add('archive', { orderingKey: 'other', after: [later] });

    for (let minutes = 0; minutes < 12; minutes++) {
      await sleep(60_000);
      expect((await groupNow(dashboardOf(options), 'orders')).queue).toMatchObject({ trouble: null });
    }

    expect((await groupNow(dashboardOf(options), 'orders')).blockedKeys?.longest).toMatchObject([
      { key: 'k', behind: 1 },
    ]);
    await sleep(120_000);
    expect(await orders.counts()).toMatchObject({ waiting: 0, inProgress: 0 });
    expect(event.mock.calls.filter(([name]) => name === 'waiting job blocks its key')).toEqual([]);
  }),
);

test('a flow that blocks its own key through another broker group is reported', () =>
  simulate(1, ['a', 'b'], async ({ client, options, sleep }) => {
    using event = vi.spyOn(NO_METRICS, 'event');
    const app = client();
    await app.admin().createTopic('steps', { queues: 1 }, ['a']);
    await app.admin().createTopic('others', { queues: 1 }, ['b']);
    const steps = app.jobs('steps', { keepResult: true });
    const others = app.jobs('others', { keepResult: true });
    await steps.work(() => {}, { ordered: 'key' });
    await others.work(() => {});
    const first = await steps.add('first', { orderingKey: 'k', delayMs: 5_000 });
    const { msgId } = await steps.add('third', {
      orderingKey: 'k',
      after: [await others.add('second', { after: [first] })],
    });
    await sleep(720_000);

    const { cause } = await groupNow(dashboardOf(options), 'steps');
    expect(cause?.text).toMatch(/"k" is blocked.*waits for other jobs.*its own key/);
    expect(event.mock.calls.filter(([name]) => name === 'waiting job blocks its key')).toMatchObject([
      [expect.anything(), { msgId }],
    ]);
  }));

test('jobs behind a waiting one are a trouble when they fill their queue, and so stop other keys', () =>
  simulate(1, ['a'], async ({ client, options, sleep }) => {
    using _room = vi.spyOn(StateLimits as { maxPopWaiting: number }, 'maxPopWaiting', 'get').mockReturnValue(100);
    const app = client();
    await app.admin().createTopic('orders', { queues: 1 });
    const orders = app.jobs('orders');
    await orders.work(() => {}, { ordered: 'key' });
    await orders.add('publish', {
      orderingKey: 'k',
      after: [await orders.add('encode', { delayMs: HOUR_MS, keepResult: true })],
    });
    await orders.addMany(Array.from({ length: 60 }, () => ({ body: 'notify', orderingKey: 'k' })));
    await orders.add('stopped', { orderingKey: 'other' });
    await sleep(120_000);
    expect((await groupNow(dashboardOf(options), 'orders')).queue?.trouble?.kind).toBe('blocked');
  }));
