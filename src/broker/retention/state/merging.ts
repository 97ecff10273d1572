/**
 * Which place to give up when the log has too many at which it can be trimmed. The log between two places is a *span*,
 * and a trim deletes whole spans. So the spans should stay equally small.
 */

export interface Span {
  /** Of its entries, without padding: about the space that a trim frees. */
  readonly entryBytes: number;
  /** With padding, as `retentionBytes` counts. */
  readonly logBytes: number;
}

/**
 * Finds the two neighbours with the smallest share of the log. Both sizes count. By entries alone, quiet days would
 * become one span; by length alone, a peak would be divided as coarsely as padding. Of 64 spans, the pair has at most a
 * sixteenth of each sum.
 * @param spans at least two
 * @returns the index of the first of them
 */
export function smallestPair(spans: readonly Span[]): number {
  const entryBytes = spans.reduce((sum, span) => sum + span.entryBytes, 0);
  const logBytes = spans.reduce((sum, span) => sum + span.logBytes, 0);
  const shares = spans.map((span) => span.entryBytes / Math.max(1, entryBytes) + span.logBytes / logBytes);
  const pairs = shares.slice(1).map((share, at) => (shares[at] as number) + share);
  return pairs.indexOf(pairs.reduce((a, b) => Math.min(a, b)));
}

/**
 * Both lists and the result are pairs [queue key, next offset], ascending by key. For a queue in both, the later offset
 * counts.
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
