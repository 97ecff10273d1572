import { baseOf } from '../../log/segments/segment.ts';
import type { Log } from '../../log/types.ts';
import type { History } from '../history.ts';
import { beginsSegment, type Chunk } from '../names.ts';

export interface ArchivedEnd {
  /** The last chunk before the first missing one; null: there is none to continue. */
  readonly chunk: Chunk | null;
  /** Bases of the segments that were found without a snapshot. */
  readonly withoutSnapshot: readonly number[];
}

/**
 * Finds where an upload continues. It begins at the segment that the status names, which saves listing a month of
 * chunks. An outdated status or listing only causes uploads that were not needed.
 */
export async function findArchivedEnd(history: History, log: Pick<Log, 'start'>): Promise<ArchivedEnd> {
  const { segmentBytes } = history.info;
  // A damaged status is replaced by the next one. If the store fails, so does the listing.
  const status = await history.status().catch(() => null);
  const end = await follow(history, status === null ? null : baseOf(status.endPosition - 1, segmentBytes));
  if (end.chunk !== null && end.chunk.lastIndex >= log.start.index) return end;
  // An upload after a gap may have begun, and has not written a status yet.
  const afterGap = await follow(history, baseOf(log.start.position, segmentBytes));
  return afterGap.chunk === null || afterGap.withoutSnapshot[0] === baseOf(log.start.position, segmentBytes)
    ? end
    : afterGap;
}

/** Follows the chunks from the head of a segment on. @param first its base; null: the history's first segment */
async function follow(history: History, first: number | null): Promise<ArchivedEnd> {
  const withoutSnapshot: number[] = [];
  let chunk: Chunk | null = null;
  for await (const { base, hasSnapshot, chunks } of history.segments(first ?? 0)) {
    if (!hasSnapshot && base > 0) withoutSnapshot.push(base);
    const canBegin = first === null ? hasSnapshot || base === 0 : base === first;
    for (const next of chunks) {
      const continues = chunk === null ? canBegin && beginsSegment(next, base) : next.firstIndex <= chunk.lastIndex + 1;
      if (!continues) return { chunk, withoutSnapshot };
      if (chunk === null || next.lastIndex > chunk.lastIndex) chunk = next;
    }
  }
  return { chunk, withoutSnapshot };
}

/**
 * Whether a leader's log has other entries than the archive, or fewer. That happens if all replicas were set back to
 * copies of their directories.
 */
export async function hasDiverged(log: Log, { lastIndex, lastChecksum }: Chunk): Promise<boolean> {
  const own = await log.boundaryAt(lastIndex);
  return own !== null && (own.index !== lastIndex || own.previousChecksum !== lastChecksum);
}

/**
 * Rejects unless this replica can decrypt the chunk. With another key, it would make a history that no key file
 * restores.
 */
export async function assertReadable(history: History, chunk: Chunk): Promise<void> {
  await history.chunk(chunk).catch(({ message }: Error) => {
    throw new Error(`${message}. If the object is damaged, delete it; if its key is lost, use another archiveUrl`);
  });
}
