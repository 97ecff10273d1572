/** What the wrappers do for a job with `keepResult: true`, whose caller must get the result of the one real run. */
import { isNothing } from '../attempts/returned-values.ts';
import type { ReceivedMessage } from '../messages/message.ts';
import type { PoppedMessage } from '../pop/popped-message.ts';
import { isJob } from './marks.ts';

const NOT_KEPT =
  "the work was done, but its marks cannot keep the handler's value for a duplicate. Return nothing, and let a handler around the wrapper read the result from your store";
const NOT_FOUND = 'the work of this job was done before, and the mark of its key has no result';

export const keepsValue = (message: ReceivedMessage): message is PoppedMessage => isJob(message) && message.keepsValue;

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

/**
 * For marks that keep no result. Their duplicates finish without one, which is right only if the handler has none. So
 * its value is refused at the first job, and not when a crash happens to make a duplicate.
 */
export function dropValue(message: ReceivedMessage, value: unknown): void {
  if (keepsValue(message) && !isNothing(value)) message.lostValue = NOT_KEPT;
}

/** For a duplicate whose store keeps results, but has none for its key. */
export function missValue(job: PoppedMessage): void {
  job.lostValue = NOT_FOUND;
}
