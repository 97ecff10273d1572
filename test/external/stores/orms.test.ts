/**
 * The guide's recipes with real libraries and PostgreSQL. Install the libraries with
 * `npm ci --prefix test/external/stores/orms`.
 */
import { execFile, execFileSync } from 'node:child_process';
import { mkdtempDisposableSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { idempotentInOwnTransaction, LedgerClient, PostgresMarks, PostgresOutcomes } from '../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../src/testing.ts';
import { PostgresServer } from './postgres-server.ts';

interface Order {
  readonly id: string;
  readonly total: number;
}

interface Library {
  transaction(work: (tx: unknown) => Promise<unknown>): Promise<unknown>;
  run(tx: unknown, statement: string): Promise<unknown>;
  save(tx: unknown, order: Order): Promise<unknown>;
  /** Saves in a transaction of the library on this connection. Prisma cannot be given one. */
  saveOn(client: pg.PoolClient, order: Order): Promise<unknown>;
  close(): Promise<unknown>;
}

const FOLDER = join(import.meta.dirname, 'orms');
const LIBRARIES_FILE = join(FOLDER, 'libraries.mjs');
const LIBRARIES_URL = pathToFileURL(LIBRARIES_FILE).href;
const GUIDE = readFileSync(join(import.meta.dirname, '../../../docs/guide/transactions.md'), 'utf8');
/** What SQL or a library could take for a quote, a placeholder or a comment. */
const AWKWARD = `'); -- ? $1 :name \\ " ü 🙂`;

let broker: TestBroker;
let client: LedgerClient;
let postgres: PostgresServer;
let pool: pg.Pool;
let store: PostgresOutcomes<pg.PoolClient>;
let marks: PostgresMarks<pg.PoolClient>;
let topics = 0;

beforeAll(async () => {
  // Prisma 7 would report its version to its makers, and download the engine for migrations, which `generate` does not
  // run.
  const env = { ...process.env, CHECKPOINT_DISABLE: '1', PRISMA_SCHEMA_ENGINE_BINARY: process.execPath };
  execFileSync(process.execPath, [join(FOLDER, 'node_modules/prisma/build/index.js'), 'generate'], {
    cwd: FOLDER,
    env,
    stdio: 'pipe',
  });
  postgres = await PostgresServer.start();
  broker = await startTestBroker();
  client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
  pool = new pg.Pool({ host: postgres.host, user: 'postgres' });
  [store, marks] = [
    new PostgresOutcomes(pool, { table: 'ledgermq.outcomes' }),
    new PostgresMarks(pool, { table: 'ledgermq.done' }),
  ];
  await Promise.all([
    pool.query('CREATE TABLE orders (id text PRIMARY KEY, total int)'),
    store.createTable(),
    marks.createTable(),
  ]);
}, 120_000);
afterAll(async () => {
  await client.close();
  await pool.end();
  await Promise.all([broker.stop(), postgres.stop()]);
});

/** Its name is also that of a group, and begins the ids of its orders. */
async function newTopic(): Promise<string> {
  const topic = `t${topics++}-`;
  await client.admin().createTopic(topic, { queues: 1 });
  return topic;
}

const totals = async (topic: string): Promise<number[]> =>
  (await pool.query('SELECT total FROM orders WHERE starts_with(id, $1)', [topic])).rows.map(({ total }) => total);

async function expectInBoth(topic: string, expected: readonly number[]): Promise<void> {
  expect(await client.admin().pendingTransactions({ producerGroup: topic })).toEqual([]);
  await using consumer = client.popConsumer({ group: topic, topic });
  const delivered = (await consumer.pop(10, 0)).map((message) => message.json());
  expect({ saved: await totals(topic), delivered }).toEqual({ saved: expected, delivered: expected });
}

async function pushWithDrizzle(database: string): Promise<void> {
  const env = { ...process.env, PGHOST: postgres.host, PGUSER: 'postgres' };
  const flags = ['--force', '--dialect=postgresql', '--schema=drizzle-schema.mjs', `--url=postgresql:///${database}`];
  await promisify(execFile)(process.execPath, [join(FOLDER, 'node_modules/drizzle-kit/bin.cjs'), 'push', ...flags], {
    cwd: FOLDER,
    env,
  });
}

async function updateWithPrisma(database: string): Promise<void> {
  const { updateWithPrisma8 } = await import(LIBRARIES_URL);
  using migrations = mkdtempDisposableSync(join(tmpdir(), 'ledgermq-prisma-'));
  await updateWithPrisma8(`postgresql://postgres@/${database}?host=${postgres.host}`, migrations.path);
}

test.each([
  { tool: 'drizzle-kit push', database: 'pushed', migrate: pushWithDrizzle },
  { tool: 'prisma db update', database: 'updated', migrate: updateWithPrisma },
])(
  "$tool drops an unknown table of the default schema, but not the guide's",
  { timeout: 120_000 },
  async ({ database, migrate }) => {
    await pool.query(`CREATE DATABASE ${database}`);
    const migrated = new pg.Pool({ host: postgres.host, user: 'postgres', database });
    onTestFinished(() => migrated.end());
    // Otherwise drizzle-kit asks whether the unknown table is to be renamed.
    await migrated.query('CREATE TABLE orders (id text PRIMARY KEY)');
    const tables = [...GUIDE.matchAll(/new Postgres\w+\(pool(?:, \{ table: '(.*?)' \})?\)/g)].map(
      ([, table]) => table ?? 'ledgermq_outcomes',
    );
    for (const table of [...tables, 'unknown']) await new PostgresOutcomes(migrated, { table }).createTable();

    await migrate(database);

    // Prisma keeps its own records in a schema of that name.
    const { rows } = await migrated.query(
      "SELECT relid::regclass::text AS name FROM pg_stat_user_tables WHERE schemaname <> 'prisma'",
    );
    expect(new Set(rows.map(({ name }) => name))).toEqual(new Set(['orders', ...tables]));
  },
);

test("the guide's function for Prisma 8 is the one that is tested", () => {
  const [recipe] = /^function run\(.*?^\}$/ms.exec(GUIDE) ?? ['the guide has no such function'];
  expect(readFileSync(LIBRARIES_FILE, 'utf8')).toContain(recipe);
});

describe.each(['Drizzle', 'Knex', 'Kysely', 'TypeORM', 'Prisma 7', 'Prisma 8'])('%s', (name) => {
  let library: Library;
  beforeAll(async () => {
    const { LIBRARIES } = await import(LIBRARIES_URL);
    library = await LIBRARIES[name]({ host: postgres.host, user: 'postgres' });
  });
  afterAll(() => library.close());

  const order = (topic: string, total: number, afterCommit = (): void => {}): Promise<unknown> =>
    client.databaseProducer({ group: topic, store }).sendInOwnTransaction(async (prepare) => {
      await library.transaction(async (tx) => {
        await library.run(tx, await prepare({ topic, body: `${total}` }));
        await library.save(tx, { id: topic, total });
      });
      afterCommit();
    });

  test('sends the message of a saved order, and none for a refused one', async () => {
    const topic = await newTopic();
    expect(await order(topic, 5)).toMatchObject({ messages: [{ offset: 0 }] });
    await expect(order(topic, 500)).rejects.toThrow(/orders/);
    await expectInBoth(topic, [5]);
  });

  test('sends it although a step after the commit fails', async () => {
    const topic = await newTopic();
    await expect(order(topic, 5, () => expect.fail('later step'))).rejects.toThrow(
      /OUTCOME_UNKNOWN.*has committed.*later step/,
    );
    await expectInBoth(topic, [5]);
  });

  test('runs a statement that notes the uncommitted messages ahead of its own', async () => {
    const id = name.replace(' ', '-');
    const [committed, open, own] = [`${id}-committed`, `${id}-open`, `${id}-own`];
    await store.commit(committed, () => {});
    await library.transaction((tx) => library.run(tx, store.statement(own, [committed, open])));
    expect([await store.has(own, 'commit'), await store.passes(own)]).toEqual([
      true,
      [{ passing: own, passed: [open] }],
    ]);
  });

  test.each(name.startsWith('Prisma') ? [] : ['sendInTransaction()'])(
    'sends it although the library commits the transaction of %s',
    async () => {
      const topic = await newTopic();
      const work = (tx: pg.PoolClient): Promise<unknown> => library.saveOn(tx, { id: topic, total: 5 });
      await client.databaseProducer({ group: topic, store }).sendInTransaction({ topic, body: '5' }, work);
      await expectInBoth(topic, [5]);
    },
  );

  test('handles a key once, through a failure, a race and a later duplicate', async () => {
    const topic = await newTopic();
    const bothBegun = Promise.withResolvers<void>();
    const [onDuplicate, onError] = [vi.fn(), vi.fn()];
    let calls = 0;
    const handler = idempotentInOwnTransaction(
      { store: marks, key: () => AWKWARD, onDuplicate },
      async (_message, mark) => {
        const call = ++calls;
        if (call === 3) bothBegun.resolve();
        if (call > 1) await bothBegun.promise;
        await library.transaction(async (tx) => {
          await library.run(tx, mark());
          await library.save(tx, { id: `${topic}${call}`, total: 5 });
          if (call === 1) throw new Error('first attempt');
        });
      },
    );
    const send = (): Promise<unknown> => client.producer().send({ topic, body: '' });
    await using consumer = client.popConsumer({ group: topic, topic, handler, onError, retryBackoffBaseMs: 1 });
    await send();
    await consumer.start();
    await expect.poll(() => calls).toBe(2);
    await send();
    await expect.poll(() => onDuplicate).toHaveBeenCalledTimes(1);
    await send();
    await expect.poll(() => onDuplicate).toHaveBeenCalledTimes(2);
    expect({ calls, errors: onError.mock.calls.length, saved: await totals(topic) }).toEqual({
      calls: 3,
      errors: 1,
      saved: [5],
    });
  });
});
