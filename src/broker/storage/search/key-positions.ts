import type { MessageIdIndex } from '../../ports.ts';

const SEARCH = { fromTimeMs: 0, toTimeMs: Number.MAX_SAFE_INTEGER, max: 16_384 } as const;

/**
 * The log positions of all entries that may have a key, newest first. The index has only hashes, so the caller must
 * check each entry. All positions are collected in memory, so use it only for keys with few entries, such as those of a
 * job's result or progress.
 * @throws LedgerError INTERNAL
 */
export async function positionsWithKey(
  ids: MessageIdIndex,
  topicId: number,
  hash: number,
  before: number = Number.MAX_SAFE_INTEGER,
): Promise<number[]> {
  const all: number[] = [];
  for (let beforePosition: number | null = before; beforePosition !== null;) {
    const { positions, restBefore } = await ids.findKey(topicId, hash, { ...SEARCH, beforePosition });
    all.push(...positions);
    beforePosition = restBefore;
  }
  return all;
}
