import { ConsumeResult, Producer, PushConsumer, SimpleConsumer } from 'rocketmq-client-nodejs';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { nameOf, resourceOf } from '../../../../src/gateway/rocketmq/names.ts';
import { startTestGateway, type TestGateway } from '../../../tools/support/gateway/test-gateway.ts';

/** RocketMQ's client for Node.js puts its namespace into few of its requests. */
let gateway: TestGateway;

beforeAll(async () => {
  gateway = await startTestGateway({ 'shop%orders': 1, orders: 1, 'shop%jobs': 1 }, { 'shop%steps': 1 });
});
afterAll(() => gateway.stop());

async function started<T extends Producer | PushConsumer | SimpleConsumer>(client: T): Promise<T> {
  await client.startup();
  onTestFinished(() => client.shutdown());
  return client;
}

const inShop = (): TestGateway['options'] => ({ ...gateway.options, namespace: 'shop' });
const reader = (consumerGroup: string, topic: string): Promise<SimpleConsumer> =>
  started(
    new SimpleConsumer({ ...inShop(), consumerGroup, awaitDuration: 2_000, subscriptions: new Map([[topic, '*']]) }),
  );

test('a consumer gets and acknowledges what a producer of its namespace sent, and nothing else', async () => {
  await gateway.native.producer().send({ topic: 'orders', body: 'without a namespace' });
  const producer = await started(new Producer({ ...inShop(), topics: ['orders'] }));
  await producer.send({ topic: 'orders', body: Buffer.from('in shop') });
  const consumer = await reader('billing', 'orders');
  const messages = await consumer.receive();
  expect(messages.map(({ topic, body }) => `${topic}: ${body}`)).toEqual(['orders: in shop']);
  for (const message of messages) await consumer.ack(message);
  expect(await gateway.native.admin().groups()).toMatchObject([{ group: 'shop%billing', lag: 0 }]);
});

test('a push consumer gets an ordered topic that exists only in its namespace', async () => {
  const producer = await started(new Producer({ ...inShop(), topics: ['steps'] }));
  const sent = ['1', '2', '3'];
  for (const step of sent) await producer.send({ topic: 'steps', messageGroup: 'k', body: Buffer.from(step) });
  const handled: string[] = [];
  const consume = async ({ body }: { readonly body: Buffer }): Promise<ConsumeResult> => {
    handled.push(body.toString());
    return ConsumeResult.SUCCESS;
  };
  const subscriptions = new Map([['steps', '*']]);
  await started(new PushConsumer({ ...inShop(), consumerGroup: 'steps', subscriptions, messageListener: { consume } }));
  await expect.poll(() => handled, { timeout: 20_000 }).toEqual(sent);
});

test('the dead letters of a group are read in its namespace, by either name', async () => {
  await gateway.native.producer().send({ topic: 'shop%jobs', body: 'bad' });
  const [popped] = await gateway.native
    .popConsumer({ group: 'shop%workers', topic: 'shop%jobs', consumeFromWhere: 'first' })
    .pop(1);
  await popped?.deadLetter();
  for (const [at, topic] of ['%DLQ%workers', '%DLQ%shop%workers'].entries()) {
    const consumer = await reader(`inspector${at}`, topic);
    const messages = await consumer.receive();
    expect(messages.map(({ body }) => body.toString())).toEqual(['bad']);
    for (const message of messages) await consumer.ack(message);
  }
});

test.each([
  ['', 'orders', 'orders'],
  ['', '%DLQ%billing', '%DLQ%billing'],
  ['shop', 'orders', 'shop%orders'],
  ['shop', 'shop%orders', 'shop%shop%orders'],
  ['shop', '%DLQ%billing', '%DLQ%shop%billing'],
  ['shop', '%RETRY%billing', '%RETRY%shop%billing'],
])('in the namespace "%s", %s is %s in the cluster', (resourceNamespace, name, inCluster) => {
  expect(nameOf({ resourceNamespace, name })).toBe(inCluster);
  expect(resourceOf(inCluster, resourceNamespace)).toEqual({ resourceNamespace, name });
});
