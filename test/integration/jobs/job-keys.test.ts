import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { defineTopic, type JobQueue, NonRetryableError } from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';

const DAY_MS = 24 * 3_600_000;
const range = (length: number): number[] => Array.from({ length }, (_, i) => i);

async function queueOf({ client }: Cluster): Promise<JobQueue> {
  const app = client();
  await app.admin().createTopic('mails', { queues: 2 });
  return app.jobs('mails');
}

describe.each([[['a']], [['a', 'b']]])('with the broker groups %j', (brokerNames) => {
  test('a reminder is called off by its key, long after a window would have ended, and after a restart', () =>
    simulate(1, brokerNames, async (cluster) => {
      const mails = await queueOf(cluster);
      const ran: string[] = [];
      const remind = (dedupKey: string) => mails.add(dedupKey, { dedupKey, dedupUntil: 'finished', delayMs: 420_000 });
      await Promise.all(['paid', 'unpaid'].map(remind));
      await cluster.sleep(360_000);
      for (const brokerName of brokerNames) cluster.kill(brokerName);
      for (const brokerName of brokerNames) cluster.start(brokerName);
      await mails.work((job) => void ran.push(job.text()));
      expect(await mails.state({ dedupKey: 'paid' })).toMatchObject({ state: 'delayed' });
      expect(await mails.remove({ dedupKey: 'paid' })).toBe(true);
      await cluster.sleep(70_000);
      expect(ran).toEqual(['unpaid']);
      expect(await Promise.all(['paid', 'unpaid'].map(remind))).toMatchObject([
        { duplicate: false },
        { duplicate: false },
      ]);
    }));

  test('one of 3,000 delayed jobs that were added together is removed', () =>
    simulate(1, brokerNames, async (cluster) => {
      const mails = await queueOf(cluster);
      const added = await mails.addMany(range(3_000).map((i) => ({ body: { i }, delayMs: 39 * DAY_MS })));
      expect(await mails.remove(added[1_500]?.msgId as string)).toBe(true);
    }));

  test.each([{ dedupUntil: 'finished' }, {}] as const)(
    'with %j, the second of two clicks gets the id of the stored job',
    (kind) =>
      simulate(1, brokerNames, async (cluster) => {
        const mails = await queueOf(cluster);
        const click = (customer: number) =>
          mails.add('export', { dedupKey: `customer-${customer}`, delayMs: DAY_MS, ...kind });
        const first = await Promise.all(range(40).map((i) => click(2 * i)));
        const second = (await Promise.all(range(80).map(click))).filter(({ duplicate }) => duplicate);
        expect(second.map(({ msgId }) => msgId)).toEqual(first.map(({ msgId }) => msgId));
        expect(await mails.remove(second[7]?.msgId as string)).toBe(true);
      }),
  );

  test.each([
    ['started', [1, 3]],
    ['finished', [1]],
  ] as const)('until %s, changes during a running job are handled as versions %j', (dedupUntil, expected) =>
    simulate(1, brokerNames, async (cluster) => {
      const mails = await queueOf(cluster);
      const indexed: number[] = [];
      let version = 0;
      const change = (): Promise<unknown> => {
        version++;
        return mails.add('reindex', { dedupKey: 'document-7', dedupUntil, orderingKey: 'document-7' });
      };
      const reindex = (): Promise<void> => {
        indexed.push(version);
        return cluster.sleep(1_000);
      };
      await mails.work(reindex, { ordered: 'key' });
      await change();
      await cluster.sleep(500);
      await change();
      await change();
      await cluster.sleep(5_000);
      expect(indexed).toEqual(expected);
    }),
  );

  test('the ids of a night are free again the next night, and their keys are swept', () =>
    simulate(1, brokerNames, async (cluster) => {
      const mails = await queueOf(cluster);
      let ran = 0;
      await mails.work(() => void ran++, { concurrency: 200 });
      for (const night of [1, 2]) {
        await mails.addMany(
          range(1_000).map((i) => ({ body: 'x', dedupKey: `customer-${i}`, dedupUntil: 'finished' })),
        );
        await cluster.sleep(3_000);
        expect(ran).toBe(night * 1_000);
      }
      const parts = await cluster.client().admin().topics(['mails']);
      expect(parts.map(({ dedup }) => dedup?.keys)).toEqual(brokerNames.map(() => 0));
    }));
});

test('a typed topic takes keys, send() names the stored message, and wrong options are refused', () =>
  simulate(1, ['a'], async (cluster) => {
    const mails = await queueOf(cluster);
    const app = cluster.client();
    const typed = app.jobs(defineTopic('mails', z.object({ to: z.string() })));
    const add = () => typed.add({ to: 'ann' }, { dedupKey: 'k', dedupUntil: 'started' });
    expect((await add()).msgId).toBe((await add()).msgId);
    const send = (more = {}) => app.producer().send({ topic: 'mails', body: 'x', dedupKey: 'k', ...more });
    expect((await send()).msgId).toBe((await send()).duplicateOf);
    await expect(send({ dedupUntil: 'finished' })).rejects.toThrow('client.jobs(topic).add');
    await expect(mails.add('x', { dedupUntil: 'finished' })).rejects.toThrow('dedupUntil needs a dedupKey');
    await expect(mails.add('x', { dedupKey: 'k', dedupUntil: 'done' as never })).rejects.toThrow(/finished.*started/);
    await expect(mails.add('x', { dedupKey: 'k', dedupUntil: 'started', dedupUntilFinishedBy: 'g' })).rejects.toThrow(
      'combined',
    );
  }));

test('a key finds its dead letter until a newer job takes it, and removes only the newest job', () =>
  simulate(21, ['a', 'b'], async (cluster) => {
    const queue = await queueOf(cluster);
    const job = { dedupKey: 'export-7' };
    await queue.work(() => Promise.reject(new NonRetryableError('too large')), { onError: () => {} });
    await queue.add('x', { ...job, dedupUntil: 'finished' });
    await queue.add('has only a business key', { keys: ['export-7'] });
    await cluster.sleep(1_000);
    expect(await queue.state(job)).toMatchObject({ state: 'deadLetter', reason: expect.stringContaining('too large') });
    await queue.pause();
    await queue.add('x', { ...job, dedupUntil: 'finished' });
    expect([(await queue.state(job))?.state, await queue.remove(job)]).toEqual(['waiting', true]);
    expect([await queue.remove(job), (await queue.state(job))?.state, await queue.remove(job)]).toEqual([
      true,
      'removed',
      true,
    ]);
    expect((await queue.counts()).deadLetter).toBe(2);
  }));
