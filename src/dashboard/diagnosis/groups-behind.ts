import type { GroupRow } from '../api/groups.ts';
import type { GroupToWatch, OverviewPage } from '../api/overview.ts';
import { rankOf } from '../readings/job-queues.ts';
import type { Sources } from '../sources.ts';
import { groupProblem } from '../texts/group-problem.ts';
import type { ClusterDiagnosis } from './diagnosis.ts';
import type { Finding } from './finding.ts';
import { withFindings } from './findings.ts';
import { groupNow } from './group-state.ts';
import { LIMITS, WATCHED_MS } from './limits.ts';
import { MAX_LISTED } from './problems.ts';

/** Each cause costs the leaders several requests. */
const MAX_EXPLAINED = 10;

export interface GroupsBehind extends Pick<OverviewPage, 'toWatch' | 'watched'> {
  /** Those that have been behind for as long as an alert requires. */
  readonly problems: readonly Finding[];
  /** Whether one of `toWatch` is behind because it has no consumer. */
  readonly hasDeserted: boolean;
}

/** A group is behind while it is in trouble, and a stream also by the age of its oldest message. */
const behindMs = ({ trouble, oldestMs }: GroupRow): number =>
  Math.max(trouble?.forMs ?? 0, trouble === undefined || trouble?.isStream ? (oldestMs ?? 0) : 0);
const urgencyOf = ({ trouble, members }: GroupRow): number =>
  rankOf(trouble?.kind ?? (members === 0 ? 'noWorker' : 'behind'));

/** The most urgent first. @param retries recent ones of each stream @param listed the other problems */
export async function groupsBehind(
  sources: Sources,
  rows: readonly GroupRow[],
  retries: ReadonlyMap<string, number>,
  diagnosis: ClusterDiagnosis,
  listed: readonly Finding[],
): Promise<GroupsBehind> {
  const behind = rows
    .filter((row) => behindMs(row) > WATCHED_MS || (retries.get(row.group) ?? 0) > 0)
    .sort((a, b) => urgencyOf(a) - urgencyOf(b) || behindMs(b) - behindMs(a));
  const explained = await Promise.all(
    behind.slice(0, MAX_EXPLAINED).map((row) => withCause(sources, row, diagnosis, listed)),
  );
  const toWatch = explained.map(({ row }) => row);
  const hasDeserted = explained.some(({ isDeserted }) => isDeserted);

  const problems = behind.flatMap((row, at) =>
    behindMs(row) > LIMITS.oldestMs ? groupProblem(row, toWatch[at]?.cause ?? null) : [],
  );
  return { toWatch, watched: behind.length, problems: problems.slice(0, MAX_LISTED), hasDeserted };
}

async function withCause(
  sources: Sources,
  row: GroupRow,
  diagnosis: ClusterDiagnosis,
  listed: readonly Finding[],
): Promise<{ readonly row: GroupToWatch; readonly isDeserted: boolean }> {
  const { group } = row;
  // The group may have been deleted since the list was read.
  const now = await groupNow(sources, group).catch(() => null);
  const queues = sources.backlogs.of(group)?.queues ?? [];
  const cause = withFindings(
    now?.cause ?? null,
    diagnosis,
    { group, queues, pop: now?.pop ?? null },
    sources.viewer,
    listed,
  );
  const toWatch = {
    ...row,
    trend: row.trend ?? now?.trend ?? null,
    cause,
    ...(now?.cause?.remedy && { remedy: now.cause.remedy }),
  };
  return { row: toWatch, isDeserted: now?.cause?.isDeserted === true };
}
