/** Database producers and abandoned attempts, with a PostgreSQL server. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import {
  idempotentInOwnTransaction,
  idempotentInTransaction,
  LedgerClient,
  type PostgresClient,
  PostgresMarks,
  PostgresOutcomes,
} from '../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../src/testing.ts';
import { until } from '../../integration/e2e/test-cluster.ts';
import { PostgresServer } from './postgres-server.ts';

let broker: TestBroker;
let client: LedgerClient;
let postgres: PostgresServer;
let pool: pg.Pool;
let store: PostgresOutcomes<pg.PoolClient>;
let topics = 0;

beforeAll(async () => {
  postgres = await PostgresServer.start();
  broker = await startTestBroker();
  client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
  pool = new pg.Pool({ host: postgres.host, user: 'postgres' });
  store = new PostgresOutcomes(pool);
  await pool.query('CREATE TABLE orders (id text PRIMARY KEY, total int)');
  await pool.query('CREATE ROLE tenant; GRANT INSERT ON orders TO tenant');
  await Promise.all([store.createTable(), store.createTable(), new PostgresMarks(pool).createTable()]);
});
afterAll(async () => {
  await client.close();
  await pool.end();
  await Promise.all([broker.stop(), postgres.stop()]);
});

/** Its name is also that of a group and of an order. */
async function newTopic(): Promise<string> {
  const topic = `t${topics++}`;
  await client.admin().createTopic(topic, { queues: 1 });
  return topic;
}

const save = (tx: Pick<PostgresClient, 'query'>, id: string, total: number): Promise<unknown> =>
  tx.query('INSERT INTO orders VALUES ($1, $2)', [id, total]);
const totals = async (id: string): Promise<number[]> =>
  (await pool.query('SELECT total FROM orders WHERE id = $1', [id])).rows.map(({ total }) => total);
const decided = (group: string): Promise<unknown> =>
  until(
    'no transaction is open',
    async () => (await client.admin().pendingTransactions({ producerGroup: group })).length === 0,
  );

async function expectInBoth(topic: string, expected: readonly number[]): Promise<void> {
  await decided(topic);
  await using consumer = client.popConsumer({ group: topic, topic });
  const delivered = (await consumer.pop(10, 0)).map((message) => message.json());
  expect({ saved: await totals(topic), delivered }).toEqual({ saved: expected, delivered: expected });
}

