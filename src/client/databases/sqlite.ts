import { isAsyncFunction } from 'node:util/types';
import type { Clock } from '../../io/clock.ts';
import { nodeIo } from '../../io/node/io.ts';
import { sleep } from '../../io/waits.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { amount, asGiven, refused, textOrNone, withMethods } from '../options/field.ts';
import { Shape } from '../options/shape.ts';
import { isPromiseLike } from '../promise-like.ts';
import { thrownText } from '../thrown.ts';
import { TABLE_WORDS } from './table-name.ts';

/**
 * The required methods of an SQLite connection. `DatabaseSync` of node:sqlite and `Database` of better-sqlite3 have
 * them.
 */
export interface SqliteDatabase {
  exec(sql: string): unknown;
  prepare(sql: string): {
    run(...values: (string | number)[]): { readonly changes: number | bigint };
    get?(...values: string[]): unknown;
  };
}

export interface SqliteOptions {
  readonly table?: string;
  /**
   * How long a transaction waits while other processes write to the file, ms. After that it fails with IN_PROGRESS.
   * Default 30 s.
   */
  readonly waitMs?: number;
  readonly clock?: Clock;
}

const OPTIONS = new Shape<SqliteOptions>(
  'options of an SQLite store',
  { table: textOrNone, waitMs: { ...amount(0), mayBeNull: true }, clock: asGiven('a clock') },
  { known: TABLE_WORDS },
);

const DEFAULT_WAIT_MS = 30_000;
/**
 * SQLite waits for locks synchronously, which blocks the whole process. Limits for creating or pruning the table, and
 * for a transaction.
 */
const BLOCKED_OUTSIDE_HANDLERS_MS = 5_000;
const BLOCKED_AT_COMMIT_MS = 1_000;
const RETRY_MS = 20;
/** Primary result code, in the low 8 bits of an extended one. */
const SQLITE_BUSY = 5;

/** The current time in SQL, in seconds since 1970. */
export const NOW_S = "CAST(strftime('%s', 'now') AS INTEGER)";

// biome-ignore lint/suspicious/noConfusingVoidType: most handlers return nothing
export type NoPromise = void | null | string | number | bigint | boolean | (object & { readonly then?: never });

const asynchronous = (): LedgerError =>
  new LedgerError(
    'BAD_REQUEST',
    'work in an SQLite transaction must be synchronous, because statements after an await run outside of it: remove async, and await before or after the transaction',
  );

/** @throws LedgerError BAD_REQUEST */
export function refuseAsync(work: unknown): void {
  if (isAsyncFunction(work)) throw asynchronous();
}

/** @throws LedgerError BAD_REQUEST for asynchronous work; any error of the work */
export function runSynchronously<D>(work: (database: D) => unknown, database: D): void {
  refuseAsync(work);
  const returned = work(database);
  if (!isPromiseLike(returned)) return;
  // The work runs on, and its rejection would end the process.
  returned.then(undefined, () => undefined);
  throw asynchronous();
}

/**
 * Runs synchronous transactions on an application's connection. It waits for other processes without blocking this one.
 */
export class SqliteTransactions<D extends SqliteDatabase> {
  readonly #database: D;
  readonly #waitMs: number;
  readonly #clock: Clock;
  /** The user has set a `busy_timeout` on the connection: it is not changed. */
  readonly #hasTimeout: boolean;

  constructor(database: D, options: SqliteOptions) {
    this.#database = withMethods<D>('an SQLite connection', 'exec', 'prepare').read(database, 'database');
    const { waitMs = DEFAULT_WAIT_MS, clock = nodeIo().clock } = OPTIONS.read(options);
    this.#waitMs = waitMs;
    this.#clock = clock;
    this.#hasTimeout = waitsForLocks(database);
  }

  /** Runs one statement, and blocks while the file is locked. @returns the number of changed rows */
  changeNow(text: string, ...values: (string | number)[]): number {
    this.#blockFor(BLOCKED_OUTSIDE_HANDLERS_MS);
    try {
      return Number(this.#database.prepare(text).run(...values).changes);
    } finally {
      this.#blockFor(0);
    }
  }

  /** Blocks while the file is locked. @param table quoted */
  hasTable(table: string): boolean {
    try {
      this.changeNow(`SELECT 1 FROM ${table} LIMIT 0`);
      return true;
    } catch (error) {
      if (thrownText(error).includes('no such table')) return false;
      throw error;
    }
  }

  /** Runs one statement in a transaction. @returns the number of changed rows */
  async change(text: string, ...values: (string | number)[]): Promise<number> {
    let rows = 0;
    await this.run((database) => {
      rows = Number(database.prepare(text).run(...values).changes);
      return true;
    });
    return rows;
  }

  /**
   * Runs a SELECT in a transaction. That fails while the application has one open on this connection, whose rows may
   * yet be rolled back.
   * @returns whether it has a row
   */
  async finds(select: string, ...values: string[]): Promise<boolean> {
    let isFound = false;
    await this.run((database) => {
      const statement = database.prepare(select);
      if (statement.get === undefined)
        throw refused('database', 'an SQLite connection whose statements have get()', database);
      isFound = Boolean(statement.get(...values));
      return false;
    });
    return isFound;
  }

  /** Commits when `body` returns true, otherwise rolls back. @param signal ends the wait for other processes */
  async run(body: (database: D) => boolean, signal?: AbortSignal): Promise<boolean> {
    const database = this.#database;
    const untilMs = this.#clock.monotonicMs() + this.#waitMs;
    // There must be no await after the transaction has begun: anything that ran meanwhile would become part of it.
    while (!this.#begin()) {
      if (this.#clock.monotonicMs() >= untilMs)
        throw new LedgerError('IN_PROGRESS', `the database was locked by other processes for ${this.#waitMs} ms`);
      await sleep(this.#clock, RETRY_MS);
      signal?.throwIfAborted();
    }
    try {
      this.#blockFor(BLOCKED_AT_COMMIT_MS);
      const keep = body(database);
      database.exec(keep ? 'COMMIT' : 'ROLLBACK');
      return keep;
    } catch (error) {
      this.#rollBack();
      throw error;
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
