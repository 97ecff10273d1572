import { NonRetryableError } from '../attempts/non-retryable-error.ts';
import { sqliteText } from '../databases/literals.ts';
import { NOW_S, type SqliteDatabase, type SqliteOptions, SqliteTransactions } from '../databases/sqlite.ts';
import { mentionsTable, quotedTableName } from '../databases/table-name.ts';
import { amount } from '../options/field.ts';
import { failedAfterCommit } from './failed-after-commit.ts';
import { MARKS_TABLE, type StatementMarkStore, type TransactionalMarkStore } from './marks.ts';

export type SqliteMarksOptions = SqliteOptions;

/**
 * Marks in the SQLite file that the work changes, written in the work's own transaction. The handler must be
 * synchronous: a connection has one transaction at a time, so anything that ran during an await would become part of
 * it. Use `PRAGMA synchronous = FULL` (the default without WAL): with less, a power loss may undo the mark and the work
 * of a message that is already acknowledged.
 */
export class SqliteMarks<D extends SqliteDatabase> implements TransactionalMarkStore<D, undefined>, StatementMarkStore {
  readonly isSynchronous = true;
  readonly #transactions: SqliteTransactions<D>;
  readonly #table: string;
  readonly #select: string;

  /** Creates the table if it does not exist. */
  constructor(database: D, options: SqliteMarksOptions = {}) {
    this.#transactions = new SqliteTransactions(database, options);
    this.#table = quotedTableName(options.table ?? MARKS_TABLE);
    this.#select = `SELECT 1 FROM ${this.#table} WHERE consumer_group = ? AND message_key = ?`;
    this.#transactions.changeNow(
      `CREATE TABLE IF NOT EXISTS ${this.#table} (
        consumer_group TEXT NOT NULL,
        message_key TEXT NOT NULL,
        done_at_s INTEGER NOT NULL DEFAULT (${NOW_S}),
        PRIMARY KEY (consumer_group, message_key)
      ) WITHOUT ROWID`,
    );
  }

  once(group: string, key: string, work: (database: D) => undefined, signal?: AbortSignal): Promise<boolean> {
    const row = {
      insert: `INSERT INTO ${this.#table} (consumer_group, message_key) VALUES (?, ?) ON CONFLICT DO NOTHING`,
      select: this.#select,
      values: [group, key],
      // Each further attempt would repeat the statements that followed the rollback.
      rolledBack: (text: string) => new NonRetryableError(text),
      failedAfterCommit,
    };
    return this.#transactions.commitWith(row, work, signal);
  }

  statement(group: string, key: string): string {
    return `INSERT INTO ${this.#table} (consumer_group, message_key) VALUES (${sqliteText(group)}, ${sqliteText(key)})`;
  }

  isErrorOfStatement(error: unknown): boolean {
    return mentionsTable(error, this.#table);
  }

  has(group: string, key: string): Promise<boolean> {
    return this.#transactions.finds(this.#select, group, key);
  }

  /** The same as has(): every transaction waits for the others. */
  hasAfterOthers(group: string, key: string): Promise<boolean> {
    return this.has(group, key);
  }

  /**
   * Deletes old marks. They must outlive any duplicate: the topic's retention and all retries.
   * @returns the number of deleted marks
   */
  prune(olderThanMs: number): number {
    const seconds = amount(0).read(olderThanMs, 'olderThanMs') / 1_000;
    return this.#transactions.changeNow(`DELETE FROM ${this.#table} WHERE done_at_s < ${NOW_S} - ?`, seconds);
  }
}
