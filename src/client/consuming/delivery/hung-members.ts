import { LedgerError } from '../../../protocol/errors.ts';
import { CONSUMER_DIED } from '../../../protocol/operations/retries.ts';
import type { ReceivedMessage } from '../../message.ts';

/** Number of consecutive owners that must hang at a message before it is blamed: a single one may have had another reason. */
const MAX_SILENT_OWNERS = 2;
/** RocketMQ's level of a first retry: 10 s. */
const FIRST_RETRY_LEVEL = 3;

/** Each such attempt blocks the queue for a session timeout, so the delay is one level longer than after an ordinary failure. */
export const levelAfterHanging = ({ reconsumeTimes }: ReceivedMessage): number => FIRST_RETRY_LEVEL + reconsumeTimes;

/**
 * Counts the attempts of owners that hung at a message, because those could not report them.
 * @returns the error if the message must not be tried now, because it would make this member hang, too; null: it is tried
 */
export function countHung(message: ReceivedMessage, silentOwners: number, maxReconsumeTimes: number): LedgerError | null {
  message.reconsumeTimes += silentOwners;
  if (silentOwners < MAX_SILENT_OWNERS && message.reconsumeTimes <= maxReconsumeTimes) return null;
  const text = `${silentOwners} members in a row stopped responding at message ${message.msgId}: its handler blocks the process for longer than the session timeout`;
  return new LedgerError('DEADLINE_EXCEEDED', text);
}

/** An ordered queue waits this long at a message that kills its process, so that the other queues can continue. */
export const PAUSE_AFTER_DEATH_MS = 60_000;

/** Counts the attempts of owners that a message has killed. @returns the error, since the message must not be tried now */
export function countKilled(message: ReceivedMessage, killedOwners: number): Error {
  message.reconsumeTimes += killedOwners;
  return new Error(`message ${message.msgId} ran alone when ${CONSUMER_DIED}: its handler ends the process`);
}
