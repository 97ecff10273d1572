import { expect, test } from 'vitest';
import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import { withStateLimits } from '../../sim/state-limits.ts';
import { markRead } from '../../tools/support/mark-read.ts';
import { type Cluster, simulate } from './cluster.ts';

const MIB = 2 ** 20;
const DAY_MS = 24 * 3_600_000;

/** Waits until retention has passed all that the broker group has stored so far. */
async function outlastRetention(cluster: Cluster, client: LedgerClient, brokerName: string): Promise<void> {
  await client.admin().createTopic('filler', { queues: 1 }, [brokerName]);
  await markRead(client, 'filler');
  const producer = client.producer({ compressType: 'none' });
  for (let sent = 0; sent < 17; sent++) await producer.send({ topic: 'filler', body: new Uint8Array(MIB) });

  for (const machine of ['a', 'b', 'application']) cluster.setClockAhead(machine, 4 * DAY_MS);
  const queue = { topic: 'filler', brokerName, queueId: 0 };
  while ((await client.pullConsumer().range(queue)).minOffset === 0) await cluster.sleep(10_000);
}

test('a broker group that was away when a job queue was registered keeps its jobs for the first worker', () =>
  simulate(1, ['a', 'b'], async (cluster) => {
    const client = cluster.client();
    await client.admin().createTopic('mails', { queues: 1 });
    cluster.kill('b');
    await client.jobs('mails').add('first');
    await client.close();
    cluster.start('b');
    await cluster.sleep(10_000);

    const later = cluster.client();
    const queue = { topic: 'mails', brokerName: 'b', queueId: 0 };
    await later.producer().send({ topic: 'mails', queue, body: 'second' });
    await outlastRetention(cluster, later, 'b');

    const handled = new Set<string>();
    await later.jobs('mails').work((job) => void handled.add(job.text()));
    await cluster.sleep(5_000);
    expect(handled).toEqual(new Set(['first', 'second']));
  }));

test('a producer learns why a topic with a retention takes no more, and goes on after the remedy', () =>
  withStateLimits({ maxRetainedUnits: 2 }, () =>
    simulate(1, ['a'], async (cluster) => {
      const client = cluster.client();
      await client.admin().createTopic('invoices', { queues: 2 });
      await client.admin().setRetention('invoices', { retentionMs: 2 ** 32, maxBytes: 2 ** 30 });
      const producer = client.producer();
      const send = (queueId: number): Promise<unknown> =>
        producer.send({ topic: 'invoices', queue: { topic: 'invoices', brokerName: 'a', queueId }, body: 'x' });
      await Promise.all([0, 1].map(send));
      await cluster.sleep(11_000);

      await expect(send(0)).rejects.toThrow(/TOO_MANY.*ledgermq retention remove NAME/);
      await client.admin().removeRetention('invoices');
      expect(await send(0)).toMatchObject({ offset: 1 });
    }),
  ));
