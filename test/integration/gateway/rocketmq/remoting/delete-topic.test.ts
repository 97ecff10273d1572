import { expect, onTestFinished, test } from 'vitest';
import { TestClient } from '../../../../unit/gateway/rocketmq/remoting/test-client.ts';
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
