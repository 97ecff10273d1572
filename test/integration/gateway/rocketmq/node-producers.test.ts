import { type MessageView, Producer, SimpleConsumer } from 'rocketmq-client-nodejs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { startTestGateway, type TestGateway } from '../../../tools/support/gateway/test-gateway.ts';

/** Producers of RocketMQ's own client for Node.js, through two gateways. */
const LATE_MS = 60_000;
const [COMMIT, ROLLBACK] = [1, 2];

let gateway: TestGateway;
let other: TestGateway['options'];

beforeAll(async () => {
  gateway = await startTestGateway({ decided: 1, orphaned: 1, delayed: 1, recalled: 1, whole: 1, once: 1 });
  other = await gateway.another();
});
afterAll(() => gateway.stop());

async function producerOf(
  topic: string,
  options = gateway.options,
  check?: (message: MessageView) => Promise<number>,
): Promise<Producer> {
  const producer = new Producer({
    ...options,
    topics: [topic],
    ...(check === undefined ? {} : { checker: { check } }),
  });
  await producer.startup();
  return producer;
}

/** The next messages of a topic. */
async function received(topic: string, count: number): Promise<MessageView[]> {
  const subscriptions = new Map([[topic, '*']]);
  const consumer = new SimpleConsumer({
    ...gateway.options,
    consumerGroup: topic,
    subscriptions,
    awaitDuration: 5_000,
  });
  await consumer.startup();
  const messages: MessageView[] = [];
  while (messages.length < count) messages.push(...(await consumer.receive(count, 10_000)));
  for (const message of messages) await consumer.ack(message);
  await consumer.shutdown();
  return messages;
}
const texts = (messages: readonly MessageView[]): string[] => messages.map(({ body }) => body.toString());

test.concurrent(
  'a message is delivered when its transaction is committed, and never after a rollback',
  async () => {
    const producer = await producerOf('decided', gateway.options, async () => COMMIT);
    const begun = ['first', 'undone', 'last'].map(async (text) => {
      const transaction = producer.beginTransaction();
      const receipt = await producer.send({ topic: 'decided', body: Buffer.from(text) }, transaction);
      expect(receipt.transactionId).not.toBe('');
      return transaction;
    });
    const [first, undone, last] = await Promise.all(begun);
    await undone?.rollback();
    await last?.commit();
    await first?.commit();
    expect(texts(await received('decided', 2))).toEqual(['last', 'first']);
    await producer.shutdown();
  },
  LATE_MS,
);

test.concurrent(
  'another producer of the topic decides for one that is gone, through another gateway',
  async () => {
    const gone = await producerOf('orphaned', gateway.options, async () => ROLLBACK);
    const { messageId } = await gone.send(
      { topic: 'orphaned', keys: ['k'], body: Buffer.from('orphan') },
      gone.beginTransaction(),
    );
    await gone.shutdown();
    const asked: [id: string, key: string | undefined, text: string][] = [];
    const heir = await producerOf('orphaned', other, async (message) => {
      asked.push([message.messageId, message.keys[0], message.body.toString()]);
      return COMMIT;
    });
    // It publishes to the same topic, but knows nothing of transactions.
    const plain = await producerOf('orphaned', other);
    expect(texts(await received('orphaned', 1))).toEqual(['orphan']);
    expect(asked).toEqual([[messageId, 'k', 'orphan']]);
    await Promise.all([heir.shutdown(), plain.shutdown()]);
  },
  LATE_MS,
);

test.concurrent(
  'a delayed message comes at its time, not earlier',
  async () => {
    const producer = await producerOf('delayed');
    const deliveryTimestamp = new Date(Date.now() + 1_500);
    await producer.send({ topic: 'delayed', deliveryTimestamp, body: Buffer.from('later') });
    const [message] = await received('delayed', 1);
    expect(Date.now()).toBeGreaterThanOrEqual(deliveryTimestamp.getTime());
    expect(message?.deliveryTimestamp).toEqual(deliveryTimestamp);
    await producer.shutdown();
  },
  LATE_MS,
);

