import type { FailedGroup as SilentGroup } from '../client/admin/every-group.ts';
import { ACTION_NAMES } from './actions/action-shapes.ts';
import { RecentActions } from './actions/recent-actions.ts';
import type { PageBase } from './api/common.ts';
import type { Cluster } from './cluster.ts';
import type { ClusterDiagnosis } from './diagnosis/diagnosis.ts';
import { visibleEvidence } from './diagnosis/evidence.ts';
import { ProblemAges } from './diagnosis/problems.ts';
import { Backlogs } from './readings/backlogs.ts';
import { type Dated, soon } from './readings/cached.ts';
import { Lists, type Topics } from './readings/lists.ts';
import { failedGroups } from './refusal.ts';

/** A page waits no longer for a new list of topics, such as while a broker group is down. */
const TOPICS_MS = 300;

/**
 * What the person in front of the page may see and do. The brokers refuse what the user's own permissions don't allow.
 */
export interface Viewer {
  /** null without users */
  readonly user: string | null;
  /** Names and numbers only: no actions, and no keys, bodies and errors, which may contain personal data. */
  readonly isReadOnly: boolean;
}

const FULL: Viewer = { user: null, isReadOnly: false };

/** Everything that the pages are made of. */
export interface Sources {
  readonly cluster: Cluster;
  readonly lists: Lists;
  readonly backlogs: Backlogs;
  readonly problemAges: ProblemAges;
  readonly recentActions: RecentActions;
  readonly viewer: Viewer;
}

export function sourcesOf(cluster: Cluster, viewer = FULL): Sources {
  return {
    cluster,
    lists: new Lists(cluster),
    backlogs: new Backlogs(cluster),
    problemAges: new ProblemAges(),
    recentActions: new RecentActions(),
    viewer,
  };
}

/** The fields of every page. @param dated the lists in the page; none: it was read just now */
export function answerOf(
  { cluster, backlogs: { isFilling }, viewer: { user, isReadOnly } }: Sources,
  dated: readonly Pick<Dated<unknown>, 'atMs'>[],
  ...failed: readonly (readonly SilentGroup[])[]
): PageBase {
  const nowMs = cluster.clock.wallMs();
  const ageMs = Math.max(0, ...dated.map(({ atMs }) => nowMs - atMs));
  return { nowMs, ageMs, isFilling, failed: failedGroups(...failed), allowed: isReadOnly ? [] : ACTION_NAMES, user };
}

/** The diagnosis, with the evidence that the viewer may see. */
export async function diagnosisOf(sources: Sources): Promise<ClusterDiagnosis> {
  const { value, atMs } = await sources.lists.diagnosis.get();
  const missedAtMs = value.refusals.flatMap(({ code, agoMs, forMs = agoMs }) =>
    code === 'TOPIC_NOT_FOUND' ? atMs - forMs : [],
  );
  const topics = missedAtMs.length === 0 ? new Map() : await topicsSince(sources, Math.max(...missedAtMs));
  return { ...value, ...visibleEvidence(value, sources.viewer.isReadOnly, topics) };
}

/** A list from before a program has missed a topic lacks it, although the program may have created it then. */
async function topicsSince({ cluster, lists }: Sources, sinceMs: number): Promise<Topics['topics']> {
  const known = await lists.topics.get();
  const list = known.atMs > sinceMs ? known : await soon(cluster.clock, lists.topics.fresh(), TOPICS_MS, known);
  return list.value.topics;
}
