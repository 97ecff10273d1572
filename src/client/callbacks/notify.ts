import type { Clock } from '../../io/clock.ts';

/**
 * Calls a user's listener. If it throws, the caller still continues, and the error is rethrown asynchronously, so that
 * it is not hidden.
 */
export function notify<Args extends unknown[]>(clock: Clock, listener: (...news: Args) => void, ...news: Args): void {
  try {
    listener(...news);
  } catch (error) {
    clock.defer(() => {
      throw error;
    });
  }
}

/** Wraps a user's listener, so that each call goes through notify(). */
export function guarded<Args extends unknown[]>(
  clock: Clock,
  listener: (...news: Args) => void,
): (...news: Args) => void {
  return (...news) => notify(clock, listener, ...news);
}
