import { dlqTopicOf, retryTopicOf } from '../../protocol/names.ts';
import type { Cluster } from '../cluster.ts';
import type { GroupState } from '../readings/lists.ts';
import { LIMITS } from './limits.ts';

/** With more groups that have failures, only those with the most are looked at. */
const MAX_GROUPS = 200;

/** What failed in the last minutes. */
export interface RecentFailures {
  /** Failed messages that were delivered again. A message counts each time. */
  readonly retries: ReadonlyMap<string, number>;
  /** Messages that became dead letters. It lacks the groups that have none now, or were not looked at. */
  readonly deaths: ReadonlyMap<string, number>;
}

export async function recentFailures(cluster: Cluster, groups: readonly GroupState[]): Promise<RecentFailures> {
  const [retries, deaths] = await Promise.all([
    recentRows(cluster, groups, retryTopicOf),
    recentRows(
      cluster,
      groups.filter(({ deadLetters }) => deadLetters > 0),
      dlqTopicOf,
    ),
  ]);
  return { retries, deaths };
}

/** Counts the rows that came into the internal topic of each group in the last minutes. */
async function recentRows(
  cluster: Cluster,
  groups: readonly GroupState[],
  topicOf: (group: string) => string,
): Promise<ReadonlyMap<string, number>> {
  const sinceMs = cluster.clock.wallMs() - LIMITS.recentMs;
  const used = groups.flatMap(({ group, internal }) => {
    const topic = internal.find((each) => each.topic === topicOf(group));
    return topic === undefined || topic.messages === 0 ? [] : [{ group, topic }];
  });
  const counts = used
    .sort((a, b) => b.topic.messages - a.topic.messages)
    .slice(0, MAX_GROUPS)
    .map(async ({ group, topic: { topic, parts } }): Promise<[string, number]> => {
      const recent = parts.map(async ({ describedBy }) => {
        const { maxOffset, timeOffset } = await cluster.messages.range(
          { topic, brokerName: describedBy, queueId: 0 },
          sinceMs,
        );
        return maxOffset - timeOffset;
      });
      // A broker group that does not answer now is named by the list of groups.
      const settled = await Promise.allSettled(recent);
      return [group, settled.reduce((sum, each) => sum + (each.status === 'fulfilled' ? each.value : 0), 0)];
    });
  return new Map(await Promise.all(counts));
}
