/**
 * `segments.ts` limits the number of trim points of the log, and this file chooses the one to give
 * up. The log between two trim points is a *span*, and a trim deletes whole spans. So the spans should stay equally
 * small.
 */

export interface Span {
  /**
   * Size of the span's entries, without the padding that fills each write to 4 KiB: about the space that a trim frees.
   */
  readonly entryBytes: number;
  /** With padding, as `retentionBytes` counts. */
  readonly logBytes: number;
  readonly durationMs: number;
}

/**
 * Among 64 spans (`StateLimits.maxTrimPoints`), there are always two neighbours whose shares of `entryBytes` and of
 * `logBytes` add up to about this or less.
 */
const SMALL_SHARE = 1 / 16;

/**
 * Finds the two neighbouring spans with the smallest share of the log. Both sizes count. By `entryBytes` alone, quiet
 * days would become one span, because a quiet log is mostly padding. By `logBytes` alone, a busy time would get no more
 * trim points than the same length of padding, although a trim frees far more space there.
 * @param spans at least two
 * @param maxMs a pair that lasts longer is taken only if no shorter one is small: its oldest messages could not be
 * deleted before its newest are old enough
 * @returns the index of the first of them
 */
export function smallestPair(spans: readonly Span[], maxMs: number): number {
  const entryBytes = spans.reduce((sum, span) => sum + span.entryBytes, 0);
  const logBytes = spans.reduce((sum, span) => sum + span.logBytes, 0);
  const shares = spans.map((span) => span.entryBytes / Math.max(1, entryBytes) + span.logBytes / logBytes);
  const pairs = shares.slice(1).map((share, at) => (shares[at] as number) + share);

  const isShort = (at: number): boolean => (spans[at] as Span).durationMs + (spans[at + 1] as Span).durationMs <= maxMs;
  const short = pairs.map((share, at) => (share <= SMALL_SHARE && isShort(at) ? share : Number.POSITIVE_INFINITY));
  const choices = short.some(Number.isFinite) ? short : pairs;
  return choices.indexOf(choices.reduce((a, b) => Math.min(a, b)));
}

/**
 * Each trim point lists the next offset of every queue that has grown since the trim point before. This joins the lists
 * of two trim points that are merged. Both lists and the result are flat pairs [queueKey(), next offset], ascending by
 * key. For a queue in both lists, the later offset counts.
 */
export function mergedOffsets(earlier: readonly number[], later: readonly number[]): number[] {
  const merged: number[] = [];
  let i = 0;
  let j = 0;
  while (i < earlier.length || j < later.length) {
    const earlierKey = earlier[i] ?? Number.POSITIVE_INFINITY;
    const laterKey = later[j] ?? Number.POSITIVE_INFINITY;
    if (earlierKey < laterKey) merged.push(earlierKey, earlier[i + 1] as number);
    else merged.push(laterKey, later[j + 1] as number);
    if (earlierKey <= laterKey) i += 2;
    if (laterKey <= earlierKey) j += 2;
  }
  return merged;
}
