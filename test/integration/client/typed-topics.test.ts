import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { z } from 'zod';
import {
  type CommonConsumerOptions,
  defineTopic,
  LedgerClient,
  type MessageQueue,
  type ReceivedMessage,
  type TypedTopic,
} from '../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../src/testing.ts';

const WAIT = { timeout: 30_000, interval: 20 };
/** A second transformation would show. */
const SCHEMA = z.object({ n: z.number().transform((n) => n + 100) });
type Topic = TypedTopic<{ n: number }, { n: number }>;
type Options = CommonConsumerOptions<Topic> & { readonly consumeFromWhere: 'first' };
type Take = (message: ReceivedMessage<{ n: number }>) => void;

let broker: TestBroker;
let client: LedgerClient;
let topics = 0;
beforeAll(async () => {
  broker = await startTestBroker();
  client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
});
afterAll(async () => {
  await client.close();
  await broker.stop();
});

async function newTopic(): Promise<Topic> {
  const topic = defineTopic(`t${topics++}`, SCHEMA);
  await client.admin().createTopic(topic, { queues: 1 });
  return topic;
}

function closing<C extends { close(): Promise<void> }>(consumer: C): C {
  onTestFinished(() => consumer.close());
  return consumer;
}

async function iterate(options: Options, take: Take): Promise<void> {
  for await (const message of closing(client.consumer(options))) {
    take(message);
    await message.ack();
  }
}

async function popByHand(options: Options, take: Take): Promise<void> {
  const consumer = closing(client.popConsumer(options));
  for (;;) {
    for (const popped of await consumer.pop()) {
      take(popped);
      await popped.ack();
    }
  }
}

const KINDS: Readonly<Record<string, (options: Options, take: Take) => unknown>> = {
  'a handler': (options, handler) => closing(client.consumer({ ...options, handler })).start(),
  'an ordered handler': (options, handler) => closing(client.consumer({ ...options, ordered: true, handler })).start(),
  'a batch handler': (options, take) =>
    closing(
      client.consumer({ ...options, consumeMessageBatchMaxSize: 10, batchHandler: (all) => all.forEach(take) }),
    ).start(),
  'a loop': (options, take) => void iterate(options, take),
  'an ordered loop': (options, take) => void iterate({ ...options, ordered: true }, take),
  'a pop handler': (options, handler) => closing(client.popConsumer({ ...options, handler })).start(),
  'an ordered pop handler': (options, handler) =>
    closing(client.popConsumer({ ...options, ordered: true, handler })).start(),
  'a pop handler by key': (options, handler) =>
    closing(client.popConsumer({ ...options, ordered: 'key', handler })).start(),
  'pop()': (options, take) =>
    void popByHand(options, take).catch((error) => expect(error).toMatchObject({ code: 'CLOSED' })),
};

describe.each(Object.entries(KINDS))('%s', (_kind, consume) => {
  test('gets only valid data; invalid messages become dead letters at once, and can be corrected', async () => {
    const topic = await newTopic();
    const group = topic.name;
    const bodies = ['{"n":1}', '{"n":"2"}', 'three', '{"n":4}'];
    await client.producer().sendBatch(bodies.map((body) => ({ topic: topic.name, body, orderingKey: 'k' })));
    const taken: number[] = [];
    let calls = 0;
    const reports: unknown[] = [];
    const onError: Options['onError'] = (error, failed) =>
      reports.push([(error as Error).name, failed?.attempt, failed?.isLastAttempt]);
    await consume({ group, topic, consumeFromWhere: 'first', onError }, (message) => {
      // First, because reading `data` of an invalid message would throw and hide the call.
      calls++;
      taken.push(message.data.n);
    });
    const deadLetters = client.admin().deadLetters(group);
    await vi.waitFor(async () => expect((await deadLetters.list()).letters).toHaveLength(2), WAIT);
    const letters = (await deadLetters.list()).letters.toSorted((a, b) =>
      a.message.text().localeCompare(b.message.text()),
    );
    expect(letters).toMatchObject([
      { attempts: 1, reason: expect.stringContaining(`the body from ${topic.name} is not valid: n: `) },
      { attempts: 1, reason: expect.stringContaining('is not valid: SyntaxError') },
    ]);
    await vi.waitFor(() => expect(taken).toEqual([101, 104]), WAIT);
    await deadLetters.replay(letters[0] as (typeof letters)[0], { body: { n: 2 } });
    await vi.waitFor(() => expect(taken).toEqual([101, 104, 102]), WAIT);
    expect(calls).toBe(3);
    expect(reports).toEqual(Array(2).fill(['InvalidBodyError', 1, true]));
  });
});

