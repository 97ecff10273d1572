import { LedgerError } from '../../protocol/errors.ts';
import { NonRetryableError } from '../attempts/non-retryable-error.ts';
import { awaited, failureIn } from '../attempts/returned-values.ts';
import type { ReceivedMessage } from '../messages/message.ts';
import type { PoppedMessage } from '../pop/popped-message.ts';
import type { ConsumeContext } from '../types.ts';

/** Maximum key length in UTF-16 units: together with a group name, it still fits into a database index. */
export const MAX_IDEMPOTENCE_KEY_LENGTH = 512;

/** Returns the key of a message. Messages with the same key in the same group are duplicates. */
export type IdempotenceKey<M = ReceivedMessage> = (message: M) => string;

/**
 * `claimed`: this attempt may do the work · `done`: the work is done · `busy`: another attempt holds the claim, perhaps
 * a crashed one
 */
export type Claim = 'claimed' | 'done' | 'busy';

/**
 * Marks that are stored outside of the work's own transaction, in two phases: a claim with a lease before the work, and
 * a lasting mark after it. With a single mark before the work, a crash in between would lose the message: on redelivery
 * it would count as done. `owner` is unique for each attempt, so no attempt can renew or release another one's claim.
 */
export interface MarkStore {
  /**
   * Claims the mark for `leaseMs`, unless it is taken. Safe to repeat by the same owner, for example after a lost
   * response.
   */
  claim(mark: string, owner: string, leaseMs: number): Promise<Claim>;
  /** @returns false when the claim is no longer the owner's */
  renew(mark: string, owner: string, leaseMs: number): Promise<boolean>;
  /**
   * Marks the work as done for `retainMs`, even if another attempt holds the claim by now.
   * @param result JSON or '', for a job with `keepResult: true`. Keep it for as long as the mark
   */
  complete(mark: string, retainMs: number, result?: string): Promise<void>;
  /**
   * The result that complete() has got; undefined if there is none. A duplicate with `keepResult: true` then becomes a
   * dead letter. Without this method, such a job becomes one if its handler returns a value.
   */
  resultOf?(mark: string): Promise<string | undefined>;
  /** Releases the claim after a failure, so that the next attempt need not wait for the lease to expire. */
  release(mark: string, owner: string): Promise<void>;
}

/**
 * Marks that are written in the work's own transaction: both are committed, or neither.
 * @typeParam Tx the transaction or connection that the work uses
 * @typeParam Done return type of the work: a promise, or undefined if the transaction must end synchronously
 */
export interface TransactionalMarkStore<Tx, Done> {
  /** true: a transaction cannot span an `await`, so an async handler is refused. */
  readonly isSynchronous?: boolean;
  /**
   * @param signal when it is aborted, the transaction is rolled back and its connection is released, without waiting
   * for the work
   * @returns false when the mark existed: the work was not run.
   * @throws any error of the work, after a rollback; NonRetryableError if the work has ended the transaction itself
   */
  once(group: string, key: string, work: (tx: Tx) => Done, signal?: AbortSignal): Promise<boolean>;
}

/** Marks that the application writes itself, with a statement in its own transaction. */
export interface StatementMarkStore {
  /** One SQL statement without parameters that inserts the mark, or fails if it exists. */
  statement(group: string, key: string): string;
  /** Whether this is the error of that statement, as a database library reports it. */
  isErrorOfStatement(error: unknown): boolean;
  /** Whether the mark is committed. */
  has(group: string, key: string): Promise<boolean>;
  /**
   * Like has(), but waits for a transaction that has inserted the mark.
   * @throws LedgerError IN_PROGRESS if that takes too long
   */
  hasAfterOthers(group: string, key: string): Promise<boolean>;
}

/**
 * A wrapped handler. If its marks keep results, its promise has the value of the handler, which is meant for the worker.
 * The type leaves that out, so that it fits wherever a handler is expected.
 */
export type Wrapped<M> = (message: M, context: ConsumeContext) => Promise<void>;

export const MARKS_TABLE = 'ledgermq_done';

export const byMessageId: IdempotenceKey = (message) => message.msgId;

/** @throws LedgerError BAD_REQUEST: all messages without a key would count as duplicates of each other */
export function checkedKey(key: unknown): string {
  if (typeof key === 'string' && key.length > 0 && key.length <= MAX_IDEMPOTENCE_KEY_LENGTH) return key;
  const found = typeof key === 'string' ? `${key.length} characters` : typeof key;
  throw new LedgerError(
    'BAD_REQUEST',
    `an idempotence key must have 1…${MAX_IDEMPOTENCE_KEY_LENGTH} characters; this one: ${found}`,
  );
}

/**
 * A handler can also reject its message without throwing: by its fail(), by a negative ackIndex, or by giveBack() or
 * deadLetter() of a popped one.
 */
export function isRefused(message: ReceivedMessage, context: ConsumeContext): boolean {
  if (message.ownFailure || (context.ackIndex !== null && context.ackIndex < 0)) return true;
  return isJob(message) && message.isRefused;
}

/** Not by its class: after a hot reload, the wrapper and the worker come from different copies of the package. */
export const isJob = (message: ReceivedMessage): message is PoppedMessage => 'receipt' in message;

/** Waits for the promises in a handler's value. @returns the value @throws the failure that it reports */
export async function succeeded(returned: unknown): Promise<unknown> {
  return unlessFailed(await awaited(returned));
}

/** The same for a synchronous handler. */
export function unlessFailed(value: unknown): unknown {
  const error = failureIn(value);
  if (error === null) return value;
  // The call has one message, so a NonRetryableError in its list is meant for that one.
  throw error.cause instanceof NonRetryableError ? error.cause : error;
}
