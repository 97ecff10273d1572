import type { Scheduler } from '../../../io/scheduler.ts';
import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import type { GroupLagResponse } from '../../../protocol/operations/groups.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import { postponedIn } from '../../jobs/pop/settling/postponed.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { groupQueue, lagCostOf, queueKeysOf } from '../groups/describe.ts';
import type { GroupState } from '../groups/state/groups.ts';

/**
 * Maximum number of queues for which one answer reads the time of the oldest message; for further queues it is missing.
 */
const MAX_AGE_LOOKUPS = 4_096;

/**
 * Log time of the oldest message that is not consumed; null if there is none, or if the index is damaged (its owner
 * reports that).
 */
export async function oldestTimeMs(
  queue: QueueState,
  committedOffset: number,
  units: UnitBatch,
): Promise<number | null> {
  try {
    const found = await queue.readUnits(Math.max(queue.minOffset, committedOffset), 1, units);
    return found > 0 ? (units.logTimeMs[0] as number) : null;
  } catch {
    return null;
  }
}

/**
 * Answers `ledgermq group lag`: the backlog of a consumer group in each queue, with the number of messages and the log
 * time of the oldest one. Messages that a worker has returned for a time (*postponed* ones) do not count for that age,
 * because more workers would not help them.
 * @param topic '' = all topics
 */
export async function groupLagOf(
  group: GroupState,
  topic: string,
  state: BrokerStateMachine,
  logTimeMs: number,
  scheduler: Scheduler,
): Promise<GroupLagResponse> {
  const units = new UnitBatch(1);
  const keys = await scheduler.run(queueKeysOf(group, state, scheduler), { priority: 'request' });
  let lookups = 0;
  const queues: GroupLagResponse['queues'][number][] = [];
  for (const key of keys) {
    if (scheduler.shouldYield(2 * lagCostOf(state.pop.queuesOf(group.name)?.get(key))))
      await scheduler.pause('request');
    const described = groupQueue(group, key, state);
    if (described === null || (topic !== '' && described.topic !== topic)) continue;
    const { topic: name, queueId, committedOffset, lag } = described;
    const queue = lag > 0 ? state.topics.named(name)?.queues[queueId] : undefined;
    const postponed =
      queue === undefined ? null : postponedIn(state.pop.queuesOf(group.name)?.get(key), queue, logTimeMs);
    let oldest: number | null = null;
    if (postponed?.messages === lag) oldest = logTimeMs;
    else if (queue !== undefined && ++lookups <= MAX_AGE_LOOKUPS)
      oldest = await oldestTimeMs(queue, postponed?.firstOther ?? committedOffset, units);
    queues.push({
      ...described,
      oldestTimeMs: oldest ?? -1,
      ...(postponed !== null && { postponed: postponed.messages }),
    });
  }
  return { logTimeMs, queues };
}
