import { LedgerError } from '../../protocol/errors.ts';
import { amount, withMethods } from '../options/field.ts';
import type { TransactionalMarkStore } from './marks.ts';
import { checkedTableName } from './table-name.ts';

/** The required methods of a PostgreSQL client. A `PoolClient` of pg has them. */
export interface PostgresClient {
  query(text: string, values?: unknown[]): Promise<{ readonly command: string; readonly rowCount: number | null }>;
  /** Returns the client to its pool; with true, closes it instead. */
  release(destroy?: boolean): void;
  /** Optional: clients without it do not report a lost connection as an event. */
  on?(event: 'error', listener: (error: Error) => void): unknown;
  removeListener?(event: 'error', listener: (error: Error) => void): unknown;
}

/** The required methods of a connection pool. A `Pool` of pg has them. */
export interface PostgresPool<C extends PostgresClient> {
  connect(): Promise<C>;
  on(event: 'error', listener: (error: Error) => void): unknown;
}

/** read_only_sql_transaction: the server became a replica. A new connection may reach the new primary. */
const READ_ONLY = '25006';

/** Listener for lost connections. The statement that uses the connection fails and is handled there; without a listener, Node.js exits. */
const ignore = (): void => undefined;

/** Advisory lock that serialises the creation of the table by members that start together ("ledgermq" in ASCII). */
const CREATION_LOCK = '7810759568219630961';

/**
 * Marks in a table of the database that the work changes, written in the work's own transaction. A concurrent attempt with the same key
 * waits at the unique index for the outcome of the first.
 *
 *     const marks = new PostgresMarks(pool);
 *     await marks.createTable();
 */
export class PostgresMarks<C extends PostgresClient> implements TransactionalMarkStore<C, Promise<void>> {
  readonly #connect: () => Promise<C>;
  readonly #table: string;

  /**
   * @param pool a pool, or a function that takes a client from one. With a function, add your own `error` listener to the pool: without
   * one, the process ends when an idle connection is lost
   */
  constructor(pool: PostgresPool<C> | (() => Promise<C>), options: { readonly table?: string } = {}) {
    if (typeof pool === 'function') {
      this.#connect = pool;
    } else {
      withMethods<PostgresPool<C>>('a connection pool', 'connect', 'on').read(pool, 'pool');
      pool.on('error', ignore);
      this.#connect = () => pool.connect();
    }
    this.#table = checkedTableName(options.table ?? 'ledgermq_done');
  }

  /** Creates the table if it does not exist. If the user lacks the privilege, an administrator must run these statements once. */
  async createTable(): Promise<void> {
    await this.#transaction(async (client) => {
      await client.query(`SELECT pg_advisory_xact_lock(${CREATION_LOCK})`);
      await client.query(
        `CREATE TABLE IF NOT EXISTS ${this.#table} (
          consumer_group text NOT NULL,
          message_key text NOT NULL,
          done_at timestamptz NOT NULL DEFAULT now(),
          PRIMARY KEY (consumer_group, message_key)
        )`,
      );
      return true;
    });
  }

  once(group: string, key: string, work: (client: C) => Promise<void>): Promise<boolean> {
    return this.#transaction(async (client) => {
      const insert = `INSERT INTO ${this.#table} (consumer_group, message_key) VALUES ($1, $2) ON CONFLICT DO NOTHING`;
      const { rowCount } = await client.query(insert, [group, key]);
      if (rowCount !== 1) return false;
      await work(client);
      return true;
    });
  }

  /** Deletes old marks. They must outlive any duplicate: the topic's retention and all retries. @returns the number of deleted marks */
  async prune(olderThanMs: number): Promise<number> {
    amount(0).read(olderThanMs, 'olderThanMs');
    let pruned = 0;
    await this.#transaction(async (client) => {
      const text = `DELETE FROM ${this.#table} WHERE done_at < now() - $1 * interval '1 millisecond'`;
      pruned = (await client.query(text, [olderThanMs])).rowCount ?? 0;
      return true;
    });
    return pruned;
  }

  /** Commits when `body` returns true, otherwise rolls back. */
  async #transaction(body: (client: C) => Promise<boolean>): Promise<boolean> {
    const client = await this.#connect();
    client.on?.('error', ignore);
    let broken = true;
    try {
      await client.query('BEGIN');
      const keep = await body(client);
      const { command } = await client.query(keep ? 'COMMIT' : 'ROLLBACK');
      broken = false;
      // If a statement failed and the handler ignored its error, the server answers COMMIT with ROLLBACK.
      if (keep && command !== 'COMMIT')
        throw new LedgerError('BAD_REQUEST', 'a statement of the handler failed, so the whole transaction was rolled back');
      return keep;
    } catch (error) {
      if (broken) broken = (await failed(client.query('ROLLBACK'))) || (error as { code?: unknown } | null)?.code === READ_ONLY;
      throw error;
    } finally {
      // Close a connection in an unknown state: the next user would continue its transaction.
      client.release(broken);
      // Remove the listener only after the release: from then on the pool has its own.
      client.removeListener?.('error', ignore);
    }
  }
}

function failed(query: Promise<unknown>): Promise<boolean> {
  return query.then(
    () => false,
    () => true,
  );
}
