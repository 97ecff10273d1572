import type { MessageIdIndex } from '../../ports.ts';

const SEARCH = { fromTimeMs: 0, toTimeMs: Number.MAX_SAFE_INTEGER, max: 16_384 } as const;

/**
 * The positions of all entries that may have a key, newest first. Only for keys with few entries.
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
