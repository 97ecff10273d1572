import { type MessageView, Producer, SimpleConsumer } from 'rocketmq-client-nodejs';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { startTestGateway, type TestGateway } from '../../../tools/support/gateway/test-gateway.ts';

const HOUR_MS = 3_600_000;
let gateway: TestGateway;

beforeAll(async () => {
  gateway = await startTestGateway({ codes: 1 });
});
afterAll(() => gateway.stop());

async function started<T extends Producer | SimpleConsumer>(client: T): Promise<T> {
  await client.startup();
  onTestFinished(() => client.shutdown());
  return client;
}

const producerOf = (topic: string): Promise<Producer> =>
  started(new Producer({ ...gateway.options, requestTimeout: 20_000, topics: [topic] }));

async function received(topic: string, count: number): Promise<MessageView[]> {
  const options = {
    ...gateway.options,
    requestTimeout: 20_000,
    consumerGroup: topic,
    subscriptions: new Map([[topic, '*']]),
  };
  const consumer = await started(new SimpleConsumer(options));
  const messages: MessageView[] = [];
  while (messages.length < count) {
    for (const message of await consumer.receive()) {
      messages.push(message);
      await consumer.ack(message);
    }
  }
  return messages;
}

test('priorities pass both ways, the highest comes first, and one above the top is lowered', async () => {
  const topic = 'mails';
  await gateway.native.admin().createTopic(topic, { priorities: 4 });
  const producer = await producerOf(topic);
  for (const priority of [0, 1, 99])
    await producer.send({ topic, body: Buffer.from(`sent with ${priority}`), priority });
  await gateway.native.producer().send({ topic, body: 'native', priority: 2 });
  expect((await received(topic, 4)).map(({ body, priority }) => [body.toString(), priority])).toEqual([
    ['sent with 99', 3],
    ['native', 2],
    ['sent with 1', 1],
    ['sent with 0', 0],
  ]);
});

test('one job is unique until its group has finished it, and a removed one is skipped', async () => {
  const [topic, admin] = ['reports', gateway.native.admin()];
  await admin.createTopic(topic, { queues: 1 });
  const producer = await producerOf(topic);
  const unique = {
    LEDGERMQ_DEDUP_KEY: 'k',
    LEDGERMQ_DEDUP_WINDOW_MS: `${HOUR_MS}`,
    LEDGERMQ_DEDUP_UNTIL_FINISHED_BY: topic,
  };
  const send = (body: string): Promise<unknown> =>
    producer.send({ topic, body: Buffer.from(body), properties: new Map(Object.entries(unique)) });
  await send('first');
  await send('duplicate');
  expect((await received(topic, 1)).map(({ body }) => body.toString())).toEqual(['first']);
  expect((await admin.jobStates(topic, { dedupKey: 'k' }))?.groups).toEqual([{ group: topic, state: 'finished' }]);
  await send('removed');
  expect(await admin.removeJob(topic, topic, { dedupKey: 'k' })).toBe(true);
  await send('last');
  expect((await received(topic, 1)).map(({ body }) => body.toString())).toEqual(['last']);
});

test('a property sets the time to live, and the gateway skips what has expired', async () => {
  const topic = 'codes';
  const producer = await producerOf(topic);
  const send = (ttl: string): Promise<unknown> =>
    producer.send({ topic, body: Buffer.from('valid'), properties: new Map([['LEDGERMQ_TTL_MS', ttl]]) });
  await expect(send('1h')).rejects.toThrow(/LEDGERMQ_TTL_MS must be a whole number of ms/);
  const { brokerName } = await gateway.native
    .producer()
    .send({ topic, body: 'expired', expiresAt: Date.now() - HOUR_MS });
  await send(String(HOUR_MS));
  expect((await received(topic, 1)).map(({ body }) => body.toString())).toEqual(['valid']);
  const { expiresAtMs = 0, storeTimeMs } = await gateway.native
    .admin()
    .message({ topic, brokerName, queueId: 0, offset: 1 });
  expect(Math.round((expiresAtMs - storeTimeMs) / HOUR_MS)).toBe(1);
  await vi.waitFor(
    async () => expect(await gateway.native.admin().describeGroup(topic)).toMatchObject([{ expired: 1 }]),
    20_000,
  );
});

test('the history of a job names the client that has received it', async () => {
  const jobs = gateway.native.jobs('invoices');
  await jobs.create({ queues: 1 });
  const added = await jobs.add('first');
  await received('invoices', 1);

  // The id of a client has its host and process.
  const consumer = expect.stringContaining(`@${process.pid}@`);
  const events = [{ type: 'added' }, { type: 'started', consumer }, { type: 'finished' }];
  expect(await jobs.history(added)).toMatchObject({ events });
});
