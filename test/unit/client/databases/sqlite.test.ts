import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, onTestFinished, test } from 'vitest';
import { NonRetryableError } from '../../../../src/client/attempts/non-retryable-error.ts';
import type { SqliteOptions } from '../../../../src/client/databases/sqlite.ts';
import { SqliteMarks } from '../../../../src/client/idempotent/sqlite-marks.ts';
import { SqliteOutcomes } from '../../../../src/client/transactions/sqlite-outcomes.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

type Work = (tx: DatabaseSync) => undefined;

const STORES = [
  {
    name: 'SqliteMarks',
    open(database: DatabaseSync, options?: SqliteOptions) {
      const store = new SqliteMarks(database, options);
      return { commit: (work: Work) => store.once('g', 'k', work), hasRow: () => store.has('g', 'k') };
    },
    expectFinal: (error: unknown) => expect(error).toBeInstanceOf(NonRetryableError),
  },
  {
    name: 'SqliteOutcomes',
    open(database: DatabaseSync, options?: SqliteOptions) {
      const store = new SqliteOutcomes(database, options);
      return { commit: (work: Work) => store.commit('m', work), hasRow: () => store.has('m', 'commit') };
    },
    expectFinal: (error: unknown) => expect(error).toMatchObject({ code: 'BAD_REQUEST' }),
  },
];

const SCHEMA = `
  CREATE TABLE refunds (seat TEXT);
  CREATE TABLE seats (id TEXT UNIQUE ON CONFLICT ROLLBACK);
  INSERT INTO seats VALUES ('taken');
  CREATE TRIGGER closed BEFORE INSERT ON seats WHEN new.id = 'closed' BEGIN SELECT RAISE(ROLLBACK, 'closed'); END`;
const REFUND = "INSERT INTO refunds VALUES ('a1')";
/** SQLite ends the transaction at each of these, and throws. */
const FATAL = ["INSERT INTO seats VALUES ('taken')", "INSERT INTO seats VALUES ('closed')"];

const refundsIn = (database: DatabaseSync): number => database.prepare('SELECT * FROM refunds').all().length;

function inMemory(): DatabaseSync {
  const database = new DatabaseSync(':memory:');
  database.exec(SCHEMA);
  return database;
}

/** Two connections to one file. Both wait for locks, as those of better-sqlite3 do. */
function connections(journalMode: string): [DatabaseSync, DatabaseSync] {
  const directory = mkdtempSync(join(tmpdir(), 'ledgermq-sqlite-'));
  const open = (): DatabaseSync => new DatabaseSync(join(directory, 'app.db'), { timeout: 5_000 });
  const [one, other] = [open(), open()];
  onTestFinished(() => {
    one.close();
    other.close();
    rmSync(directory, { recursive: true });
  });
  one.exec(`PRAGMA journal_mode = ${journalMode}; ${SCHEMA}`);
  return [one, other];
}

describe.each(STORES)('$name', ({ open, expectFinal }) => {
  test.each([
    { journalMode: 'WAL', statement: REFUND },
    { journalMode: 'DELETE', statement: REFUND },
    { journalMode: 'DELETE', statement: 'SELECT * FROM seats' },
  ])('does not block an ORM in this process that has run $statement ($journalMode)', async (each) => {
    const [orm, database] = connections(each.journalMode);
    const timeoutMs = (): unknown => database.prepare('PRAGMA busy_timeout').get()?.['timeout'];
    const clock = new ManualClock();
    const store = open(database, { clock });

    // Only real time would show that a statement has blocked, so the test looks at its limit.
    const limitsMs = new Set<unknown>();
    const exec = database.exec.bind(database);
    database.exec = (sql) => {
      if (sql.startsWith('BEGIN')) limitsMs.add(timeoutMs());
      exec(sql);
    };

    orm.exec(`BEGIN; ${each.statement}`);
    let runs = 0;
    const committed = store.commit(() => void runs++);
    await clock.run(100);
    expect([runs, timeoutMs()]).toEqual([0, 5_000]);

    orm.exec('COMMIT');
    await clock.run(100);
    expect([await committed, await store.hasRow(), runs]).toEqual([true, true, 1]);
    expect([limitsMs, timeoutMs()]).toEqual([new Set([0]), 5_000]);
  });

  describe.each(FATAL)('at %s', (fatal) => {
    test.each([
      { next: 'returns', finish: () => undefined },
      { next: 'begins another transaction', finish: (tx: DatabaseSync) => tx.exec('BEGIN') },
      { next: 'throws', finish: () => expect.unreachable('later failure') },
    ])('work that catches the error, writes and $next is not to be repeated', async ({ finish }) => {
      const database = inMemory();
      const store = open(database);
      const error = await store
        .commit((tx) => {
          expect(() => tx.exec(fatal)).toThrow();
          tx.exec(REFUND);
          finish(tx);
        })
        .catch((thrown: unknown) => thrown);

      expectFinal(error);
      expect(`${error}`).toMatch(/the work has rolled back.*do not catch the error of ON CONFLICT ROLLBACK/);
      expect([refundsIn(database), await store.hasRow()]).toEqual([1, false]);
    });

    test('work that lets the error pass fails with it, and can be repeated', async () => {
      const database = inMemory();
      const store = open(database);
      const failing = store.commit((tx) => void tx.exec(`${REFUND}; ${fatal}`));
      await expect(failing).rejects.toMatchObject({ code: 'ERR_SQLITE_ERROR' });
      expect([await store.commit((tx) => void tx.exec(REFUND)), refundsIn(database)]).toEqual([true, 1]);
    });
  });

  test('work may roll back to a savepoint of its own', async () => {
    const database = inMemory();
    const work: Work = (tx) => void tx.exec(`SAVEPOINT s; ${REFUND}; ROLLBACK TO s; ${REFUND}`);
    expect([await open(database).commit(work), refundsIn(database)]).toEqual([true, 1]);
  });
});

test('work that commits its mark and then fails is not skipped as a duplicate', async () => {
  const failing = new SqliteMarks(inMemory()).once('g', 'k', (tx) => void tx.exec('COMMIT; SELECT missing'));
  await expect(failing).rejects.toBeInstanceOf(NonRetryableError);
  await expect(failing).rejects.toThrow(/has committed.*missing.*finish the work by hand/);
});
