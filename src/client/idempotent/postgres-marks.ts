import { NonRetryableError } from '../attempts/non-retryable-error.ts';
import { postgresText } from '../databases/literals.ts';
import {
  FLAG_TRANSACTION,
  isRolledBack,
  POSTGRES_OPTIONS,
  type PostgresClient,
  type PostgresOptions,
  type PostgresPool,
  PostgresTransactions,
  rolledBackText,
} from '../databases/postgres.ts';
import { mentionsTable, quotedTableName } from '../databases/table-name.ts';
import { amount } from '../options/field.ts';
import { failedAfterCommit } from './failed-after-commit.ts';
import { MARKS_TABLE, type StatementMarkStore, type TransactionalMarkStore } from './marks.ts';

/**
 * Names a transaction at the server. The process id alone is not enough, because a connection pooler gives the process
 * to others.
 */
interface Backend {
  readonly pid: number;
  readonly began: string;
}
const BACKEND = 'pg_backend_pid() AS pid, extract(epoch FROM now())::text AS began';
const TERMINATE =
  'SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = $1 AND extract(epoch FROM xact_start)::text = $2';

/**
 * Marks in a table of the database that the work changes, written in the work's own transaction. A concurrent attempt
 * with the same key waits at the unique index for the outcome of the first.
 *
 *     const marks = new PostgresMarks(pool, { table: 'ledgermq.done' });
 *     await marks.createTable();
 */
export class PostgresMarks<C extends PostgresClient>
  implements TransactionalMarkStore<C, Promise<void>>, StatementMarkStore
{
  readonly #transactions: PostgresTransactions<C>;
  readonly #table: string;
  readonly #select: string;

  /**
   * @param pool a pool, or a function that takes a client from one. With a function, add your own `error` listener to
   * the pool: without one, the process ends when an idle connection is lost
   */
  constructor(pool: PostgresPool<C> | (() => Promise<C>), options: PostgresOptions = {}) {
    this.#transactions = new PostgresTransactions(pool);
    this.#table = quotedTableName(POSTGRES_OPTIONS.read(options).table ?? MARKS_TABLE);
    this.#select = `SELECT FROM ${this.#table} WHERE consumer_group = $1 AND message_key = $2`;
  }

  /**
   * Creates the table and its schema if they do not exist. An existing table needs no CREATE privilege.
   * @throws LedgerError NO_PERMISSION
   */
  createTable(): Promise<void> {
    return this.#transactions.createTable(this.#table, [
      'consumer_group text NOT NULL',
      'message_key text NOT NULL',
      'done_at timestamptz NOT NULL DEFAULT now()',
      'PRIMARY KEY (consumer_group, message_key)',
    ]);
  }

  async once(group: string, key: string, work: (client: C) => Promise<void>, signal?: AbortSignal): Promise<boolean> {
    const insert = `INSERT INTO ${this.#table} (consumer_group, message_key) VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING ${BACKEND}, ${FLAG_TRANSACTION}`;
    let backend: Backend | undefined;
    let hasReturned = false;
    try {
      return await this.#transactions.run(async (client) => {
        const inserted: { readonly rowCount: number | null; readonly rows?: Backend[] } = await client.query(insert, [
          group,
          key,
        ]);
        if (inserted.rowCount !== 1) return false;
        backend = inserted.rows?.[0];
        signal?.throwIfAborted();
        await work(client);
        hasReturned = true;
        signal?.throwIfAborted();
        // Each further attempt would repeat the statements that followed the rollback.
        if (await isRolledBack(client, this.#select, [group, key]))
          throw new NonRetryableError(rolledBackText('idempotentInOwnTransaction()'));
        return true;
      }, signal);
    } catch (error) {
      if (backend === undefined) throw error;
      // The server notices a closed connection only after its statement, and would keep the locks until then. The pool
      // may have ended.
      if (signal?.aborted) await this.#transactions.change(TERMINATE, [backend.pid, backend.began]).catch(() => 0);
      else if (!hasReturned && (await this.#isCommittedBy(backend, group, key))) throw failedAfterCommit(error);
      throw error;
    }
  }

  /** A mark has the time at which its transaction began, which tells it from that of another attempt. */
  #isCommittedBy({ began }: Backend, group: string, key: string): Promise<boolean> {
    return this.#transactions
      .finds(`${this.#select} AND extract(epoch FROM done_at)::text = $3`, [group, key, began])
      .catch(() => false);
  }

  statement(group: string, key: string): string {
    return `INSERT INTO ${this.#table} (consumer_group, message_key) VALUES (${postgresText(group)}, ${postgresText(key)})`;
  }

  isErrorOfStatement(error: unknown): boolean {
    return mentionsTable(error, this.#table);
  }

  has(group: string, key: string): Promise<boolean> {
    return this.#transactions.finds(this.#select, [group, key]);
  }

  async hasAfterOthers(group: string, key: string): Promise<boolean> {
    let exists = false;
    await this.#transactions.runAfterOthers(`the key ${JSON.stringify(key)}`, async (client) => {
      exists = (await client.query(`${this.statement(group, key)} ON CONFLICT DO NOTHING`)).rowCount === 0;
      return false;
    });
    return exists;
  }

  /**
   * Deletes old marks. They must outlive any duplicate: the topic's retention and all retries.
   * @returns the number of deleted marks
   */
  async prune(olderThanMs: number): Promise<number> {
    amount(0).read(olderThanMs, 'olderThanMs');
    return this.#transactions.change(
      `DELETE FROM ${this.#table} WHERE done_at < now() - $1 * interval '1 millisecond'`,
      [olderThanMs],
    );
  }
}
