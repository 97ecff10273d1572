/**
 * Finds the entries with results or progress in a range of the log, without reading the other entries. Apply lists them
 * in the key index, under one hash for each *stretch*: 1 MiB of the log (`state.ts`). The preservation of results and
 * the copying of progress read these lists in the background.
 */
import { positionsWithKey } from '../../storage/search/key-positions.ts';
import type { ReaderParts } from './kept-reader.ts';
import { type EntryList, LISTS_TOPIC_ID, listHash, STRETCH_BYTES } from './state.ts';

/** Each read takes turns of the event loop. One at a time, they would fall behind busy workers. */
const PARALLEL_READS = 32;

/** Divides [from, to) into parts that each lie within one stretch. */
export function* stretchesOf(from: number, to: number): Generator<readonly [begin: number, end: number]> {
  for (let begin = from; begin < to;) {
    const end = Math.min(to, begin - (begin % STRETCH_BYTES) + STRETCH_BYTES);
    yield [begin, end];
    begin = end;
  }
}

/** @returns the positions of the list's entries within [from, to), which must lie in one stretch; ascending */
export async function listedIn(
  { context, ids }: ReaderParts,
  list: EntryList,
  from: number,
  to: number,
): Promise<number[]> {
  if (context.scheduler.shouldYield()) await context.scheduler.pause('background');
  const positions = await positionsWithKey(ids, LISTS_TOPIC_ID, listHash(list, from), to);
  return positions.filter((position) => position >= from).reverse();
}

/** Yields the entries in the order of their positions, as StoredEntries.at() reads them. */
export async function* entriesAt(
  { context, entries }: ReaderParts,
  positions: readonly number[],
): AsyncGenerator<{ readonly position: number; readonly entry: Uint8Array | null }> {
  for (let at = 0; at < positions.length; at += PARALLEL_READS) {
    const reads = positions
      .slice(at, at + PARALLEL_READS)
      .map(async (position) => ({ position, entry: await entries.at(position) }));
    for (const read of await Promise.all(reads)) {
      if (context.scheduler.shouldYield()) await context.scheduler.pause('background');
      yield read;
    }
  }
}
