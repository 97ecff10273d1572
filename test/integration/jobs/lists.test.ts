import { describe, expect, test } from 'vitest';
import {
  type JobQuery,
  type JobQueue,
  type ListedJob,
  NonRetryableError,
  type PoppedMessage,
} from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';

const HOUR = 3_600_000;
const bodyOf = ({ bodyStart }: ListedJob): string => Buffer.from(bodyStart).toString();
const byText = (a: string, b: string): number => a.localeCompare(b);
const numbered = (count: number): string[] => Array.from({ length: count }, (_, i) => `job ${i}`);

async function all(queue: JobQueue, query: JobQuery): Promise<ListedJob[]> {
  const found: ListedJob[] = [];
  for (let cursor: string | null = null, isFirst = true; isFirst || cursor !== null; isFirst = false) {
    const page = await queue.list({ ...query, cursor });
    found.push(...page.jobs);
    cursor = page.next;
  }
  return found;
}

/** A queue whose service is down at first. A body says what else its handler does. */
async function outage({ client, sleep }: Cluster, topic: { queues?: number; priorities?: number } = { queues: 3 }) {
  const app = client();
  await app.admin().createTopic('hooks', topic);
  const [hooks, service, ran] = [app.jobs('hooks'), { isDown: true }, [] as PoppedMessage[]];
  const handler = async (job: PoppedMessage): Promise<void> => {
    ran.push(job);
    if (job.text() === 'hangs') await sleep(60_000);
    else if (job.text() === 'later') await job.giveBack(HOUR);
    else if (job.text() === 'invalid') throw new NonRetryableError('no such customer');
    else if (service.isDown) throw new Error(`503 from ${job.keys[0] ?? 'a host'}`);
  };
  const work = () => hooks.work(handler, { onError: () => {} });
  await hooks.register();
  await app.admin().setGroupSettings('hooks', { retryDelaysMs: [HOUR] });
  return { app, hooks, service, ran, work };
}

