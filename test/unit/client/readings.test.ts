import { describe, expect, test } from 'vitest';
import { failureIn } from '../../../src/client/attempts/returned-values.ts';
import { consumerSettings } from '../../../src/client/consuming/consumer-settings.ts';
import { messageFilter } from '../../../src/client/consuming/message-filter.ts';
import { LedgerClient } from '../../../src/client/ledger-client.ts';
import { producerSettings } from '../../../src/client/producing/producer-settings.ts';
import type { Listener, MessageHandler } from '../../../src/client/types.ts';
import { ScriptedGroup } from '../../tools/support/scripted-broker.ts';

/**
 * Values of other types, from plain JavaScript: accepted if clear, else rejected with the field, the value and what is
 * allowed.
 */
const CONSUMER = { group: 'g', topics: ['t'] };
const consumer = (more: object): ReturnType<typeof consumerSettings> => consumerSettings({ ...CONSUMER, ...more });

describe('options of a consumer', () => {
  test.each([
    [{ consumeFromWhere: 'CONSUME_FROM_FIRST_OFFSET' }, { consumeFromWhere: 'first' }],
    [{ consumeFromWhere: 'CONSUME_FROM_LAST_OFFSET' }, { consumeFromWhere: 'last' }],
    [{ consumeFromWhere: { timeMs: new Date(2e12) } }, { consumeFromWhere: { timeMs: 2e12 } }],
    [{ consumeFromWhere: new Date(2e12) }, { consumeFromWhere: { timeMs: 2e12 } }],
    [{ messageModel: 'BROADCASTING' }, { broadcasting: true }],
    [{ messageModel: 'CLUSTERING' }, { broadcasting: false }],
    [
      { allocateMessageQueueStrategy: 'AllocateMessageQueueAveragely' },
      { share: { strategy: 'averagely', filterHash: 0 } },
    ],
    [{ ordered: 'false' }, { ordered: false }],
    [{ ordered: 'true' }, { ordered: true }],
    [
      { topics: new Set(['a', 'b']) },
      {
        filters: new Map([
          ['a', null],
          ['b', null],
        ]),
      },
    ],
    [
      { topics: undefined, subscriptions: [{ topic: 'a', filter: null, sql: null }] },
      { filters: new Map([['a', null]]) },
    ],
    [{ onError: null, batchHandler: null }, { handler: null }],
    [{ maxReconsumeTimes: Number.POSITIVE_INFINITY }, { maxReconsumeTimes: Number.POSITIVE_INFINITY }],
  ])('%o means %o', (given, meant) => {
    expect(consumer(given)).toMatchObject(meant);
  });

  test.each([
    [
      { consumeFromWhere: 'latest' },
      `consumeFromWhere must be 'first' or 'last', or { timeMs } with a Date, a Temporal.Instant or ms since 1970, not string "latest"`,
    ],
    [
      { consumeFromWhere: { timeMs: '1s' } },
      'consumeFromWhere.timeMs must be a Date, a Temporal.Instant or ms since 1970, not string "1s"',
    ],
    [
      { consumeFromWhere: new Date('x') },
      'consumeFromWhere.timeMs must be a Date, a Temporal.Instant or ms since 1970, not Date invalid',
    ],
    [{ topics: 'orders' }, `topics must be a list of topics' names, not string "orders"`],
    [{ topics: [5] }, 'topics[0] must be a string, not number 5'],
    [{ group: undefined }, 'group must be a string, not undefined'],
    [{ group: null }, 'group must be a string, not null'],
    [{ ordered: 'no' }, 'ordered must be true or false, not string "no"'],
    [{ messageModel: 'broadcast' }, `messageModel must be 'clustering' or 'broadcasting', not string "broadcast"`],
    [{ allocateMessageQueueStrategy: 'broadcasting' }, 'allocateMessageQueueStrategy must be '],
    [{ concurrency: '20' }, 'concurrency must be a whole number of handlers from 1 to 100000, not string "20"'],
    [
      { sessionTimeoutMs: '10s' },
      'sessionTimeoutMs must be a whole number of ms from 1 to 2147483647, not string "10s"',
    ],
    [{ pullWaitMs: null }, 'pullWaitMs must be a whole number of ms from 0 to 2147483647, not null'],
    [{ maxReconsumeTimes: 2.5 }, 'maxReconsumeTimes must be '],
    [{ handler: {} }, 'handler must be a function, not an object'],
    [
      { offsetStore: 'disk' },
      `offsetStore must be 'broker' or 'memory', or an offset store (an object with load, save), not string "disk"`,
    ],
    [{ offsetStore: new Map() }, 'offsetStore must be an offset store (an object with load, save), not a Map'],
    [
      { subscriptions: { topic: 'a' } },
      'subscriptions must be a list of subscriptions like { topic, filter }, not an object',
    ],
    [
      { subscriptions: [{ topic: 'a', filter: 5 }] },
      'subscriptions[0].filter must be a string, or a function, not number 5',
    ],
    [
      { subscriptions: [{ topic: 'a', tags: 'x' }] },
      'subscriptions[0].tags: subscriptions have no such field; use filter',
    ],
    [{ concurency: 5 }, 'concurency: consumer options have no such field; did you mean concurrency?'],
    [{ retries: 5 }, 'retries: consumer options have no such field; use maxAttempts'],
    [{ consumeThreadMax: 5 }, 'consumeThreadMax: consumer options have no such field; use concurrency'],
  ])('%o is refused', (given, told) => {
    expect(() => consumer(given)).toThrow(`BAD_REQUEST: ${told}`);
  });
});

