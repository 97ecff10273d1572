/** The table of the guide's fencing, and the keys for which a change without `--keep-order` promises nothing. */
import { type Account, type Job, runsOf } from './account.ts';
import { assertNone } from './audits.ts';

/** As docs/operations/scaling.md says. */
const DEADLINE_MS = 10_000;

/** Leaves out each older message that was unfinished when the wait for it could end, and the later ones of its key. */
export function withinDeadline(jobs: readonly Job[], changes: Account['hurriedChanges']): Job[] {
  const outlasts = ({ addedMs, runs }: Job): boolean =>
    changes.some(
      ({ beganMs, endedMs }) =>
        addedMs < endedMs && runs.some((run) => run.endedMs > Math.max(beganMs, addedMs) + DEADLINE_MS),
    );
  const late = new Set<Job['key']>();
  return jobs.filter((job) => {
    if (outlasts(job)) late.add(job.key);
    return !late.has(job.key);
  });
}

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
