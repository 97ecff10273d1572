/**
 * Whether `await` would wait for the value. A row may have a field `then`, and the queries of some database clients are
 * no promises.
 */
export function isPromiseLike(value: unknown): value is PromiseLike<unknown> {
  return typeof value === 'object' && value !== null && 'then' in value && typeof value.then === 'function';
}

/**
 * Makes a promise of a value that is like one, and returns others as they are. A foreign then() may throw, return
 * nothing, or call twice.
 */
export function promised<T>(value: T): T | Promise<unknown> {
  return isPromiseLike(value) ? Promise.resolve(value) : value;
}
