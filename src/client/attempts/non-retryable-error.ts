import { shareBetweenCopies } from '../../base/shared-class.ts';

/**
 * Throw it in a handler if another attempt would fail, too: the message becomes a dead letter at once, with this error
 * as its reason. Any error with this `name` counts as one, such as the copy that a worker thread has thrown.
 *
 *     throw new NonRetryableError(`there is no customer ${id}`, { cause });
 */
export class NonRetryableError extends Error {
  static {
    shareBetweenCopies(NonRetryableError, 'NonRetryableError', { isKnownByName: true });
  }

  override name = 'NonRetryableError';
}
