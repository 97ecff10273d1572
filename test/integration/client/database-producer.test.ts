/** With SQLite. test/external/stores has PostgreSQL, and processes that are killed. */
import { DatabaseSync } from 'node:sqlite';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { z } from 'zod';
import { defineJobs, defineTopic, LedgerClient, SqliteOutcomes } from '../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../src/testing.ts';

let broker: TestBroker;
let topics = 0;
beforeAll(async () => {
  broker = await startTestBroker();
});
afterAll(() => broker.stop());

function open(): LedgerClient {
  const client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
  onTestFinished(() => client.close());
  return client;
}

const save = (tx: DatabaseSync): void => tx.exec('INSERT INTO orders VALUES (1, 5)');

async function shop() {
  const topic = `t${topics++}`;
  const [client, other] = [open(), open()];
  await client.admin().createTopic(topic, { queues: 1 });
  const database = new DatabaseSync(':memory:');
  database.exec('CREATE TABLE orders (id INTEGER PRIMARY KEY, total INTEGER)');
  const store = new SqliteOutcomes(database);
  const producer = client.databaseProducer({ group: topic, store });
  other.databaseProducer({ group: topic, store: new SqliteOutcomes(database) });
  const order = (total: number, more = '') =>
    producer.sendInTransaction(
      { topic, body: `${total}` },
      (tx) => tx.exec(`INSERT INTO orders VALUES (1, ${total}); ${more}`),
      {
        checkImmunityTimeInSeconds: 2,
      },
    );
  const afterCommit = (action: () => Promise<unknown>): void => {
    const commit = store.commit.bind(store);
    store.commit = (msgId, work) => commit(msgId, work).finally(action);
  };
  const expectInBoth = async (totals: readonly number[]): Promise<void> => {
    await expect.poll(() => other.admin().pendingTransactions({ producerGroup: topic })).toHaveLength(0);
    expect((await other.popConsumer({ group: topic, topic }).pop(10, 0)).map((message) => message.json())).toEqual(
      totals,
    );
    expect(database.prepare('SELECT total FROM orders').all()).toEqual(totals.map((total) => ({ total })));
  };
  return { topic, client, database, store, producer, order, afterCommit, expectInBoth };
}

test('only committed work is published', async () => {
  const { order, expectInBoth } = await shop();
  await expect(order(1, 'ROLLBACK')).rejects.toThrow();
  expect(await order(5)).toMatchObject({ offset: 0 });
  await expect(order(500)).rejects.toThrow('UNIQUE');
  await expectInBoth([5]);
});

test('async work is refused before it runs', async () => {
  const { topic, producer } = await shop();
  let calls = 0;
  // @ts-expect-error: code after an await would run outside the transaction
  await expect(producer.sendInTransaction({ topic, body: '' }, async () => calls++)).rejects.toThrow('synchronous');
  expect(calls).toBe(0);
});

test('if the answer to the COMMIT is lost, the database is asked', async () => {
  const { order, afterCommit, expectInBoth } = await shop();
  afterCommit(() => Promise.reject(new Error('connection lost')));
  expect(await order(5)).toMatchObject({ offset: 0 });
  await expectInBoth([5]);
});

test('if the database cannot be asked either, a check decides', async () => {
  const { store, order, afterCommit, expectInBoth } = await shop();
  afterCommit(() => Promise.reject(new Error('connection lost')));
  vi.spyOn(store, 'decide').mockRejectedValueOnce(new Error('down'));
  await expect(order(5)).rejects.toThrow(/OUTCOME_UNKNOWN.*connection lost/);
  await expectInBoth([5]);
});

test('committed work succeeds although the broker cannot be told, and another member delivers its message', async () => {
  const { topic, store, expectInBoth } = await shop();
  const client = open();
  const errors: unknown[] = [];
  const producer = client.databaseProducer({
    group: topic,
    store,
    deliveryTimeoutMs: 2_000,
    onError: (error) => errors.push(error),
  });
  const { promise: committed, resolve } = Promise.withResolvers<void>();
  const closed = committed.then(() => client.close());
  const commit = store.commit.bind(store);
  store.commit = (msgId, work) => commit(msgId, work).finally(() => Promise.all([resolve(), closed]));
  const sent = producer.sendInTransaction({ topic, body: '5' }, save, { checkImmunityTimeInSeconds: 1 });
  expect(await sent).toMatchObject({ offset: null });
  expect(String(errors[0])).toContain('close() has waited deliveryTimeoutMs 2000');
  await expectInBoth([5]);
});