test('a broadcasting consumer reports an invalid message, and goes on', async () => {
  const topic = await newTopic();
  await client.producer().sendBatch(['{}', '{"n":1}'].map((body) => ({ topic: topic.name, body })));
  const seen: unknown[] = [];
  const options = { group: topic.name, topic, messageModel: 'broadcasting', consumeFromWhere: 'first' } as const;
  await closing(
    client.consumer({
      ...options,
      handler: (message) => seen.push(message.text()),
      onError: (error) => seen.push(error),
    }),
  ).start();
  await vi.waitFor(() => expect(seen).toMatchObject([{ code: 'INVALID_BODY' }, '{"n":1}']), WAIT);
});

test.each(['consumer', 'popConsumer'] as const)(
  '%s checks each message with the schema of its topic, also a retried one',
  async (kind) => {
    const numbers = await newTopic();
    const words = defineTopic(`t${topics++}`, z.string().toUpperCase());
    await client.producer().send({ topic: numbers, body: { n: 1 } });
    await client.producer().send({ topic: words, body: 'a' });
    const retried = new Set<unknown>();
    const consumer = client[kind]({
      group: `${numbers.name}-readers`,
      topics: [numbers, words],
      consumeFromWhere: 'first',
      retryBackoffBaseMs: 1,
      filter: ({ data }) => data !== 'a',
      handler: (message: ReceivedMessage) => {
        message.detach();
        if (message.reconsumeTimes === 0) throw new Error('once more');
        retried.add(message.data);
      },
    });
    await closing(consumer).start();
    await vi.waitFor(() => expect(retried).toEqual(new Set([{ n: 101 }, 'A'])), WAIT);
  },
);

test('pulls and the admin API take a definition in place of the name', async () => {
  const topic = await newTopic();
  const admin = client.admin();
  await client.producer().send({ topic, body: { n: 1 }, keys: ['k'], dedupKey: 'd' });
  expect(await admin.dedupKey(topic, 'd')).not.toBeNull();
  const [queue] = await client.pullConsumer().queues(topic);
  const { messages } = await client.pullConsumer().pull(queue as MessageQueue, 0);
  expect(messages.map(({ data }) => data)).toEqual([{ n: 1 }]);
  expect(messages.map(topic.parse)).toEqual([{ n: 101 }]);
  expect((await admin.queryMessages({ topic, key: 'k' })).messages).toHaveLength(1);
  await admin.updateTopic(topic, { queues: 2 });
  expect(await admin.topics([topic])).toMatchObject([{ topic: topic.name }]);
  expect((await admin.listTopics([topic])).failed).toEqual([]);
  await admin.limitGroup('limited', topic, { concurrency: 1 });
  await admin.removeGroupLimit('limited', topic);
  await closing(client.popConsumer({ group: 'reader', topic, consumeFromWhere: 'first' })).pop();
  expect(JSON.stringify(await admin.backlog('reader', topic))).toContain(topic.name);
  await admin.skipAccumulatedMessages('reader', topic);
  await admin.setRetention(topic, { retentionMs: 30 * 86_400_000, maxBytes: 1 << 20 });
  expect((await admin.retentions()).retentions).toMatchObject([{ name: topic.name }]);
  await admin.removeRetention(topic);
  await admin.cancelDelayed((await client.producer().send({ topic, body: { n: 2 }, delayMs: 3_600_000 })).msgId, topic);
  await admin.deleteTopic(topic);
  expect(await admin.topics([topic])).toEqual([]);
});

test('a schedule takes a definition, and checks its body when it is set', async () => {
  const topic = await newTopic();
  const admin = client.admin();
  // @ts-expect-error: the compiler finds it, too
  const wrong = admin.setSchedule('s', { cron: '@daily', message: { topic, body: { n: '1' } } });
  await expect(wrong).rejects.toMatchObject({ code: 'INVALID_BODY' });
  const { message } = await admin.setSchedule('s', { cron: '@daily', message: { topic, body: { n: 1 } } });
  expect(String(message?.body)).toBe('{"n":1}');
  await admin.pauseSchedule(topic, 's');
  expect(await admin.schedule(topic, 's')).toMatchObject({ state: 'paused' });
  await admin.resumeSchedule(topic, 's');
  expect(await admin.removeSchedule(topic, 's')).toBe(true);
});

test('a broker that creates topics at a send also creates the reply topic', async () => {
  const topic = await newTopic();
  await closing(client.popConsumer({ group: topic.name, topic, handler: ({ data, reply }) => reply(data) })).start();
  expect(await client.producer().request({ topic, body: { n: 1 } })).toMatchObject({
    topic: `${topic.name}-replies`,
    data: { n: 101 },
  });
});
