import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { command, field, flag, number, text } from '../../../state/command.ts';

/**
 * An outcome in `transactionOutcomes`. The numbers are on disk. A commit has no reference if the leader knew no such
 * half message, usually because the transaction had ended.
 */
export const Outcome = { rollback: 0, commitWithReference: 1, commitWithoutReference: 2 } as const;
export type Outcome = (typeof Outcome)[keyof typeof Outcome];

export const TRANSACTION_COMMANDS = {
  /**
   * Ends a transaction: its first outcome counts. A commit is a delivery, with a reference that places the message in
   * its queue.
   */
  transactionEnd: command(30, LevelOf.transactions, {
    /** Position of the half message's entry when it was stored. */
    transaction: number,
    messageId: text,
    producerGroup: text,
    commit: flag,
  }),
  /** Acts like a `transactionEnd` for each transaction, in order. The three lists have the same length. */
  transactionOutcomes: command(33, LevelOf.outcomeLists, {
    producerGroup: text,
    transactions: field<readonly number[]>(),
    messageIds: field<readonly string[]>(),
    outcomes: field<readonly Outcome[]>(),
  }),
  /** Appends a transaction to the waitlist of its ordering key (`waitlists.ts`). */
  transactionJoin: command(34, LevelOf.waitlists, { transaction: number }),
  /** In the waitlist of this transaction, one message passes others. Both are named by their ids. */
  transactionPass: command(35, LevelOf.waitlists, {
    transaction: number,
    passing: text,
    passed: field<readonly string[]>(),
  }),
  /** Transactions whose producer groups are asked for the outcome, each with the number of earlier checks. */
  transactionChecks: command(
    31,
    LevelOf.transactions,
    {
      checks: field<readonly (readonly [transaction: number, before: number])[]>(),
    },
    { work: 'new' },
  ),
  /**
   * Rolls back transactions that have had all their checks. The references place them in TRANS_CHECK_MAX_TIME_TOPIC.
   */
  transactionsExpire: command(32, LevelOf.transactions, {
    transactions: field<readonly number[]>(),
  }),
  /**
   * Retention has relocated half messages to the log's head: [transaction, position before, position of the copy, …].
   */
  halvesCarry: command(74, LevelOf.relocation, {
    halves: field<readonly number[]>(),
  }),
};
