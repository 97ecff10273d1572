import type { History } from './history.ts';
import { restorePoints } from './restore-points.ts';

/**
 * Deletes the segments that no restore to `logTimeMs` or later needs, oldest first. Their age does not decide: a
 * restore needs all the log that the group retained at that time. The newest restorable point always stays.
 * @param isWanted asked before each segment
 * @returns the number of deleted segments
 */
export async function pruneBefore(
  history: History,
  logTimeMs: number,
  isWanted: () => boolean = () => true,
): Promise<number> {
  let keptFrom = 0;
  for await (const { chunk, start } of restorePoints(history)) {
    if (chunk.logTimeMs > logTimeMs) break;
    keptFrom = start ?? keptFrom;
  }
  let deleted = 0;
  for (const base of await history.bases()) {
    if (base >= keptFrom) break;
    if (!isWanted()) return deleted;
    await history.deleteSegment(base);
    deleted++;
  }
  if (deleted > 0) await history.deleteGaps(keptFrom);
  await history.deleteStatuses(logTimeMs);
  return deleted;
}
