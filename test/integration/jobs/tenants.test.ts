/** Tenants share the handlers of a fair queue, as an application sees it. */
import { describe, expect, test } from 'vitest';
import type { GroupLimit, JobQueue } from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';

const HANDLERS = 12;
const FAIR = { fair: true };

async function queueWith(
  cluster: Cluster,
  jobs: Readonly<Record<string, number>>,
  limit: GroupLimit | null,
  queues = 4,
): Promise<JobQueue> {
  const client = cluster.client();
  await client.admin().createTopic('hooks', { queues });
  const queue = client.jobs('hooks');
  for (const [key, count] of Object.entries(jobs))
    await queue.addMany(Array.from({ length: count }, () => ({ body: key, orderingKey: key })));
  if (limit !== null) await queue.limit(limit);
  return queue;
}

/** @returns for each key, the average number of handlers that it has in the last ten of twelve seconds */
async function sharesOf(
  cluster: Cluster,
  queue: JobQueue,
  work: (key: string) => Promise<void>,
): Promise<Record<string, number>> {
  const [fromMs, toMs] = [cluster.nowMs() + 2_000, cluster.nowMs() + 12_000];
  const shares: Record<string, number> = {};
  const options = {
    concurrency: HANDLERS,
    retryBackoffCapMs: 10,
    retryBackoffBaseMs: 10,
    maxAttempts: 1_000,
    onError: () => {},
  };
  await queue.work(async (job) => {
    const beganMs = cluster.nowMs();
    await work(job.text()).finally(() => {
      const ms = Math.min(toMs, cluster.nowMs()) - Math.max(fromMs, beganMs);
      shares[job.text()] = (shares[job.text()] ?? 0) + Math.max(0, ms) / (toMs - fromMs);
    });
  }, options);
  await cluster.sleep(14_500);
  return shares;
}

test('a lone tenant gets all handlers', async () => {
  const shares = await simulate(1, ['a'], async (cluster) =>
    sharesOf(cluster, await queueWith(cluster, { lone: 500 }, FAIR), () => cluster.sleep(400)),
  );
  expect(shares['lone']).toBeGreaterThan(0.95 * HANDLERS);
});

test.each([0, 100])(
  'a job that meets a busy worker does not wait for its key’s rate again; the group’s rate is %i',
  async (messages) => {
    const beganMs = await simulate(1, ['a'], async (cluster) => {
      const hooks = await queueWith(
        cluster,
        {},
        { ...(messages > 0 && { messages }), perKey: { messages: 1, perMs: 60_000 } },
      );
      const client = cluster.client();
      await client.admin().createTopic('other', { queues: 1 });
      const times: number[] = [];
      const handler = async () => {
        if (times.push(cluster.nowMs()) === 1) await hooks.add('a', { orderingKey: 'a' });
        await cluster.sleep(500);
      };
      await client
        .popConsumer({
          group: hooks.group,
          subscriptions: [{ topic: 'hooks' }, { topic: 'other' }],
          concurrency: 1,
          handler,
        })
        .start();
      await cluster.sleep(1_000);
      await client.producer().send({ topic: 'other', body: 'first' });
      await cluster.sleep(70_000);
      return times;
    });
    expect(beganMs).toHaveLength(2);
    expect((beganMs[1] as number) - (beganMs[0] as number)).toBeLessThan(1_000);
  },
);

test('a slow tenant and a failing one get no more than their share', async () => {
  const shares = await simulate(2, ['a'], async (cluster) =>
    sharesOf(cluster, await queueWith(cluster, { slow: 200, failing: 200, quick: 600 }, FAIR), async (key) => {
      await cluster.sleep(key === 'slow' ? 2_000 : 150);
      if (key === 'failing') throw new Error('down');
    }),
  );
  expect(Math.max(...Object.values(shares))).toBeLessThan(1.1 * (HANDLERS / 3));
  expect(shares['quick']).toBeGreaterThan(0.9 * (HANDLERS / 3));
});

test('a slow tenant in another broker group gets no more than its share', async () => {
  const shares = await simulate(2, ['a', 'b'], async (cluster) => {
    const queue = await queueWith(cluster, {}, FAIR, 1);
    for (const [key, brokerName] of Object.entries({ slow: 'a', quick: 'b' })) {
      const job = { body: key, orderingKey: key, queue: { topic: 'hooks', brokerName, queueId: 0 } };
      await queue.addMany(Array.from({ length: 700 }, () => job));
    }
    return sharesOf(cluster, queue, (key) => cluster.sleep(key === 'slow' ? 2_000 : 150));
  });
  expect(shares['slow']).toBeLessThan(1.1 * (HANDLERS / 2));
  expect(shares['quick']).toBeGreaterThan(0.9 * (HANDLERS / 2));
});

