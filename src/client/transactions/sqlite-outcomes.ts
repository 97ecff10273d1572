import { LedgerError } from '../../protocol/errors.ts';
import { sqliteText } from '../databases/literals.ts';
import { NOW_S, type SqliteDatabase, type SqliteOptions, SqliteTransactions } from '../databases/sqlite.ts';
import { quotedTableName } from '../databases/table-name.ts';
import {
  CREATION_ID,
  creationRow,
  NOTE_SUFFIX,
  OUTCOMES_TABLE,
  type OutcomeStore,
  type Pass,
  TABLE_ID,
  withPassed,
} from './outcome-store.ts';

/**
 * The store of a database producer whose work changes an SQLite file. As with SqliteMarks, the work must be
 * synchronous. If a library keeps transactions open across an `await`, give the store a connection of its own.
 */
export class SqliteOutcomes<D extends SqliteDatabase> implements OutcomeStore<D> {
  readonly isSynchronous = true;
  readonly #transactions: SqliteTransactions<D>;
  readonly #table: string;

  /** Creates the table if it does not exist. */
  constructor(database: D, options: SqliteOptions = {}) {
    this.#transactions = new SqliteTransactions(database, options);
    this.#table = quotedTableName(options.table ?? OUTCOMES_TABLE);
    if (this.#transactions.hasTable(this.#table)) return;
    // The constraint is the index for prune().
    this.#transactions.changeNow(
      `CREATE TABLE IF NOT EXISTS ${this.#table} (
        msg_id TEXT PRIMARY KEY,
        outcome TEXT NOT NULL,
        decided_at_s INTEGER NOT NULL DEFAULT (${NOW_S}),
        UNIQUE (decided_at_s, msg_id)
      ) WITHOUT ROWID`,
    );
    this.#transactions.changeNow(creationRow(this.#table));
  }

  async tableId(proposal: string): Promise<string> {
    const insert = `INSERT INTO ${this.#table} (msg_id, outcome, decided_at_s) VALUES (?, ?, strftime('%s', '9999-01-01')) ON CONFLICT DO NOTHING`;
    await this.#transactions.change(insert, TABLE_ID, proposal);

    const select = `SELECT outcome FROM ${this.#table} WHERE msg_id = ?`;
    return (await this.#transactions.first<{ readonly outcome: string }>(select, TABLE_ID)).outcome;
  }

  isCreatedAfter(timeMs: number): Promise<boolean> {
    const select = `SELECT 1 FROM ${this.#table} WHERE msg_id = ? AND decided_at_s > CAST(? AS REAL)`;
    return this.#transactions.finds(select, CREATION_ID, String(timeMs / 1_000));
  }

  commit(msgId: string, work: (database: D) => unknown, ahead: () => readonly string[] = () => []): Promise<boolean> {
    const row = {
      insert: `INSERT INTO ${this.#table} (msg_id, outcome) VALUES (?, 'commit') ON CONFLICT DO NOTHING`,
      select: `SELECT 1 FROM ${this.#table} WHERE msg_id = ? AND outcome = 'commit'`,
      values: [msgId],
      rolledBack: (text: string) => new LedgerError('BAD_REQUEST', text),
      // The producer finds the row, and sends the message.
      failedAfterCommit: (cause: unknown) => cause,
    };
    if (ahead().length === 0) return this.#transactions.commitWith(row, work);

    return this.#transactions.commitWith(row, (database) => {
      database.exec(this.#insertNotes(msgId, ahead()));
      return work(database);
    });
  }

  async decide(msgId: string): Promise<'commit' | 'rollback'> {
    // Changes one row, unless the message is committed.
    const upsert = `INSERT INTO ${this.#table} (msg_id, outcome) VALUES (?, 'rollback')
      ON CONFLICT (msg_id) DO UPDATE SET outcome = 'rollback' WHERE outcome = 'rollback'`;
    return (await this.#transactions.change(upsert, msgId)) === 1 ? 'rollback' : 'commit';
  }

  statement(msgId: string, ahead: readonly string[] = []): string {
    const row = `${sqliteText(msgId)}, 'commit'`;
    if (ahead.length === 0) return `INSERT INTO ${this.#table} (msg_id, outcome) VALUES (${row})`;
    return `${this.#insertNotes(msgId, ahead)} UNION ALL SELECT ${row}`;
  }

  /**
   * SQLite has one writer at a time, so the passed messages can only commit later. Each gets a row that names the
   * note, because its producer may report first.
   */
  #insertNotes(msgId: string, ahead: readonly string[]): string {
    const noteId = `${sqliteText(msgId)} || '${NOTE_SUFFIX}'`;
    const note = `SELECT ${noteId}, group_concat(id, ' ') FROM passed GROUP BY NULL`;
    const pointers = `SELECT id || ' behind ' || ${sqliteText(msgId)}, ${noteId} FROM passed`;
    return `INSERT INTO ${this.#table} (msg_id, outcome) ${withPassed(this.#table, ahead.map(sqliteText))} ${note} UNION ALL ${pointers}`;
  }

  async passes(msgId: string): Promise<readonly Pass[]> {
    const pointed = `SELECT outcome FROM ${this.#table} WHERE msg_id > ? AND msg_id < ?`;
    const select = `SELECT json_group_object(msg_id, outcome) AS notes FROM ${this.#table} WHERE msg_id IN (SELECT ? UNION ${pointed})`;
    const ids = [msgId + NOTE_SUFFIX, `${msgId} behind `, `${msgId} behind!`];
    const { notes } = await this.#transactions.first<{ readonly notes: string }>(select, ...ids);

    return Object.entries<string>(JSON.parse(notes)).map(([id, passed]) => ({
      passing: id.slice(0, -NOTE_SUFFIX.length),
      passed: passed.split(' '),
    }));
  }

  has(msgId: string, outcome: 'commit' | 'rollback'): Promise<boolean> {
    return this.#transactions.finds(`SELECT 1 FROM ${this.#table} WHERE msg_id = ? AND outcome = ?`, msgId, outcome);
  }

  prune(olderThanMs: number, limit: number): Promise<number> {
    const old = `SELECT msg_id FROM ${this.#table} WHERE decided_at_s < ${NOW_S} - ? LIMIT ?`;
    return this.#transactions.change(`DELETE FROM ${this.#table} WHERE msg_id IN (${old})`, olderThanMs / 1_000, limit);
  }
}
