/** Request and reply at a broker that requires TLS and logins. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { z } from 'zod';
import {
  defineTopic,
  type Handler,
  LedgerClient,
  type MessageQueue,
  NonRetryableError,
  type PopConsumerOptions,
  type ReceivedMessage,
} from '../../../src/index.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { SecureBroker } from '../reader/secure-broker.ts';

const WAIT = { timeout: 30_000, interval: 20 };

let secure: SecureBroker;
let client: LedgerClient;
let topics = 0;
beforeAll(async () => {
  secure = await SecureBroker.start(() => ({ autoCreateTopics: 'off' }));
  client = secure.client;
});
afterAll(() => secure.stop());

type Place = { readonly topic: string; readonly group: string; readonly consumeFromWhere: 'first' };

/** A topic and its reply topic, with one queue each, and a group of the same name. */
async function newPlace(): Promise<Place> {
  const topic = `t${topics++}`;
  for (const name of [topic, `${topic}-replies`]) await client.admin().createTopic(name, { queues: 1 });
  return { topic, group: topic, consumeFromWhere: 'first' };
}

function closing<C extends { close(): Promise<void> }>(closed: C): C {
  onTestFinished(() => closed.close());
  return closed;
}

const serve = (options: PopConsumerOptions, by = client): Promise<void> => closing(by.popConsumer(options)).start();
const upper = (message: ReceivedMessage): Promise<boolean> => message.reply(message.text().toUpperCase());

function clientOf(user: string, password: string): LedgerClient {
  const where = { endpoints: `wss://127.0.0.1:${secure.broker.port}`, tls: { ca: secure.path('ca.pem') } };
  return closing(new LedgerClient({ ...where, credentials: { user, password }, logger: false }));
}

async function userWith(name: string, entries: Readonly<Record<string, string>>): Promise<LedgerClient> {
  const permissions = Object.entries(entries).map(([resource, action]) => ({ resource, actions: [action] }));
  await client.admin().users().create(name, { password: 'long enough', permissions });
  return clientOf(name, 'long enough');
}

const REPLIERS: Readonly<Record<string, (place: Place) => Promise<unknown>>> = {
  'a pop handler': (place) => serve({ ...place, handler: ({ reply, message }) => reply(message.text().toUpperCase()) }),
  'a handler': (place) => closing(client.consumer({ ...place, handler: upper })).start(),
  'a batch handler': (place) =>
    closing(
      client.consumer({ ...place, consumeMessageBatchMaxSize: 8, batchHandler: (all) => Promise.all(all.map(upper)) }),
    ).start(),
  'a loop': async (place) => {
    let left = 3;
    for await (const message of closing(client.consumer(place))) {
      if ((await upper(message)) && --left === 0) break;
      await message.ack();
    }
  },
  'pop()': async (place) => {
    const consumer = closing(client.popConsumer(place));
    for (let left = 3; left > 0;) for (const popped of await consumer.pop()) left -= Number(await upper(popped));
  },
  'a pull': async ({ topic }) => {
    const reader = client.pullConsumer();
    const [queue] = await reader.queues(topic);
    for (let offset = 0; offset < 3;) {
      const { messages, nextOffset } = await reader.pull(queue as MessageQueue, offset, { waitMs: 10_000 });
      await Promise.all(messages.map(upper));
      offset = nextOffset;
    }
  },
};

test.each(Object.entries(REPLIERS))('%s replies', async (_kind, replier) => {
  const place = await newPlace();
  const replies = ['a', 'b', 'c'].map((body) => client.producer().request({ topic: place.topic, body }));
  await replier(place);
  expect((await Promise.all(replies)).map((reply) => reply.text())).toEqual(['A', 'B', 'C']);
});

test('clients that share a reply queue get only their own replies, and of several the first', async () => {
  const place = await newPlace();
  await serve({ ...place, handler: (popped) => Promise.all([popped.reply(popped.data), popped.reply('second')]) });
  const asked = [client, clientOf('admin', 'top secret')].flatMap((each, who) =>
    Array.from({ length: 100 }, async (_, n) => {
      expect((await each.producer().request({ topic: place.topic, body: { who, n } })).data).toEqual({ who, n });
    }),
  );
  await Promise.all(asked);
});

