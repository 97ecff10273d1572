import { DatabaseSync } from 'node:sqlite';
import { describe, expect, test } from 'vitest';
import { quotaOf } from '../../../src/client/admin/quotas.ts';
import {
  FileOffsetStore,
  idempotentInOwnTransaction,
  idempotentInTransaction,
  LedgerClient,
  MemoryMarks,
  PostgresMarks,
  PostgresOutcomes,
  RedisMarks,
  SqliteMarks,
} from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { startTestBroker } from '../../../src/testing.ts';
import { ScriptedGroup } from '../../tools/support/scripted-broker.ts';

/** A value as plain JavaScript may pass it. */
const odd = (value: unknown): never => value as never;
const letters = (client: LedgerClient) => client.admin().deadLetters('g');
const sqlite = () => new SqliteMarks(new DatabaseSync(':memory:'));

async function refusalOf(group: ScriptedGroup, call: () => unknown): Promise<string> {
  let outcome = 'no answer';
  void (async () => call())().then(
    () => (outcome = 'accepted'),
    (error: Error) => (outcome = error.message),
  );
  await group.clock.run(100);
  return outcome;
}

describe('arguments from plain JavaScript are refused with the field and the value', () => {
  test.each<[string, (client: LedgerClient) => unknown]>([
    [
      'limit must be a whole number of dead letters 0 or more, not string "2"',
      (c) => letters(c).list(odd({ limit: '2' })),
    ],
    ['topic: dead letter queries have no such field; use filter', (c) => letters(c).list(odd({ topic: 't' }))],
    ['timeoutMs must be a number, 0 or more, not string "1s"', (c) => letters(c).newest(odd({ timeoutMs: '1s' }))],
    // Both would replay all dead letters.
    ['topic: replay queries have no such field; use filter', (c) => letters(c).replayAll(odd({ topic: 't' }))],
    ['replay queries must be an object, not a function', (c) => letters(c).replayAll(odd(() => false))],
    ['at must be an object with brokerName, offset, not number 0', (c) => letters(c).get(odd(0))],
    [
      'messagesPerSec: quota limits have no such field',
      (c) => c.admin().setQuota({ client: 'a' }, odd({ messagesPerSec: 5 })),
    ],
    ['subject must be { client } or { namespace } with a name, not string "a"', (c) => c.admin().removeQuota(odd('a'))],
    [
      'retention must be an object with retentionMs, maxBytes, not undefined',
      (c) => c.admin().setRetention('t', odd(undefined)),
    ],
    [
      'deadletters: options of deleteGroup() have no such field',
      (c) => c.admin().deleteGroup('g', odd({ deadletters: true })),
    ],
    [
      'group: options of pendingTransactions() have no such field',
      (c) => c.admin().pendingTransactions(odd({ group: 'g' })),
    ],
    ['timeoutMs must be a number, 0 or more, not string "2s"', (c) => c.admin().backlog('g', 't', odd('2s'))],
    ['timeoutMs must be a number, 0 or more, not string "3s"', (c) => c.admin().listGroups(odd('3s'))],
    ['timeoutMs must be a number, 0 or more, not string "4s"', (c) => c.admin().listTopics([], odd('4s'))],
    ['timeoutMs must be a number, 0 or more, not null', (c) => c.admin().inspectGroup('g', odd(null))],
    ['transactionId must be a string, not number 5', (c) => c.admin().endTransaction(odd(5), 'commit')],
    [
      "topics must be a list of topics' names, not null",
      (c) => c.consumer({ group: 'g', topics: ['t'] }).pause(odd(null)),
    ],
    ['options of connect() must be an object, not number 500', (c) => c.connect(odd(500))],
    [
      'queue must be an object with topic, brokerName, queueId, not null',
      (c) => c.pullConsumer().commit('g', odd(null), 1),
    ],
    [
      'queue must be an object with topic, brokerName, queueId, not string "t"',
      (c) => c.pullConsumer().committed('g', odd('t')),
    ],
    ['priorities must be a whole number from 2 to 32, not number 1', (c) => c.jobs('t').create({ priorities: 1 })],
    ['fifo: options of create() have no such field; use queues: 1', (c) => c.jobs('t').create(odd({ fifo: true }))],
    [
      'maxAttempts: jobs have no such field; use the option maxAttempts of',
      (c) => c.jobs('t').add('x', odd({ maxAttempts: 3 })),
    ],
    [
      'backoff: jobs have no such field; use the option retryBackoffBaseMs',
      (c) => c.jobs('t').add('x', odd({ backoff: 5 })),
    ],
    [
      'message.retryJitter: scheduled messages have no such field; use the option retryJitter of',
      (c) =>
        c.admin().setSchedule('s', { everyMs: 1_000, message: odd({ topic: 't', body: 'x', retryJitter: false }) }),
    ],
    [
      'setSchedule() takes no third argument',
      (c) => {
        const definition = { everyMs: 1_000, message: { topic: 't', body: 'x' } };
        return Reflect.apply(c.admin().setSchedule, c.admin(), ['s', definition, { skipIfUnfinishedIn: 'g' }]);
      },
    ],
    [
      'runSchedule() takes no third argument',
      (c) => Reflect.apply(c.admin().runSchedule, c.admin(), ['t', 's', { body: 'other' }]),
    ],
    [
      'message must be an object like { topic, body }, not a list of 1',
      (c) => c.producer().send(odd([{ topic: 't', body: 'x' }])),
    ],
    [
      'send() takes no options: put delayMs into each message',
      (c) => c.producer().send({ topic: 't', body: 'x' }, { delayMs: 5 }),
    ],
    [
      'store must be a store of marks in a database',
      () => idempotentInTransaction(odd({ store: new MemoryMarks() }), () => undefined),
    ],
    [
      'keys: options of idempotentInTransaction()',
      () => idempotentInTransaction(odd({ store: sqlite(), keys: 1 }), () => undefined),
    ],
    ['handler must be a function, not undefined', () => idempotentInTransaction({ store: sqlite() }, odd(undefined))],
    ['database must be an SQLite connection', () => new SqliteMarks(odd('marks.db'))],
    [
      'waitMs must be a number, 0 or more, not string "1s"',
      () => new SqliteMarks(new DatabaseSync(':memory:'), odd({ waitMs: '1s' })),
    ],
    ['olderThanMs must be a number, 0 or more, not string "7d"', () => sqlite().prune(odd('7d'))],
    // It would delete all marks.
    ['olderThanMs must be a number, 0 or more, not null', () => sqlite().prune(odd(null))],
    [
      'olderThanMs must be a number, 0 or more, not undefined',
      () => new PostgresMarks(odd(() => {})).prune(odd(undefined)),
    ],
    [
      'tableName: options of a PostgreSQL store have no such field; use table',
      () =>
        new PostgresMarks(
          odd(() => {}),
          odd({ tableName: 't' }),
        ),
    ],
    [
      'options of a PostgreSQL store must be an object, not string "t"',
      () =>
        new PostgresOutcomes(
          odd(() => {}),
          odd('t'),
        ),
    ],
    [
      'tabel: options of an SQLite store have no such field',
      () => new SqliteMarks(new DatabaseSync(':memory:'), odd({ tabel: 't' })),
    ],
    [
      'keyPrefix: options of RedisMarks have no such field; use prefix',
      () => new RedisMarks(odd({ call() {} }), odd({ keyPrefix: 'p' })),
    ],
    ['max: options of MemoryMarks have no such field', () => new MemoryMarks(odd({ max: 5 }))],
    [
      'store must be a store of marks in a database',
      () => idempotentInOwnTransaction(odd({ store: new MemoryMarks() }), () => undefined),
    ],
    ['pool must be a connection pool', () => new PostgresMarks(odd('postgres://db'))],
    ['redis must be a Redis client', () => new RedisMarks(odd('redis://cache'))],
    ['directory must be a string, not undefined', () => new FileOffsetStore(odd(undefined))],
    ['topic: options of startTestBroker() have no such field', () => startTestBroker(odd({ topic: { a: 1 } }))],
    [
      'topics must be an object of numbers of queues by topic, not a list of 1',
      () => startTestBroker(odd({ topics: ['a'] })),
    ],
  ])('%s', async (told, call) => {
    const group = new ScriptedGroup();
    const client = group.client();
    expect(await refusalOf(group, () => call(client))).toContain(`BAD_REQUEST: ${told}`);
  });
});

