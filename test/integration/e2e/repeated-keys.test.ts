import { expect, onTestFinished, test } from 'vitest';
import { formatProperties } from '../../../src/gateway/rocketmq/remoting/properties.ts';
import { TestClient } from '../../tools/support/gateway/test-client.ts';
import { SocketlessHttp } from '../../tools/support/http-jobs.ts';
import { drain, numbered, TestCluster, texts } from './test-cluster.ts';

const TOPIC = 'orders';

test('HTTP, RocketMQ and `ledgermq send` store a repeated key once after a growth and after a drain', async () => {
  const cluster = await TestCluster.start({}, { groups: 3, replicas: 1 });
  onTestFinished(() => cluster.stop());
  const client = cluster.client({ logger: false });
  await client.admin().createTopic(TOPIC, { queues: 1 }, ['a', 'b']);

  const http = new SocketlessHttp(client);
  await using rocketmq = new TestClient(cluster.local.basePort + 3);
  const senders: Record<string, (key: string) => Promise<unknown>> = {
    async http(key) {
      const { status } = await http.call(`POST ${TOPIC}/jobs`, key, { headers: { 'idempotency-key': key } });
      expect(status).toBeLessThan(300);
    },
    async rocketmq(key) {
      const properties = formatProperties([['LEDGERMQ_DEDUP_KEY', key]]);
      const header = { a: 'shop', b: TOPIC, e: 0, f: 0, g: 1_700_000_000_000, h: 0, i: properties };
      expect(await rocketmq.ask('sendMessageV2', header, key)).toMatchObject({ code: 0 });
    },
    command: (key) => cluster.json('send', TOPIC, '--body', key, '--dedup-key', key),
  };

  const sent = new Set<string>();
  const sendRounds = async (count: number): Promise<void> => {
    for (const [name, send] of Object.entries(senders)) {
      const keys = numbered(6 * count).map((number) => `${name}-${number}`);
      await Promise.all(keys.map(send));
      for (const key of keys) sent.add(key);
    }
  };
  await sendRounds(1);
  await cluster.json('topic', 'update', TOPIC, '--group', 'c', '--queues', '1');
  await sendRounds(2);
  await cluster.json('cluster', 'drain', 'b');
  await sendRounds(3);

  const stored = await Promise.all(
    ['a', 'b', 'c'].map(async (brokerName) => texts(await drain(client, { topic: TOPIC, brokerName, queueId: 0 }))),
  );
  expect(stored.flat().sort()).toEqual([...sent].sort());
}, 120_000);
