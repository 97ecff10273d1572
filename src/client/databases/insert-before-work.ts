import { leadingSettingsOf } from './leading-settings.ts';
import { PoolSettings } from './pool-settings.ts';
import { type PostgresClient, sqlStateOf } from './postgres.ts';

const UNIQUE_VIOLATION = '23505';

/**
 * Runs `work` in an open transaction, and inserts a row before its first query. So the row shares the fate of that
 * query, even if a library commits the transaction early. The work's settings pass first, because PostgreSQL refuses
 * SET TRANSACTION after the insert. But its role and search path do not apply to the insert.
 * @param insert ends with a RETURNING clause
 * @returns the pool's settings, for further statements; null if the row's key exists, and the transaction has failed
 * @throws another error of the insert, which also makes the queries of the work fail; else any error of the work
 */
export async function insertBeforeWork(
  client: PostgresClient,
  insert: string,
  work: () => unknown,
): Promise<PoolSettings | null> {
  const own = Object.getOwnPropertyDescriptor(client, 'query');
  const query = client.query.bind(client) as (...args: unknown[]) => Promise<unknown>;
  const ofPool = new PoolSettings(query);
  /** Our statements so far. The next one of the work waits for them. */
  let ours: Promise<unknown> = Promise.resolve();
  let isInserted = false;
  let chosenLevel: string | undefined;
  const prepareFor = (text: string): void => {
    const { statements, isWholeText, level } = leadingSettingsOf(text, chosenLevel);
    chosenLevel = level ?? chosenLevel;
    isInserted = !isWholeText;
    // The insert cannot go into the middle of a text. To name the level again after it is no error.
    if (isInserted && level !== undefined) ours = ours.then(() => query(`SET TRANSACTION ISOLATION LEVEL ${level}`));
    ours = ours.then(() => (isWholeText ? ofPool.rememberBefore(statements) : ofPool.runAndRemember(insert)));
  };
  const intercepted = (...args: unknown[]): unknown => {
    // pg takes a text, an object with a text, or a cursor, which it returns in place of a promise.
    const given = args[0] as string | { readonly text?: string; readonly submit?: unknown } | undefined;
    const config = typeof given === 'string' ? { text: given } : given;
    if (!isInserted) prepareFor(config?.text ?? '');
    // Also after a failure: the server then refuses the query, and the driver reports that in the way that its caller
    // expects.
    const run = (): unknown => query(...args);
    const result = ours.then(run, run);
    return config?.submit === undefined ? result : given;
  };
  client.query = intercepted as PostgresClient['query'];
  const [worked] = await Promise.allSettled([(async () => work())()]);
  if (own === undefined) Reflect.deleteProperty(client, 'query');
  else client.query = own.value;
  try {
    await ours;
    if (worked.status === 'fulfilled' && !isInserted) await ofPool.runAndRemember(insert);
  } catch (error) {
    if (sqlStateOf(error) === UNIQUE_VIOLATION) return null;
    throw error;
  }
  if (worked.status === 'rejected') throw worked.reason;
  return ofPool;
}