describe.each([[['a']], [['a', 'b']]])('with the broker groups %j', (brokerNames) => {
  test('each job is in the list of its state, as state() and counts() tell it', () =>
    simulate(1, brokerNames, async (cluster) => {
      const { app, hooks, ran, work } = await outage(cluster);
      await work();
      for (const body of ['hangs', 'later', 'invalid', 'fails'])
        await hooks.add(body, { tag: 't', keys: ['eu'], dedupKey: body });
      await hooks.add('tomorrow', { delayMs: 24 * HOUR });
      await cluster.sleep(1_000);
      await hooks.pause();
      await hooks.add('ü'.repeat(200));
      await hooks.add('expires', { ttlMs: 100 });
      await hooks.remove((await hooks.add('removed')).msgId);
      await cluster.sleep(1_000);
      const consumer = app.clientId;
      const expected = {
        waiting: [{ dedupKey: 'later', attempts: 0, dueAtMs: expect.any(Number) }, { bodyBytes: 400 }],
        inProgress: [{ dedupKey: 'hangs', attempts: 1, consumer }],
        retrying: [{ dedupKey: 'fails', tag: 't', keys: ['eu'], attempts: 1, consumer, reason: 'Error: 503 from eu' }],
        delayed: [{ bodyBytes: 8, offset: null, attempts: 0 }],
        deadLetter: [
          { dedupKey: 'invalid', attempts: 1, consumer, reason: expect.stringContaining('no such customer') },
        ],
      };
      for (const state of Object.keys(expected) as (keyof typeof expected)[]) {
        const jobs = await all(hooks, { state });
        expect(jobs, state).toMatchObject(expected[state]);
        for (const job of jobs) {
          const { dueAtMs, reason, consumer, state } = (await hooks.state(job.msgId)) ?? {};
          expect(job).toMatchObject({ dueAtMs, reason, consumer, state });
        }
      }
      expect((await all(hooks, { state: 'waiting' })).map(bodyOf)).toEqual(['later', 'ü'.repeat(128)]);
      const counts = {
        waiting: 3,
        inProgress: 1,
        retrying: 1,
        delayed: 1,
        deadLetter: 1,
        isComplete: true,
        failed: [],
      };
      expect([await hooks.counts(), ran.length]).toEqual([counts, 4]);
    }));

  test('pages have each job once and in order, also at equal times', () =>
    simulate(1, brokerNames, async (cluster) => {
      const { hooks, work } = await outage(cluster);
      const add = (options = {}) =>
        hooks.addMany(numbered(40).map((body, i) => ({ body, orderingKey: `k${i % 7}`, ...options })));
      const worker = await work();
      await add();
      await cluster.sleep(1_000);
      await worker.close();
      await add();
      await add({ delayMs: HOUR });
      for (const state of ['waiting', 'retrying', 'delayed'] as const) {
        const jobs = await all(hooks, { state, limit: 7 });
        const times = jobs.map(({ dueAtMs, sinceMs }) => dueAtMs ?? sinceMs);
        expect(jobs.map(bodyOf).sort(byText), state).toEqual(numbered(40).sort(byText));
        expect(times).toEqual(times.toSorted((a, b) => a - b));
        expect(await all(hooks, { state, limit: 2, orderingKey: 'k6' })).toHaveLength(5);
      }
    }));

  test('a filter starts only the retries that match it', () =>
    simulate(1, brokerNames, async (cluster) => {
      const { hooks, ran, work } = await outage(cluster);
      await work();
      await hooks.addMany(numbered(260).map((body, i) => ({ body, keys: [i < 10 ? 'down.example' : 'back.example'] })));
      await cluster.sleep(5_000);
      await expect(hooks.runRetries({ host: 'back' } as never)).rejects.toThrow(/filter\.host/);
      expect(await hooks.runRetries({ error: 'nowhere' })).toEqual({ started: 0, failed: [] });
      expect(await hooks.runRetries({ error: 'back.example' })).toEqual({ started: 250, failed: [] });
      await cluster.sleep(5_000);
      expect(ran.slice(260).map(({ keys }) => keys[0])).toEqual(Array(250).fill('back.example'));
    }));

  test('retries are found by their errors, and all start once when the service is back', () =>
    simulate(1, brokerNames, async (cluster) => {
      const { hooks, service, ran, work } = await outage(cluster);
      await work();
      await hooks.addMany(
        numbered(300).map((body, i) => ({ body, keys: [i === 212 ? 'Odd.example' : 'usual.example'] })),
      );
      await cluster.sleep(5_000);
      expect((await all(hooks, { state: 'retrying', error: 'FROM odd' })).map(bodyOf)).toEqual(['job 212']);
      expect(await hooks.runRetries()).toEqual({ started: 300, failed: [] });
      await cluster.sleep(5_000);
      expect([ran.length, (await hooks.counts()).retrying]).toEqual([600, 300]);
      service.isDown = false;
      await hooks.pause();
      expect([(await hooks.runRetries()).started, (await hooks.runRetries()).started, ran.length]).toEqual([
        300, 0, 600,
      ]);
      expect((await hooks.list({ state: 'retrying', limit: 1 })).jobs).toMatchObject([{ attempts: 2, reason: /503/ }]);
      await hooks.resume();
      await cluster.sleep(5_000);
      expect([ran.length, ran.at(-1)?.attempts, (await hooks.counts()).retrying]).toEqual([900, 2, 0]);
    }));

  test('a delayed job that is run early keeps its id and key, and does not come again', () =>
    simulate(1, brokerNames, async (cluster) => {
      const { app, hooks, service, ran, work } = await outage(cluster);
      const added = await hooks.addMany(
        numbered(3).map((body) => ({ body, delayMs: 60_000, dedupKey: body, dedupUntil: 'finished' })),
      );
      const msgId = added[1]?.msgId as string;
      // The slower call may find the job in its queue, and make it urgent.
      expect(await Promise.all([hooks.runNow({ dedupKey: 'job 1' }), hooks.runNow(msgId)])).toContain(true);
      expect(await hooks.add('again', { dedupKey: 'job 1', dedupUntil: 'finished' })).toMatchObject({
        duplicate: true,
      });
      await expect(app.admin().cancelDelayed(msgId, 'hooks')).rejects.toMatchObject({ code: 'ALREADY_DELIVERED' });
      expect(await hooks.counts()).toMatchObject({ waiting: 1, delayed: 2 });
      await work();
      await cluster.sleep(1_000);
      service.isDown = false;
      expect(await hooks.runNow(msgId)).toBe(true);
      await cluster.sleep(1_000);
      expect([(await hooks.state(msgId))?.state, await hooks.runNow(msgId)]).toEqual(['finished', false]);
      expect((await all(hooks, { state: 'delayed' })).map(bodyOf).sort(byText)).toEqual(['job 0', 'job 2']);
      await cluster.sleep(70_000);
      expect(ran.map((job) => job.text()).sort(byText)).toEqual(['job 0', 'job 1', 'job 1', 'job 2']);
    }));
});

