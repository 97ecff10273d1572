/** In an order, a waiting job can stand before a job that it needs. It then becomes a dead letter. */
import { expect, test } from 'vitest';
import { NonRetryableError } from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';

const ORDERS = ['key', true] as const;
const BLOCKS_ITS_FLOW = { state: 'deadLetter', reason: expect.stringContaining('needs a job that is behind it') };

/** `steps` has the order, and `others` has none. */
async function queuesOf({ client }: Cluster, ordered: (typeof ORDERS)[number], queues = 1) {
  const app = client();
  await app.admin().createTopic('steps', { queues });
  await app.admin().createTopic('others', { queues: 1 });
  const steps = app.jobs('steps', { keepResult: true });
  const others = app.jobs('others', { keepResult: true });
  const failing = new Set<string>();
  const ran: string[] = [];
  await steps.work(
    (job) => {
      if (failing.has(job.text())) throw new NonRetryableError('down');
      ran.push(job.text());
    },
    { ordered, onError: () => {} },
  );
  return { steps, others, failing, ran };
}

for (const ordered of ORDERS) {
  test(`a job lets a delayed job pass that its part needs (ordered: ${ordered})`, () =>
    simulate(1, ['a'], async (cluster) => {
      const { steps, others, ran } = await queuesOf(cluster, ordered);
      await others.work(() => {});
      const first = await steps.add('first', { orderingKey: 'k', delayMs: 5_000 });
      const second = await others.add('second', { after: [first] });
      const third = await steps.add('third', { orderingKey: 'k', after: [second] });

      expect(await steps.outcome(third)).toMatchObject(BLOCKS_ITS_FLOW);
      expect(await steps.retry(third)).toBe(true);
      await steps.result(third);
      expect(ran).toEqual(['first', 'third']);
    }));

  test(`a job lets a retried job pass that its part needs, also after a restart (ordered: ${ordered})`, () =>
    simulate(1, ['a'], async (cluster) => {
      const { steps, others, failing } = await queuesOf(cluster, ordered);
      failing.add('first');
      const first = await steps.add('first', { orderingKey: 'k' });
      const second = await others.add('second', { after: [first] });
      const third = await steps.add('third', { orderingKey: 'k', after: [second] });
      await cluster.sleep(2_000);
      cluster.kill('a');
      cluster.start('a');

      failing.clear();
      expect(await steps.retry(first)).toBe(true);
      await others.work(() => {});
      expect(await steps.outcome(third)).toMatchObject(BLOCKS_ITS_FLOW);
      await others.result(second);
    }));

  test(`of two jobs that block each other's parts, only one is given up (ordered: ${ordered})`, () =>
    simulate(1, ['a'], async (cluster) => {
      const { steps } = await queuesOf(cluster, ordered, 2);
      const x = await steps.add('x', { orderingKey: 'x', delayMs: 5_000 });
      const y = await steps.add('y', { orderingKey: 'y', delayMs: 5_000 });
      expect(x.queueId).not.toBe(y.queueId);
      const waiting = [
        await steps.add('after y', { orderingKey: 'x', after: [y] }),
        await steps.add('after x', { orderingKey: 'y', after: [x] }),
      ];

      const states = await Promise.all(waiting.map(async (job) => (await steps.outcome(job)).state));
      expect(states.toSorted()).toEqual(['deadLetter', 'finished']);
    }));

  test(`jobs that wait behind a waiting one, and for it, all run (ordered: ${ordered})`, () =>
    simulate(1, ['a'], async (cluster) => {
      const { steps, others, ran } = await queuesOf(cluster, ordered);
      await others.work(() => {});
      const slow = await others.add('slow', { delayMs: 20_000 });
      const first = await steps.add('first', { orderingKey: 'k', after: [slow] });
      const behind = await steps.add('behind', { orderingKey: 'k' });
      const both = await others.add('both', { after: [behind, first] });

      await steps.result(await steps.add('last', { orderingKey: 'k', after: [both] }));
      expect(ran).toEqual(['first', 'behind', 'last']);
    }));
}

test('with order by queue, a job lets its delayed part pass', () =>
  simulate(1, ['a'], async (cluster) => {
    const { steps, ran } = await queuesOf(cluster, true);
    const part = await steps.add('part', { delayMs: 5_000 });

    expect(await steps.outcome(await steps.add('sum', { after: [part] }))).toMatchObject(BLOCKS_ITS_FLOW);
    await steps.result(part);
    expect(ran).toEqual(['part']);
  }));