test('fairness is switched on for a running worker and for the jobs that already wait', async () => {
  await simulate(3, ['a'], async (cluster) => {
    const queue = await queueWith(cluster, { flood: 3_000, quiet: 1, calm: 1 }, null, 1);
    const ran = new Set<string>();
    await queue.work((job) => cluster.sleep(200).then(() => void ran.add(job.text())), { concurrency: 2 });
    await cluster.sleep(3_000);
    expect([...ran]).toEqual(['flood']);
    await queue.limit(FAIR);
    await cluster.sleep(2_000);
    expect([...ran].sort()).toEqual(['calm', 'flood', 'quiet']);
  });
});

describe('with two broker groups', () => {
  const KEYS = ['k1', 'k2', 'k3', 'k4', 'k5', 'k6'];
  const each = (count: number): Record<string, number> => Object.fromEntries(KEYS.map((key) => [key, count]));

  test('each key has its whole concurrency, and the busiest keys of both are listed', async () => {
    await simulate(4, ['a', 'b'], async (cluster) => {
      const queue = await queueWith(cluster, Object.fromEntries(KEYS.map((key, at) => [key, 20 - at])), {
        perKey: { concurrency: 3 },
      });
      await queue.work(() => cluster.sleep(60_000), { concurrency: 100, invisibleMs: 1_500 });
      await cluster.sleep(5_000);
      const { keys, ...rest } = await queue.busiestKeys();
      expect(keys).toMatchObject(
        KEYS.map((key, at) => ({ key, unfinished: 20 - at, inProgress: 3, heldBy: 'concurrency' })),
      );
      expect(new Set(keys.map(({ brokerName }) => brokerName)).size).toBe(2);
      expect({ ...rest, warnings: cluster.warnings }).toEqual({
        keyCount: KEYS.length,
        unread: 0,
        failed: [],
        warnings: [],
      });
    });
  });

  test('each key has its whole rate', async () => {
    await simulate(5, ['a', 'b'], async (cluster) => {
      const queue = await queueWith(cluster, each(11), { perKey: { messages: 120, perMs: 60_000 } });
      const began = new Map(KEYS.map((key) => [key, [] as number[]]));
      await queue.work((job) => void began.get(job.text())?.push(cluster.nowMs()));
      await cluster.sleep(8_000);
      for (const times of began.values())
        expect(((times[10] as number) - (times[0] as number)) / 5_000).toBeCloseTo(1, 1);
    });
  });

  test('the limit goes with its topic into a further broker group', async () => {
    await simulate(6, ['a', 'b'], async (cluster) => {
      const admin = cluster.client().admin();
      const limit = { concurrency: 4, fair: true, perKey: { concurrency: 1 } };
      await admin.createTopic('hooks', { queues: 1 }, ['a']);
      await admin.limitGroup('hooks', 'hooks', limit);
      await admin.updateTopic('hooks', { queues: 1 }, ['b']);
      cluster.kill('a');
      expect(await admin.groupControls('hooks')).toMatchObject({
        groups: [{ limits: [limit] }],
        failed: [{ brokerName: 'a' }],
      });
    });
  });
});

describe('a back-off for one key', () => {
  /** The first job of `busy` backs off for five seconds. @returns the key, attempt and second of each later run */
  async function runsAfterBackOff(
    cluster: Cluster,
    limit: GroupLimit | null,
    ordered: 'key' | false = false,
  ): Promise<string[]> {
    const queue = await queueWith(cluster, { busy: 1 }, limit);
    const runs: string[] = [];
    let sinceMs = 0;
    await queue.work(
      async (job, { attempt }) => {
        if (sinceMs > 0)
          return void runs.push(`${job.text()} ${attempt} ${Math.round((cluster.nowMs() - sinceMs) / 1_000)}`);
        sinceMs = cluster.nowMs();
        await job.backOff(5_000, { only: 'key' });
        await queue.addMany(['busy', 'other'].map((key) => ({ body: key, orderingKey: key })));
      },
      { ordered },
    );
    await cluster.sleep(8_000);
    return runs.sort((a, b) => a.localeCompare(b));
  }

  test.each([
    ['a fair group', FAIR, false],
    ['order by key', null, 'key'],
  ] as const)('holds that key alone and counts no attempt, with %s', async (_, limit, ordered) => {
    await simulate(7, ['a'], async (cluster) => {
      expect(await runsAfterBackOff(cluster, limit, ordered)).toEqual(['busy 1 5', 'busy 1 5', 'other 1 0']);
      expect(cluster.warnings).toEqual([]);
    });
  });

  test('delays only its job in another group, and warns of that', async () => {
    await simulate(8, ['a'], async (cluster) => {
      expect(await runsAfterBackOff(cluster, null)).toEqual(['busy 1 0', 'busy 1 5', 'other 1 0']);
      expect(cluster.warnings).toEqual([expect.stringContaining('call fair()')]);
    });
  });
});