test('waiting jobs are listed by priority, and dead letters newest first without the retried ones', () =>
  simulate(1, ['a'], async (cluster) => {
    const { hooks, work } = await outage(cluster, { priorities: 3 });
    const ids: string[] = [];
    for (const priority of [0, 2, 1, 2]) ids.push((await hooks.add('invalid', { priority })).msgId);
    expect((await all(hooks, { state: 'waiting', limit: 1 })).map(({ msgId }) => ids.indexOf(msgId))).toEqual([
      1, 3, 2, 0,
    ]);
    const worker = await work();
    await cluster.sleep(1_000);
    await worker.close();
    const dead = await all(hooks, { state: 'deadLetter', limit: 1 });
    await hooks.retry(dead[1]?.msgId as string);
    expect((await all(hooks, { state: 'deadLetter' })).map(({ offset }) => offset)).toEqual([3, 1, 0]);
    expect(await hooks.counts()).toMatchObject({ waiting: 1, deadLetter: 3 });
  }));

test('a broker group that does not answer is named, and its errors survive its restart', () =>
  simulate(1, ['a', 'b'], async (cluster) => {
    const { hooks, work } = await outage(cluster);
    await work();
    for (const body of numbered(12)) await hooks.add(body, { orderingKey: body });
    await cluster.sleep(1_000);
    cluster.kill('b');
    const [page, counts, run] = await Promise.all([
      hooks.list({ state: 'retrying', limit: 2 }),
      hooks.counts(),
      hooks.runRetries(),
    ]);
    for (const { failed } of [page, counts, run]) expect(failed).toMatchObject([{ brokerName: 'b' }]);
    expect([counts.isComplete, run.started]).toEqual([false, counts.retrying]);
    cluster.start('b');
    const { jobs } = await hooks.list({ state: 'retrying', cursor: page.next });
    const reasons = jobs.filter(({ brokerName }) => brokerName === 'b').map(({ reason }) => reason);
    expect(reasons).toEqual(Array.from({ length: 12 - run.started }, () => 'Error: 503 from a host'));
  }));

test('a stream has lists of waiting and delayed jobs, by its filter, and mistakes are refused', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, hooks } = await outage(cluster, { queues: 1 });
    const admin = app.admin();
    await app
      .consumer({ group: 'audit', topic: 'hooks', filter: 'paid', handler: () => cluster.sleep(60_000) })
      .start();
    await cluster.sleep(1_000);
    for (const tag of ['paid', 'sent']) for (const delayMs of [0, HOUR]) await hooks.add(tag, { tag, delayMs });
    for (const state of ['waiting', 'delayed'] as const)
      expect((await admin.listJobs('audit', 'hooks', { state })).jobs.map(bodyOf)).toEqual(['paid']);
    const { next: cursor } = await hooks.list({ state: 'waiting', limit: 1 });
    const refusals = [
      admin.listJobs('audit', 'hooks', { state: 'retrying' }),
      admin.runRetries('audit', 'hooks'),
      admin.countJobs('typo', 'hooks'),
      admin.countJobs('hooks', 'typo'),
      hooks.list({ state: 'delayed', cursor }),
      hooks.list({ state: 'waiting', error: '503' }),
    ];
    const codes = await Promise.all(refusals.map((refusal) => refusal.catch(({ code }) => code)));
    expect(codes.join(' ')).toBe(
      'GROUP_MODE_CONFLICT GROUP_MODE_CONFLICT GROUP_NOT_FOUND TOPIC_NOT_FOUND BAD_REQUEST BAD_REQUEST',
    );
  }));
