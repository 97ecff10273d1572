import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../src/testing.ts';

const WAIT = { timeout: 30_000, interval: 20 };
const HOUR_MS = 3_600_000;

let broker: TestBroker;
let client: LedgerClient;
beforeAll(async () => {
  broker = await startTestBroker();
  client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
});
afterAll(async () => {
  await client.close();
  await broker.stop();
});

test.each([
  ['plain', { compressType: 'none' }, {}],
  ['compressed', { compressType: 'zstd' }, {}],
  ['delayed', {}, { delayMs: 1 }],
] as const)(
  'two consumers keep the order of each key while one key fails: %s messages',
  async (topic, sending, delay) => {
    await client.admin().createTopic(topic, { queues: 1 });
    const producer = client.producer(sending);
    const keys = ['bad', 'a', 'a', 'a', 'b', 'b', 'c', 'd', 'e', 'f'];
    const messages = Array.from({ length: 100 }, (_, i) => ({
      topic,
      orderingKey: keys[i % keys.length] as string,
      body: 'x'.repeat(500),
    }));
    await Promise.all(messages.map((message) => producer.send({ ...message, ...delay })));
    const handled: { key: string; offset: number }[] = [];
    const running = new Set<string>();
    const overlaps: string[] = [];
    for (let i = 0; i < 2; i++) {
      const consumer = client.popConsumer({
        group: topic,
        topic,
        ordered: 'key',
        consumeFromWhere: 'first',
        onError: () => undefined,
        handler: async ({ orderingKey: key = '', offset }, context) => {
          if (running.has(key)) overlaps.push(key);
          running.add(key);
          await new Promise(setImmediate);
          running.delete(key);
          handled.push({ key, offset });
          context.retryDelayMs = context.attempt < 2 ? 1 : HOUR_MS;
          if (key === 'bad') throw new Error('no');
        },
      });
      onTestFinished(() => consumer.close());
      await consumer.start();
    }
    const blocked = { keys: 1, messages: 9, longest: [{ topic, attempts: 2, behind: 9 }] };
    await vi.waitFor(async () => {
      expect(handled).toHaveLength(92);
      expect((await client.admin().describeGroup(topic))[0]?.pop).toMatchObject({
        topics: [{ waiting: 9, inProgress: 0, retrying: 1 }],
        blocked,
      });
    }, WAIT);
    expect(overlaps).toEqual([]);
    for (const ofKey of Map.groupBy(handled, ({ key }) => key).values())
      expect(ofKey).toEqual(ofKey.toSorted((a, b) => a.offset - b.offset));
  },
);

test('a consumer that owns queues cannot order by key, and the error names the one that can', () => {
  const options = { group: 'g', topic: 't', ordered: 'key' as never };
  expect(() => client.consumer(options)).toThrow(/order by key needs client\.popConsumer\(\)/);
  expect(() => client.popConsumer({ ...options, ordered: 'keys' as never })).toThrow(/true, false or 'key'/);
});
