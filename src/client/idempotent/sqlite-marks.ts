import type { Clock } from '../../io/clock.ts';
import { nodeIo } from '../../io/node/io.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { amount, withMethods } from '../options/field.ts';
import type { TransactionalMarkStore } from './marks.ts';
import { checkedTableName } from './table-name.ts';

/** The required methods of an SQLite connection. `DatabaseSync` of node:sqlite and `Database` of better-sqlite3 have them. */
export interface SqliteDatabase {
  exec(sql: string): unknown;
  prepare(sql: string): { run(...values: (string | number)[]): { readonly changes: number | bigint }; get?(): unknown };
}

export interface SqliteMarksOptions {
  readonly table?: string;
  /** How long a message waits while other processes write to the file, ms. After that it counts as a failed attempt. Default 30 s. */
  readonly waitMs?: number;
  readonly clock?: Clock;
}

const DEFAULT_WAIT_MS = 30_000;
/** SQLite waits for locks synchronously, which blocks the whole process. Limits for creating or pruning the table, and for a transaction. */
const BLOCKED_OUTSIDE_HANDLERS_MS = 5_000;
const BLOCKED_AT_COMMIT_MS = 1_000;
const RETRY_MS = 20;
/** Primary result code, in the low 8 bits of an extended one. */
const SQLITE_BUSY = 5;

/**
 * Marks in the SQLite file that the work changes, written in the work's own transaction. The handler must be synchronous: a connection has
 * one transaction at a time, so anything that ran during an await would become part of it. Use `PRAGMA synchronous = FULL` (the default
 * without WAL): with less, a power loss may undo the mark and the work of a message that is already acknowledged.
 */
export class SqliteMarks<D extends SqliteDatabase> implements TransactionalMarkStore<D, undefined> {
  readonly #database: D;
  readonly #table: string;
  readonly #waitMs: number;
  readonly #clock: Clock;
  /** The user has set a `busy_timeout` on the connection: it is not changed. */
  readonly #hasTimeout: boolean;

  /** Creates the table if it does not exist. */
  constructor(database: D, options: SqliteMarksOptions = {}) {
    this.#database = withMethods<D>('an SQLite connection', 'exec', 'prepare').read(database, 'database');
    this.#table = checkedTableName(options.table ?? 'ledgermq_done');
    this.#waitMs = amount(0).read(options.waitMs ?? DEFAULT_WAIT_MS, 'waitMs');
    this.#clock = options.clock ?? nodeIo().clock;
    this.#hasTimeout = waitsForLocks(database);
    this.#blockFor(BLOCKED_OUTSIDE_HANDLERS_MS);
    database.exec(
      `CREATE TABLE IF NOT EXISTS ${this.#table} (
        consumer_group TEXT NOT NULL,
        message_key TEXT NOT NULL,
        done_at_s INTEGER NOT NULL DEFAULT (CAST(strftime('%s', 'now') AS INTEGER)),
        PRIMARY KEY (consumer_group, message_key)
      ) WITHOUT ROWID`,
    );
    this.#blockFor(0);
  }

  async once(group: string, key: string, work: (database: D) => undefined): Promise<boolean> {
    const database = this.#database;
    const untilMs = this.#clock.monotonicMs() + this.#waitMs;
    // There must be no await after the transaction has begun: anything that ran meanwhile would become part of it.
    while (!this.#begin()) {
      if (this.#clock.monotonicMs() >= untilMs)
        throw new LedgerError('IN_PROGRESS', `the database was locked by other processes for ${this.#waitMs} ms`);
      await new Promise<void>((resolve) => void this.#clock.setTimer(RETRY_MS, resolve));
    }
    try {
      this.#blockFor(BLOCKED_AT_COMMIT_MS);
      const insert = database.prepare(`INSERT INTO ${this.#table} (consumer_group, message_key) VALUES (?, ?) ON CONFLICT DO NOTHING`);
      const first = Number(insert.run(group, key).changes) === 1;
      const done: unknown = first ? work(database) : undefined;
      if (done !== undefined)
        throw new LedgerError('BAD_REQUEST', 'a handler in an SQLite transaction must be synchronous and return nothing');
      database.exec(first ? 'COMMIT' : 'ROLLBACK');
      return first;
    } catch (error) {
      this.#rollBack();
      throw error;
    } finally {
      this.#blockFor(0);
    }
  }

  /** Deletes old marks. They must outlive any duplicate: the topic's retention and all retries. @returns the number of deleted marks */
  prune(olderThanMs: number): number {
    const text = `DELETE FROM ${this.#table} WHERE done_at_s < CAST(strftime('%s', 'now') AS INTEGER) - ?`;
    const seconds = amount(0).read(olderThanMs, 'olderThanMs') / 1_000;
    this.#blockFor(BLOCKED_OUTSIDE_HANDLERS_MS);
    try {
      return Number(this.#database.prepare(text).run(seconds).changes);
    } finally {
      this.#blockFor(0);
    }
  }

  /**
   * IMMEDIATE takes the write lock at once, so that two processes wait here instead of failing at their first write.
   * @returns false when another process writes to the file
   */
  #begin(): boolean {
    try {
      this.#database.exec('BEGIN IMMEDIATE');
      return true;
    } catch (error) {
      if (isBusy(error)) return false;
      throw error;
    }
  }

  #blockFor(timeoutMs: number): void {
    if (!this.#hasTimeout) this.#database.exec(`PRAGMA busy_timeout = ${timeoutMs}`);
  }

  #rollBack(): void {
    try {
      this.#database.exec('ROLLBACK');
    } catch {
      // Some errors (a full disk) have already ended the transaction.
    }
  }
}

function waitsForLocks(database: SqliteDatabase): boolean {
  const row = database.prepare('PRAGMA busy_timeout').get?.();
  return typeof row === 'object' && row !== null && Object.values(row).some((timeoutMs) => Number(timeoutMs) > 0);
}

/** node:sqlite reports the result code as a number, better-sqlite3 as its name. */
function isBusy(error: unknown): boolean {
  const { errcode, code } = error as { errcode?: number; code?: string };
  return (errcode !== undefined && (errcode & 0xff) === SQLITE_BUSY) || (code?.startsWith('SQLITE_BUSY') ?? false);
}
