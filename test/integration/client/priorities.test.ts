import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { LedgerClient, type Message, type PoppedMessage, type TopicDefinition } from '../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../src/testing.ts';

const WAIT = { timeout: 30_000, interval: 10 };

let broker: TestBroker;
let client: LedgerClient;
beforeAll(async () => {
  broker = await startTestBroker({ topics: { plain: 4 } });
  client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
  await client.admin().createTopic('ranked', { priorities: 3 });
});
afterAll(async () => {
  await client.close();
  await broker.stop();
});

test('every way of sending keeps the priority, and a pop consumer gets the highest first', async () => {
  const topic = 'ways';
  await client.admin().createTopic(topic, { priorities: 5 });
  const producer = client.producer();
  await Promise.all([1, 2, 3].map(() => producer.send({ topic, body: 'default' })));
  await producer.sendBatch([1, 2].map(() => ({ topic, body: 'batch', priority: 1 })));
  producer.sendOneWay({ topic, body: 'one way', priority: 2 });
  await producer.send({ topic, body: 'delayed', priority: 3, delayMs: 1 });
  const transactions = client.transactionProducer({ group: 'ways', checkLocalTransaction: () => 'commit' });
  await transactions.sendInTransaction({ topic, body: 'transaction', priority: 4 }, () => 'commit');
  const sizes = async (): Promise<unknown> =>
    (await client.admin().topics([topic]))[0]?.queues.map(({ maxOffset }) => maxOffset);
  await vi.waitFor(async () => expect(await sizes()).toEqual([3, 2, 1, 1, 1]), WAIT);
  const seen: (number | undefined)[] = [];
  const consumer = client.popConsumer({
    group: topic,
    topic,
    concurrency: 1,
    handler: ({ priority }) => void seen.push(priority),
  });
  onTestFinished(() => consumer.close());
  await consumer.start();
  await vi.waitFor(() => expect(seen).toEqual([4, 3, 2, 1, 1, undefined, undefined, undefined]), WAIT);
});

test('a selector chooses among the queues of the priority', async () => {
  const producer = client.producer({ messageQueueSelector: (queues) => queues[0] });
  expect(await producer.send({ topic: 'ranked', body: '', priority: 2 }, 'any')).toMatchObject({ queueId: 2 });
});

test('a deduplication key keeps the priority, and holds across priorities', async () => {
  const message = { topic: 'ranked', body: '', dedupKey: 'once' };
  expect(await client.producer().send({ ...message, priority: 2 })).toMatchObject({
    queueId: 2,
    offset: expect.any(Number),
  });
  expect(await client.producer().send({ ...message, priority: 1 })).toMatchObject({ duplicate: true });
});

test('a replayed dead letter keeps its priority, as far as its new topic has it', async () => {
  const topic = 'replayed';
  await client.admin().createTopic(topic, { priorities: 8 });
  await client.producer().send({ topic, body: '', priority: 5 });
  const consumer = client.popConsumer({ group: topic, topic });
  onTestFinished(() => consumer.close());
  await ((await consumer.pop(1, WAIT.timeout))[0] as PoppedMessage).deadLetter();
  const letters = client.admin().deadLetters(topic);
  const letter = await vi.waitUntil(async () => (await letters.list()).letters[0], WAIT);
  await letters.replay(letter);
  expect(await consumer.pop(1, WAIT.timeout)).toMatchObject([{ queueId: 5, priority: 5 }]);
  expect(await letters.replay(letter, { topic: 'ranked' })).toMatchObject({ queueId: 2 });
});

test.each<[Partial<Message>, RegExp]>([
  [{ priority: 3 }, /ranked has the priorities 0 to 2, not 3/],
  [{ priority: -1 }, /priority must be a whole number from 0 to 31/],
  [{ priority: 'high' as never }, /priority must be .* not string "high"/],
  [{ orderingKey: 'k' }, /cannot have an ordering key/],
  [
    { priority: 1, queue: { topic: 'ranked', brokerName: 'any', queueId: 2 } },
    /priority 1 of ranked is queue 1, not 2/,
  ],
  [{ topic: 'plain', priority: 1 }, /plain has no priorities/],
])('a message with %o is refused', async (fields, reason) => {
  await expect(client.producer().send({ topic: 'ranked', body: '', ...fields })).rejects.toThrow(reason);
});

test('an ordering key as second argument, and a batch of several priorities, are refused', async () => {
  const message = { topic: 'ranked', body: '' };
  await expect(client.producer().send(message, 'k')).rejects.toThrow(/cannot have an ordering key/);
  await expect(client.producer().sendBatch([message, { ...message, priority: 1 }])).rejects.toThrow(
    /the same priority/,
  );
});

test.each<['createTopic' | 'updateTopic', string, TopicDefinition, RegExp]>([
  ['createTopic', 'other', { priorities: 33 }, /from 2 to 32/],
  ['createTopic', 'other', { priorities: 4, queues: 8 }, /cannot have 8 queues/],
  ['createTopic', 'other', { priorities: 4, messageType: 'fifo' }, /priorities and the type fifo/],
  ['createTopic', 'ranked', { priorities: 4 }, /exists with 3 priorities/],
  ['createTopic', 'plain', { priorities: 4 }, /exists with no priorities/],
  ['updateTopic', 'plain', { priorities: 4 }, /their number is fixed/],
  ['updateTopic', 'ranked', { queues: 4 }, /cannot have 4 queues/],
])('%s(%s, %o) is refused', async (method, topic, definition, reason) => {
  await expect(client.admin()[method](topic, definition)).rejects.toThrow(reason);
});

test('the same definition again, and other changes, keep the priorities', async () => {
  expect(await client.admin().createTopic('ranked', { priorities: 3 })).toMatchObject([{ priorities: 3 }]);
  expect(await client.admin().updateTopic('ranked', { replication: 'all' })).toMatchObject([{ priorities: 3 }]);
});
