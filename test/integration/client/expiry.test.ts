import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { LogTimes } from '../../../src/client/connections/log-times.ts';
import {
  LedgerClient,
  type Message,
  type MessageQueue,
  NonRetryableError,
  type ReceivedMessage,
} from '../../../src/index.ts';
import { nodeIo } from '../../../src/io/node/io.ts';
import { startTestBroker, type TestBroker } from '../../../src/testing.ts';

const WAIT = { timeout: 30_000, interval: 10 };
const HOUR_MS = 3_600_000;

let broker: TestBroker;
beforeAll(async () => {
  broker = await startTestBroker();
});
afterAll(() => broker.stop());

/** A client whose wall clock is wrong. `pass` moves the log time that it knows, as if that much time had passed. */
function clientAt(wrongByMs: number): { readonly client: LedgerClient; pass(ms: number): void } {
  const io = nodeIo();
  const { clock: real } = io;
  let passedMs = 0;
  const clock = new Proxy(real, {
    get: (_, name: keyof typeof real) => (name === 'wallMs' ? () => real.wallMs() + wrongByMs : real[name].bind(real)),
  });
  const client = new LedgerClient({ endpoints: broker.endpoint, logger: false, io: { ...io, clock } });
  const { nowMs } = LogTimes.prototype;
  const pass = (ms: number): void => {
    passedMs += ms;
    const spy = vi.spyOn(LogTimes.prototype, 'nowMs').mockImplementation(function (this: LogTimes, brokerName) {
      return (nowMs.call(this, brokerName) as number) + passedMs;
    });
    onTestFinished(() => spy.mockRestore());
  };
  onTestFinished(() => client.close());
  return { client, pass };
}

let topics = 0;
async function topicWith(client: LedgerClient, messages: readonly Omit<Message, 'topic'>[]): Promise<MessageQueue> {
  const topic = `t${++topics}`;
  await client.admin().createTopic(topic, { queues: 1 });
  await client.producer().sendBatch(messages.map((message) => ({ topic, ...message })));
  return (await client.pullConsumer().queues(topic))[0] as MessageQueue;
}

type Listener = (message: ReceivedMessage) => void;
interface Reading {
  readonly group: string;
  readonly topic: string;
  readonly consumeFromWhere: 'first';
  readonly onExpired: Listener;
}
type Start = (client: LedgerClient, options: Reading, handler: Listener) => Promise<unknown>;

const ONE_BY_ONE = { concurrency: 1, retryBackoffBaseMs: 1, maxAttempts: 3 } as const;
const WITH_HANDLER: Readonly<Record<string, Start>> = {
  'pop with a handler': (client, options, handler) =>
    client.popConsumer({ ...options, ...ONE_BY_ONE, handler }).start(),
  'ordered pop': (client, options, handler) =>
    client.popConsumer({ ...options, ...ONE_BY_ONE, ordered: true, handler }).start(),
  'pop by key': (client, options, handler) =>
    client.popConsumer({ ...options, ...ONE_BY_ONE, ordered: 'key', handler }).start(),
  consumer: (client, options, handler) => client.consumer({ ...options, ...ONE_BY_ONE, handler }).start(),
  'ordered consumer': (client, options, handler) =>
    client.consumer({ ...options, ...ONE_BY_ONE, ordered: true, handler }).start(),
  broadcast: (client, options, handler) =>
    client.consumer({ ...options, ...ONE_BY_ONE, messageModel: 'broadcasting', handler }).start(),
};
const loop: Start = async (client, options, handler) => {
  void (async () => {
    for await (const message of client.consumer(options)) {
      handler(message);
      await message.ack();
    }
  })();
};
const ALL: Readonly<Record<string, Start>> = {
  ...WITH_HANDLER,
  loop,
  batches: (client, options, handler) =>
    client
      .consumer({ ...options, consumeMessageBatchMaxSize: 10, batchHandler: (messages) => messages.forEach(handler) })
      .start(),
  'pop()': async (client, options, handler) => {
    const consumer = client.popConsumer(options);
    for (const message of await consumer.pop(10, WAIT.timeout)) await message.ack().then(() => handler(message));
  },
};

/** Reads a topic with a group of the same name. @returns what became of the messages */
async function read(
  start: Start,
  client: LedgerClient,
  { topic }: MessageQueue,
  handler?: Listener,
): Promise<string[]> {
  const seen: string[] = [];
  const onExpired: Listener = (message) => seen.push(`${message.text()} expired`);
  await start(client, { group: topic, topic, consumeFromWhere: 'first', onExpired }, (message) => {
    seen.push(message.text());
    handler?.(message);
  });
  return seen;
}

describe.each([
  [5, -5],
  [-5, 5],
])('with a producer whose clock is wrong by %i h, and a consumer by %i h', (producerHours, consumerHours) => {
  test.each(Object.entries(ALL))(
    '%s handles the valid messages, and acknowledges and reports the others',
    async (kind, start) => {
      const queue = await topicWith(clientAt(producerHours * HOUR_MS).client, [
        { body: 'a', expiresAt: new Date(Date.now() - HOUR_MS) },
        { body: 'b', ttlMs: HOUR_MS },
        { body: 'c', expiresAt: Date.now() - HOUR_MS },
        { body: 'd', expiresAt: Date.now() + HOUR_MS },
        { body: 'e' },
      ]);
      const { client } = clientAt(consumerHours * HOUR_MS);
      const seen = await read(start, client, queue);
      await vi.waitFor(async () => {
        expect(seen.toSorted((a, b) => a.localeCompare(b))).toEqual(['a expired', 'b', 'c expired', 'd', 'e']);
        const [described] = await client.admin().describeGroup(queue.topic);
        expect(described?.expired).toBe(2);
        if (kind !== 'broadcast') expect(described?.queues.filter(({ lag }) => lag > 0)).toEqual([]);
      }, WAIT);
    },
  );
});

