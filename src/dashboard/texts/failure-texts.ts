import type { FailuresPage } from '../api/jobs.ts';
import { formatCount, formatDuration } from './format.ts';

/** Counts that are younger than this are as current as the rest of the page. */
const CURRENT_MS = 10_000;

/**
 * The errors of a long list are counted only once a minute. They can change meanwhile although the number of jobs does
 * not, such as after a replay that fails again. So the title says how old the counts are.
 * @param total present number of jobs in the list
 * @param nowMs time of the dashboard's server
 */
export function frequentErrorsTitle(
  { searched, isComplete, nowMs: countedAtMs }: Pick<FailuresPage, 'searched' | 'isComplete' | 'nowMs'>,
  total: number,
  nowMs: number,
): string {
  const outdated = searched === total ? '' : ` when there were ${formatCount(searched)}`;
  const among = isComplete ? outdated : ` among the first ${formatCount(searched)}`;
  const ageMs = nowMs - countedAtMs;
  const age = ageMs < CURRENT_MS ? '' : `, counted ${formatDuration(ageMs)} ago`;
  return `Most frequent errors${among}${age}`;
}
