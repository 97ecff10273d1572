import { NonRetryableError } from '../attempts/non-retryable-error.ts';
import { thrownText } from '../callbacks/thrown.ts';

/** A retry would be skipped as a duplicate, although a part of the work is missing. */
export function failedAfterCommit(cause: unknown): NonRetryableError {
  const text = `the work has committed the transaction that it was given, and failed afterwards (${thrownText(cause)}). Its message counts as done, so finish the work by hand. Do not end that transaction, or use idempotentInOwnTransaction()`;
  return new NonRetryableError(text, { cause });
}
