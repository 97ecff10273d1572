import { afterEach, beforeEach, expect, type MockInstance, test, vi } from 'vitest';
import { PopService } from '../../../src/broker/jobs/pop/service.ts';
import type { JobContext, PopConsumerOptions } from '../../../src/index.ts';
import { LogCounts } from '../../../src/log/log-counts.ts';
import { MAX_WAIT_MS } from '../../../src/replica/proposer.ts';
import { type Cluster, simulate } from './cluster.ts';

const PLACE = { group: 'g', topic: 'T' } as const;

let writes: MockInstance<LogCounts['wrote']>;
beforeEach(() => {
  writes = vi.spyOn(LogCounts.prototype, 'wrote');
});
afterEach(() => writes.mockRestore());
/** Of the only replica, as its metric counts them. */
const writeGroups = (): number => writes.mock.calls.reduce((sum, [, groups]) => sum + groups, 0);

interface Load {
  readonly perSecond: number;
  readonly batch: number;
  readonly queues: number;
  readonly workers: number;
}

/** Sends jobs for two seconds. @returns the write groups of the second one, for each send */
async function steadyGroups({ client, sleep }: Cluster, { perSecond, batch, queues, workers }: Load): Promise<number> {
  const app = client();
  await app.admin().createTopic('T', { queues });
  let handled = 0;
  const handler = (): void => void handled++;
  for (let i = 0; i < workers; i++)
    await client()
      .popConsumer({ ...PLACE, handler })
      .start();
  const producer = app.producer();
  const sendForASecond = async (): Promise<void> => {
    for (let sent = 0; sent < perSecond; sent++) {
      for (let i = 0; i < batch; i++) void producer.send({ topic: 'T', body: 'x' });
      await sleep(1_000 / perSecond);
    }
  };
  await sendForASecond();
  const before = writeGroups();
  await sendForASecond();
  await sleep(100);
  expect(handled).toBe(2 * perSecond * batch);
  return (writeGroups() - before) / perSecond;
}

test.each([
  { perSecond: 200, batch: 1, queues: 8, workers: 1 },
  { perSecond: 200, batch: 1, queues: 64, workers: 10 },
  { perSecond: 100, batch: 12, queues: 8, workers: 1 },
])('send, take and acknowledgement share a write group: %j', async (load) => {
  expect(await simulate(1, ['a'], (cluster) => steadyGroups(cluster, load))).toBeLessThanOrEqual(1.3);
});

test.each([
  ['a place under a limit', { concurrency: 2 }, 1],
  ['a key', { ordered: 'key' }, null],
] as const)(
  'an acknowledgement that frees %s shares its write group with the next take',
  (_, options: Partial<PopConsumerOptions>, limit) =>
    simulate(1, ['a'], async ({ client, sleep }) => {
      const app = client();
      await app.admin().createTopic('T');
      if (limit !== null) await app.admin().limitGroup('g', 'T', { concurrency: limit });
      await Promise.all(
        Array.from({ length: 60 }, () => app.producer().send({ topic: 'T', body: 'x', orderingKey: 'k' })),
      );
      const groups: number[] = [];
      const handler = (): Promise<void> => {
        groups.push(writeGroups());
        return sleep(10);
      };
      await app.popConsumer({ ...PLACE, ...options, handler }).start();
      await sleep(60 * MAX_WAIT_MS);
      expect(groups).toHaveLength(60);
      expect(((groups[59] as number) - (groups[9] as number)) / 50).toBeLessThanOrEqual(1.1);
    }),
);

test('a worker with more handlers than its limit needs one write group and about one pop to refill them', () =>
  simulate(1, ['a'], async ({ client }) => {
    const refills = 100;
    const concurrency = 5;
    const queue = client().jobs('T');
    await queue.create();
    await queue.addMany(Array.from({ length: refills * concurrency }, () => ({ body: 'x' })));
    await queue.limit({ concurrency });

    using pops = vi.spyOn(PopService.prototype, 'pop');
    const before = writeGroups();
    const { promise, resolve } = Promise.withResolvers<void>();
    let left = refills * concurrency;
    const handler = (): void => {
      if (--left === 0) resolve();
    };
    await queue.work(handler, { concurrency: 4 * concurrency });
    await promise;

    expect((writeGroups() - before) / refills).toBeLessThanOrEqual(1.1);
    expect(pops.mock.calls.length / refills).toBeLessThanOrEqual(1.2);
  }));

test('a lone acknowledgement waits for a write, but not if the program awaits it or closes', () =>
  simulate(1, ['a'], async ({ client, sleep, nowMs }) => {
    const app = client();
    await app.admin().createTopic('T');
    const timeOf = async (work: () => Promise<unknown>): Promise<number> => {
      const startMs = nowMs();
      await work();
      return nowMs() - startMs;
    };
    let ended = Promise.withResolvers<void>();
    const worker = app.popConsumer({ ...PLACE, handler: () => ended.resolve() });
    const runJob = async (): Promise<void> => {
      ended = Promise.withResolvers();
      await Promise.all([app.producer().send({ topic: 'T', body: 'x' }), ended.promise]);
      await sleep(MAX_WAIT_MS / 4);
    };
    await worker.start();
    await runJob();
    const before = writeGroups();
    await sleep(2 * MAX_WAIT_MS);
    expect(writeGroups() - before).toBe(1);

    await runJob();
    expect(await timeOf(() => worker.close())).toBeLessThan(MAX_WAIT_MS / 2);

    await app.producer().send({ topic: 'T', body: 'x' });
    const jobs = await app.popConsumer(PLACE).pop();
    expect(jobs).toHaveLength(1);
    expect(await timeOf(() => Promise.all(jobs.map((job) => job.ack())))).toBeLessThan(MAX_WAIT_MS / 2);
  }));

test.each([
  ['plain', {}, null],
  ['by key', { ordered: 'key' }, null],
  ['fair', {}, { fair: true }],
  ['under a rate', {}, { messages: 1_000_000, perMs: 1_000 }],
] as const)('1,000 jobs that fail and come again share their write groups: %s', (_, options, limit) =>
  simulate(1, ['a'], async ({ client }) => {
    const queue = client().jobs('T');
    await queue.create();
    await queue.addMany(Array.from({ length: 1_000 }, (_, at) => ({ body: 'x', orderingKey: `key ${at}` })));
    if (limit !== null) await ('fair' in limit ? queue.fair() : queue.limit(limit));

    const groupsOf = async (end: (context: JobContext) => void): Promise<number> => {
      const before = writeGroups();
      const { promise, resolve } = Promise.withResolvers<void>();
      let left = 1_000;
      const handler = (_: unknown, context: JobContext): void => {
        if (--left === 0) resolve();
        end(context);
      };
      const worker = await queue.work(handler, { ...options, concurrency: 100, onError: () => {} });
      await promise;
      await worker.close();
      return writeGroups() - before;
    };

    const failing = await groupsOf((context) => {
      context.retryDelayMs = 3_600_000;
      throw new Error('down');
    });
    await queue.runRetries();
    expect(Math.max(failing, await groupsOf(() => {}))).toBeLessThan(50);
  }),
);