describe('options of a producer and a client', () => {
  test.each([
    [{ replication: 'QUORUM' }, `replication must be 'topicMinimum', 'leader', 'quorum' or 'all', not string "QUORUM"`],
    [{ lingerMs: '5' }, 'lingerMs must be a whole number of ms'],
    [{ retryJitter: null }, 'retryJitter must be true or false, not null'],
    [{ sendMsgTimeout: 5 }, 'sendMsgTimeout: producer options have no such field; use deliveryTimeoutMs'],
    [{ messageQueueSelector: 'hash' }, 'messageQueueSelector must be a function'],
  ])('a producer refuses %o', (given, told) => {
    expect(() => producerSettings(given as never)).toThrow(`BAD_REQUEST: ${told}`);
  });

  test.each([
    [{ endpoints: 7460 }, 'endpoints must be a string, or a list of addresses like ws://host:port, not number 7460'],
    [{ endpoints: 'localhost:7460' }, 'endpoint "localhost:7460" is not an address: write it as ws://host:port'],
    [{ endpoints: 'ws://a:99999' }, 'endpoint "ws://a:99999" is not an address: write it as ws://host:port'],
    [
      { endpoints: 'ws://a:1', requestTimeoutMs: new Date(5) },
      'requestTimeoutMs must be a whole number of ms from 1 to 2147483647, not Date 1970',
    ],
    [{ namesrvAddr: 'a:9876' }, 'namesrvAddr: client options have no such field; use endpoints'],
    ['ws://a:1', 'client options must be an object, not string "ws://a:1"'],
  ])('a client refuses %o', (given, told) => {
    expect(() => new LedgerClient(given as never)).toThrow(`BAD_REQUEST: ${told}`);
  });

  test('transactions need their group and their check', () => {
    const client = new ScriptedGroup().client();
    expect(() => client.transactionProducer({ group: 'g' } as never)).toThrow(
      'checkLocalTransaction must be a function, not undefined',
    );
    const check = { checkLocalTransaction: () => Promise.resolve('unknown' as const) };
    expect(() => client.transactionProducer({ group: 'g', ...check, lingerMs: -1 })).toThrow('lingerMs');
    expect(client.transactionProducer({ group: 'g', ...check, lingerMs: 1 }).group).toBe('g');
  });
});

describe('messages', () => {
  class Order {
    id = 7;
  }
  const sent = async (more: object): Promise<string> => {
    const group = new ScriptedGroup();
    await using producer = group.client().producer();
    const outcome = producer.send({ topic: 't', body: 'x', ...more }).then(
      () => group.bodies().join(),
      ({ message }: Error) => message,
    );
    await group.clock.run(100);
    return outcome;
  };

  test.each([
    [{ body: { a: 1 } }, '{"a":1}'],
    [{ body: [1, 'b'] }, '[1,"b"]'],
    [{ body: new Order() }, '{"id":7}'],
    [{ delayMs: null, deliverAt: undefined }, 'x'],
    // Whatever else an instance of a class has.
    [Object.assign(Object.create({ topic: 't' }) as object, { body: 'x', tag: 'a' }), 'x'],
  ])('%o is sent as %s', async (more, body) => {
    expect(await sent(more)).toBe(body);
  });

  test.each([
    [
      { body: new Map([['a', 1]]) },
      'body must be a string, a Uint8Array, or an object that is sent as JSON, not a Map',
    ],
    [
      { body: Promise.resolve('x') },
      'body must be a string, a Uint8Array, or an object that is sent as JSON, not a Promise',
    ],
    [{ body: 5 }, 'body must be a string, a Uint8Array, or an object that is sent as JSON, not number 5'],
    [{ body: new Uint16Array(2) }, 'body must be '],
    [{ properties: new Map([['a', 'b']]) }, 'properties must be an object of strings, not a Map'],
    [{ properties: new Headers({ a: 'b' }) }, 'properties must be an object of strings, not a Headers'],
    [{ properties: ['ab'] }, 'properties must be an object of strings, not a list of 1'],
    [{ orderingKey: { id: 7 } }, 'orderingKey must be a string, not an object'],
    [{ keys: new Set(['o-1']) }, 'keys must be a list of strings, not a Set'],
    [{ queue: 3 }, 'queue must be an object with topic, brokerName, queueId, not number 3'],
    [{ queue: { brokerName: 'g', queueId: '0' } }, 'queue.topic must be a string, not undefined'],
    [{ tags: 'paid' }, 'tags: messages have no such field; use tag: a message has one'],
    [{ delayLevel: 3 }, 'delayLevel: messages have no such field; use delayTimeLevel'],
    [{ topic: 5 }, 'topic must be a string, not number 5'],
  ])('%o is refused', async (more, told) => {
    expect(await sent(more)).toContain(`BAD_REQUEST: ${told}`);
  });

  test.each([
    [
      { deliverAt: '2027-01-01' },
      'deliverAt must be a Date, a Temporal.Instant or ms since 1970, at most 9007199254740991, not string "2027-01-01"',
    ],
    [{ deliverAt: new Date('x') }, 'deliverAt must be '],
    [{ delayMs: '1s' }, 'delayMs must be a number of ms, at most 316224000000 (ten years), not string "1s"'],
    [{ delayMs: '' }, 'delayMs must be '],
    [{ delayMs: true }, 'delayMs must be '],
    [{ delayTimeLevel: Number.NaN }, 'delayTimeLevel must be '],
  ])('the delay %o is refused', async (more, told) => {
    expect(await sent(more)).toContain(`BAD_DELAY: ${told}`);
  });

  test('what is no message at all is refused by each way to send', async () => {
    await using client = new ScriptedGroup().client();
    await using producer = client.producer();
    for (const none of [undefined, null, 'orders']) {
      await expect(producer.send(none as never)).rejects.toThrow('message must be an object like { topic, body }');
      expect(() => producer.sendOneWay(none as never)).toThrow('message must be an object like { topic, body }');
      await expect(producer.sendBatch([none] as never)).rejects.toThrow(
        'message must be an object like { topic, body }',
      );
    }
    await expect(producer.sendBatch({ topic: 't', body: 'x' } as never)).rejects.toThrow(
      'messages must be a list of messages, not an object',
    );
  });

  test('a selector that is asynchronous is refused, not taken for a queue', async () => {
    const group = new ScriptedGroup();
    await using producer = group
      .client()
      .producer({ messageQueueSelector: ((queues: unknown[]) => Promise.resolve(queues[0])) as never });
    const refusal = expect(producer.send({ topic: 't', body: 'x' })).rejects.toThrow(
      'messageQueueSelector must return a queue, not a promise',
    );
    await group.clock.run(100);
    await refusal;
  });
});

