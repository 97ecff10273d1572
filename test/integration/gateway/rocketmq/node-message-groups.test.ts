import { Producer, SimpleConsumer } from 'rocketmq-client-nodejs';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LedgerClient } from '../../../../src/index.ts';
import { cli } from '../../../tools/support/cli/run.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';

/** Message groups in a normal topic, from the warning to its remedy. */
const SILENT = { info: () => undefined, warn: () => undefined, error: () => undefined, debug: () => undefined };
const SOON = { timeout: 30_000 };

let broker: OneBroker;
let native: LedgerClient;

beforeAll(async () => {
  broker = await OneBroker.start(() => ({}));
  native = new LedgerClient({ endpoints: broker.endpoint });
  for (const topic of ['plain', 'steps', 'keyed', 'tenants']) await native.admin().createTopic(topic, { queues: 1 });
});

afterAll(async () => {
  await native.close();
  await broker.server.drain();
  await broker[Symbol.asyncDispose]();
});

async function started<T extends Producer | SimpleConsumer>(client: T): Promise<T> {
  await client.startup();
  onTestFinished(() => client.shutdown());
  return client;
}

const options = () => ({
  endpoints: `127.0.0.1:${broker.port + 4}`,
  namespace: '',
  logger: SILENT as never,
  requestTimeout: 20_000,
});
const reader = (topic: string): Promise<SimpleConsumer> =>
  started(
    new SimpleConsumer({
      ...options(),
      consumerGroup: topic,
      awaitDuration: 1_000,
      subscriptions: new Map([[topic, '*']]),
    }),
  );
const warned = (): unknown[] =>
  broker.events.filter(([name]) => name === 'message groups are not ordered').map(([, { topic }]) => topic);

async function pageOf(topic: string): Promise<unknown> {
  return (await fetch(`http://127.0.0.1:${broker.port + 2}/ui/api/topic?topic=${topic}`)).json();
}

test('sends are accepted with one warning, and after a change of the type the messages come in order', async () => {
  const producer = await started(new Producer({ ...options(), topics: ['plain', 'steps'] }));
  await producer.send({ topic: 'plain', body: Buffer.from('no group') });
  for (const step of ['1', '2', '3'])
    await producer.send({ topic: 'steps', messageGroup: 'k', body: Buffer.from(step) });
  await expect.poll(warned, SOON).toEqual(['steps']);
  expect(await pageOf('steps')).toMatchObject({ isUnordered: true });
  expect(await pageOf('plain')).toMatchObject({ isUnordered: false });
  const topic = (...args: string[]) => cli(['topic', ...args, '--endpoint', broker.endpoint]);
  expect((await topic('describe', 'steps')).stderr).toContain('topic update steps --message-type fifo');

  expect(await topic('update', 'steps', '--message-type', 'fifo')).toMatchObject({
    exit: 0,
    stdout: expect.stringContaining('fifo'),
  });
  expect((await topic('describe', 'steps')).stderr).toBe('');
  const consumer = await reader('steps');
  const [first] = await consumer.receive(1);
  expect(first?.body.toString()).toBe('1');
  expect(await consumer.receive(1)).toEqual([]);
  if (first !== undefined) await consumer.ack(first);
  expect((await consumer.receive(1)).map(({ body }) => body.toString())).toEqual(['2']);
  expect(warned()).toEqual(['steps']);
});

test("ordering keys of LedgerMQ's producers cause the warning when a RocketMQ client reads them", async () => {
  await native.producer().send({ topic: 'keyed', orderingKey: 'k', body: 'x' });
  expect(await (await reader('keyed')).receive()).toHaveLength(1);
  await expect.poll(warned, SOON).toContain('keyed');
});

test('message groups rotate in a fair group, within their limit and without a warning', async () => {
  await native.admin().limitGroup('tenants', 'tenants', { perKey: { concurrency: 2 } });
  const producer = await started(new Producer({ ...options(), topics: ['tenants'] }));
  for (const messageGroup of [...Array.from({ length: 20 }, () => 'flood'), 'a', 'b'])
    await producer.send({ topic: 'tenants', messageGroup, body: Buffer.from('x') });
  const consumer = await reader('tenants');
  const held = await consumer.receive(3);
  expect(held.map(({ messageGroup }) => messageGroup).sort()).toEqual(['a', 'b', 'flood']);
  expect(await consumer.receive(16)).toMatchObject([{ messageGroup: 'flood' }]);
  expect(await consumer.receive(16)).toEqual([]);
  await Promise.all(held.map((message) => consumer.ack(message)));
  expect(await consumer.receive(16)).toMatchObject([{ messageGroup: 'flood' }]);
  expect(warned()).not.toContain('tenants');
});
