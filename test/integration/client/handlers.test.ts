import { once } from 'node:events';
import { DatabaseSync } from 'node:sqlite';
import { format } from 'node:util';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { z } from 'zod';
import {
  type CommonConsumerOptions,
  type DeadLetter,
  defineTopic,
  type Handler,
  idempotent,
  idempotentInTransaction,
  LedgerClient,
  MemoryMarks,
  NonRetryableError,
  SqliteMarks,
} from '../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../src/testing.ts';

const WAIT = { timeout: 30_000, interval: 20 };
const never = (): Promise<void> => new Promise(() => {});
const sorted = (texts: readonly string[]): string[] => texts.toSorted((a, b) => a.localeCompare(b));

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

/** A topic of one queue with these messages, each tagged with its body, and a group of the same name. */
async function topicWith(...bodies: string[]): Promise<{ topic: string; group: string; consumeFromWhere: 'first' }> {
  const topic = `t${topics++}`;
  await client.admin().createTopic(topic, { queues: 1 });
  await client.producer().sendBatch(bodies.map((body) => ({ topic, body, tag: body })));
  return { topic, group: topic, consumeFromWhere: 'first' };
}

function deadLetters(group: string, count: number): Promise<[string, number, string | null][]> {
  return vi.waitFor(async () => {
    const letters: DeadLetter[] = [];
    for await (const letter of client.admin().deadLetters(group)) letters.push(letter);
    expect(letters).toHaveLength(count);
    return letters
      .map(({ message, attempts, reason }): [string, number, string | null] => [message.text(), attempts, reason])
      .sort(([a], [b]) => a.localeCompare(b));
  }, WAIT);
}

async function start(kind: 'consumer' | 'popConsumer', options: CommonConsumerOptions & { handler: Handler }) {
  const consumer = client[kind](options);
  onTestFinished(() => consumer.close());
  await consumer.start();
  return consumer;
}

describe.each([
  { kind: 'consumer', ordered: false },
  { kind: 'consumer', ordered: true },
  { kind: 'popConsumer', ordered: false },
  { kind: 'popConsumer', ordered: true },
] as const)('the same handler and options in $kind (ordered: $ordered)', ({ kind, ordered }) => {
  test('attempts are counted, reported and limited, and a NonRetryableError ends them', async () => {
    const place = await topicWith('fails', 'hopeless', 'good');
    const seen: string[] = [];
    const reported: string[] = [];
    await start(kind, {
      ...place,
      ordered,
      maxAttempts: 3,
      retryBackoffBaseMs: 5,
      handler: async (message, { attempt }) => {
        seen.push(`${message.text()} ${attempt} ${message.reconsumeTimes}`);
        if (message.text() === 'fails') throw new Error('down');
        if (message.text() === 'hopeless') throw new NonRetryableError('no such user');
        return { rows: 1 };
      },
      onError: (error, failed) =>
        reported.push(failed ? `${failed.message.text()} ${failed.attempt} ${failed.isLastAttempt}` : `${error}`),
    });
    expect(await deadLetters(place.group, 2)).toEqual([
      ['fails', 3, 'Error: down'],
      ['hopeless', 1, 'NonRetryableError: no such user'],
    ]);
    await vi.waitFor(() => expect(seen).toHaveLength(5), WAIT);
    const inOrder = ['fails 1 0', 'fails 2 1', 'fails 3 2', 'hopeless 1 0', 'good 1 0'];
    expect(ordered ? seen : sorted(seen)).toEqual(ordered ? inOrder : sorted(inOrder));
    expect(sorted(reported)).toEqual(['fails 1 false', 'fails 2 false', 'fails 3 true', 'hopeless 1 true']);
  });

  test('context.retryDelayMs replaces the usual delay', async () => {
    const place = await topicWith('a');
    const handler: Handler = (_message, context) => {
      context.retryDelayMs = 20;
      throw new Error('busy');
    };
    await start(kind, {
      ...place,
      ordered,
      maxAttempts: 2,
      retryBackoffBaseMs: 3_600_000,
      retryJitter: false,
      handler,
    });
    expect(await deadLetters(place.group, 1)).toEqual([['a', 2, 'Error: busy']]);
  });

  test.each(['ends by its signal', 'never ends'])(
    'close() passes on a message whose handler %s, without a dead letter',
    async (how) => {
      const options = {
        ...(await topicWith('long', 'next')),
        ordered,
        concurrency: 1,
        maxAttempts: 1,
        releaseTimeoutMs: 200,
      };
      const began = Promise.withResolvers<AbortSignal>();
      const handler: Handler = (_message, { signal }) => {
        began.resolve(signal);
        return how === 'never ends'
          ? never()
          : new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
      };
      const first = await start(kind, { ...options, handler });
      const signal = await began.promise;
      await first.close();
      expect(signal.aborted).toBe(true);
      const seen: string[] = [];
      await start(kind, { ...options, handler: (message, { attempt }) => seen.push(`${message.text()} ${attempt}`) });
      await vi.waitFor(() => expect(ordered ? seen : sorted(seen)).toEqual(['long 1', 'next 1']), WAIT);
    },
  );
});

