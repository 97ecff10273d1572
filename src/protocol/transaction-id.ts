import { LedgerError } from './errors.ts';
import type { TransactionRef } from './operations/transactions.ts';

/**
 * The parts of a transaction id, as users and programs pass it on: the half message's id, the transaction's number, and
 * the broker group that stores it.
 */
export interface TransactionName extends TransactionRef {
  readonly brokerName: string;
}

/** `<message id>-<number>-<brokerName>` */
export function formatTransactionId({ messageId, transaction, brokerName }: TransactionName): string {
  return `${messageId}-${transaction}-${brokerName}`;
}

/** @throws LedgerError BAD_REQUEST */
export function parseTransactionId(text: string): TransactionName {
  const [, messageId = '', number = '', brokerName = ''] = /^([0-9A-F]{32})-(\d{1,16})-(.{1,512})$/.exec(text) ?? [];
  const transaction = Number(number);
  if (messageId === '' || !Number.isSafeInteger(transaction))
    throw new LedgerError(
      'BAD_REQUEST',
      `${JSON.stringify(text.slice(0, 128))} is not a transaction id; it has the form MESSAGEID-NUMBER-BROKERNAME, as \`ledgermq transaction list\` shows it`,
    );
  return { messageId, transaction, brokerName };
}
