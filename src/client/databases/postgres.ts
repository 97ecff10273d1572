import { LedgerError } from '../../protocol/errors.ts';
import { unlessAborted } from '../attempts/abandonment.ts';
import { thrownText } from '../callbacks/thrown.ts';
import { textOrNone, withMethods } from '../options/field.ts';
import { Shape } from '../options/shape.ts';
import { TABLE_WORDS } from './table-name.ts';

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
  /** Never called. The compiler pairs overloads from the last one, so it needs both of pg's to infer C. */
  connect(callback: never): void;
  on(event: 'error', listener: (error: Error) => void): unknown;
}

export interface PostgresOptions {
  /**
   * Name of the store's table, with or without a schema. A schema of its own keeps it from migration tools, which drop
   * unknown tables.
   */
  readonly table?: string;
}

export const POSTGRES_OPTIONS = new Shape<PostgresOptions>(
  'options of a PostgreSQL store',
  { table: textOrNone },
  { known: TABLE_WORDS },
);

const INSUFFICIENT_PRIVILEGE = '42501';
const IN_FAILED_TRANSACTION = '25P02';
const LOCK_NOT_AVAILABLE = '55P03';
/** read_only_sql_transaction: the server became a replica. A new connection may reach the new primary. */
const READ_ONLY = '25006';

/** Bounds the time for which a hanging transaction occupies a second connection of the pool. */
const KEY_WAIT_MS = 5_000;

/**
 * Listener for lost connections. The statement that uses the connection fails and is handled there; without a listener,
 * Node.js exits.
 */
const ignore = (): void => undefined;
/** The pools that have this listener. Many stores may share one. */
const LISTENED_TO = new WeakSet<object>();

/** Advisory lock that serialises the creation of the table by members that start together ("ledgermq" in ASCII). */
const CREATION_LOCK = '7810759568219630961';

/** The schema in which CREATE TABLE would put the table $1; null if it does not exist. */
const SCHEMA =
  'to_regnamespace(quote_ident(coalesce((parse_ident($1))[cardinality(parse_ident($1)) - 1], current_schema())))';
/**
 * Finds the table there, or one that the role could not have created. With IF NOT EXISTS, CREATE would check the
 * privilege first.
 */
const EXISTS = `SELECT FROM pg_class WHERE oid = to_regclass($1) AND (relnamespace = ${SCHEMA} OR NOT has_schema_privilege(${SCHEMA}, 'CREATE'))`;
/**
 * Names pg_namespace, because the first lock on a table makes the connection refresh its cache of the catalog. An
 * advisory lock does not, so a schema that was created during the wait would seem to be missing, even to IF NOT EXISTS.
 */
const LACKS_SCHEMA = `SELECT FROM pg_namespace WHERE ${SCHEMA} IS NULL LIMIT 1`;

/** Runs transactions on the connections of an application's pool. */
export class PostgresTransactions<C extends PostgresClient> {
  readonly #connect: () => Promise<C>;

  constructor(pool: PostgresPool<C> | (() => Promise<C>)) {
    if (typeof pool === 'function') {
      this.#connect = pool;
    } else {
      withMethods<PostgresPool<C>>('a connection pool', 'connect', 'on').read(pool, 'pool');
      if (!LISTENED_TO.has(pool)) pool.on('error', ignore);
      LISTENED_TO.add(pool);
      this.#connect = () => pool.connect();
    }
  }

  /**
   * Creates a table and its schema, unless they exist.
   * @param table quoted @param firstRow inserts a row into a table that this call has created
   * @throws LedgerError NO_PERMISSION, with the statements for an administrator
   */
  async createTable(table: string, columns: readonly string[], firstRow?: string): Promise<void> {
    const create = `CREATE TABLE IF NOT EXISTS ${table} (${columns.join(', ')})`;
    const schema = /^(.*)\./.exec(table)?.[1];
    const createSchema = schema === undefined ? '' : `CREATE SCHEMA IF NOT EXISTS ${schema}; `;
    try {
      await this.run(async (client) => {
        const finds = async (select: string): Promise<boolean> => (await client.query(select, [table])).rowCount === 1;
        if (await finds(EXISTS)) return true;
        await client.query(`SELECT pg_advisory_xact_lock(${CREATION_LOCK})`);
        await client.query((await finds(LACKS_SCHEMA)) ? createSchema + create : create);
        if (firstRow !== undefined) await client.query(firstRow);
        return true;
      });
    } catch (error) {
      if (sqlStateOf(error) !== INSUFFICIENT_PRIVILEGE) throw error;
      const remedy = `${createSchema}${create}; GRANT SELECT, INSERT, UPDATE, DELETE ON ${table} TO your_role`;
      throw new LedgerError(
        'NO_PERMISSION',
        `this database role can neither find nor create the table ${table} (${thrownText(error)}). Run as the database's owner: ${remedy}. Also grant the role USAGE on the schema`,
      );
    }
  }