test('a reply may be text, bytes, any JSON value or empty, and a plain message gets none', async () => {
  const place = await newPlace();
  const bodies = ['text', Buffer.from('bytes'), { a: 1 }, 5, null, undefined];
  const seen: unknown[] = [];
  await serve({
    ...place,
    handler: async (popped) => seen.push([popped.isRequest, await popped.reply(bodies[Number(popped.text())])]),
  });
  await client.producer().send({ topic: place.topic, body: '0' });
  await vi.waitFor(() => expect(seen).toEqual([[false, false]]), WAIT);
  const replies = await Promise.all(
    bodies.map((_, at) => client.producer().request({ topic: place.topic, body: String(at) })),
  );
  expect(replies.map((reply) => [reply.offset, reply.text()])).toEqual(
    ['text', 'bytes', '{"a":1}', '5', 'null', ''].map((text, at) => [at, text]),
  );
  expect(replies[0]?.properties).toEqual({});
  await vi.waitFor(() => expect(seen.slice(1)).toEqual(bodies.map(() => [true, true])), WAIT);
});

describe.each(['consumer', 'popConsumer'] as const)('failures in %s', (kind) => {
  const handler: Handler = (message, { attempt }) => {
    if (message.text() === 'hopeless') throw new NonRetryableError('no such customer');
    if (message.text() === 'broken' || attempt === 1) throw new Error(`attempt ${attempt}`);
    return message.reply(`attempt ${attempt}`);
  };

  test('a retry still replies, and the error of the last attempt reaches the requester', async () => {
    const place = await newPlace();
    await closing(client[kind]({ ...place, maxAttempts: 2, retryBackoffBaseMs: 1, handler })).start();
    const asked = ['flaky', 'broken', 'hopeless'].map((body) =>
      client.producer().request({ topic: place.topic, body }),
    );
    const failed = `LedgerError: REQUEST_FAILED: a consumer of ${place.topic} has given the request up:`;
    expect(await Promise.all(asked.map((each) => each.then((reply) => reply.text(), String)))).toEqual([
      'attempt 2',
      `${failed} Error: attempt 2`,
      `${failed} NonRetryableError: no such customer`,
    ]);
  });

  test('a request that does not match the schema fails with its issues', async () => {
    const place = await newPlace();
    await closing(
      client[kind]({ ...place, topic: defineTopic(place.topic, z.object({ n: z.number() })), handler }),
    ).start();
    await expect(client.producer().request({ topic: place.topic, body: {} })).rejects.toThrow(
      /REQUEST_FAILED.*is not valid: n: /,
    );
  });
});

test('deadLetter() fails the request with its reason', async () => {
  const place = await newPlace();
  await serve({ ...place, handler: (popped) => popped.deadLetter(undefined, 'not today') });
  await expect(client.producer().request({ topic: place.topic, body: '' })).rejects.toThrow(
    /given the request up: not today$/,
  );
});

test('a schema for replies is checked at both ends, and transforms once', async () => {
  const place = await newPlace();
  const topic = defineTopic(place.topic, z.unknown(), { reply: z.number().transform((n) => n + 100) });
  const typed = closing(
    client.popConsumer({ ...place, topic, maxAttempts: 1, handler: ({ data, reply }) => reply(data as number) }),
  );
  await typed.start();
  expect((await client.producer().request({ topic, body: 1 })).data).toBe(101);
  await expect(client.producer().request({ topic, body: 'one' })).rejects.toThrow(
    /REQUEST_FAILED.*the reply to t\d+ is not valid/,
  );
  await typed.close();
  await serve({ ...place, handler: ({ reply }) => reply({}) });
  await expect(client.producer().request({ topic, body: 1 })).rejects.toMatchObject({ code: 'INVALID_BODY' });
});

test('close() lets a handler finish its own request and reply, and then rejects the other requests', async () => {
  const [front, back, nobody] = [await newPlace(), await newPlace(), await newPlace()];
  const service = clientOf('admin', 'top secret');
  const producer = service.producer();
  const began = Promise.withResolvers<void>();
  const handler: Handler = async (message) => {
    began.resolve();
    await message.reply((await producer.request({ topic: back.topic, body: message.text() })).text());
  };
  await serve({ ...front, releaseTimeoutMs: 30_000, handler }, service);
  const unanswered = producer.request({ topic: nobody.topic, body: '' }).catch(String);
  const asked = client.producer().request({ topic: front.topic, body: 'a' });
  await began.promise;
  const closed = service.close();
  await serve({ ...back, handler: upper });
  expect((await asked).text()).toBe('A');
  await closed;
  expect(await unanswered).toContain('CLOSED: the client was closed before the reply came');
});

