/** How long the runs of a topic may be (`runs.ts`). Apply and the leader's plans share these rules. */

import { isDlqTopic } from '../../../../../protocol/names.ts';
import { LevelOf } from '../../../../admin/settings/state/feature-level.ts';
import type { TopicState } from '../../../../admin/topics/state/topics.ts';
import type { Backlogs } from '../../backlog/state/backlogs.ts';
import { DEFAULT_RESULTS, type ExtendedRetentions, UNREAD_TOPICS } from './retentions.ts';
import { BATCHES_PER_RUN, type RunLimits } from './runs.ts';

/**
 * A dead letter that expires is kept until the newest one of its run is old. Those that never expire have no such
 * limit: a run for each hour would use up the state's units.
 */
const DEAD_LETTER_SPAN_MS = 3_600_000;
/**
 * A quota drops whole runs. So one run of each queue together may take only 1/32 of it, or too much would go at once.
 */
const RUNS_PER_QUOTA = 32;

/** Each batch has a unit of its own, as at the feature levels before runs. */
export const NO_RUNS: RunLimits = { spanMs: 0, maxBytes: 0 };

export interface RunSources {
  readonly featureLevel: number;
  readonly retentions: ExtendedRetentions;
  readonly backlogs: Pick<Backlogs, 'lettersExpire'>;
}

export function runLimitsOf(topic: TopicState, { featureLevel, retentions, backlogs }: RunSources): RunLimits {
  const retention = retentions.keeping(topic);
  if (featureLevel < (retention === undefined ? LevelOf.backlogRuns : LevelOf.extendedRuns)) return NO_RUNS;

  // Only the leader knows the quota of unread topics, which is at most that of results.
  const quotaBytes = (retention === UNREAD_TOPICS ? DEFAULT_RESULTS : retention)?.maxBytes ?? Number.POSITIVE_INFINITY;
  return {
    spanMs: isDlqTopic(topic.name) && backlogs.lettersExpire ? DEAD_LETTER_SPAN_MS : Number.POSITIVE_INFINITY,
    maxBytes: quotaBytes / (RUNS_PER_QUOTA * topic.queues.length),
  };
}

/** The length of a full run among copies of this size. @param perBatch messages in each batch */
export function messagesPerRun(
  copies: { readonly messages: number; readonly bytes: number },
  limits: RunLimits,
  perBatch = 1,
): number {
  const fitting = Math.floor((limits.maxBytes * copies.messages) / copies.bytes);
  return Math.max(perBatch, Math.min(BATCHES_PER_RUN * perBatch, fitting));
}
