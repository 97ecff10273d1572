import { type PostgresClient, sqlStateOf } from './postgres.ts';

const UNIQUE_VIOLATION = '23505';
/** Statements that choose the modes of a transaction. PostgreSQL refuses them once the transaction has run a query. */
const MUST_COME_FIRST = /^(begin|start\s+transaction|set\s+((local|session)\s+)?transaction(_isolation|_deferrable|_read_only)?)\b/i;
const SETTING = /^(set|begin|start)\b/i;
const ISOLATION_LEVEL = /\b(serializable|repeatable\s+read|read\s+(un)?committed)\b/i;
const LOCK = /^lock\b/i;
/** At these levels, the first query takes the snapshot for all. A table that is locked after it may have changed since. */
const KEEPS_SNAPSHOT = /^(serializable|repeatable)/i;
const QUOTED_OR_COMMENT = /('[^']*'|"[^"]*")|--.*|\/\*[\s\S]*?(?:\*\/|$)/g;

/** Only tells how statements begin. A semicolon in dollar quotes gives a further part, which is taken for a query. */
function statementsOf(text: string): string[] {
  const plain = text.replace(QUOTED_OR_COMMENT, (_, quoted?: string) => quoted?.replaceAll(';', ' ') ?? ' ');
  return plain.split(';').flatMap((each) => each.trim() || []);
}

/** The isolation level that the statements choose before their first query. */
function levelOf(statements: readonly string[]): string | undefined {
  const firstQuery = statements.findIndex((each) => !SETTING.test(each));
  const modes = statements.slice(0, firstQuery < 0 ? undefined : firstQuery).filter((each) => MUST_COME_FIRST.test(each));
  return ISOLATION_LEVEL.exec(modes.join(';'))?.[0];
}

/**
 * Runs `work` in an open transaction, and inserts a row before its first statement, but after those that must come first. So the row shares
 * the fate of the work even if a library commits early, and the work's role or search path does not apply to it. If the work chooses an
 * isolation level after other settings, the transaction begins again with that level.
 * @returns false if the row's key exists; the transaction has then failed
 * @throws another error of the insert, which also makes the queries of the work fail; else any error of the work
 */
export async function insertBeforeWork(client: PostgresClient, insert: string, work: () => unknown): Promise<boolean> {
  const own = Object.getOwnPropertyDescriptor(client, 'query');
  const query = client.query.bind(client) as (...args: unknown[]) => Promise<unknown>;
  let inserted: Promise<unknown> | undefined;
  /** The texts that followed the insert, as long as all are settings. */
  let settings: string[] | null = [];
  let chosenLevel = '';
  let hasLock = false;
  const mustComeFirst = (each: string): boolean => MUST_COME_FIRST.test(each) || (LOCK.test(each) && KEEPS_SNAPSHOT.test(chosenLevel));
  const beginAgain = async (level: string, texts: readonly string[]): Promise<void> => {
    for (const text of [`ROLLBACK; BEGIN ISOLATION LEVEL ${level}`, insert, ...texts]) await query(text);
  };
  const prepareFor = (text: string): void => {
    if (settings === null) return;
    const statements = statementsOf(text);
    const areAll = (isOfKind: (each: string) => boolean): boolean => statements.length > 0 && statements.every(isOfKind);
    const [level, before] = [levelOf(statements), settings];
    chosenLevel = level ?? chosenLevel;
    if (inserted === undefined && areAll(mustComeFirst)) {
      hasLock ||= statements.some((each) => LOCK.test(each));
      return;
    }
    // Beginning again would release the lock.
    if (level === undefined || hasLock) inserted ??= query(insert);
    else inserted = (inserted ?? Promise.resolve()).then(() => beginAgain(level, before));
    settings = areAll((each) => SETTING.test(each)) ? [...before, text] : null;
  };
  const intercepted = (...args: unknown[]): unknown => {
    // pg takes a text, an object with a text, or a cursor, which it returns in place of a promise.
    const given = args[0] as string | { readonly text?: string; readonly submit?: unknown } | undefined;
    const config = typeof given === 'string' ? { text: given } : given;
    prepareFor(config?.text ?? '');
    if (inserted === undefined) return query(...args);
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
