import type { TopicOutcome } from '../../client/admin/topics/topic-records.ts';
import { type Context, exitOf } from '../context.ts';
import { adviseIfLeaderless } from './leaderless-group.ts';
import { listText } from './list-text.ts';
import { note } from './output.ts';

export interface ReportedGroup {
  readonly brokerName: string;
  /** null = applied. */
  readonly error: string | null;
}

/**
 * Reports the result of a topic change for each broker group. Failed groups are printed to stderr and set the exit
 * code. The change is safe to repeat, and a group that was down gets it from the others.
 * @throws LedgerError when no group applied it
 */
export function reportGroups(context: Context, { record, groups, unversioned = [] }: TopicOutcome): ReportedGroup[] {
  if (unversioned.length > 0) {
    const cause = 'they choose their queues, send one-way or commit late';
    note(
      context,
      `warning: the keys of these producers of ${record.topic} may have lost their order, because ${cause}: ${unversioned.join('; ')}`,
    );
  }
  const failed = groups.filter(({ error }) => error !== null);
  const [first] = failed;
  if (first?.error != null) {
    if (failed.length === groups.length) throw first.error;
    context.exit = exitOf(first.error);
    for (const { brokerName, error } of failed) note(context, `group ${brokerName}: ${error?.message}`);
    for (const { error } of failed) adviseIfLeaderless(context, error ?? first.error);
  }
  return groups.map(({ brokerName, error }) => ({ brokerName, error: error?.code ?? null }));
}

/** One line for each cause, because a removal changes all topics. */
export function warnOfUnfenced(context: Context, outcomes: readonly TopicOutcome[]): void {
  for (const [cause, alike] of Map.groupBy(outcomes, ({ unfenced }) => unfenced)) {
    if (cause === undefined) continue;
    const topics = listText(alike.map(({ record }) => record.topic));
    note(
      context,
      `warning: keys of ${topics} have moved, perhaps without a wait for older messages, because ${cause}. Their fencing tokens may have fallen: if you store them, reset them when the older messages are finished`,
    );
  }
}
