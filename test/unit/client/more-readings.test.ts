import { inspect } from 'node:util';
import { runInNewContext } from 'node:vm';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { DeadLetters } from '../../../src/client/admin/dead-letters.ts';
import { reasonOf } from '../../../src/client/consuming/send-back.ts';
import { idempotent } from '../../../src/client/idempotent/idempotent.ts';
import { MemoryMarks } from '../../../src/client/idempotent/memory-marks.ts';
import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import { ReceivedBatch, type ReceivedMessage } from '../../../src/client/messages/message.ts';
import { defineTopic } from '../../../src/client/typed/typed-topic.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { checkRequest } from '../../../src/protocol/frame.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { encodeBatch } from '../../../src/protocol/record-batch-encoder.ts';
import { ScriptedGroup } from '../../tools/support/scripted-broker.ts';

const QUEUE = { topic: 't', brokerName: 'g', queueId: 0 };

describe('administration and pulls', () => {
  type Asked = (client: LedgerClient) => Promise<unknown>;
  test.each<[string, Asked, string]>([
    [
      'a reset to a word',
      (client) => client.admin().resetOffsets('g', 't', 'latest' as never),
      `to must be 'first' or 'last', or { timeMs }`,
    ],
    ['a reset to nothing', (client) => client.admin().resetOffsets('g', 't', {} as never), 'to must be '],
    [
      'a reset to an offset as text',
      (client) => client.admin().resetOffset('g', QUEUE, '5' as never),
      'offset must be a whole number 0 or more, not string "5"',
    ],
    [
      'a reset of no queue',
      (client) => client.admin().resetOffset('g', 't' as never, 5),
      'queue must be an object with topic, brokerName, queueId, not string "t"',
    ],
    [
      'topics as one text',
      (client) => client.admin().topics('orders' as never),
      'topics must be a list of names, not string "orders"',
    ],
    [
      'a topic with queues as text',
      (client) => client.admin().createTopic('t2', { queues: '8' } as never),
      'queues must be a whole number of queues',
    ],
    [
      'a topic of an unknown kind',
      (client) => client.admin().createTopic('t2', { messageType: 'delay' } as never),
      `messageType must be 'normal' or 'fifo'`,
    ],
    [
      'an outcome in capitals',
      (client) => client.admin().endTransaction('x', 'COMMIT' as never),
      `outcome must be 'commit' or 'rollback', not string "COMMIT"`,
    ],
    [
      'a query from a text',
      (client) => client.admin().queryMessages({ topic: 't', key: 'k', fromTimeMs: '1h' as never }),
      'fromTimeMs must be a Date, a Temporal.Instant or ms since 1970',
    ],
    ['a pull from an offset as text', (client) => client.pullConsumer().pull(QUEUE, '0' as never), 'field offset'],
    [
      'a pull with a wait as text',
      (client) => client.pullConsumer().pull(QUEUE, 0, { waitMs: '1s' } as never),
      'waitMs must be a whole number of ms',
    ],
    [
      'a range at a text',
      (client) => client.pullConsumer().range(QUEUE, 'now' as never),
      'time must be a Date, a Temporal.Instant or ms since 1970',
    ],
    [
      'a commit of nothing',
      (client) => client.pullConsumer().commit('g', QUEUE, undefined as never),
      'field body.offsets.offset',
    ],
    [
      'a retention as text',
      (client) => client.admin().setRetention('t', { retentionMs: '72h', maxBytes: 1 } as never),
      'retention.retentionMs must be a whole number of ms 0 or more, not string "72h"',
    ],
    [
      'a quota as text',
      (client) => client.admin().setQuota({ client: 'a' }, { bytesPerSecond: '1M' } as never),
      'bytesPerSecond must be a whole number -1 or more, not string "1M"',
    ],
  ])('%s is refused before it is sent', async (_what, ask, told) => {
    const group = new ScriptedGroup();
    const client = group.client();
    const outcome = ask(client).then(
      () => 'sent',
      (error: Error) => error.message,
    );
    await group.clock.run(100);
    expect(await outcome).toContain(`BAD_REQUEST: ${told}`);
  });

  test('a request that its broker would not read is refused', () => {
    expect(() => checkRequest(Op.queueRange, { topic: 't', queueId: 0, timeMs: 1.5 })).toThrow(
      'BAD_REQUEST: field body.timeMs',
    );
    checkRequest(Op.queueRange, { topic: 't', queueId: 0, timeMs: 1 });
  });

  // MessagePack has no type for a missing value, so a broker would close the connection with all its requests.
  test.each(['pop', 'popAckRanges'] as const)('%s is refused without its fields', (name) => {
    expect(() => checkRequest(Op[name], { group: undefined } as never)).toThrow('BAD_REQUEST: field body.group');
  });
});

