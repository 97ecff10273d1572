/**
 * What the application's handlers do to their arguments. No later attempt, and no other job of a batch, may notice it.
 */
import type { ReceivedMessage } from '../../src/index.ts';

/** Changes `data`, and overwrites the body. @param onError gets the error if an earlier attempt's change shows */
export function spoil(message: ReceivedMessage, onError: (error: unknown) => void): void {
  const data = message.data as { isSpoilt?: true };
  if (data.isSpoilt || message.body[0] === 0)
    onError(new Error(`message ${message.msgId} has the changes of an earlier attempt`));

  data.isSpoilt = true;
  message.body.fill(0);
}

/** Sorts the list itself, newest first, as a handler does that locks rows in one order. */
export const sorted = <M extends ReceivedMessage>(batch: readonly M[]): M[] =>
  (batch as M[]).sort((a, b) => b.offset - a.offset);
