import { POSTGRES_OPTIONS, type PostgresClient, type PostgresOptions, type PostgresPool, PostgresTransactions } from '../databases/postgres.ts';
import { quotedTableName } from '../databases/table-name.ts';
import { OUTCOMES_TABLE, type OutcomeStore } from './outcome-store.ts';

/**
 * The store of a database producer whose work changes a PostgreSQL database.
 *
 *     const store = new PostgresOutcomes(pool);
 *     await store.createTable();
 */
export class PostgresOutcomes<C extends PostgresClient> implements OutcomeStore<C> {
  readonly isSynchronous = false;
  readonly #transactions: PostgresTransactions<C>;
  readonly #table: string;

  /** @param pool as for PostgresMarks */
  constructor(pool: PostgresPool<C> | (() => Promise<C>), options: PostgresOptions = {}) {
    this.#transactions = new PostgresTransactions(pool);
    this.#table = quotedTableName(POSTGRES_OPTIONS.read(options).table ?? OUTCOMES_TABLE);
  }

  /** Creates the table if it does not exist. An existing table needs no CREATE privilege. @throws LedgerError NO_PERMISSION */
  createTable(): Promise<void> {
    return this.#transactions.createTable(this.#table, [
      'msg_id text PRIMARY KEY',
      'outcome text NOT NULL',
      'decided_at timestamptz NOT NULL DEFAULT now()',
      // The index for prune(). CREATE INDEX IF NOT EXISTS would lock the table at each start.
      'UNIQUE (decided_at, msg_id)',
    ]);
  }

  commit(msgId: string, work: (client: C) => unknown): Promise<boolean> {
    return this.#transactions.run(async (client) => {
      await work(client);
      // The insert takes this lock anyway. The statement fails if the work has run ROLLBACK, after which the insert would commit alone.
      await client.query(`LOCK TABLE ${this.#table} IN ROW EXCLUSIVE MODE`);
      // After the work, so that no check occupies a connection while it waits for work that hangs.
      const insert = `INSERT INTO ${this.#table} (msg_id, outcome) VALUES ($1, 'commit') ON CONFLICT DO NOTHING`;
      return (await client.query(insert, [msgId])).rowCount === 1;
    });
  }

  async decide(msgId: string): Promise<'commit' | 'rollback'> {
    let isCommitted = false;
    await this.#transactions.run(async (client) => {
      // The insert waits for a transaction that is about to commit, whose process may be frozen. The select must then see its row.
      await client.query("SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL lock_timeout = '5s'");
      await client.query(`INSERT INTO ${this.#table} (msg_id, outcome) VALUES ($1, 'rollback') ON CONFLICT DO NOTHING`, [msgId]);
      isCommitted = (await client.query(`SELECT FROM ${this.#table} WHERE msg_id = $1 AND outcome = 'commit'`, [msgId])).rowCount === 1;
      return true;
    });
    return isCommitted ? 'commit' : 'rollback';
  }

  prune(olderThanMs: number, limit: number): Promise<number> {
    const old = `SELECT msg_id FROM ${this.#table} WHERE decided_at < now() - $1 * interval '1 millisecond' LIMIT $2 FOR UPDATE SKIP LOCKED`;
    return this.#transactions.change(`DELETE FROM ${this.#table} WHERE msg_id = ANY (ARRAY(${old}))`, [olderThanMs, limit]);
  }
}
