import { afterAll, beforeAll, expect, test } from 'vitest';
import { numbered, TestCluster } from '../e2e/test-cluster.ts';

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.start();
});
afterAll(() => cluster.stop());

test('three real replicas deliver every acknowledged message in order after kill -9 of the leader', async () => {
  await cluster.createTopic('orders', 4);
  const client = cluster.client();
  const producer = client.producer();
  const send = (bodies: string[]) =>
    Promise.all(bodies.map((body) => producer.send({ topic: 'orders', body, orderingKey: 'customer-7' })));

  await send(numbered(100));
  const leader = await cluster.local.waitLeader();
  await cluster.local.kill(leader);
  await send(numbered(100, 100));

  const received: string[] = [];
  for await (const message of client.consumer({ group: 'billing', topics: ['orders'], consumeFromWhere: 'first' })) {
    if (received.push(message.text()) === 200) break;
    await message.ack();
  }
  expect(received).toEqual(numbered(200));
  await cluster.local.restart(leader);
  expect(await cluster.json('verify')).toMatchObject({ identical: true });
});
