import type { ReadonlyRuns } from '../../../../jobs/pop/state/offset-runs.ts';
import type { Gaps } from './gaps.ts';

/**
 * The offsets that a consumer group is going to pass without a delivery: deleted ones, removed jobs, and messages that
 * it has sent back for a retry. After a reset of its offsets, an offset can be in all three sets.
 */
export interface Passed {
  readonly gaps: Gaps;
  readonly removed: ReadonlyRuns | undefined;
  readonly sentBack?: ReadonlyRuns | undefined;
}

/**
 * Number of offsets in [from, to) that the group still has to finish, for `QueueEnds`: those that are in none of the
 * three sets. A trim deletes a range for which this is 0. So subtracting an offset twice would hide an unfinished
 * message, and lose it.
 */
export function countLeft(from: number, to: number, { gaps, removed, sentBack }: Passed): number {
  if (from >= to) return 0;
  const deleted = gaps.countBetween(from, to);
  let passed = deleted;

  if (removed !== undefined) {
    passed += removed.countBelow(to) - removed.countBelow(from);
    // Only old removals and resets leave gaps ahead of a group, so the usual count takes no step for each run.
    for (const [start, end] of deleted === 0 ? [] : removed.runs(from)) {
      if (start >= Math.min(to, gaps.end)) break;
      passed -= gaps.countBetween(Math.max(from, start), Math.min(to, end));
    }
  }

  for (const [start, end] of sentBack?.runs(from) ?? []) {
    if (start >= to) break;
    passed += countLeft(Math.max(from, start), Math.min(to, end), { gaps, removed });
  }
  return to - from - passed;
}
