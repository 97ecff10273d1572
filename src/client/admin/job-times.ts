import { MAX_LISTED_JOBS } from '../../protocol/operations/job-lists.ts';
import type { FailedGroup } from './every-group.ts';
import type { GroupPort } from './group-port.ts';
import type { JobPage, ListedJob } from './job-list-types.ts';
import { JobLists } from './job-lists.ts';
import type { TagTimes, TimeSpread } from './job-times-types.ts';

/** How much of the list of finished jobs is read. */
export interface TimesExtent {
  readonly jobs: number;
  /** No further page is begun after this time. Jobs that are spread over a busy broker's log are slow to list. */
  readonly readMs: number;
}

const EXTENT: TimesExtent = { jobs: 10_000, readMs: 10_000 };

/** The result of times(). */
export interface QueueTimes {
  /** Log time at which the earliest of the jobs finished; null if there is none. */
  readonly sinceMs: number | null;
  /** The tag with the most jobs comes first. */
  readonly tags: readonly TagTimes[];
  /** Broker groups that did not answer. Their jobs are missing. */
  readonly failed: readonly FailedGroup[];
}

type TimedJob = Pick<ListedJob, 'tag' | 'sinceMs'> & { readonly waitedMs: number; readonly durationMs: number };

/** Summarises the jobs that have finished last. @throws LedgerError as JobLists.list() */
export async function jobTimes(
  port: GroupPort,
  group: string,
  topic: string,
  extent: TimesExtent = EXTENT,
): Promise<QueueTimes> {
  const { runs, failed } = await lastRuns(port, group, topic, extent);
  const tags = Array.from(
    Map.groupBy(runs, ({ tag }) => tag),
    ([tag, ofTag]) => ({
      tag,
      jobs: ofTag.length,
      waitedMs: spreadOf(ofTag.map(({ waitedMs }) => waitedMs)),
      durationMs: spreadOf(ofTag.map(({ durationMs }) => durationMs)),
    }),
  );
  tags.sort((a, b) => b.jobs - a.jobs || ((a.tag ?? '') < (b.tag ?? '') ? -1 : 1));
  return { sinceMs: runs.at(-1)?.sinceMs ?? null, tags, failed };
}

async function lastRuns(
  port: GroupPort,
  group: string,
  topic: string,
  extent: TimesExtent,
): Promise<{ readonly runs: readonly TimedJob[]; readonly failed: readonly FailedGroup[] }> {
  const { clock } = port.core.io;
  const endMs = clock.monotonicMs() + extent.readMs;
  const lists = new JobLists(port);
  const runs: TimedJob[] = [];

  let cursor: string | null = null;
  do {
    const limit = Math.min(MAX_LISTED_JOBS, extent.jobs - runs.length);
    const { jobs, next, failed }: JobPage = await lists.list(group, topic, { state: 'finished', limit, cursor });
    if (failed.length > 0) {
      // Each further page would wait for these broker groups again, so the list begins anew without them.
      const names = new Set(await port.brokerNames(topic)).difference(new Set(failed.map((each) => each.brokerName)));
      const rest = await lastRuns(port.only(names), group, topic, extent);
      return { runs: rest.runs, failed: [...failed, ...rest.failed] };
    }

    for (const { tag, sinceMs, waitedMs = 0, durationMs = 0 } of jobs)
      runs.push({ tag, sinceMs, waitedMs, durationMs });
    cursor = next;
  } while (cursor !== null && runs.length < extent.jobs && clock.monotonicMs() < endMs);

  return { runs, failed: [] };
}

function spreadOf(times: readonly number[]): TimeSpread {
  const sorted = Float64Array.from(times).sort();
  const at = (percent: number): number => sorted[Math.ceil((sorted.length * percent) / 100) - 1] as number;
  return { median: at(50), p95: at(95), max: at(100) };
}