test.each(Object.entries({ ...WITH_HANDLER, loop }))(
  '%s skips a message that expires while it waits in the consumer',
  async (_, start) => {
    const { client, pass } = clientAt(0);
    const queue = await topicWith(client, [{ body: 'a' }, { body: 'b' }, { body: 'c', ttlMs: HOUR_MS }, { body: 'd' }]);
    const seen = await read(start, client, queue, (message) => message.text() === 'b' && pass(2 * HOUR_MS));
    await vi.waitFor(
      () => expect(seen.toSorted((a, b) => a.localeCompare(b))).toEqual(['a', 'b', 'c expired', 'd']),
      WAIT,
    );
  },
);

test.each(Object.entries(WITH_HANDLER))(
  '%s does not retry a message that has expired since it failed',
  async (_, start) => {
    const { client, pass } = clientAt(0);
    const queue = await topicWith(client, [
      { body: 'a', orderingKey: 'k', ttlMs: HOUR_MS },
      { body: 'b', orderingKey: 'k' },
    ]);
    const seen = await read(start, client, queue, (message) => {
      if (message.text() !== 'a') return;
      pass(2 * HOUR_MS);
      throw new Error('no');
    });
    await vi.waitFor(() => expect(seen.toSorted((a, b) => a.localeCompare(b))).toEqual(['a', 'a expired', 'b']), WAIT);
  },
);

test('a pull skips expired messages, unless it asks for them', async () => {
  const { client } = clientAt(5 * HOUR_MS);
  const queue = await topicWith(client, [
    { body: 'a', ttlMs: HOUR_MS },
    { body: 'b', expiresAt: Date.now() - HOUR_MS },
  ]);
  const { messages, nextOffset } = await client.pullConsumer().pull(queue, 0);
  expect([messages.map((message) => message.text()), nextOffset]).toEqual([['a'], 2]);
  expect((await client.pullConsumer().pull(queue, 0, { includeExpired: true })).messages).toHaveLength(2);
});

test('the time to live counts from the send, or from the due time', async () => {
  const { client } = clientAt(-5 * HOUR_MS);
  const hoursOf = async (fields: Partial<Message>): Promise<number> => {
    const { msgId } = await client.producer().send({ topic: 'due', body: '', ttlMs: HOUR_MS, ...fields });
    const { expiresAtMs = 0, properties } = await client.admin().message(msgId);
    expect(properties).toEqual({});
    return Math.round((expiresAtMs - Date.now()) / HOUR_MS);
  };
  const delays = [
    {},
    { delayMs: 2 * HOUR_MS },
    { deliverAt: Date.now() + 3 * HOUR_MS },
    { deliverAt: Date.now() - 3 * HOUR_MS },
  ];
  expect(await Promise.all(delays.map(hoursOf))).toEqual([1, 3, 4, 1]);
});

test('a replayed dead letter does not expire', async () => {
  const { client } = clientAt(0);
  const queue = await topicWith(client, [{ body: 'a', ttlMs: HOUR_MS }]);
  const expiries: (number | undefined)[] = [];
  await read(WITH_HANDLER['pop with a handler'] as Start, client, queue, ({ expiresAtMs }) => {
    if (expiries.push(expiresAtMs) === 1) throw new NonRetryableError('no');
  });
  const letters = client.admin().deadLetters(queue.topic);
  const letter = await vi.waitUntil(async () => (await letters.list()).letters[0], WAIT);
  await letters.replay(letter);
  await vi.waitFor(() => expect(expiries).toEqual([expect.any(Number), undefined]), WAIT);
});

test.each<[Partial<Message>, RegExp]>([
  [{ ttlMs: 0 }, /ttlMs must be a whole number of ms from 1/],
  [{ ttlMs: '1m' as never }, /ttlMs must be .* not string "1m"/],
  [{ ttlMs: 1, expiresAt: new Date() }, /only one of ttlMs and expiresAt/],
  [{ ttlMs: 1, delayTimeLevel: 3 }, /cannot be combined with delayTimeLevel/],
  [{ expiresAt: 1_800_000_000 }, /is a time in 1970: multiply seconds by 1000/],
  [{ expiresAt: new Date(Number.NaN) }, /expiresAt must be a Date/],
  [{ expiresAt: 2e12, deliverAt: 2e12 }, /later than deliverAt/],
  [{ ttl: 5 } as never, /ttlMs/],
])('%o is refused', async (fields, reason) => {
  await expect(
    clientAt(0)
      .client.producer()
      .send({ topic: 't', body: '', ...fields }),
  ).rejects.toThrow(reason);
});

test('a send with an expiry fails if no broker tells its time', async () => {
  const spy = vi.spyOn(LogTimes.prototype, 'add').mockImplementation(() => undefined);
  onTestFinished(() => spy.mockRestore());
  const sent = clientAt(0).client.producer().send({ topic: 'old', body: '', ttlMs: 1 });
  await expect(sent).rejects.toMatchObject({ code: 'FEATURE_LEVEL' });
});
