/** A new group that asks for the first message learns that retention has deleted it. */
import { expect, test } from 'vitest';
import type { LedgerClient } from '../../../../src/index.ts';
import { type Cluster, simulate } from '../../jobs/cluster.ts';

const DAY_MS = 24 * 3_600_000;

type Start = (client: LedgerClient, group: string, from: 'first' | 'last') => Promise<unknown>;

const handler = (): void => {};
const KINDS: Readonly<Record<string, Start>> = {
  stream: (client, group, consumeFromWhere) =>
    client.consumer({ group, topic: 'orders', consumeFromWhere, handler }).start(),
  popConsumer: (client, group, consumeFromWhere) =>
    client.popConsumer({ group, topic: 'orders', consumeFromWhere, handler }).start(),
  work: (client, group, consumeFromWhere) => client.jobs('orders', { group, consumeFromWhere }).work(handler),
};

/** Runs two readers of a group that start at the same time, each in its own client. */
async function read(cluster: Cluster, start: Start, group: string, from: 'first' | 'last'): Promise<void> {
  await using one = cluster.client();
  await using other = cluster.client();
  await Promise.all([start(one, group, from), start(other, group, from)]);
  await cluster.sleep(2_000);
}

/** Finishes three jobs in the two queues of `orders`, lets retention delete them, and adds a fourth. */
async function deleteThreeJobs(cluster: Cluster): Promise<void> {
  await using client = cluster.client();
  const orders = client.jobs('orders');
  await client.admin().createTopic('orders', { queues: 2 });
  await orders.register();
  for (const queueId of [0, 1, 1]) {
    const queue = { topic: 'orders', brokerName: 'a', queueId };
    await client.producer().send({ topic: 'orders', body: 'old', queue });
  }
  const worker = await orders.work(handler);
  await orders.idle();
  await worker.close();

  for (const days of [1, 8]) {
    for (const machine of ['a', 'application']) cluster.setClockAhead(machine, days * DAY_MS);
    await cluster.sleep(90_000);
  }
  await orders.add('new');
}

test.each(Object.entries(KINDS))('%s warns once, and only if a new group asks for deleted messages', (_, start) =>
  simulate(1, ['a'], async (cluster) => {
    await deleteThreeJobs(cluster);
    await read(cluster, (client) => client.jobs('orders').work(handler), 'orders', 'first');
    await read(cluster, start, 'latest', 'last');
    await read(cluster, start, 'latest', 'first');
    expect(cluster.warnings).toEqual([]);

    await read(cluster, start, 'audit', 'first');
    await read(cluster, start, 'audit', 'first');
    expect(cluster.warnings).toEqual([
      expect.stringMatching(/group audit is new in orders, .* deleted 3 messages .*`ledgermq retention set orders /),
    ]);
  }),
);

test.each(Object.entries(KINDS))('%s does not warn in a topic that has all its messages', (_, start) =>
  simulate(1, ['a'], async (cluster) => {
    const orders = cluster.client().jobs('orders');
    await orders.create();
    await orders.add('one');
    await read(cluster, start, 'audit', 'first');
    expect(cluster.warnings).toEqual([]);
  }),
);
