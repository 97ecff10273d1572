/** The order of a key's messages, with SQLite. test/external/stores has PostgreSQL. */
import { DatabaseSync } from 'node:sqlite';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LedgerClient, type OutcomeStore, SqliteOutcomes } from '../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../src/testing.ts';

type Hook = () => Promise<unknown>;
interface Habits {
  readonly beforeCommit?: Hook;
  readonly afterCommit?: Hook;
}

let broker: TestBroker;
let topics = 0;
beforeAll(async () => {
  broker = await startTestBroker();
});
afterAll(() => broker.stop());

async function shop() {
  const topic = `t${topics++}`;
  const client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
  onTestFinished(() => client.close());
  await client.admin().createTopic(topic, { queues: 1 });
  await client.jobs(topic).register();
  const database = new DatabaseSync(':memory:');

  /** Sends with a producer of its own, as another process would. */
  async function send(body: string, { beforeCommit, afterCommit }: Habits = {}) {
    const store = new SqliteOutcomes(database);
    const commit = store.commit.bind(store);
    store.commit = async (...args) => {
      await beforeCommit?.();
      return commit(...args).finally(afterCommit);
    };
    await using producer = client.databaseProducer({ group: topic, store });
    const message = { topic, orderingKey: 'ann', body };
    return await producer.sendInTransaction(message, () => undefined, { checkImmunityTimeInSeconds: 600 });
  }

  const open = () => client.admin().pendingTransactions({ producerGroup: topic });
  const untilHeld = () => expect.poll(async () => (await open()).some(({ holdsUp }) => holdsUp > 0)).toBe(true);
  const delivered = async (): Promise<string[]> =>
    (await client.popConsumer({ group: topic, topic }).pop(10, 0)).map((message) => message.text());
  return { topic, client, database, send, open, untilHeld, delivered };
}

test('a call waits behind an earlier commit, so that a send() after it comes last', async () => {
  const { topic, client, send, untilHeld, delivered } = await shop();
  let next: Promise<unknown> | undefined;
  const afterCommit = (): Promise<void> => {
    next = send('second').then(() => client.producer().send({ topic, orderingKey: 'ann', body: 'third' }));
    return untilHeld();
  };
  await send('first', { afterCommit });
  await next;
  expect(await delivered()).toEqual(['first', 'second', 'third']);
});

test('a transaction that is overtaken in the database holds up nothing', async () => {
  const { send, delivered } = await shop();
  await send('slow', { beforeCommit: () => send('quick') });
  expect(await delivered()).toEqual(['quick', 'slow']);
});

test('an overtaken transaction that reports first waits for the other', async () => {
  const { send, untilHeld, delivered } = await shop();
  let quick: Promise<unknown> | undefined;
  const untilQuickHasCommitted = () =>
    new Promise<void>((resolve) => {
      quick = send('quick', { afterCommit: () => Promise.resolve(resolve()).then(untilHeld) });
    });
  await send('slow', { beforeCommit: untilQuickHasCommitted });
  await quick;
  expect(await delivered()).toEqual(['quick', 'slow']);
});

test('a held job is waiting, names the transaction that holds it up, and cannot be removed', async () => {
  const { topic, client, send, open, untilHeld, delivered } = await shop();
  const committed = Promise.withResolvers<void>();
  const resumed = Promise.withResolvers<void>();
  const slow = send('first', { afterCommit: () => Promise.resolve(committed.resolve()).then(() => resumed.promise) });
  await committed.promise;
  const held = send('held');
  await untilHeld();

  const [first, second = expect.unreachable()] = await open();
  const jobs = client.jobs(topic);
  expect(second.heldBy).toBe(first?.transactionId);
  expect(await jobs.state(second.msgId)).toMatchObject({ state: 'waiting', heldBy: second.heldBy });
  const answer = await fetch(`${broker.endpoint.replace('ws:', 'http:')}/v1/queues/${topic}/jobs/${second.msgId}`);
  expect(await answer.json()).toMatchObject({ state: 'waiting', reason: expect.stringContaining(`${second.heldBy}`) });
  await expect(jobs.remove(second.msgId)).rejects.toMatchObject({ code: 'IN_PROGRESS' });

  resumed.resolve();
  expect(await Promise.all([slow, held])).toMatchObject([{ offset: 0 }, { offset: 1 }]);
  expect(await delivered()).toEqual(['first', 'held']);
});

test('a store that keeps no notes joins no line', async () => {
  const { topic, client, database, send, delivered } = await shop();
  const own = new SqliteOutcomes(database);
  const store: OutcomeStore<DatabaseSync> = {
    isSynchronous: true,
    commit: (msgId, work) => send('quick').then(() => own.commit(msgId, work)),
    decide: (msgId) => own.decide(msgId),
    prune: (olderThanMs, limit) => own.prune(olderThanMs, limit),
  };
  const producer = client.databaseProducer({ group: topic, store });
  await producer.sendInTransaction({ topic, orderingKey: 'ann', body: 'slow' }, () => undefined);
  expect([
    await delivered(),
    database.prepare("SELECT 1 FROM ledgermq_outcomes WHERE msg_id LIKE '% passes'").all(),
  ]).toEqual([['quick', 'slow'], []]);
});