describe.concurrent('a database producer', () => {
  test('publishes nothing for a repeated order number', async () => {
    const topic = await newTopic();
    const producer = client.databaseProducer({ group: topic, store });
    const order = (total: number) =>
      producer.sendInTransaction({ topic, body: `${total}` }, (tx) => save(tx, topic, total));
    expect(await order(5)).toMatchObject({ offset: 0, result: { rowCount: 1 } });
    await expect(order(500)).rejects.toMatchObject({ code: '23505' });
    await expectInBoth(topic, [5]);
  });

  const STEPS = [
    'the half message',
    'BEGIN',
    'the record',
    'the work',
    'the verification',
    'COMMIT',
    "the message's commit",
  ];
  test.each(STEPS)('that is killed after %s leaves both or neither', async (name) => {
    const topic = await newTopic();
    const step = STEPS.indexOf(name);
    client.databaseProducer({ group: topic, store });
    const args = [join(import.meta.dirname, 'sender.ts'), broker.endpoint, postgres.host, topic, `${step}`];
    expect(await once(spawn(process.execPath, args, { stdio: 'inherit' }), 'exit')).toEqual([null, 'SIGKILL']);
    await expectInBoth(topic, step >= STEPS.indexOf('COMMIT') ? [5] : []);
  });

  test('cannot commit work after a check has rolled its message back', async () => {
    const topic = await newTopic();
    const slow = (tx: PostgresClient): Promise<unknown> => decided(topic).then(() => save(tx, topic, 5));
    const sent = client
      .databaseProducer({ group: topic, store })
      .sendInTransaction({ topic, body: '5' }, slow, { checkImmunityTimeInSeconds: 1 });
    await expect(sent).rejects.toThrow(/DEADLINE_EXCEEDED.*checkImmunityTimeInSeconds/);
    await expectInBoth(topic, []);
  });

  test('lets the work choose its isolation level', async () => {
    const topic = await newTopic();
    const { result } = await client
      .databaseProducer({ group: topic, store })
      .sendInTransaction({ topic, body: '5' }, async (tx) => {
        await tx.query('SET TRANSACTION ISOLATION LEVEL SERIALIZABLE');
        await save(tx, topic, 5);
        return (await tx.query('SHOW transaction_isolation')).rows;
      });
    expect(result).toEqual([{ transaction_isolation: 'serializable' }]);
    await expectInBoth(topic, [5]);
  });

  const SERIALIZABLE = 'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE';
  test.each([
    [['SET LOCAL ROLE tenant'], 'RESET ROLE', 'tenant read committed'],
    [['SET LOCAL ROLE tenant'], 'SELECT', 'tenant read committed'],
    [['SET search_path = nowhere'], 'RESET search_path', 'postgres read committed'],
    [[SERIALIZABLE, 'SET LOCAL ROLE tenant'], 'RESET ROLE', 'tenant serializable'],
    [['SET LOCAL ROLE tenant', SERIALIZABLE], 'RESET ROLE', 'tenant serializable'],
    [
      ['SET LOCAL ROLE tenant', "SET LOCAL transaction_isolation = 'serializable'"],
      'RESET ROLE',
      'tenant serializable',
    ],
    [[`/* route: orders; */ ${SERIALIZABLE}; -- it's traced`], 'SELECT', 'postgres serializable'],
    [["SET LOCAL app.tenant = 'a;--b'", SERIALIZABLE], 'SELECT', 'postgres serializable'],
    [['BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL ROLE tenant;'], 'COMMIT', 'tenant repeatable read'],
    [['SET LOCAL ROLE tenant', `${SERIALIZABLE}; SELECT 1`], 'SELECT', 'tenant serializable'],
    [["SET LOCAL lock_timeout = '5s'", 'SET TRANSACTION NOT DEFERRABLE'], 'SELECT', 'postgres read committed'],
    [['SET LOCAL ROLE tenant', `${SERIALIZABLE}, DEFERRABLE`], 'RESET ROLE', 'tenant serializable deferrable'],
    [['SET LOCAL ROLE tenant; SET TRANSACTION DEFERRABLE'], 'RESET ROLE', 'tenant read committed deferrable'],
    [['SET TRANSACTION DEFERRABLE', 'SET LOCAL ROLE tenant', SERIALIZABLE], 'SELECT', 'tenant serializable deferrable'],
    [
      ["SET SCHEMA 'nowhere'", 'SET transaction_deferrable = on'],
      'RESET search_path',
      'postgres read committed deferrable',
    ],
    [
      ['SET TRANSACTION READ ONLY', 'SET LOCAL ROLE tenant', 'SET TRANSACTION READ WRITE'],
      'SELECT',
      'tenant read committed',
    ],
    [['SET LOCAL SESSION AUTHORIZATION tenant', 'BEGIN DEFERRABLE'], 'SELECT', 'tenant read committed deferrable'],
    [
      ["SET LOCAL app.a = $$;--$$; SET LOCAL app.b = E'\\';'", 'RESET app.a', 'SHOW role', SERIALIZABLE],
      'SELECT',
      'postgres serializable',
    ],
  ])('commits work that begins with %j and ends with %s', async (first, last, expected) => {
    const topic = await newTopic();
    const { result } = await client
      .databaseProducer({ group: topic, store })
      .sendInTransaction({ topic, body: '5' }, async (tx) => {
        for (const text of first) await tx.query(text);
        await tx.query('INSERT INTO public.orders VALUES ($1, 5)', [topic]);
        const { rows } = await tx.query(`SELECT concat_ws(' ', current_user, current_setting('transaction_isolation'),
        CASE WHEN current_setting('transaction_deferrable')::bool THEN 'deferrable' END) AS modes`);
        await tx.query(last);
        return rows[0].modes;
      });
    expect(result).toBe(expected);
    await expectInBoth(topic, [5]);
  });

  test('lets work import a snapshot after another setting', async () => {
    const topic = await newTopic();
    const exporter = new pg.Client({ host: postgres.host, user: 'postgres' });
    await exporter.connect();
    await using _ = { [Symbol.asyncDispose]: () => exporter.end() };
    await exporter.query('BEGIN');
    const { id } = (await exporter.query('SELECT pg_export_snapshot() AS id')).rows[0];
    await save(pool, topic, 5);
    const { result } = await client
      .databaseProducer({ group: topic, store })
      .sendInTransaction({ topic, body: '5' }, async (tx) => {
        await tx.query("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SET LOCAL lock_timeout = '5s'");
        await tx.query(`SET TRANSACTION SNAPSHOT '${id}'`);
        return (await tx.query('SELECT FROM orders WHERE id = $1', [topic])).rowCount;
      });
    expect(result).toBe(0);
    await expectInBoth(topic, [5]);
  });

  test("records the outcome where the pool's connections look, and leaves the work's settings as they are", async () => {
    const topic = await newTopic();
    const own = new pg.Pool({ host: postgres.host, user: 'postgres', max: 1 });
    await using _ = { [Symbol.asyncDispose]: () => own.end() };
    await own.query('CREATE SCHEMA shop; SET search_path = shop');
    const outcomes = new PostgresOutcomes(own);
    await outcomes.createTable();
    await using producer = client.databaseProducer({ group: topic, store: outcomes });
    const { msgId, result } = await producer.sendInTransaction({ topic, body: '5' }, async (tx) => {
      // Queries that are not awaited one by one keep their order.
      const texts = [
        `SET LOCAL search_path = "Ann's", public`,
        `INSERT INTO orders VALUES ('${topic}', 5)`,
        'SHOW search_path',
      ];
      return (await Promise.all(texts.map((text) => tx.query(text)))).at(-1)?.rows;
    });
    expect(result).toEqual([{ search_path: `"Ann's", public` }]);
    expect([await outcomes.has(msgId, 'commit'), await store.has(msgId, 'commit')]).toEqual([true, false]);
    await expectInBoth(topic, [5]);
  });

  test('lets work lock a table before its snapshot is taken', async () => {
    const topic = await newTopic();
    await pool.query('CREATE TABLE seats (id int)');
    const { result } = await client
      .databaseProducer({ group: topic, store })
      .sendInTransaction({ topic, body: '5' }, async (tx) => {
        await tx.query('SET TRANSACTION ISOLATION LEVEL REPEATABLE READ');
        await tx.query("SET LOCAL lock_timeout = '5s'");
        await tx.query('LOCK TABLE seats IN ACCESS SHARE MODE');
        // Stands for a writer that commits while the lock is awaited.
        await pool.query('INSERT INTO seats VALUES (1)');
        return (await tx.query('SELECT FROM seats')).rowCount;
      });
    expect(result).toBe(1);
  });

  test('keeps the message of work that commits and then fails', async () => {
    const topic = await newTopic();
    const work = (tx: PostgresClient): Promise<unknown> =>
      tx.query(`BEGIN; INSERT INTO orders VALUES ('${topic}', 5); COMMIT; SELECT 1/0`);
    const sent = client.databaseProducer({ group: topic, store }).sendInTransaction({ topic, body: '5' }, work);
    await expect(sent).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN', cause: { code: '22012' } });
    await expectInBoth(topic, [5]);
  });

  test.each(['ROLLBACK', 'SELECT 1/0', 'SELECT pg_terminate_backend(pg_backend_pid())'])(
    'publishes nothing if the work runs %s and returns',
    async (text) => {
      const topic = await newTopic();
      const work = (tx: PostgresClient): Promise<unknown> =>
        save(tx, topic, 5).then(() => tx.query(text).catch(() => null));
      await expect(
        client.databaseProducer({ group: topic, store }).sendInTransaction({ topic, body: '5' }, work),
      ).rejects.toThrow();
      await expectInBoth(topic, []);
    },
  );
});