test('close() waits for a running send, and refuses new ones', async () => {
  const { client, order, expectInBoth } = await shop();
  const sent = order(5);
  const closed = client.close();
  await expect(sent).resolves.toMatchObject({ offset: 0 });
  await closed;
  await expect(order(6)).rejects.toThrow('CLOSED');
  await expectInBoth([5]);
});

test('close() also waits for a local transaction whose checks the application answers', async () => {
  const { topic, client } = await shop();
  const producer = client.transactionProducer({ group: 'own', checkLocalTransaction: () => 'unknown' });
  const [sent] = await Promise.all([producer.sendInTransaction({ topic, body: '' }, () => 'commit'), client.close()]);
  expect(sent).toMatchObject({ offset: 0 });
});

test('work that awaits close() does not wait for itself', async () => {
  const { client, order, afterCommit } = await shop();
  afterCommit(() => client.close());
  expect(await order(5)).toMatchObject({ offset: 0 });
});

test('work inside a handler may await close() of its consumer', async () => {
  const { topic, client, order, afterCommit } = await shop();
  await client.producer().send({ topic, body: '' });
  const { promise: sent, resolve } = Promise.withResolvers<unknown>();
  const handler = async (): Promise<void> => resolve(await order(5));
  const consumer = client.popConsumer({ group: topic, topic, handler, releaseTimeoutMs: 600_000 });
  afterCommit(() => consumer.close());
  await consumer.start();
  expect(await sent).toMatchObject({ offset: 1 });
});

test('work that commits and then fails keeps its message, and the error says so', async () => {
  const { order, expectInBoth } = await shop();
  await expect(order(5, 'COMMIT; SELECT missing')).rejects.toThrow(/OUTCOME_UNKNOWN.*has committed.*missing/);
  await expectInBoth([5]);
});

describe("the application's own transaction", () => {
  test('commits several messages, in order', async () => {
    const { topic, database, producer, expectInBoth } = await shop();
    const sent = await producer.sendInOwnTransaction(async (prepare) => {
      const statements = [await prepare({ topic, body: '5' }), await prepare({ topic, body: '6' })];
      database.exec(`BEGIN; ${statements.join(';')}; INSERT INTO orders VALUES (1, 5), (2, 6); COMMIT`);
      return 'saved';
    });
    expect(sent).toMatchObject({ result: 'saved', messages: [{ offset: 0 }, { offset: 1 }] });
    await expectInBoth([5, 6]);
  });

  test.each([
    [
      'a rollback to a savepoint',
      (kept: string, lost: string) => `BEGIN; ${kept}; SAVEPOINT s; ${lost}; ROLLBACK TO s`,
    ],
    ['a second attempt', (kept: string, lost: string) => `BEGIN; ${lost}; ROLLBACK; BEGIN; ${kept}`],
  ])('succeeds with the committed messages after %s', async (_what, statements) => {
    const { topic, database, producer, expectInBoth } = await shop();
    const { messages, rolledBack, result } = await producer.sendInOwnTransaction(async (prepare) => {
      const [lost, kept] = [await prepare({ topic, body: '4' }), await prepare({ topic, body: '5' })];
      database.exec(`${statements(kept, lost)}; INSERT INTO orders VALUES (1, 5); COMMIT`);
      return lost;
    });
    expect([messages.length, rolledBack.map((msgId) => result.includes(msgId))]).toEqual([1, [true]]);
    await expectInBoth([5]);
  });

  test('is an error if it returns without committing the statement, which then fails', async () => {
    const { topic, database, producer, expectInBoth } = await shop();
    let statement = '';
    const sent = producer.sendInOwnTransaction(async (prepare) => {
      statement = await prepare({ topic, body: '5' });
    });
    await expect(sent).rejects.toThrow('without committing the statement');
    expect(() => database.exec(statement)).toThrow('UNIQUE');
    await expectInBoth([]);
  });

  test('says that the work may be saved if a savepoint has taken its only statement', async () => {
    const { topic, database, producer } = await shop();
    const sent = producer.sendInOwnTransaction(async (prepare) => {
      database.exec(
        `BEGIN; INSERT INTO orders VALUES (1, 5); SAVEPOINT s; ${await prepare({ topic, body: '4' })}; ROLLBACK TO s; COMMIT`,
      );
    });
    await expect(sent).rejects.toThrow(/may be committed.*savepoint/);
  });

  test('gets no statement if the work has not awaited it', async () => {
    const { topic, producer, expectInBoth } = await shop();
    const { result } = await producer.sendInOwnTransaction((prepare) => [prepare({ topic, body: '5' })]);
    await expect(result[0]).rejects.toThrow('await the transaction');
    await expectInBoth([]);
  });

  test('fails with DEADLINE_EXCEEDED, and not with a duplicate key, if a check came first', async () => {
    const { topic, database, producer, expectInBoth } = await shop();
    const sent = producer.sendInOwnTransaction(async (prepare) => {
      const statement = await prepare({ topic, body: '5' }, { checkImmunityTimeInSeconds: 0 });
      await expectInBoth([]);
      database.exec(statement);
    });
    await expect(sent).rejects.toMatchObject({
      code: 'DEADLINE_EXCEEDED',
      cause: { message: expect.stringContaining('UNIQUE') },
    });
  });
});

