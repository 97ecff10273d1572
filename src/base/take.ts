/** The first values, up to `count`, which is at least 1. */
export function* take<T>(values: Iterable<T>, count: number): Generator<T> {
  let left = count;
  for (const value of values) {
    yield value;
    if (--left === 0) return;
  }
}