describe('the outcomes', () => {
  test('a check waits for a transaction that has recorded its message', async () => {
    const other = await pool.connect();
    await other.query("BEGIN; INSERT INTO ledgermq_outcomes (msg_id, outcome) VALUES ('racing', 'commit')");
    const outcome = store.decide('racing');
    await until(
      'the check waits',
      async () => (await pool.query('SELECT FROM pg_locks WHERE NOT granted')).rowCount === 1,
    );
    await other.query('COMMIT');
    other.release();
    expect(await outcome).toBe('commit');
  });

  test('work that outlasts a check is committed, without a warning', async () => {
    const topic = await newTopic();
    const watched = new PostgresOutcomes(pool);
    const saved = Promise.withResolvers<unknown>();
    const decide = vi
      .spyOn(watched, 'decide')
      .mockImplementation((msgId) => saved.promise.then(() => store.decide(msgId)));
    const onError = vi.fn();
    const slow = async (tx: PostgresClient): Promise<void> => {
      saved.resolve(await save(tx, topic, 5));
      await until('a check has given up', () => decide.mock.settledResults[0]?.type === 'rejected');
    };
    await client
      .databaseProducer({ group: topic, store: watched, onError, checkTimeoutMs: 60_000 })
      .sendInTransaction({ topic, body: '5' }, slow, { checkImmunityTimeInSeconds: 0 });
    await expectInBoth(topic, [5]);
    expect(onError).not.toHaveBeenCalled();
  });

  test('the checks of one long transaction take two connections', async () => {
    const topic = await newTopic();
    const own = new pg.Pool({ host: postgres.host, user: 'postgres' });
    onTestFinished(() => own.end());
    const watched = new PostgresOutcomes(own);
    const saved = Promise.withResolvers<unknown>();
    const decide = watched.decide.bind(watched);
    const checks = vi
      .spyOn(watched, 'decide')
      .mockImplementation((...args) => saved.promise.then(() => decide(...args)));
    // The first send prunes, which takes a connection, too.
    vi.spyOn(watched, 'prune').mockResolvedValue(0);
    await using producer = client.databaseProducer({ group: topic, store: watched, checkTimeoutMs: 60_000 });
    await producer.sendInOwnTransaction(async (prepare) => {
      const statements = await Promise.all(
        [1, 2, 3, 4].map(() => prepare({ topic, body: '' }, { checkImmunityTimeInSeconds: 0 })),
      );
      const tx = await pool.connect();
      saved.resolve(await tx.query(`BEGIN; ${statements.join(';')}`));
      await until(
        'all are checked',
        () => checks.mock.settledResults.filter(({ type }) => type === 'rejected').length >= 4,
      );
      await tx.query('COMMIT');
      tx.release();
    });
    expect(own.totalCount).toBe(2);
  });

  test('a store creates its schema, and knows whether its table is younger than a message', async () => {
    const own = new PostgresOutcomes(pool, { table: 'fresh.outcomes' });
    await Promise.all([own.createTable(), own.createTable()]);
    expect([await own.isCreatedAfter(0), await own.isCreatedAfter(Date.now() + 3_600_000)]).toEqual([true, false]);
    await own.prune(0, 9);
    await own.createTable();
    expect(await own.isCreatedAfter(0)).toBe(false);
  });

  test('stores that start together agree on the id of their table, which outlasts pruning', async () => {
    const own = new PostgresOutcomes(pool, { table: 'named.outcomes' });
    await own.createTable();
    const ids = await Promise.all(['a', 'b', 'c'].map((proposal) => own.tableId(proposal)));
    await own.prune(0, 9);
    expect(new Set([...ids, await own.tableId('d')]).size).toBe(1);
  });

  test('a store that has waited for another finds the schema that the other has created', async () => {
    const two = new pg.Pool({ host: postgres.host, user: 'postgres', max: 2 });
    onTestFinished(() => two.end());
    const holder = await pool.connect();
    onTestFinished(() => holder.release(true));
    // From the second round on, the connections answer from their caches of the catalog.
    for (const schema of ['race1', 'race2', 'race3']) {
      await holder.query('BEGIN; SELECT pg_advisory_xact_lock(7810759568219630961)');
      const created = Promise.all(
        [1, 2].map(() => new PostgresOutcomes(two, { table: `${schema}.outcomes` }).createTable()),
      );
      await expect.poll(async () => (await pool.query('SELECT FROM pg_locks WHERE NOT granted')).rowCount).toBe(2);
      await holder.query('COMMIT');
      await created;
    }
  });

  test('do not make serializable transactions conflict, and neither do the marks', async () => {
    // Without an index, as the planner reads a small table.
    const options = '-c default_transaction_isolation=serializable -c enable_indexscan=off -c enable_bitmapscan=off';
    const strict = new pg.Pool({ host: postgres.host, user: 'postgres', options });
    onTestFinished(() => strict.end());
    const [outcomes, marks] = [new PostgresOutcomes(strict), new PostgresMarks(strict)];
    const allBegun = Promise.withResolvers<void>();
    let begun = 0;
    const work = async (tx: PostgresClient): Promise<void> => {
      await tx.query('SELECT 1');
      if (++begun === 4) allBegun.resolve();
      await allBegun.promise;
    };
    const results = await Promise.all(
      ['s1', 's2'].flatMap((key) => [outcomes.commit(key, work), marks.once('g', key, work)]),
    );
    expect(results).toEqual([true, true, true, true]);
  });

  test('a send prunes the old ones', async () => {
    await pool.query(
      "INSERT INTO ledgermq_outcomes SELECT 'aged' || n, 'commit', now() - (n + 0.5) * interval '1 day' FROM generate_series(0, 2500) n",
    );
    const topic = await newTopic();
    await client.databaseProducer({ group: topic, store }).sendInTransaction({ topic, body: '' }, () => {});
    await expect
      .poll(async () => (await pool.query("SELECT FROM ledgermq_outcomes WHERE msg_id LIKE 'aged%'")).rowCount)
      .toBe(7);
  });
});

