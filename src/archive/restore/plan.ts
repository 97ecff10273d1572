import { StoreError } from '../../io/object-store.ts';
import type { History } from '../history.ts';
import { type RestorePoint, type Survey, surveyOf, type TimeRange } from '../restore-points.ts';

/** The part of a history that a restore reads. */
export interface RestorePlan {
  /** Base of the first segment. */
  readonly start: number;
  /** Last entry and end of the last chunk. */
  readonly lastIndex: number;
  readonly endPosition: number;
  /** Write groups with a later log time are left out. */
  readonly untilMs: number;
}

export const isoTime = (timeMs: number): string => new Date(timeMs).toISOString();

export const showRanges = (ranges: readonly TimeRange[]): string =>
  ranges.map(({ fromMs, untilMs }) => `${isoTime(fromMs)} to ${isoTime(untilMs)}`).join(', ') || 'none';

export const isWithin = (ranges: readonly TimeRange[], timeMs: number): boolean =>
  ranges.some(({ fromMs, untilMs }) => fromMs <= timeMs && timeMs <= untilMs);

/**
 * Rejects with a StoreError if that time cannot be restored.
 * @param timeMs null: the history's end
 */
export async function planRestore(
  history: History,
  timeMs: number | null,
): Promise<{ readonly plan: RestorePlan; readonly survey: Survey }> {
  // The last restorable point until that time, and the one that follows it without a gap.
  const found: { at: RestorePoint | null; next: RestorePoint | null } = { at: null, next: null };
  const survey = await surveyOf(history, (point) => {
    if (point.start !== null && point.chunk.logTimeMs <= (timeMs ?? Number.POSITIVE_INFINITY))
      Object.assign(found, { at: point, next: null });
    else if (found.at !== null && point.chunk.firstIndex <= found.at.chunk.lastIndex + 1) found.next ??= point;
  });
  const { at, next } = found;
  const { ranges, lacksEnd } = survey;
  if (ranges.length === 0)
    throw new StoreError(
      `${history.url} cannot be restored: its first upload is not complete, or objects at its beginning are missing`,
    );
  if (at === null || (timeMs !== null && !isWithin(ranges, timeMs)))
    throw new StoreError(
      `${history.url} cannot be restored to ${isoTime(timeMs ?? 0)}; the possible times are ${showRanges(ranges)}`,
    );
  if (timeMs === null && lacksEnd)
    throw new StoreError(
      `the end of the archive cannot be restored: the objects after ${history.urlOf(at.chunk)} are missing or incomplete. Put them back, or give --time; the possible times are ${showRanges(ranges)}`,
    );
  const { lastIndex, endPosition } = (next ?? at).chunk;
  return { plan: { start: at.start as number, lastIndex, endPosition, untilMs: timeMs ?? at.chunk.logTimeMs }, survey };
}