// A broker ends the connection at such a request, and the client would repeat it on each new connection.
test.each([undefined, 'x'.repeat(600)])(
  'a topic name that a broker cannot read is in no route request (%#)',
  async (topic) => {
    const group = new ScriptedGroup();
    const client = group.client();
    expect(await refusalOf(group, () => client.pullConsumer().queues(odd(topic)))).toContain('BAD_REQUEST');
    await group.clock.run(60_000);
    const asked = group.requests
      .filter(({ op }) => op === Op.route)
      .flatMap(({ body }) => (body as { topics: unknown[] }).topics);
    expect(asked).toEqual([]);
  },
);

test('an entry of quotas() may be given as limits', () => {
  const quota = quotaOf({ client: 'a' }, { bytesPerSecond: 5 });
  const listed = { ...quota, used: 0, refused: 0, brokerName: 'a' };
  expect(quotaOf({ client: 'a' }, listed)).toEqual(quota);
});

test('a change of a topic keeps its type, unless it names one', async () => {
  await using broker = await startTestBroker();
  await using client = new LedgerClient({ endpoints: broker.endpoint });
  await client.admin().createTopic('t', { queues: 1 });
  await client.admin().updateTopic('t', { messageType: 'fifo' });
  await client.admin().updateTopic('t', { queues: 2 });
  expect(await client.admin().topics(['t'])).toMatchObject([{ messageType: 'fifo', queues: { length: 2 } }]);
});