describe('a role that cannot create tables', () => {
  let app: pg.Pool;
  beforeAll(async () => {
    await pool.query('CREATE ROLE app LOGIN');
    await pool.query('CREATE DATABASE migrated');
    const owner = new pg.Pool({ host: postgres.host, user: 'postgres', database: 'migrated' });
    const guide = readFileSync(join(import.meta.dirname, '../../../docs/guide/transactions.md'), 'utf8');
    // A migration tool that resets its own schema runs the statements again.
    await owner.query(`REVOKE CREATE ON SCHEMA public FROM PUBLIC; ${/```sql([^`]*)```/.exec(guide)?.[1]?.repeat(2)}`);
    await owner.query(`CREATE TABLE ledgermq_outcomes (LIKE ledgermq.outcomes INCLUDING ALL);
      CREATE TABLE ledgermq_done (LIKE ledgermq.done INCLUDING ALL);
      GRANT SELECT, INSERT, UPDATE, DELETE ON ledgermq_outcomes, ledgermq_done TO app`);
    await owner.end();
    app = new pg.Pool({ host: postgres.host, user: 'app', database: 'migrated' });
  });
  afterAll(() => app.end());

  test.each(['ledgermq.', 'ledgermq_', 'public.ledgermq_'])(
    'uses the tables and grants of the guide, named %s…',
    async (prefix) => {
      const outcomes = new PostgresOutcomes(app, { table: `${prefix}outcomes` });
      const marks = new PostgresMarks(app, { table: `${prefix}done` });
      await Promise.all([outcomes.createTable(), marks.createTable()]);
      expect([await outcomes.commit('a', () => {}), await outcomes.decide('b'), await outcomes.prune(0, 9)]).toEqual([
        true,
        'rollback',
        2,
      ]);
      expect([await marks.once('g', 'a', async () => {}), await marks.prune(0)]).toEqual([true, 1]);
    },
  );

  test('is given the statements for a missing table', async () => {
    await expect(new PostgresMarks(app, { table: 'missing' }).createTable()).rejects.toThrow(
      /NO_PERMISSION.*CREATE TABLE.*"missing".*GRANT/,
    );
  });
});

describe('the marks', () => {
  test('may be in a table that is named like a keyword', async () => {
    const marks = new PostgresMarks(pool, { table: 'order' });
    await marks.createTable();
    expect([await marks.once('g', 'a', async () => {}), await marks.has('g', 'a')]).toEqual([true, true]);
  });

  describe.each(['consumer', 'popConsumer'] as const)('of a %s', (kind) => {
    test.each([
      ['COMMIT; SELECT 1/0', /has committed .* division by zero/],
      ['ROLLBACK', /has rolled back/],
    ])('make a dead letter at once if the handler runs %s', async (statements, reason) => {
      const topic = await newTopic();
      const work = vi.fn((_message: unknown, tx: PostgresClient) => tx.query(statements));
      const handler = idempotentInTransaction({ store: new PostgresMarks(pool) }, work);
      const onError = vi.fn();
      await client.producer().send({ topic, body: '' });
      await using consumer = client[kind]({ group: topic, topic, handler, onError, retryBackoffBaseMs: 1 });
      await consumer.start();
      await expect.poll(async () => (await client.admin().deadLetters(topic).list()).letters).toHaveLength(1);
      expect(work).toHaveBeenCalledOnce();
      expect(String(onError.mock.calls[0]?.[0])).toMatch(reason);
    });
  });

  test('pass on the error of work that has not committed, although another attempt has', async () => {
    const marks = new PostgresMarks(pool);
    const work = async (tx: PostgresClient): Promise<void> => {
      await tx.query('ROLLBACK');
      await marks.once('g', 'overtaken', async () => {});
      await tx.query('SELECT 1/0');
    };
    await expect(marks.once('g', 'overtaken', work)).rejects.toMatchObject({ code: '22012' });
  });

  test('keep a retry from waiting behind an attempt that hangs in its own transaction', async () => {
    const topic = await newTopic();
    const hung = await pool.connect();
    const errors: string[] = [];
    const work = vi.fn((_message: unknown, mark: () => string) =>
      hung.query(`BEGIN; ${mark()}`).then(() => Promise.reject(new Error('hung'))),
    );
    const handler = idempotentInOwnTransaction({ store: new PostgresMarks(pool) }, work);
    await client.producer().send({ topic, body: '' });
    const onError = (error: unknown): number => errors.push(String(error));
    await using consumer = client.popConsumer({
      group: topic,
      topic,
      handler,
      onError,
      retryBackoffBaseMs: 1,
      maxAttempts: 2,
    });
    await consumer.start();
    await expect.poll(() => errors).toEqual(['Error: hung', expect.stringContaining('IN_PROGRESS')]);
    hung.release(true);
    expect(work).toHaveBeenCalledOnce();
  });
});

describe.each(['consumer', 'popConsumer'] as const)('an attempt of %s that hangs', (kind) => {
  const never = (): Promise<unknown> => new Promise(() => {});

  async function hanging(
    hang: (tx: PostgresClient) => Promise<unknown>,
    options: { consumeTimeoutMs?: number; releaseTimeoutMs?: number },
  ) {
    const topic = await newTopic();
    const own = new pg.Pool({ host: postgres.host, user: 'postgres', max: 1 });
    const { promise: begun, resolve } = Promise.withResolvers<PostgresClient>();
    let calls = 0;
    const handler = idempotentInTransaction({ store: new PostgresMarks(own) }, async (_message, tx) => {
      const isFirst = ++calls === 1;
      resolve(tx);
      await save(tx, topic, isFirst ? 1 : 2);
      if (isFirst) await hang(tx);
    });
    await client.producer().send({ topic, body: '' });
    const consumer = client[kind]({ group: topic, topic, handler, retryBackoffBaseMs: 1, ...options });
    await consumer.start();
    return { topic, tx: await begun, close: () => consumer.close().then(() => own.end()) };
  }

  test.each([
    ['another service', never],
    ['the database', (tx: PostgresClient) => tx.query('SELECT pg_sleep(100)')],
  ])('in %s is rolled back, and leaves the pool to the next one', async (_where, hang) => {
    const { topic, tx, close } = await hanging(hang, { consumeTimeoutMs: 500 });
    await expect.poll(() => totals(topic)).toEqual([2]);
    await expect(tx.query('SELECT 1')).rejects.toThrow();
    await close();
  });

  test('lets the pool end after close()', async () => {
    const { topic, close } = await hanging(never, { releaseTimeoutMs: 50 });
    await close();
    expect(await totals(topic)).toEqual([]);
  });

  test('still commits if it ends while close() waits', async () => {
    const { topic, close } = await hanging((tx) => tx.query('SELECT 1'), { releaseTimeoutMs: 30_000 });
    await close();
    expect(await totals(topic)).toEqual([1]);
  });
});