  /**
   * Like run(), for a body that inserts a key. The insert waits for a transaction that has inserted the same key, whose
   * process may be frozen. Later statements see that transaction's row.
   * @param key in words, for the error @throws LedgerError IN_PROGRESS after `waitMs`
   */
  async runAfterOthers(key: string, body: (client: C) => Promise<boolean>, waitMs = KEY_WAIT_MS): Promise<void> {
    try {
      await this.run(async (client) => {
        await client.query(
          `SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL lock_timeout = ${Math.ceil(waitMs)}`,
        );
        return body(client);
      });
    } catch (error) {
      if (sqlStateOf(error) !== LOCK_NOT_AVAILABLE) throw error;
      throw new LedgerError('IN_PROGRESS', `the database transaction of ${key} has not ended within ${waitMs} ms`);
    }
  }

  /** Runs one statement. @returns the number of its rows */
  async change(text: string, values: unknown[]): Promise<number> {
    let rows = 0;
    await this.run(async (client) => {
      rows = (await client.query(text, values)).rowCount ?? 0;
      return true;
    });
    return rows;
  }

  /** @returns whether a SELECT has a row */
  async finds(select: string, values: unknown[]): Promise<boolean> {
    return (await this.select(select, values)).rowCount === 1;
  }

  /** Runs a SELECT without BEGIN and COMMIT. */
  async select<Row>(
    select: string,
    values: unknown[],
  ): Promise<{ readonly rowCount: number | null; readonly rows?: readonly Row[] }> {
    const client = await this.#connect();
    client.on?.('error', ignore);
    let broken = true;
    try {
      const result = await client.query(select, values);
      broken = false;
      return result;
    } finally {
      release(client, broken);
    }
  }

  /**
   * Commits when `body` returns true, otherwise rolls back.
   * @param signal ends the transaction by closing its connection, so that a body that runs on cannot write into another
   * transaction
   */
  async run(body: (client: C) => Promise<boolean>, signal?: AbortSignal): Promise<boolean> {
    const client = await this.#connect();
    client.on?.('error', ignore);
    const query = (text: string): ReturnType<PostgresClient['query']> =>
      unlessAborted(signal, () => client.query(text));
    let broken = true;
    try {
      await query('BEGIN');
      const keep = await unlessAborted(signal, () => body(client));
      const { command } = await query(keep ? 'COMMIT' : 'ROLLBACK');
      broken = false;
      // If a statement failed and the handler ignored its error, the server answers COMMIT with ROLLBACK.
      if (keep && command !== 'COMMIT') throw failedStatement();
      return keep;
    } catch (error) {
      if (broken) broken = (await failed(query('ROLLBACK'))) || sqlStateOf(error) === READ_ONLY;
      throw error;
    } finally {
      release(client, broken);
    }
  }
}

/**
 * For the RETURNING clause that inserts a store's row: a flag for isRolledBack(), which lasts until the transaction
 * ends.
 */
export const FLAG_TRANSACTION = "set_config('ledgermq.transaction', 'open', true)";

/**
 * Whether the work has run ROLLBACK, which has removed the store's row. A COMMIT would succeed all the same.
 * @param select finds that row. It is sent only if the work has ended the transaction: serializable ones that read the
 * table would conflict, and the work may have left a role or search path with which the table cannot be read
 */
export async function isRolledBack(client: PostgresClient, select: string, values: unknown[]): Promise<boolean> {
  const { rowCount } = await client
    .query("SELECT WHERE current_setting('ledgermq.transaction', true) = 'open'")
    .catch((error: unknown) => {
      throw sqlStateOf(error) === IN_FAILED_TRANSACTION ? failedStatement() : error;
    });
  return rowCount !== 1 && (await client.query(select, values)).rowCount !== 1;
}

/** @param instead the function for work with a transaction of its own */
export function rolledBackText(instead: string): string {
  return `the work has rolled back the transaction that it was given, so its later statements were committed on their own: do not end that transaction, or use ${instead}`;
}

function failedStatement(): LedgerError {
  return new LedgerError('BAD_REQUEST', 'a statement of the handler failed, so the whole transaction was rolled back');
}

export function sqlStateOf(error: unknown): unknown {
  return (error as { code?: unknown } | null)?.code;
}

/** @param broken closes a connection in an unknown state: the next user would continue its transaction */
function release(client: PostgresClient, broken: boolean): void {
  client.release(broken);
  // Remove the listener only after the release: from then on the pool has its own.
  client.removeListener?.('error', ignore);
}

function failed(query: Promise<unknown>): Promise<boolean> {
  return query.then(
    () => false,
    () => true,
  );
}
