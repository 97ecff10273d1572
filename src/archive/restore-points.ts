import type { History, HistoryStatus } from './history.ts';
import { beginsSegment, type Chunk, isKnownGap, type LogRange } from './names.ts';

/** The end of a chunk, as a place to restore to. */
export interface RestorePoint {
  readonly chunk: Chunk;
  /** Entries are missing directly before the chunk, or it is the first one. */
  readonly followsGap: boolean;
  /**
   * Base of the newest segment from whose head the archive has all that a restore needs, to this point and to the
   * entries between it and the next gap. null: there is none.
   */
  readonly start: number | null;
}

/**
 * Goes through the names of a history, oldest first. A state refers to messages in the log, so a point can be restored
 * only if the archive has the whole log that the group retained then, and a snapshot at or before its start.
 */
export async function* restorePoints(history: History): AsyncGenerator<RestorePoint, void, void> {
  let lastIndex = -1;
  let start: number | null = null;
  /** Segments after `start` at whose head a restore can begin. */
  let heads: number[] = [];

  for await (const { base, hasSnapshot, chunks } of history.segments()) {
    for (const chunk of chunks) {
      if (chunk.lastIndex <= lastIndex) continue;

      const followsGap = chunk.firstIndex > lastIndex + 1;
      if (followsGap) {
        start = null;
        heads = [];
      }
      const canBeginHere = beginsSegment(chunk, base) && (hasSnapshot || base === 0);
      if (canBeginHere) heads.push(base);
      while (heads[0] !== undefined && heads[0] <= chunk.neededFrom) start = heads.shift() as number;

      lastIndex = chunk.lastIndex;
      yield { chunk, followsGap, start };
    }
  }
}

/** Log times to which a history can be restored, both included. */
export interface TimeRange {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** Log that is missing between two chunks. */
export interface Hole {
  readonly after: Chunk;
  readonly before: Chunk;
  /**
   * `gap`: it was never uploaded. `pending`: no status names it yet, and chunks arrive in any order. `lost`: objects
   * have vanished.
   */
  readonly kind: 'gap' | 'pending' | 'lost';
}

export function holeBetween(
  after: Chunk,
  before: Chunk,
  status: HistoryStatus | null,
  gaps: readonly LogRange[],
): Hole {
  const missing = { fromPosition: after.endPosition, toPosition: before.position };
  if (isKnownGap(gaps, missing)) return { after, before, kind: 'gap' };

  const isPending = status !== null && after.lastIndex >= status.lastIndex;
  return { after, before, kind: isPending ? 'pending' : 'lost' };
}

export function describeHole(history: History, { after, before, kind }: Hole): string {
  const time = new Date(after.logTimeMs).toISOString();
  const entries = `the entries ${after.lastIndex + 1} to ${before.firstIndex - 1}, after ${time},`;
  return kind === 'gap'
    ? `${history.url} has a known gap: ${entries} were never uploaded to it`
    : `${entries} are missing, before ${history.urlOf(before)}`;
}

export interface Survey {
  /** Oldest first. Between two of them is a gap. */
  readonly ranges: readonly TimeRange[];
  /** The newest point that can be restored. */
  readonly newest: RestorePoint | null;
  readonly status: HistoryStatus | null;
  readonly holes: readonly Hole[];
  /** The history had entries after `newest`: objects are missing, or the log after a gap is not uploaded yet. */
  readonly lacksEnd: boolean;
  /** Size of the archived log before compression. */
  readonly logBytes: number;
}

/** @param visit called for each point */
export async function surveyOf(history: History, visit?: (point: RestorePoint) => void): Promise<Survey> {
  // Read first, so that it names no chunk that is stored after the listing.
  const status = await history.status();
  const gaps = await history.knownGaps();

  const ranges: { fromMs: number; untilMs: number }[] = [];
  let newest: RestorePoint | null = null;
  const holes: Hole[] = [];
  let last: Chunk | null = null;
  let isInRange = false;
  let logBytes = 0;
  for await (const point of restorePoints(history)) {
    const { chunk, followsGap, start } = point;
    visit?.(point);

    if (followsGap && last !== null) holes.push(holeBetween(last, chunk, status, gaps));
    last = chunk;
    logBytes += chunk.endPosition - chunk.position;

    const beginsRange = start !== null && (followsGap || !isInRange);
    if (beginsRange) ranges.push({ fromMs: chunk.logTimeMs, untilMs: 0 });
    isInRange = start !== null;
    const range = ranges.at(-1);
    if (!isInRange || range === undefined) continue;

    const completeUntilMs = status?.lastIndex === chunk.lastIndex ? status.completeUntilMs : 0;
    range.untilMs = Math.max(chunk.logTimeMs, completeUntilMs);
    newest = point;
  }

  const knownLastIndex = (status ?? last)?.lastIndex ?? 0;
  const lacksEnd = knownLastIndex > (newest?.chunk.lastIndex ?? 0);
  return { ranges, newest, status, holes, lacksEnd, logBytes };
}
