import { afterEach, describe, expect, test, vi } from 'vitest';
import { PartPool } from '../../../src/broker/jobs/flows/part-watch.ts';
import { StateLimits } from '../../../src/broker/limits.ts';
import { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import { EarlierJobs } from '../../../src/client/results/earlier-jobs.ts';
import { type AddedJob, NonRetryableError } from '../../../src/index.ts';
import { JobHints } from '../../../src/routing/job-hints.ts';
import { type Cluster, simulate } from './cluster.ts';
import { ENDS } from './ends.ts';

const KEEP = { keepResult: true } as const;
const QUIET = { onError: () => {} };
const bodies = (count: number, more = {}) => Array.from({ length: count }, (_, i) => ({ body: String(i), ...more }));

afterEach(() => void vi.restoreAllMocks());

/** The queue `steps` is in broker group a, and `parts` in the given one. */
async function open({ client, nowMs }: Cluster, home: string) {
  const app = client();
  await app.admin().createTopic('steps', { queues: 1 }, ['a']);
  await app.admin().createTopic('parts', { queues: 1 }, [home]);
  const [steps, parts] = [app.jobs('steps', KEEP), app.jobs('parts', KEEP)];
  const startsMs: number[] = [];
  const work = () => steps.work(() => void startsMs.push(nowMs()), QUIET);
  return { app, steps, parts, startsMs, work, looks: vi.spyOn(EarlierJobs.prototype, 'look') };
}

const flows = (home: string, run: (lab: Cluster & Awaited<ReturnType<typeof open>>) => Promise<void>) =>
  simulate(1, [...new Set(['a', home])], async (cluster) => run({ ...cluster, ...(await open(cluster, home)) }));

describe.each(['a', 'b'])('with its parts in broker group %s', (home) => {
  test.each(ENDS)('a job is woken by $name', ({ options, end, withinMs }) =>
    flows(home, async ({ app, steps, parts, startsMs, work, looks, sleep, nowMs }) => {
      await work();
      const part = await parts.add('x', options);
      await steps.add('x', { after: [part], afterFailures: 'run' });
      await sleep(4_200);

      await end(app, part);
      const endedMs = nowMs();
      await steps.idle();
      expect((startsMs[0] as number) - endedMs).toBeLessThan(withinMs + 100);
      expect(looks).toHaveBeenCalledTimes(2);
    }),
  );

  test('sleeping jobs use no worker and no log, also after both brokers have restarted', () =>
    flows(home, async ({ steps, parts, startsMs, work, looks, sleep, kill, start }) => {
      const added = await parts.addMany([...bodies(300), ...bodies(20, { delayMs: 150_000 })]);
      await steps.addMany(added.map((part) => ({ body: 'x', after: [part] })));
      await work();
      for (const name of ['a', home]) {
        await sleep(20_000);
        kill(name);
        start(name);
      }
      await sleep(20_000);

      const entries = vi.spyOn(BrokerStateMachine.prototype, 'apply');
      await sleep(85_000);
      expect(entries.mock.calls.length).toBeLessThan(10);
      expect([looks.mock.calls.length, startsMs.length]).toEqual([320, 0]);
      await parts.work(() => 1, QUIET);
      await sleep(10_000);
      expect([looks.mock.calls.length, startsMs.length]).toEqual([640, 320]);
    }));

  test('state() counts the unfinished parts, before and after the first look, and shows no due time', () =>
    flows(home, async ({ steps, parts, work, sleep }) => {
      const after = [await parts.add('slow', { delayMs: 9e6 }), ...(await parts.addMany(bodies(99)))];
      const { msgId } = await steps.add('x', { after });
      const waitsFor = { jobs: 100, ended: 0, next: { topic: 'parts', group: 'parts', msgId: after[0]?.msgId } };
      expect((await steps.state(msgId))?.waitsFor).toEqual({ ...waitsFor, remaining: 100 });

      await work();
      await sleep(1_000);
      await parts.work(() => 1);
      await sleep(2_000);
      expect(await steps.state(msgId)).toEqual({
        group: 'steps',
        state: 'waiting',
        waitsFor: { ...waitsFor, remaining: 1 },
      });
      const [row] = (await steps.list({ state: 'waiting' })).jobs;
      expect([row?.waitsFor?.remaining, row?.dueAtMs]).toEqual([1, undefined]);
    }));

  test.each([
    ['in advance', ['advance'], 2],
    // From the age of 5 s to 20 s, by twentieths.
    ['at all', ['advance', 'rest'], 40],
  ])('a job whose parts cannot be watched %s still starts', (_, refused, maxLooks) =>
    flows(home, async ({ steps, parts, startsMs, work, looks, sleep }) => {
      vi.spyOn(PartPool.prototype, 'hasRoom').mockImplementation((_, purpose) => !refused.includes(purpose));
      await steps.add('x', {
        after: await parts.addMany([20_000, 1_000, 5_000].map((delayMs) => ({ body: 'x', delayMs }))),
      });
      await Promise.all([work(), parts.work(() => 1)]);
      await sleep(19_000);
      expect(startsMs).toEqual([]);
      await steps.idle();
      expect(looks.mock.calls.length).toBeLessThanOrEqual(maxLooks);
    }),
  );
});

test('jobs are woken although a third of the datagrams is lost, and others come twice', () =>
  flows('b', async ({ steps, parts, work, looks, links, sleep }) => {
    const added = await parts.addMany(bodies(50).map((job, i) => ({ ...job, delayMs: 3_000 + 100 * i })));
    links.set('a', 'b', { lossRate: 0.33, duplicateRate: 0.2 });
    links.set('b', 'a', { lossRate: 0.33, duplicateRate: 0.2 });
    await steps.addMany(added.map((part) => ({ body: 'x', after: [part] })));
    await Promise.all([work(), parts.work(() => 1)]);
    await sleep(10_000);
    await steps.idle({ timeoutMs: 90_000 });
    expect(looks.mock.calls.length).toBeLessThan(3 * 50);
  }));

test('a job starts although the two leaders cannot reach each other', () =>
  flows('b', async ({ steps, parts, work, links, sleep }) => {
    await steps.add('x', { after: [await parts.add('x')] });
    await work();
    await sleep(1_000);
    links.set('b', 'a', { cut: true });
    await parts.work(() => 1, QUIET);
    await steps.idle({ timeoutMs: 70_000 });
  }));

test('a leader that knows no hints delays a job by seconds', () =>
  flows('b', async ({ steps, parts, work, sleep }) => {
    vi.spyOn(JobHints.prototype, 'receive').mockReturnValue();
    await steps.add('x', { after: [await parts.add('x', { delayMs: 50_000 })] });
    await Promise.all([work(), parts.work(() => 1)]);
    await sleep(50_000);
    await steps.idle({ timeoutMs: 6_000 });
  }));

test('false hints start no job, and cause few looks', () =>
  flows('b', async ({ steps, parts, startsMs, work, looks, sleep }) => {
    const { send } = JobHints.prototype;
    vi.spyOn(JobHints.prototype, 'send').mockImplementation(function (this: JobHints, hint, job) {
      send.call(this, hint === 'unfinished' ? 'ended' : hint, job);
    });
    await steps.add('x', { after: [await parts.add('x')] });
    await sleep(600_000);
    await work();
    await sleep(60_000);
    expect(startsMs).toEqual([]);
    expect(looks.mock.calls.length).toBeGreaterThan(2);
    expect(looks.mock.calls.length).toBeLessThan(15);
  }));

test('a sleeping job expires, can be removed, and sleeps again after runNow()', () =>
  flows('a', async ({ steps, parts, startsMs, work, sleep }) => {
    const after = [await parts.add('x')];
    const added = await steps.addMany([{ ttlMs: 3_000 }, {}, {}].map((more) => ({ body: 'x', after, ...more })));
    const [, removed, hastened] = added as [AddedJob, AddedJob, AddedJob];
    await work();
    await sleep(1_000);
    expect([await steps.remove(removed.msgId), await steps.runNow(hastened.msgId)]).toEqual([true, true]);
    await sleep(4_000);
    expect([(await steps.counts()).waiting, startsMs.length]).toEqual([1, 0]);

    await parts.work(() => 1);
    expect(await Promise.all(added.map(async (job) => (await steps.outcome(job)).state))).toEqual([
      'skipped',
      'skipped',
      'finished',
    ]);
  }));

test('a job that has slept briefly, and that its handler postpones, waits for nothing', () =>
  flows('a', async ({ steps, parts, sleep }) => {
    await Promise.all([steps.work((job) => job.giveBack(60_000)), parts.work(() => sleep(300))]);
    const added = await steps.add('x', { after: [await parts.add('x')] });
    await sleep(2_000);
    for (const job of [await steps.state(added), (await steps.list({ state: 'waiting' })).jobs[0]])
      expect([job?.dueAtMs, job?.waitsFor]).toEqual([expect.any(Number), undefined]);
  }));

test('sleeping jobs do not keep their group from being deleted', () =>
  flows('a', async ({ app, steps, parts, work, sleep }) => {
    const added = await steps.add('x', { after: [await parts.add('x')] });
    const worker = await work();
    await sleep(1_000);
    await worker.close();
    await app.admin().deleteGroup('steps', { force: true });
    expect((await steps.outcome(added)).state).toBe('unknown');
  }));

test('with order by key, a new leader finds the retried part that is behind its job', () =>
  flows('a', async ({ steps, parts, sleep, kill, start }) => {
    const after = [await parts.add('slow'), await steps.add('part', { orderingKey: 'k' })];
    const sum = await steps.add('sum', { orderingKey: 'k', after });
    await steps.work(() => Promise.reject(new NonRetryableError('no source')), { ...QUIET, ordered: 'key' });
    await sleep(1_000);
    await steps.retryAll();
    kill('a');
    start('a');
    await sleep(10_000);
    await parts.work(() => 1);
    expect((await steps.outcome(sum)).reason).toContain('has the same orderingKey and is behind it');
  }));

test('with order by key, a retried part behind its job is found although another part waits for it', () =>
  flows('a', async ({ steps, parts, sleep }) => {
    const after = [await parts.add('slow'), await steps.add('own', { orderingKey: 'k' })];
    const sum = await steps.add('sum', {
      orderingKey: 'k',
      after: [...after, await steps.add('between', { orderingKey: 'z', after })],
    });
    await steps.work(() => Promise.reject(new NonRetryableError('no source')), { ...QUIET, ordered: 'key' });
    await sleep(1_000);
    await steps.retryAll();
    expect((await steps.state(sum))?.waitsFor?.remaining).toBe(3);
    await parts.work(() => 1);
    expect((await steps.outcome(sum, { timeoutMs: 40_000 })).reason).toContain(
      'has the same orderingKey and is behind it',
    );
  }));

test('a part stays finished when its topic is deleted, at the cost of one look', () =>
  flows('b', async ({ app, steps, parts, work, looks, sleep, kill, start }) => {
    const last = await steps.add('x', { after: [await parts.add('x'), await steps.add('x', { delayMs: 150_000 })] });
    await work();
    await sleep(1_000);
    const worker = await parts.work(() => 1);
    await sleep(35_000);
    await worker.close();
    await app.admin().deleteTopic('parts');
    kill('a');
    start('a');
    expect((await steps.outcome(last, { timeoutMs: 120_000 })).state).toBe('finished');
    expect(looks).toHaveBeenCalledTimes(3);
  }));

test('a stream can take over a group with sleeping jobs, but not from its workers', () =>
  flows('a', async ({ app, steps, parts, work, sleep }) => {
    await steps.add('x', { after: [await parts.add('x')] });
    const worker = await work();
    await sleep(1_000);
    const handler = vi.fn();
    await app.consumer({ group: 'steps', topics: ['steps'], handler, ...QUIET }).start();
    await sleep(30_000);
    expect(handler).not.toHaveBeenCalled();
    await worker.close();
    await sleep(30_000);
    expect(handler).toHaveBeenCalledOnce();
  }));

describe('at the limits on checkpoints', () => {
  function lowerLimits(): void {
    for (const [name, value] of Object.entries({ maxPopRetries: 150, popCheckpointFloor: 8 }))
      vi.spyOn(StateLimits as Record<string, number>, name, 'get').mockReturnValue(value);
  }

  test('the parts run, although more jobs of a higher priority wait for them than may sleep', () =>
    flows('a', async ({ app }) => {
      lowerLimits();
      await app.admin().createTopic('both', { priorities: 2 });
      const jobs = app.jobs('both', KEEP);
      const added = await jobs.addMany(bodies(800));
      await jobs.addMany(added.map((part) => ({ body: 'last', after: [part], priority: 1 })));
      await jobs.work(() => 1, QUIET);
      await jobs.idle({ timeoutMs: 120_000 });
    }));

  test('the refusal names the part that is stuck behind the sleeping jobs of its queue', () =>
    flows('a', async ({ steps, sleep, warnings }) => {
      lowerLimits();
      await steps.addMany(bodies(400, { after: [await steps.add('part', { delayMs: 5_000 })] }));
      await steps.work(() => 1, { concurrency: 4 });
      await sleep(20_000);
      expect(warnings.join()).toMatch(/jobs of steps wait for other jobs.*part that is behind them/);
    }));
});

test.each([
  ['a', 5_000],
  ['b', 5_000],
  ['a', 0],
])(
  'a retry runs although the topic of its parts in broker group %s is gone, which it awaited for %i ms',
  (home, waitMs) =>
    flows(home, async ({ app, steps, parts, sleep }) => {
      const job = await steps.add('x', { after: [await parts.add('x')] });
      await steps.work(
        ({ attempts }) => {
          if (attempts === 0) throw new Error('down');
        },
        { ...QUIET, retryBackoffBaseMs: 60_000, retryJitter: false },
      );
      await sleep(waitMs);
      const worker = await parts.work(() => 1);
      await sleep(5_000);
      await worker.close();

      await app.admin().deleteTopic('parts');
      await sleep(120_000);
      expect(await steps.state(job)).toMatchObject({ state: 'finished' });
    }),
);

test('each step of a chain has both ends of the long error of its first part', () =>
  flows('a', async ({ steps, parts }) => {
    const first = await steps.add('x', { after: [await parts.add('x')] });
    const second = await steps.add('x', { after: [first] });
    await steps.work(() => 1, QUIET);
    await parts.work(() => Promise.reject(new NonRetryableError(`GET ${'x'.repeat(470)} status 503`)), QUIET);

    for (const job of [first, second]) expect((await steps.outcome(job)).reason).toMatch(/: GET x+…x+ status 503$/);
  }));