describe.each(['consumer', 'popConsumer'] as const)('%s', (kind) => {
  test('a message whose handler hangs uses its attempts, and blocks no other', async () => {
    const place = await topicWith('hangs', 'good');
    const signals: AbortSignal[] = [];
    const done = Promise.withResolvers<void>();
    const handler: Handler = (message, { signal }) => {
      if (message.text() === 'good') return done.resolve();
      signals.push(signal);
      return never();
    };
    await start(kind, {
      ...place,
      concurrency: 1,
      consumeTimeoutMs: 50,
      maxAttempts: 2,
      retryBackoffBaseMs: 5,
      handler,
    });
    await done.promise;
    expect(await deadLetters(place.group, 1)).toEqual([['hangs', 2, expect.stringContaining('consumeTimeoutMs 50')]]);
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, true]);
  });

  test('idempotent handlers skip duplicates, in several filtered topics', async () => {
    const { topic, ...place } = await topicWith('a', 'x', 'a');
    const other = await topicWith('a', 'b');
    const done: string[] = [];
    let duplicates = 0;
    const marks = { key: (message: { text(): string }) => message.text(), onDuplicate: () => duplicates++ };
    const store = new SqliteMarks(new DatabaseSync(':memory:'));
    const inTransaction = idempotentInTransaction({ store }, (message) => done.push(message.text()));
    const handler = idempotent({ ...marks, store: new MemoryMarks() }, inTransaction);
    await start(kind, { ...place, group: `${topic}-readers`, topics: [topic, other.topic], filter: 'a || b', handler });
    await vi.waitFor(() => expect([sorted(done), duplicates]).toEqual([['a', 'b'], 2]), WAIT);
  });
});

test('idempotent() does not mark a popped message that its handler gives back', async () => {
  let calls = 0;
  const consumer = client.popConsumer({
    ...(await topicWith('a')),
    handler: idempotent({ store: new MemoryMarks() }, ({ giveBack }) => (++calls === 1 ? giveBack() : undefined)),
  });
  onTestFinished(() => consumer.close());
  await consumer.start();
  await vi.waitFor(() => expect(calls).toBe(2), WAIT);
});

test('the callbacks of a transaction may be synchronous', async () => {
  const { topic } = await topicWith('first');
  await using producer = client.transactionProducer({
    group: topic,
    checkLocalTransaction: ({ tag }) => (tag ? 'commit' : 'rollback'),
  });
  expect(await producer.sendInTransaction({ topic, body: 'a' }, () => 'commit')).toMatchObject({
    outcome: 'commit',
    offset: 1,
  });
});