test('a worker that comes after the timeout skips the request', async () => {
  const place = await newPlace();
  const other = closing(client.popConsumer({ ...place, group: 'other', handler: upper }));
  await other.start();
  // Opens the inbox, so that the next request is sent at once.
  await client.producer().request({ topic: place.topic, body: 'in time' }, { timeoutMs: 600_000 });
  await other.close();
  await expect(client.producer().request({ topic: place.topic, body: 'late' }, { timeoutMs: 20 })).rejects.toThrow(
    'DEADLINE_EXCEEDED',
  );
  const reader = client.pullConsumer();
  const [queue] = (await reader.queues(place.topic)) as [MessageQueue];
  await vi.waitFor(
    async () => expect(await reader.pull(queue, 1)).toMatchObject({ messages: [], nextOffset: 2 }),
    WAIT,
  );
  const seen: string[] = [];
  await serve({
    ...place,
    handler: (message) => seen.push(message.text()),
    onExpired: (message) => seen.push(`expired: ${message.text()}`),
  });
  await vi.waitFor(
    () => expect(seen.toSorted((a, b) => a.localeCompare(b))).toEqual(['expired: late', 'in time']),
    WAIT,
  );
});

test('without the reply topic, nothing is sent', async () => {
  await client.admin().createTopic('alone', { queues: 1 });
  await expect(client.producer().request({ topic: 'alone', body: '' })).rejects.toThrow(
    'TOPIC_NOT_FOUND: no topic "alone-replies"',
  );
  expect(await secure.exported('alone')).toEqual([]);
});

test('a requester needs Pub on the topic and Sub on its replies, a replier the reverse and its group', async () => {
  const place = await newPlace();
  const [topic, replies, group] = [`Topic:${place.topic}`, `Topic:${place.topic}-replies`, `Group:${place.group}`];
  const message = { topic: place.topic, body: 'a' };
  const deaf = await userWith('deaf', { [topic]: 'Pub' });
  await expect(deaf.producer().request(message)).rejects.toThrow(/NO_PERMISSION.*-replies/);
  const asked = (await userWith('requester', { [topic]: 'Pub', [replies]: 'Sub' })).producer().request(message);
  const [popped] = await (await userWith('mute', { [topic]: 'Sub', [group]: 'Sub' })).popConsumer(place).pop();
  await expect(popped?.reply('no')).rejects.toThrow(/NO_PERMISSION.*-replies/);
  await popped?.giveBack();
  await serve(
    { ...place, handler: upper },
    await userWith('replier', { [topic]: 'Sub', [group]: 'Sub', [replies]: 'Pub' }),
  );
  expect((await asked).text()).toBe('A');
});

describe('ledgermq send --wait', () => {
  test('prints the reply to a body, and to each line until one fails', async () => {
    const place = await newPlace();
    const seen: string[] = [];
    const handler: Handler = (message) => {
      seen.push(message.text());
      return message.text() === 'bad' ? Promise.reject(new NonRetryableError('no')) : upper(message);
    };
    await serve({ ...place, handler });
    const send = ['send', place.topic, '--wait', '30s'];
    expect(await secure.cli(...send, '--body', 'a')).toMatchObject({ exit: 0, stdout: 'A\n' });
    expect(JSON.parse((await secure.cli(...send, '--body', 'b', '--json')).stdout)).toMatchObject({ body: 'B' });
    expect(await cli(send, secure.env, 'c\nd\nbad\ne\n')).toMatchObject({
      exit: 1,
      stdout: 'C\nD\n',
      stderr: expect.stringContaining('NonRetryableError: no'),
    });
    expect(seen).toEqual(['a', 'b', 'c', 'd', 'bad']);
  });

  test('ends with the codes for a timeout and for wrong usage', async () => {
    const send = ['send', (await newPlace()).topic, '--body', 'a', '--wait'];
    expect(await secure.cli(...send, '50ms')).toMatchObject({
      exit: 4,
      stderr: expect.stringContaining('within 50 ms'),
    });
    expect(await secure.cli(...send, 'soon')).toMatchObject({ exit: 2 });
    expect(await secure.cli(...send, '30d')).toMatchObject({
      exit: 2,
      stderr: expect.stringContaining('--wait can be at most 24d'),
    });
    expect(await secure.cli(...send, '5', '--delay-level', '1')).toMatchObject({
      exit: 2,
      stderr: expect.stringContaining('--wait cannot be combined with --delay-level'),
    });
  });
});