test.concurrent(
  'a delayed message can be recalled until it is delivered, through any gateway',
  async () => {
    const [producer, elsewhere] = [await producerOf('recalled'), await producerOf('recalled', other)];
    const send = (text: string, delay: number) => producer.send({ topic: 'recalled', delay, body: Buffer.from(text) });
    const [unwanted, wanted] = [await send('unwanted', 3_000), await send('wanted', 500)];
    expect(await elsewhere.recallMessage('recalled', unwanted.recallHandle)).toMatchObject({
      messageId: unwanted.messageId,
    });
    expect(texts(await received('recalled', 1))).toEqual(['wanted']);
    await expect(elsewhere.recallMessage('recalled', wanted.recallHandle)).rejects.toThrow(/already in its queue/);
    const marker = await send('marker', 3_000);
    expect((await received('recalled', 1)).map(({ messageId }) => messageId)).toEqual([marker.messageId]);
    await Promise.all([producer.shutdown(), elsewhere.shutdown()]);
  },
  LATE_MS,
);

test.concurrent(
  'messages keep everything in both directions, and are found by the id that their sender knows',
  async () => {
    const producer = await producerOf('whole');
    const properties = { 'größe x': 'ü=1;2 "3"\n\t', '': 'x' };
    delete (properties as Record<string, string>)[''];
    const sent = { topic: 'whole', tag: 'a-b', keys: ['k1', 'k2'], body: Buffer.from([0, 255, 10]) };
    const { messageId } = await producer.send({ ...sent, properties: new Map(Object.entries(properties)) });
    const { messages } = await gateway.native.admin().queryMessages({ topic: 'whole', key: messageId });
    expect(messages).toHaveLength(1);
    expect(messages[0]).toMatchObject({ tag: 'a-b', keys: ['k1', 'k2'], properties });
    expect(messages[0]?.property('UNIQ_KEY')).toBe(messageId);
    expect([...(messages[0]?.body ?? [])]).toEqual([0, 255, 10]);
    for (const key of sent.keys)
      expect((await gateway.native.admin().queryMessages({ topic: 'whole', key })).messages).toHaveLength(1);
    const { msgId } = await gateway.native.producer().send({ ...sent, properties, orderingKey: 'o' });
    const [first, second] = (await received('whole', 2)) as [MessageView, MessageView];
    for (const view of [first, second]) {
      expect(view).toMatchObject({ tag: 'a-b', keys: ['k1', 'k2'], deliveryAttempt: 1 });
      expect(Object.fromEntries(view.properties)).toEqual(properties);
      expect([...view.body]).toEqual([0, 255, 10]);
    }
    expect([first.messageId, second.messageId, second.messageGroup]).toEqual([messageId, msgId, 'o']);
    expect(first.bornTimestamp?.getTime()).toBe(messages[0]?.bornTimeMs);
    await producer.shutdown();
  },
  LATE_MS,
);

test.concurrent(
  'messages with one LEDGERMQ_DEDUP_KEY are stored once, also through two gateways',
  async () => {
    const [first, second] = await Promise.all([producerOf('once'), producerOf('once', other)]);
    const send = (producer: Producer, text: string, properties: Record<string, string>): Promise<unknown> =>
      producer.send({ topic: 'once', body: Buffer.from(text), properties: new Map(Object.entries(properties)) });
    await send(first, 'stored', { LEDGERMQ_DEDUP_KEY: 'a', LEDGERMQ_DEDUP_WINDOW_MS: '3600000' });
    await send(second, 'dropped', { LEDGERMQ_DEDUP_KEY: 'a' });
    await expect(send(first, 'refused', { LEDGERMQ_DEDUP_KEY: 'b', LEDGERMQ_DEDUP_WINDOW_MS: '1h' })).rejects.toThrow(
      'a whole number of ms',
    );
    await send(second, 'last', { LEDGERMQ_DEDUP_KEY: 'b' });
    expect(texts(await received('once', 2))).toEqual(['stored', 'last']);
    await Promise.all([first.shutdown(), second.shutdown()]);
  },
  LATE_MS,
);
