/** What the wrappers do for a job with `keepResult: true`, whose caller must get the result of the one real run. */
import type { ReceivedMessage } from '../message.ts';
import { NonRetryableError } from '../non-retryable-error.ts';
import { PoppedMessage } from '../pop/popped-message.ts';

export const keepsValue = (message: ReceivedMessage): message is PoppedMessage =>
  message instanceof PoppedMessage && message.keepsValue;

/**
 * @param value that the handler has returned. The argument of its ack() comes first
 * @returns the JSON for the mark; undefined if there is none to keep
 */
export function resultJsonOf(message: ReceivedMessage, value: unknown): string | undefined {
  if (!keepsValue(message)) return undefined;
  try {
    return message.delivery.result?.json ?? message.resultJsonOf(value);
  } catch {
    // The worker meets the same error, and makes a dead letter with its reason.
    return undefined;
  }
}

/** For the marks in a database, whose rows have no result. */
export function skipDuplicate<M extends ReceivedMessage>(message: M, onDuplicate?: (message: M) => void): void {
  onDuplicate?.(message);
  if (keepsValue(message)) failWithoutResult(message);
}

/** A duplicate must not finish without its result. It fails alone, also if it is one job of a batch. */
export function failWithoutResult(message: ReceivedMessage): void {
  const cause = 'the work of this job was done before, and the mark of its key has no result';
  message.fail(new NonRetryableError(`${cause}. If you need no value, add such jobs with keepResult: 'state'`));
}
