import { expect, onTestFinished, test } from 'vitest';
import { TestClient } from '../../../../tools/support/gateway/test-client.ts';
import { TestCluster } from '../../../e2e/test-cluster.ts';

test('mqadmin deletes a topic with messages in one broker group after the other', async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  const topic = 'orders';
  const client = cluster.client({ logger: false });
  await client.admin().createTopic(topic, { queues: 1 }, ['a', 'b']);
  for (const brokerName of ['a', 'b'])
    await client.producer().send({ topic, body: '', queue: { topic, brokerName, queueId: 0 } });

  for (const [at, endpoint] of cluster.local.endpoints.entries()) {
    const mqadmin = new TestClient(Number(new URL(endpoint).port) + 3);
    expect(await mqadmin.ask('deleteTopicInBroker', { topic })).toMatchObject({ code: 0 });
    expect(await client.admin().topics([topic])).toHaveLength(1 - at);
  }
});

test('the delayed messages of the other broker groups follow their keys when mqadmin deletes the queues of one', async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  const topic = 'orders';
  const client = cluster.client({ logger: false });
  await client.admin().createTopic(topic, { queues: 3 }, ['a']);
  await client.admin().updateTopic(topic, { queues: 1 }, ['b']);
  await client.jobs(topic).register();
  const producer = client.producer();
  const sent = await Promise.all(
    Array.from('abcdefghijkl', (orderingKey) => producer.send({ topic, orderingKey, body: '', delayMs: 3_600_000 })),
  );

  const mqadmin = new TestClient(Number(new URL(cluster.local.endpoints[1] as string).port) + 3);
  expect(await mqadmin.ask('deleteTopicInBroker', { topic })).toMatchObject({ code: 0 });

  // A held message cannot run early.
  const kept = sent.filter(({ brokerName }) => brokerName === 'a');
  for (const { msgId } of kept) await client.jobs(topic).runNow(msgId);
  const [described] = await client.admin().topics([topic]);
  expect(described?.queues.map(({ maxOffset }) => maxOffset)).toEqual([3, 3, 3]);
});