test('a table may be named like a keyword', async () => {
  const store = new SqliteOutcomes(new DatabaseSync(':memory:'), { table: 'order' });
  expect([await store.commit('a', () => {}), await store.decide('a'), await store.prune(1_000, 1)]).toEqual([
    true,
    'commit',
    0,
  ]);
});

test('the caller learns if the message of committed work is gone', async () => {
  const { topic, client, order, afterCommit } = await shop();
  afterCommit(() => client.admin().deleteTopic(topic));
  await expect(order(5)).rejects.toThrow('the work is committed, but');
});

test('the first outcome is final, until it is pruned', async () => {
  const { database, store } = await shop();
  expect([await store.decide('a'), await store.commit('a', () => {}), await store.decide('a')]).toEqual([
    'rollback',
    false,
    'rollback',
  ]);
  expect([await store.commit('b', () => {}), await store.decide('b')]).toEqual([true, 'commit']);
  database.exec("UPDATE ledgermq_outcomes SET decided_at_s = decided_at_s - 7200 WHERE msg_id = 'a'");
  expect([await store.prune(3_600_000, 10), await store.decide('b')]).toEqual([1, 'commit']);
});

test('a job queue in place of a topic is registered, and checks its jobs', async () => {
  const { topic, client, database, producer } = await shop();
  const queue = client.jobs(defineTopic(topic, z.object({ to: z.string() })), {
    group: 'mailers',
    consumeFromWhere: 'last',
  });
  const { result } = await producer.sendInTransaction({ topic: queue, body: { to: 'ann' } }, () => 5);
  await producer.sendInOwnTransaction(async (prepare) =>
    database.exec(await prepare({ topic: queue, body: { to: 'bob' }, tag: 'a' })),
  );
  // @ts-expect-error: the body does not match the schema
  await expect(producer.sendInTransaction({ topic: queue, body: { to: 7 } }, save)).rejects.toThrow('INVALID_BODY');
  expect([result, await queue.counts()]).toMatchObject([5, { waiting: 2 }]);
  const mistyped = client.jobs(topic, { group: 'mialers' });
  await expect(producer.sendInTransaction({ topic: mistyped, body: 'x' }, save)).rejects.toThrow('SECOND_GROUP');
  await expect(queue.add({ to: 'ann' }, { tx: database } as never)).rejects.toThrow('use client.databaseProducer()');
});

test('a queue from defineJobs() takes the data of each tag', async () => {
  const { topic, client, database, producer } = await shop();
  const queue = client.jobs(defineJobs<{ mail: { data: { to: string } }; bill: { data: { total: number } } }>(topic));
  await producer.sendInTransaction({ topic: queue, tag: 'mail', body: { to: 'ann' } }, save);
  await producer.sendInOwnTransaction(async (prepare) => {
    database.exec(await prepare({ topic: queue, tag: 'bill', body: { total: 5 } }));
    // @ts-expect-error: the data of another tag
    await prepare({ topic: queue, tag: 'bill', body: { to: 'ann' } });
    // @ts-expect-error: no tag
    await prepare({ topic: queue, body: { to: 'ann' } });
  });
  expect(await queue.counts()).toMatchObject({ waiting: 2 });
});

test('a job keeps its result if its queue keeps all', async () => {
  const { topic, client, producer } = await shop();
  const queue = client.jobs(topic, { keepResult: true });
  const sent = await producer.sendInTransaction({ topic: queue, body: 'ann' }, save);
  await queue.work((job) => `mailed ${job.text()}`);
  expect(await queue.outcome(await queue.add('bob', { after: [sent] }))).toMatchObject({ state: 'finished' });
  expect(await queue.outcome(sent)).toMatchObject({ state: 'finished', result: 'mailed ann' });
});

