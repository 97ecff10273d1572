/** A forced promotion may lose what the other site has not archived. This file finds out whether it would lose more. */
import { History } from '../../archive/history.ts';
import { unlessUnreadable } from '../../io/object-store.ts';
import type { Takeover } from '../handover.ts';
import { type GroupSurvey, isFollowing, majorityOf, type Site } from './survey.ts';

/**
 * The last entry that the archive has for a group, by names and status, which need no key. Chunks are uploaded side by
 * side, so a hole behind the status is the end. Call it before the stop: the other site may go on uploading. Rejects
 * with a StoreError.
 */
export async function lastArchivedIndex(
  { store, standbyOf }: Site,
  { brokerName, reports }: GroupSurvey,
): Promise<number> {
  const copy = majorityOf(reports, isFollowing)[0]?.copy;
  const history = copy && (await History.open(store, { clusterId: standbyOf, brokerName, name: copy.history }));
  if (!copy || !history) return 0;

  const status = await history.status().catch(unlessUnreadable);
  const known = status !== null && status.lastIndex > copy.point.lastIndex ? status : copy.point;
  let { lastIndex } = known;
  for await (const { chunks } of history.segments(known.endPosition))
    for (const chunk of chunks) if (chunk.firstIndex <= lastIndex + 1) lastIndex = Math.max(lastIndex, chunk.lastIndex);
  return lastIndex;
}

/** @returns null if the takeover has all that was archived */
export function unreadBy({ point, isComplete }: Takeover, brokerName: string, archivedIndex = 0): string | null {
  if (isComplete || point.lastIndex >= archivedIndex) return null;
  const since = new Date(point.logTimeMs).toISOString();
  return `this site could not read the archived entries ${point.lastIndex + 1} to ${archivedIndex} of broker group ${brokerName}, which were stored after ${since}`;
}
