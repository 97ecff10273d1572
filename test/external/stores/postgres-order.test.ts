/** The order of a key's messages, with PostgreSQL's locks. */
import pg from 'pg';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LedgerClient, type PostgresClient, PostgresOutcomes } from '../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../src/testing.ts';
import { PostgresServer } from './postgres-server.ts';

type Hook = () => Promise<unknown>;
interface Hooks {
  readonly beforeLock?: Hook;
  readonly afterCommit?: Hook;
}

let broker: TestBroker;
let client: LedgerClient;
let postgres: PostgresServer;
let pool: pg.Pool;
let topics = 0;

beforeAll(async () => {
  postgres = await PostgresServer.start();
  broker = await startTestBroker();
  client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
  pool = new pg.Pool({ host: postgres.host, user: 'postgres' });
  await pool.query('CREATE TABLE customers (id text PRIMARY KEY, plans text[]); CREATE TABLE visits (id text)');
  await pool.query('CREATE ROLE tenant; GRANT ALL ON customers, visits TO tenant');
  await new PostgresOutcomes(pool).createTable();
});
afterAll(async () => {
  await client.close();
  await pool.end();
  await Promise.all([broker.stop(), postgres.stop()]);
});

/** The places at which a transaction can get its message. All but the first two are before its lock. */
const STYLES = ['given', 'ownLate', 'ownFirst', 'ownAfterOtherWrite'] as const;
type Style = (typeof STYLES)[number];

/** Its id is also the name of a topic and of a group. */
async function newCustomer() {
  const id = `t${topics++}`;
  await client.admin().createTopic(id, { queues: 1 });
  await pool.query("INSERT INTO customers VALUES ($1, '{}')", [id]);

  async function change(style: Style, plan: string, { beforeLock, afterCommit }: Hooks = {}): Promise<void> {
    const store = new PostgresOutcomes<pg.PoolClient>(pool);
    await using producer = client.databaseProducer({ group: id, store });
    const message = { topic: id, orderingKey: id, body: plan };
    const update = async (tx: PostgresClient): Promise<void> => {
      await beforeLock?.();
      await tx.query("SELECT set_config('role', 'tenant', true)");
      await tx.query('UPDATE customers SET plans = plans || $1::text WHERE id = $2', [plan, id]);
    };

    if (style === 'given') {
      const commit = store.commit.bind(store);
      store.commit = (...args) => commit(...args).finally(afterCommit);
      await producer.sendInTransaction(message, update);
      return;
    }

    await producer.sendInOwnTransaction(async (prepare) => {
      const tx = await pool.connect();
      await tx.query('BEGIN');
      if (style === 'ownLate') await update(tx).then(() => tx.query('RESET ROLE'));
      if (style === 'ownAfterOtherWrite') await tx.query('INSERT INTO visits VALUES ($1)', [id]);
      await tx.query(await prepare(message));
      if (style !== 'ownLate') await update(tx);
      await tx.query('COMMIT');
      tx.release();
      await afterCommit?.();
    });
  }

  const isHeld = async (): Promise<boolean> =>
    (await client.admin().pendingTransactions({ producerGroup: id })).some(({ heldBy }) => heldBy !== undefined);

  async function orders(): Promise<{ readonly saved: string[]; readonly delivered: string[] }> {
    await using consumer = client.popConsumer({ group: id, topic: id });
    const { rows } = await pool.query('SELECT plans FROM customers WHERE id = $1', [id]);
    return { saved: rows[0].plans, delivered: (await consumer.pop(200, 0)).map((message) => message.text()) };
  }
  return { change, isHeld, orders };
}

const PAIRS = STYLES.flatMap((first) => STYLES.map((second) => [first, second] as const));

test.each(PAIRS)('a producer (%s) that is slow after its commit holds up the next one (%s)', async (first, second) => {
  const { change, isHeld, orders } = await newCustomer();
  let next: Promise<void> | undefined;
  const afterCommit = async (): Promise<void> => {
    next = change(second, 'cancelled');
    await expect.poll(isHeld).toBe(true);
  };
  await change(first, 'yearly', { afterCommit });
  await next;
  expect(await orders()).toEqual({ saved: ['yearly', 'cancelled'], delivered: ['yearly', 'cancelled'] });
});

test.each(PAIRS)(
  'a producer (%s) that is slow before its lock is passed by the next one (%s)',
  async (first, second) => {
    const { change, orders } = await newCustomer();
    await change(first, 'slow', { beforeLock: () => change(second, 'quick') });
    expect(await orders()).toEqual({ saved: ['quick', 'slow'], delivered: ['quick', 'slow'] });
  },
);

test("racing producers that prepare under the lock deliver in the database's order", async () => {
  const { change, orders } = await newCustomer();
  const run = async (style: Style, name: number): Promise<void> => {
    for (let i = 0; i < 20; i++) await change(style, `${name} ${i}`);
  };
  await Promise.all((['given', 'ownLate', 'given', 'ownLate', 'given', 'ownLate'] as const).map(run));

  const { saved, delivered } = await orders();
  expect([saved.length, delivered]).toEqual([120, saved]);
});

test.each([
  ['READ COMMITTED', 1],
  ['REPEATABLE READ', 0],
  ['SERIALIZABLE', 0],
])('at %s, a transaction never passes one that has committed since its start', async (level, notes) => {
  const store = new PostgresOutcomes(pool);
  const id = `t${topics++}`;
  const tx = await pool.connect();
  await tx.query(`BEGIN ISOLATION LEVEL ${level}; SELECT FROM visits`);
  await pool.query(store.statement(`${id}-committed`));
  await tx.query(store.statement(id, [`${id}-committed`, `${id}-open`]));
  const readLocks = await tx.query(
    "SELECT FROM pg_locks WHERE mode = 'SIReadLock' AND relation::regclass::text LIKE 'ledgermq_outcomes%'",
  );
  await tx.query('COMMIT');
  tx.release();

  expect(await store.passes(id)).toEqual([{ passing: id, passed: [`${id}-open`] }].slice(0, notes));
  expect([await store.has(id, 'commit'), readLocks.rowCount]).toEqual([true, 0]);
});
