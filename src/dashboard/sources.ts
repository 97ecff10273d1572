import type { FailedGroup as SilentGroup } from '../client/admin/every-group.ts';
import { ACTION_NAMES } from './actions/action-shapes.ts';
import { RecentActions } from './actions/recent-actions.ts';
import type { PageBase } from './api/common.ts';
import type { Cluster } from './cluster.ts';
import type { ClusterDiagnosis } from './diagnosis/diagnosis.ts';
import { visibleEvidence } from './diagnosis/evidence.ts';
import { ProblemAges } from './diagnosis/problems.ts';
import { Backlogs } from './readings/backlogs.ts';
import type { Dated } from './readings/cached.ts';
import { Lists } from './readings/lists.ts';
import { failedGroups } from './refusal.ts';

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
export async function diagnosisOf({ lists, viewer }: Sources): Promise<ClusterDiagnosis> {
  const { value } = await lists.diagnosis.get();
  const topics = value.refusals.some(({ code }) => code === 'TOPIC_NOT_FOUND')
    ? (await lists.topics.get()).value.topics
    : new Map();
  return { ...value, ...visibleEvidence(value, viewer.isReadOnly, topics) };
}