test.each([
  [{ maxAttempts: 3, maxReconsumeTimes: 2 }, 'maxReconsumeTimes cannot be used with maxAttempts'],
  [{ retryBackoffCapMs: 5, reconsumeBackoff: 'levels' }, 'reconsumeBackoff cannot be used with retryBackoffCapMs'],
  [{ filter: 'a', subscriptions: [{ topic: 'u' }] }, 'filter and sql cannot be combined with subscriptions'],
] as const)('options that contradict each other are refused: %o', (options, text) => {
  expect(() => client.consumer({ group: 'g', topic: 't', ...options })).toThrow(text);
});

describe.each(['consumer', 'popConsumer'] as const)('habits of programs with %s', (kind) => {
  test('a logger as onError prints the id of a message, but not its content', async () => {
    const { promise, resolve } = Promise.withResolvers<unknown[]>();
    const handler = (): Promise<void> => Promise.reject(new Error('down'));
    await start(kind, { ...(await topicWith('secret')), handler, onError: (...given) => resolve(given) });
    const given = await promise;
    for (const printed of [format(...given), JSON.stringify(given)]) {
      expect(printed).toMatch(/[0-9A-F]{32}/);
      expect(printed).not.toContain('secret');
    }
  });

  test('a handler can send while its client closes', async () => {
    const place = await topicWith('a');
    const own = new LedgerClient({ endpoints: broker.endpoint });
    const begun = Promise.withResolvers<void>();
    const seen: unknown[] = [];
    const handler: Handler = async (_message, { signal }) => {
      begun.resolve();
      await once(signal, 'abort');
      seen.push((await own.producer().send({ topic: place.topic, body: 'next' })).offset);
    };
    await own[kind]({ ...place, handler }).start();
    await begun.promise;
    const closed = own.close();
    expect(() => own[kind](place)).toThrow('CLOSED');
    await closed;
    expect(seen).toEqual([1]);
    expect(() => own.producer()).toThrow('CLOSED');
  });

  test('an idempotent attempt that has timed out leaves its claim to the next one, also with a copied context', async () => {
    let calls = 0;
    const handle = idempotent({ store: new MemoryMarks(), leaseMs: 600_000 }, () =>
      ++calls === 1 ? never() : undefined,
    );
    const handler: Handler = (message, context) => handle(message, { ...context });
    await start(kind, { ...(await topicWith('a')), handler, consumeTimeoutMs: 100, retryBackoffBaseMs: 1 });
    await vi.waitFor(() => expect(calls).toBe(2), WAIT);
  });

  test('a handler can assign data', async () => {
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    await start(kind, {
      ...(await topicWith('a')),
      handler: (message) => resolve(Object.assign(message, { data: 5 }).data),
      onError: reject,
    });
    expect(await promise).toBe(5);
  });

  test('pause() can listen for errors', async () => {
    const place = await topicWith('a');
    const consumer = await start(kind, { ...place, handler: () => {} });
    consumer.pause(new Error('down') as never);
    expect(consumer.paused).toEqual([place.topic]);
  });

  test('onError gets typed data, and reading that of an invalid body does not end the process', async () => {
    const place = await topicWith('text', '5');
    const topic = defineTopic(place.topic, z.number());
    const seen: (number | undefined)[] = [];
    const options: CommonConsumerOptions<typeof topic> = {
      ...place,
      topic,
      maxAttempts: 1,
      onError: (_error, failed) => seen.push(failed?.message.data),
    };
    await start(kind, {
      ...(options as unknown as CommonConsumerOptions),
      handler: () => Promise.reject(new Error('down')),
    });
    await deadLetters(place.group, 2);
    expect(seen).toEqual([5]);
  });
});

test('a popped message has both released forms in JSON, and takes a reason alone for its dead letter', async () => {
  const place = await topicWith('a');
  await using consumer = client.popConsumer(place);
  const [popped] = await consumer.pop();
  expect(JSON.parse(JSON.stringify(popped))).toMatchObject({ body: 'a', attempts: 0, message: { body: 'a' } });
  await expect(popped?.deadLetter('why', 3)).rejects.toThrow('attempts must be a whole number');
  await popped?.deadLetter('no such customer');
  expect(await deadLetters(place.group, 1)).toEqual([['a', 1, 'no such customer']]);
});