test('a job can keep its result, and wait for other jobs', async () => {
  const { topic, client, database, producer } = await shop();
  const queue = client.jobs(topic);
  const first = await producer.sendInTransaction(
    { topic: queue, body: 'first', keepResult: true, delayMs: 3_600_000 },
    save,
  );
  const { messages } = await producer.sendInOwnTransaction(async (prepare) =>
    database.exec(await prepare({ topic: queue, body: 'second', keepResult: true, after: [first] })),
  );
  await queue.remove(first.msgId);
  await queue.work(() => {});
  expect(await Promise.all(messages.map((job) => queue.outcome(job.msgId)))).toMatchObject([{ state: 'deadLetter' }]);
});

test('a message that is older than the table of outcomes stays open, because its outcome may have been dropped', async () => {
  const topic = `t${topics++}`;
  const [crashing, restarted] = [open(), open()];
  await crashing.admin().createTopic(topic, { queues: 1 });
  const sender = crashing.transactionProducer({ group: topic, checkLocalTransaction: () => 'unknown' });
  const database = new DatabaseSync(':memory:');
  const store = new SqliteOutcomes(database);
  database.exec('UPDATE ledgermq_outcomes SET decided_at_s = decided_at_s + 3600');
  await sender.begin({ topic, body: '' }, { checkImmunityTimeInSeconds: 1 });
  await crashing.close();
  const { promise: reported, resolve: onError } = Promise.withResolvers<unknown>();
  restarted.databaseProducer({ group: topic, store, onError });
  expect(String(await reported)).toContain('table is younger than the message');
  expect(await restarted.admin().pendingTransactions({ producerGroup: topic })).toHaveLength(1);
});

test('a store does not take an existing table for a young one', async () => {
  const database = new DatabaseSync(':memory:');
  expect(await new SqliteOutcomes(database).isCreatedAfter(0)).toBe(true);
  database.exec('DELETE FROM ledgermq_outcomes');
  expect(await new SqliteOutcomes(database).isCreatedAfter(0)).toBe(false);
});

/** Prepares a message, and leaves the producer group before the outcome is reported. */
async function abandon(topic: string, database: DatabaseSync, isCommitted: boolean): Promise<void> {
  const client = open();
  await client.admin().createTopic(topic, { queues: 1 });
  const store = new SqliteOutcomes(database);
  vi.spyOn(store, 'decide').mockRejectedValue(new Error('down'));
  vi.spyOn(store, 'has').mockRejectedValue(new Error('down'));

  await using producer = client.databaseProducer({ group: topic, store, onError: () => {} });
  const sent = producer.sendInOwnTransaction(async (prepare) => {
    const statement = await prepare({ topic, body: '' }, { checkImmunityTimeInSeconds: 1 });
    if (isCommitted) database.exec(statement);
  });
  await expect(sent).rejects.toThrow('OUTCOME_UNKNOWN');
}

test.for([
  ['committed work', true, ''],
  ['work that was not committed', false, ''],
  ['committed work whose table has lost its id', true, "DELETE FROM ledgermq_outcomes WHERE msg_id = 'table id'"],
] as const)('only its own table answers the check for %s', async ([, isCommitted, change]) => {
  const topic = `t${topics++}`;
  const database = new DatabaseSync(':memory:');
  const otherStore = new SqliteOutcomes(new DatabaseSync(':memory:'));
  await abandon(topic, database, isCommitted);
  database.exec(change);
  const client = open();
  const pending = () => client.admin().pendingTransactions({ producerGroup: topic });

  const onError = vi.fn();
  const stranger = client.databaseProducer({ group: topic, store: otherStore, onError });
  await expect.poll(() => String(onError.mock.lastCall)).toContain('another table of outcomes');
  expect(await pending()).toHaveLength(1);

  await stranger.close();
  client.databaseProducer({ group: topic, store: new SqliteOutcomes(database) });
  await expect.poll(pending).toHaveLength(0);
  expect(await client.popConsumer({ group: topic, topic }).pop(10, 0)).toHaveLength(isCommitted ? 1 : 0);
});

test('the id of a table outlasts pruning', async () => {
  const store = new SqliteOutcomes(new DatabaseSync(':memory:'));
  await store.tableId('first');
  expect(await store.prune(-3_600_000, 9)).toBe(1);
  expect(await store.tableId('second')).toBe('first');
});
