/** The table of the guide's fencing. */
import { type Job, runsOf } from './account.ts';
import { assertNone } from './audits.ts';

/**
 * Each finished run writes its key's row, unless that has a higher token. A stale run may be refused, but not all runs
 * of a job.
 */
export function fencingLosesNoWrite(jobs: readonly Job[]): void {
  const rows = new Map<Job['key'], number>();
  const written = new Set<Job>();
  const writes = runsOf(jobs).filter(({ outcome }) => outcome === 'finished');
  for (const { job, token = Number.NaN } of writes.sort((a, b) => a.endedAt - b.endedAt)) {
    if (!((rows.get(job.key) ?? 0) <= token)) continue;
    rows.set(job.key, token);
    written.add(job);
  }
  assertNone(
    [...new Set(writes.map(({ job }) => job))],
    'count as done, but fencing has refused their writes',
    (job) => !written.has(job),
  );
}
