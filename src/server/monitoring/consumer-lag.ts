import { queueIdOf, topicIdOf } from '../../broker/admin/topics/state/topics.ts';
import { BlockedKeySummary } from '../../broker/jobs/pop/by-key/blocked-keys.ts';
import { countHeldByKeys } from '../../broker/jobs/pop/by-key/keyed-pops.ts';
import { countInvisible, type Invisible } from '../../broker/jobs/pop/describe-pops.ts';
import { postponedIn } from '../../broker/jobs/pop/settling/postponed.ts';
import type { BrokerStateMachine } from '../../broker/state/state-machine.ts';
import { lagCostOf, lagOf, queueKeysOf } from '../../broker/streams/groups/describe.ts';
import { oldestTimeMs } from '../../broker/streams/offsets/backlog.ts';
import type { Scheduler } from '../../io/scheduler.ts';
import { UnitBatch } from '../../log/indexes/consume-queue-types.ts';
import { Progress } from './flows.ts';

/** Queues in which one scrape looks up the age of the oldest message. Topics of further queues report no age. */
const MAX_AGE_LOOKUPS = 4096;

export interface TopicLag {
  readonly group: string;
  readonly topic: string;
  /** Messages that are stored but not consumed by the group. */
  messages: number;
  readonly progress: Progress;
  /** null: the group does not pop the topic. */
  invisible: Invisible | null;
  /** Missing: the group does not pop the topic by key. */
  blocked?: BlockedKeySummary;
  /** Log time of the oldest message that is not postponed; Infinity if there is none, NaN if it is unknown. */
  oldestTimeMs: number;
  /** The same two numbers for each priority, if the topic has priorities. */
  priorities?: { readonly priority: number; readonly messages: number; readonly oldestTimeMs: number }[];
}

/** The backlog of each group, by topic. Call it on the leader: the state of other replicas may be behind. */
export async function consumerLags(
  state: BrokerStateMachine,
  scheduler: Scheduler,
  logTimeMs: number,
): Promise<TopicLag[]> {
  const units = new UnitBatch(1);
  const lags: TopicLag[] = [];
  let lookups = 0;
  for (const group of state.groups.all()) {
    if (scheduler.shouldYield()) await scheduler.pause('monitoring');
    const keys = await scheduler.run(queueKeysOf(group, state, scheduler), { priority: 'monitoring' });
    let sum = null as TopicLag | null;
    for (let at = 0; at < keys.length; at++) {
      const key = keys[at] as number;
      if (scheduler.shouldYield(lagCostOf(state.pop.queuesOf(group.name)?.get(key))))
        await scheduler.pause('monitoring');
      const queue = state.topics.queue(topicIdOf(key), queueIdOf(key));
      if (queue === undefined) continue;
      if (sum?.topic !== queue.topic.name) {
        sum = {
          group: group.name,
          topic: queue.topic.name,
          messages: 0,
          progress: new Progress(),
          invisible: null,
          oldestTimeMs: Number.POSITIVE_INFINITY,
        };
        lags.push(sum);
      }
      const popped = group.members.size > 0 ? undefined : state.pop.queuesOf(group.name)?.get(key);
      if (popped !== undefined) {
        sum.invisible ??= { inProgress: 0, retrying: 0, postponed: 0 };
        countInvisible(popped, queue, logTimeMs, sum.invisible);
        sum.invisible.postponed += totalOf(countHeldByKeys(queue, popped, logTimeMs));
      }
      if (popped !== undefined && popped.watcher !== null) {
        sum.blocked ??= new BlockedKeySummary();
        sum.blocked.add(popped, queue, logTimeMs, state.pop.room);
      }
      const lag = lagOf(group, queue, state);
      sum.messages += lag;
      sum.progress.add(group, queue, lag);
      const postponed = postponedIn(popped, queue, logTimeMs);
      const oldestOffset = postponed?.firstOther ?? group.offsets.get(key) ?? -1;
      let oldestMs = Number.POSITIVE_INFINITY;
      if (lag > (postponed?.messages ?? 0))
        oldestMs = (++lookups > MAX_AGE_LOOKUPS ? null : await oldestTimeMs(queue, oldestOffset, units)) ?? Number.NaN;
      sum.oldestTimeMs = Math.min(sum.oldestTimeMs, oldestMs);
      if (queue.topic.priorities === 0) continue;
      sum.priorities ??= [];
      sum.priorities.push({ priority: queue.queueId, messages: lag, oldestTimeMs: oldestMs });
    }
  }
  return lags;
}

const totalOf = ({ common, own, paused }: ReturnType<typeof countHeldByKeys>): number => common + own + paused;
