import type { Chunk } from './names.ts';

/**
 * A quiet group has a small chunk for each interval. Then a reader's speed depends on the number of its requests in
 * flight.
 */
const MAX_CHUNKS = 64;
/** Bounds the memory of a reader. */
const MAX_BYTES = 48 * 1024 * 1024;

/** The share of a reader's window that a chunk takes. */
export const shareOfChunk = ({ position, endPosition }: Chunk): number =>
  Math.max(1 / MAX_CHUNKS, (endPosition - position) / MAX_BYTES);

/**
 * Yields each item with its result, in order, while the next ones are loaded. Rejects only when it comes to the item
 * that failed.
 * @param shareOf items are loaded at the same time until their shares add up to 1
 */
export async function* readAhead<T, R>(
  items: Iterable<T> | AsyncIterable<T>,
  shareOf: (item: T) => number,
  load: (item: T) => Promise<R>,
): AsyncGenerator<readonly [T, R], void, void> {
  const window: (readonly [T, Promise<R>])[] = [];
  let used = 0;
  for await (const item of items) {
    const loading = load(item);
    loading.catch(() => undefined);
    window.push([item, loading]);
    used += shareOf(item);
    while (used >= 1) {
      const [oldest, result] = window.shift() as readonly [T, Promise<R>];
      used -= shareOf(oldest);
      yield [oldest, await result];
    }
  }
  for (const [item, result] of window) yield [item, await result];
}
