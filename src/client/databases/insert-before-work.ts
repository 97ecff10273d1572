import { type PostgresClient, sqlStateOf } from './postgres.ts';

const UNIQUE_VIOLATION = '23505';
/** Statements that choose an isolation level. PostgreSQL refuses them once the transaction has run a query. */
const SETS_UP_TRANSACTION = /^\s*(set|begin|start)\b[^;]*(;\s*set\b[^;]*)*;?\s*$/i;

/**
 * Runs `work` in an open transaction, and inserts a row before its first query. So the row shares the fate of that query, even if a library
 * commits the transaction early. To insert it before the work would be simpler, but then the work could not begin with SET TRANSACTION.
 * @returns false if the row's key exists; the transaction has then failed
 * @throws another error of the insert, which also makes the queries of the work fail; else any error of the work
 */
export async function insertBeforeWork(client: PostgresClient, insert: string, work: () => unknown): Promise<boolean> {
  const own = Object.getOwnPropertyDescriptor(client, 'query');
  const query = client.query.bind(client) as (...args: unknown[]) => Promise<unknown>;
  let inserted: Promise<unknown> | undefined;
  const intercepted = (...args: unknown[]): unknown => {
    // pg takes a text, an object with a text, or a cursor, which it returns in place of a promise.
    const given = args[0] as string | { readonly text?: string; readonly submit?: unknown } | undefined;
    const config = typeof given === 'string' ? { text: given } : given;
    if (inserted === undefined && SETS_UP_TRANSACTION.test(config?.text ?? '')) return query(...args);
    inserted ??= query(insert);
    // Also after a failure: the server then refuses the query, and the driver reports that in the way that its caller expects.
    const run = (): unknown => query(...args);
    const result = inserted.then(run, run);
    return config?.submit === undefined ? result : given;
  };
  client.query = intercepted as PostgresClient['query'];
  const [worked] = await Promise.allSettled([(async () => work())()]);
  if (own === undefined) Reflect.deleteProperty(client, 'query');
  else client.query = own.value;
  try {
    await (worked.status === 'fulfilled' ? (inserted ?? query(insert)) : inserted);
  } catch (error) {
    if (sqlStateOf(error) === UNIQUE_VIOLATION) return false;
    throw error;
  }
  if (worked.status === 'rejected') throw worked.reason;
  return true;
}