function received(body: Uint8Array): ReceivedMessage {
  const message = {
    body,
    bornTimeMs: 1,
    tag: 'paid',
    keys: ['o-1'],
    shardingKey: 'c-7',
    properties: [['region', 'eu']] as const,
  };
  const { bytes } = encodeBatch([message], {
    producerId: 1,
    producerEpoch: 0,
    firstSequence: 0,
    idHigh: new Uint8Array(8),
    idLow: 1,
  });
  return new ReceivedBatch(bytes, QUEUE, 5, 9).at(5);
}

describe('a message', () => {
  test('shows its place, its keys and its body in logs and in JSON', () => {
    const message = received(Buffer.from('{"total":5}'));
    const shown = {
      topic: 't',
      msgId: message.msgId,
      queueId: 0,
      offset: 5,
      tag: 'paid',
      keys: ['o-1'],
      orderingKey: 'c-7',
    };
    expect(JSON.parse(JSON.stringify(message))).toMatchObject({
      ...shown,
      properties: { region: 'eu' },
      bodyBytes: 11,
      body: '{"total":5}',
    });
    expect(inspect(message)).toMatch(/^ReceivedMessage \{[\s\S]*topic: 't'[\s\S]*region: 'eu'[\s\S]*total/);
  });

  test.each([
    [Buffer.from('ü'.repeat(5_000)), /^ü{512}…$/],
    // The limit falls inside a character.
    [Buffer.from(`x${'ü'.repeat(5_000)}`), /^xü{511}…$/],
    [new Uint8Array(5_000).fill(0xff), /^\(binary\) (ff){32}…$/],
    [new Uint8Array(0), /^$/],
  ])('shows no more of a long body than its beginning', (body, shown) => {
    expect(received(body).toJSON()['body']).toMatch(shown);
  });

  test('json() gives what was sent, and says which message has none', () => {
    expect(received(Buffer.from('{"total":5}')).json<{ total: number }>().total).toBe(5);
    const broken = received(Buffer.from('hello'));
    expect(() => broken.json()).toThrow(new RegExp(`the body of message ${broken.msgId} is no JSON: `));
  });

  test('json() and data refuse bytes that are not UTF-8, but not a replacement character that was sent', () => {
    const latin1 = received(Buffer.from('"Müller"', 'latin1'));
    expect(() => latin1.json()).toThrow(/is no JSON: its bytes are not UTF-8/);
    expect(() => latin1.data).toThrow(SyntaxError);
    expect(latin1.text()).toBe('"M\ufffdller"');

    expect(received(Buffer.from('"\ufffd"')).json()).toBe('\ufffd');
    expect(received(Buffer.from('\ufeff"\ufffd"', 'utf16le')).json()).toBe('\ufffd');
  });

  test('a typed topic refuses bytes that are not UTF-8', () => {
    const parse = (): unknown => defineTopic('t', z.string()).parse(received(Buffer.from('"Müller"', 'latin1')));
    expect(parse).toThrow(/^INVALID_BODY: .*its bytes are not UTF-8/);
  });
});

test.each([
  [{}, 'store must be a store of marks (an object with claim, renew, complete, release), not undefined'],
  // A string would be concatenated with a number, which makes a lease of years.
  [{ store: new MemoryMarks(), leaseMs: '30000' }, 'leaseMs must be a number, 100 or more, not string "30000"'],
  [{ store: new MemoryMarks(), ttlMs: 5 }, 'ttlMs: options of idempotent() have no such field; there are store, key'],
])('idempotent() refuses %o', (options, told) => {
  expect(() => idempotent(options as never, () => {})).toThrow(`BAD_REQUEST: ${told}`);
});

test.each([
  [new TypeError('total is undefined'), 'TypeError: total is undefined'],
  [new LedgerError('CORRUPT_BATCH', 'message X'), 'LedgerError: CORRUPT_BATCH: message X'],
  [null, 'the handler has failed without an error'],
  ['out of stock', 'out of stock'],
  [{ id: 5 }, 'an object with the fields id'],
  [{ status: 503, message: 'down' }, 'down'],
  [runInNewContext('new TypeError("down")'), 'TypeError: down'],
  [new Error('😀'.repeat(600)), `Error: ${'😀'.repeat(252)}\ufffd`],
])('the reason of a dead letter is %o as text', (failure, reason) => {
  expect(reasonOf(failure)).toBe(reason);
});

test('dead letters may be chosen by a function that takes its time', async () => {
  const letters = Object.assign(Object.create(DeadLetters.prototype) as DeadLetters, {
    async *oldestFirst() {
      yield { offset: 1 };
    },
  });
  expect(await letters.replayAll({ filter: async () => false })).toBe(0);
});

describe('pause() and resume()', () => {
  const consuming = async (handler?: (message: ReceivedMessage) => void) => {
    const group = new ScriptedGroup();
    group.queues = 1;
    const client = group.client();
    const consumer = client.consumer({
      group: 'g',
      topics: ['t'],
      consumeFromWhere: 'first',
      ...(handler && { handler }),
    });
    const producer = client.producer();
    const send = async (body: string): Promise<void> => {
      const sent = producer.send({ topic: 't', body });
      await group.clock.run(200);
      await sent;
    };
    return { group, consumer, send };
  };
  const assignment = {
    group: 'g',
    member: '',
    epoch: 1,
    queues: [{ topic: 't', queueId: 0, epoch: 1, committedOffset: 0 }],
    revoking: [],
  };

  test('what comes meanwhile waits, and comes then', async () => {
    const seen: string[] = [];
    const { group, consumer, send } = await consuming((message) => void seen.push(message.text()));
    void consumer.start();
    await group.clock.run(100);
    group.assign(assignment);
    await send('a');
    expect(seen).toEqual(['a']);
    consumer.pause('t');
    expect(consumer.paused).toEqual(['t']);
    await send('b');
    await send('c');
    expect(seen).toEqual(['a']);
    consumer.resume();
    await group.clock.run(500);
    expect(seen).toEqual(['a', 'b', 'c']);
    expect(() => consumer.pause('orders')).toThrow(`topic must be one of this consumer's, t, not string "orders"`);
  });

  test('pause() in a handler: the messages that were fetched with this one wait', async () => {
    const seen: string[] = [];
    const { group, consumer, send } = await consuming((message) => {
      seen.push(message.text());
      consumer.pause();
    });
    for (const body of ['a', 'b', 'c']) await send(body);
    void consumer.start();
    await group.clock.run(100);
    group.assign(assignment);
    await group.clock.run(500);
    expect(seen).toEqual(['a']);
    consumer.resume();
    await group.clock.run(500);
    expect(seen).toEqual(['a', 'b']);
  });

  test('a loop waits, too', async () => {
    const { group, consumer, send } = await consuming();
    consumer.pause();
    const next = consumer[Symbol.asyncIterator]().next();
    let came = false;
    void next.then(() => {
      came = true;
    });
    await group.clock.run(100);
    group.assign(assignment);
    await send('a');
    expect(came).toBe(false);
    consumer.resume('t');
    await group.clock.run(500);
    expect((await next).value?.text()).toBe('a');
  });
});
