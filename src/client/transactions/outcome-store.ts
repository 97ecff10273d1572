/** A committed message, and those ahead of it in the waitlist of its key that the database had not committed before. */
export interface Pass {
  readonly passing: string;
  readonly passed: readonly string[];
}

/**
 * The outcomes of transactional messages, in the database that their work changes. The transaction inserts "committed"
 * for its message's id, and a check inserts "rolled back". The id is a primary key, so the first of them decides for
 * both the work and the message.
 * @typeParam Tx the transaction or connection that the work uses
 */
export interface OutcomeStore<Tx> {
  /** true: a transaction cannot span an `await`. */
  readonly isSynchronous: boolean;
  /**
   * Records the message as committed, runs the work, and commits. In this order, work that commits early commits the
   * record, too.
   * @param ahead see passes(). An asynchronous store calls it when the work has returned
   * @returns false, after a rollback, if the message already has an outcome
   * @throws any error of the work or of the database, after which the transaction may have been committed
   */
  commit(msgId: string, work: (tx: Tx) => unknown, ahead?: () => readonly string[]): Promise<boolean>;
  /**
   * Records the message as rolled back, unless it has an outcome.
   * @param waitMs how long to wait for its transaction, if not as long as the store would
   * @returns its outcome, which is final @throws LedgerError IN_PROGRESS while its transaction runs
   */
  decide(msgId: string, waitMs?: number): Promise<'commit' | 'rollback'>;
  /**
   * Stores `proposal` as the id of the table, unless it has one. With this method, each half message names its table,
   * and producers with another table do not roll it back.
   * @returns the id of the table, which prune() must keep; undefined if it cannot be read
   */
  tableId?(proposal: string): Promise<string | undefined>;
  /**
   * Whether the table was created after this time, in ms since 1970. An earlier table may have had the outcome of a
   * message from then.
   */
  isCreatedAfter?(timeMs: number): Promise<boolean>;
  /** Deletes up to `limit` old outcomes. @returns their number */
  prune(olderThanMs: number, limit: number): Promise<number>;
  /**
   * For sendInOwnTransaction(): one SQL statement without parameters that records the message as committed, or fails if
   * it has an outcome.
   * @param ahead see passes()
   */
  statement?(msgId: string, ahead?: readonly string[]): string;
  /** For sendInOwnTransaction() and pruning: whether this outcome is recorded. */
  has?(msgId: string, outcome: 'commit' | 'rollback'): Promise<boolean>;
  /**
   * With this method, the messages of an ordering key keep the database's order. Asynchronous work must then have its
   * locks when it returns. commit() and statement() note those of the ids `ahead` that are not committed.
   * @returns that note of this message, unless it is empty. A synchronous store adds the notes that name this message
   */
  passes?(msgId: string): Promise<readonly Pass[]>;
}

export const OUTCOMES_TABLE = 'ledgermq_outcomes';

/**
 * The id of the row whose time is that of the table's creation. It is pruned like an outcome. By then, a missing
 * commit of an older message is left to an operator anyway.
 */
export const CREATION_ID = 'table created';

/** @param table quoted */
export const creationRow = (table: string): string =>
  `INSERT INTO ${table} (msg_id, outcome) VALUES ('${CREATION_ID}', 'none') ON CONFLICT DO NOTHING`;

/**
 * The id of the row whose outcome is the table's random id. The first send or check inserts it, so a table that was
 * created by hand gets one, and copies of an unused database get different ones. Its time is in the year 9999, so that
 * no producer prunes it, even one of a release that does not know this row.
 */
export const TABLE_ID = 'table id';

/** The row with the note of a message has this after its id. Its outcome is the ids, separated by spaces. */
export const NOTE_SUFFIX = ' passes';

/**
 * A WITH clause that names `passed`: the ids among `ahead` that are not committed.
 * @param table quoted @param ahead literals, at least one
 */
export const withPassed = (table: string, ahead: readonly string[]): string =>
  `WITH passed AS (SELECT column1 AS id FROM (VALUES (${ahead.join('), (')})) AS ahead WHERE NOT EXISTS (SELECT 1 FROM ${table} WHERE msg_id = column1 AND outcome = 'commit'))`;