test('a limit that cannot be meant is refused with its remedy, and fair: false ends the fairness', async () => {
  await simulate(9, ['a'], async (cluster) => {
    const queue = await queueWith(cluster, { any: 1 }, FAIR);
    for (const [limit, text] of [
      [{ perKey: {} }, 'use { fair: true }'],
      [{ fair: false, perKey: { concurrency: 1 } }, 'fair: false'],
      [{ perKey: { perMs: 5, concurrency: 1 } }, 'perKey.perMs needs perKey.messages'],
      [{ perKey: { messages: 1, perMs: 60_001 } }, 'at least one message a minute'],
      [{ perKey: { max: 5 } }, 'use messages'],
    ] as const)
      await expect(queue.limit(limit as GroupLimit)).rejects.toThrow(text);
    await queue.limit({ fair: false });
    expect((await cluster.client().admin().groupControls()).groups).toEqual([]);
  });
});

test('fair() changes nothing else, and only a limit that names fairness ends it', () =>
  simulate(9, ['a', 'b'], async (cluster) => {
    const rate = { messages: 120, perMs: 60_000 };
    const queue = await queueWith(cluster, {}, rate);
    const admin = cluster.client().admin();
    const limitAfter = async (change: Promise<void>): Promise<unknown> => {
      await change;
      const [controls] = (await admin.groupControls('hooks')).groups;
      expect(controls?.isUneven).not.toBe(true);
      return controls?.limits.map(({ topic: _, inProgress: __, reached: ___, ...limit }) => limit)[0];
    };
    const kept = { fair: true, keepsFairness: true, perKey: { concurrency: 5 } };
    await queue.fair({ concurrency: 5, messages: 9 });
    expect(await limitAfter(queue.fair({ messages: 0 }))).toEqual({ ...rate, ...kept });
    expect(await limitAfter(queue.limit({ concurrency: 4 }))).toEqual({ concurrency: 4, ...kept });
    expect(await limitAfter(queue.limit(null))).toEqual(kept);
    expect(await limitAfter(queue.fair())).toEqual(kept);
    expect(await limitAfter(queue.limit({ ...rate, fair: false }))).toEqual(rate);
    await queue.fair();
    expect(await limitAfter(queue.fair(false))).toEqual(rate);
    await expect(queue.fair({ perKey: {} } as object)).rejects.toThrow('like fair({ concurrency: 5 })');
    await expect(queue.fair({ messages: 1, perMs: 60_001 })).rejects.toThrow('at least one message a minute');
  }));

test('runNow() starts a postponed job, and ends the rest that several jobs have given one key', () =>
  simulate(10, ['a'], async (cluster) => {
    const queue = await queueWith(cluster, { acme: 3, down: 1 }, FAIR, 1);
    const { msgId: postponed } = await queue.add('later', { orderingKey: 'tiny' });
    const ran: string[] = [];
    let isBack = false;
    await queue.work(async (job, { attempt }) => {
      await cluster.sleep(100);
      if (isBack) ran.push(`${job.text()} ${attempt}`);
      else await (job.text() === 'later' ? job.giveBack(3_600_000) : job.backOff(3_600_000, { only: 'key' }));
    });
    await cluster.sleep(2_000);
    isBack = true;
    const { msgId: behind } = await queue.add('acme', { orderingKey: 'acme' });
    const run = async (msgId: string): Promise<unknown[]> => {
      const isStarted = await queue.runNow(msgId);
      await cluster.sleep(2_000);
      return [isStarted, ...ran.splice(0)];
    };
    expect(await run(postponed)).toEqual([true, 'later 1']);
    expect(await run(behind)).toEqual([true, ...Array(4).fill('acme 1')]);
    expect(await run(behind)).toEqual([false]);
  }));

test('the jobs without a key count as one tenant, however many queues they are in', async () => {
  const shares = await simulate(11, ['a'], async (cluster) => {
    const queue = await queueWith(cluster, { one: 300, two: 300 }, FAIR, 8);
    for (let i = 0; i < 24; i++) await queue.addMany(Array.from({ length: 20 }, () => ({ body: 'keyless' })));
    return sharesOf(cluster, queue, () => cluster.sleep(400));
  });
  expect(Object.values(shares).map(Math.round)).toEqual([4, 4, 4]);
});