describe('functions of the user', () => {
  test('an asynchronous filter is refused: its promise would let every message pass', () => {
    expect(() => consumer({ topics: undefined, subscriptions: [{ topic: 't', filter: async () => false }] })).toThrow(
      'BAD_REQUEST: filter must be ',
    );
    const told: unknown[] = [];
    const { filters } = consumer({
      topics: undefined,
      subscriptions: [{ topic: 't', filter: () => Promise.reject(new Error('late')) }],
      onError: (error: unknown) => told.push(error),
    });
    // The filter cannot decide, so the message is delivered, as with a filter that throws.
    expect(filters.get('t')?.accepts?.({} as never)).toBe(true);
    expect(String(told[0])).toContain('filter must be a function that returns true or false');
    expect(() => messageFilter((() => Promise.resolve(false)) as never, undefined)?.accepts?.({} as never)).toThrow(
      'filter must be ',
    );
  });

  test.each(['RECONSUME_LATER', 'SUSPEND_CURRENT_QUEUE_A_MOMENT', 'FAILURE'])(
    'a handler that returns %s has failed',
    (word) => {
      expect(failureIn(word)?.message).toBe(`the handler returned ${word}`);
    },
  );

  test('the error of such a result has no stack, and later errors have theirs', () => {
    expect(failureIn('FAILURE')?.stack).not.toMatch(/\n +at /);
    expect(new Error('later').stack).toMatch(/\n +at /);
  });

  // Checked by the compiler: each option takes a handler with RocketMQ's results, and one that is declared without.
  test('TypeScript accepts the results of RocketMQ’s listeners', () => {
    const plain: MessageHandler = () => undefined;
    const options: Parameters<LedgerClient['consumer']>[0][] = [
      { group: 'g', handler: async (message) => (message.reconsumeTimes > 0 ? 'CONSUME_SUCCESS' : 'RECONSUME_LATER') },
      { group: 'g', batchHandler: (messages) => (messages.length > 1 ? 'SUSPEND_CURRENT_QUEUE_A_MOMENT' : undefined) },
      { group: 'g', handler: plain },
      { group: 'g', handler: async () => undefined },
      {
        group: 'g',
        handler: async (message) => {
          if (message.reconsumeTimes === 0) return 'RECONSUME_LATER';
          return;
        },
      },
      { group: 'g', handler: async (message) => ({ stored: message.msgId }) },
      // @ts-expect-error: a misspelt result would count as success
      { group: 'g', handler: (() => 'RECONSUME_LATTER') satisfies Listener<MessageHandler> },
    ];
    const popped: Parameters<LedgerClient['popConsumer']>[0] = { group: 'g', topic: 'T', handler: () => 'FAILURE' };
    expect([...options, popped].every(({ group }) => group === 'g')).toBe(true);
  });

  test.each([undefined, null, 0, false, 'CONSUME_SUCCESS', 'SUCCESS', 'stored', {}])(
    'a handler that returns %o is done',
    (returned) => {
      expect(failureIn(returned)).toBe(null);
    },
  );
});
