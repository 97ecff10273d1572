import { ConsumeResult, type MessageView, Producer, PushConsumer, SimpleConsumer } from 'rocketmq-client-nodejs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { RocketMqGateway } from '../../../../src/gateway/rocketmq/gateway.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { nodeIo } from '../../../../src/io/node/io.ts';
import { startTestBroker, type TestBroker } from '../../../../src/testing.ts';

/** RocketMQ's own client for Node.js, unmodified, against a broker. */
const SILENT = { info: () => undefined, warn: () => undefined, error: () => undefined, debug: () => undefined };

let broker: TestBroker;
let gateway: RocketMqGateway;
let native: LedgerClient;
let options: { endpoints: string; namespace: string; requestTimeout: number; logger: never };
const errors: unknown[] = [];

beforeAll(async () => {
  broker = await startTestBroker({ topics: { orders: 4, bills: 4, jobs: 2 } });
  const io = nodeIo();
  const port = await freePort(io);
  const settings = {
    host: '127.0.0.1',
    advertisedHost: '127.0.0.1',
    port,
    clientId: 'gateway',
    maxBodyBytes: 4 << 20,
    maxConnections: 100,
  };
  gateway = await RocketMqGateway.listen({ ...settings, endpoints: [broker.endpoint] }, io, (error) =>
    errors.push(error),
  );
  native = new LedgerClient({ endpoints: broker.endpoint });
  options = { endpoints: `127.0.0.1:${port}`, namespace: '', requestTimeout: 60_000, logger: SILENT as never };
});

afterAll(async () => {
  await native.close();
  await gateway.close();
  await broker.stop();
  expect(errors).toEqual([]);
});

async function freePort({ net }: ReturnType<typeof nodeIo>): Promise<number> {
  const listener = await net.listenStream('127.0.0.1', 0, () => ({
    onData: () => undefined,
    onClose: () => undefined,
  }));
  await listener.close();
  return listener.port;
}

test('a message of the RocketMQ client reaches a native consumer whole', async () => {
  const producer = new Producer({ ...options, topics: ['orders'] });
  await producer.startup();
  const sent = {
    topic: 'orders',
    tag: 'paid',
    keys: ['order-7'],
    messageGroup: 'customer-3',
    body: Buffer.from('größer'),
  };
  const receipt = await producer.send({ ...sent, properties: new Map([['region', 'eu']]) });
  await producer.shutdown();
  for await (const message of native.consumer({ group: 'native', topics: ['orders'] })) {
    expect(message).toMatchObject({
      tag: 'paid',
      keys: ['order-7'],
      orderingKey: 'customer-3',
      properties: { region: 'eu' },
    });
    expect(message.text()).toBe('größer');
    expect(message.property('UNIQ_KEY')).toBe(receipt.messageId);
    break;
  }
});

test('a native message reaches simple consumers whole, and comes again until it is acknowledged', async () => {
  const { msgId } = await native
    .producer()
    .send({ topic: 'bills', tag: 'open', keys: ['bill-1'], properties: { region: 'us' }, body: 'x'.repeat(10_000) });
  const consumer = new SimpleConsumer({
    ...options,
    consumerGroup: 'simple',
    subscriptions: new Map([['bills', '*']]),
    awaitDuration: 5_000,
  });
  await consumer.startup();
  const [first] = (await consumer.receive(10, 10_000)) as [MessageView];
  expect(first).toMatchObject({ messageId: msgId, tag: 'open', keys: ['bill-1'], deliveryAttempt: 1 });
  expect(first.properties.get('region')).toBe('us');
  expect(first.body.toString()).toBe('x'.repeat(10_000));
  await consumer.changeInvisibleDuration(first, 0);
  const [second] = (await consumer.receive(10, 10_000)) as [MessageView];
  expect(second).toMatchObject({ messageId: msgId, deliveryAttempt: 2 });
  await consumer.ack(second);
  await consumer.shutdown();
});

test('a push consumer gets each message once', async () => {
  const producer = new Producer({ ...options, topics: ['jobs'] });
  await producer.startup();
  const bodies = Array.from({ length: 300 }, (_, i) => `job ${i}`);
  const received: string[] = [];
  const all = Promise.withResolvers<void>();
  const messageListener = {
    consume: async (message: MessageView): Promise<ConsumeResult> => {
      received.push(message.body.toString());
      if (received.length >= bodies.length) all.resolve();
      return ConsumeResult.SUCCESS;
    },
  };
  const consumer = new PushConsumer({
    ...options,
    consumerGroup: 'push',
    subscriptions: new Map([['jobs', '*']]),
    messageListener,
  });
  await consumer.startup();
  await Promise.all(bodies.map((body) => producer.send({ topic: 'jobs', body: Buffer.from(body) })));
  await all.promise;
  await Promise.all([producer.shutdown(), consumer.shutdown()]);
  expect(new Set(received)).toEqual(new Set(bodies));
  expect(received).toHaveLength(bodies.length);
});
