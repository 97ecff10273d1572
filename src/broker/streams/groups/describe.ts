/**
 * Computes the descriptions of topics and consumer groups, and the lag of a group, for operators and for metrics. A
 * group may have 100,000 queues, so the long computations are tasks that run in steps.
 */
import { sortedInSteps } from '../../../base/sorted.ts';
import { type Budget, mapInSteps, type Task } from '../../../base/task.ts';
import type { GroupDescription, GroupQueue } from '../../../protocol/operations/groups.ts';
import type { TopicRoute } from '../../../protocol/operations/routes.ts';
import type { StoredRange, TopicDescription } from '../../../protocol/operations/topics.ts';
import { routeOfRecord } from '../../admin/topics/state/topic-records.ts';
import type { QueueState, TopicState } from '../../admin/topics/state/topics.ts';
import { queueIdOf, queueKey, recordOf, topicIdOf } from '../../admin/topics/state/topics.ts';
import type { ConsumerRegistry } from '../../jobs/pop/consumers/consumer-registry.ts';
import { PopSummary, type Sources } from '../../jobs/pop/describe-pops.ts';
import type { PopQueue } from '../../jobs/pop/state/pop-queue.ts';
import { QueueEnds } from '../../jobs/state/queue-ends.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { type GroupState, isSelfAssigned } from './state/groups.ts';
import { subscribersOf } from './subscribers.ts';

function topicRoute(topic: TopicState): TopicRoute {
  return routeOfRecord(recordOf(topic));
}

/** @param topic may change between the steps */
export function* topicDescription(topic: TopicState, budget: Budget): Task<TopicDescription> {
  const head = { ...topicRoute(topic), replication: topic.replication };
  const queues = topic.queues.slice();
  if (budget.shouldYield()) yield;
  return { ...head, queues: yield* mapInSteps(budget, queues, rangeOf) };
}

export function rangeOf({ queueId, minOffset, nextOffset, gaps }: QueueState): StoredRange {
  const deleted = gaps.countBetween(minOffset, nextOffset);
  return { queueId, minOffset, maxOffset: nextOffset, ...(deleted > 0 && { deleted }) };
}

/**
 * Messages not consumed yet: from the committed offset, or from the first retained one where nothing was committed. Pop
 * consumers finish messages in any order and skip removed jobs, so those are subtracted.
 */
export function lagOf({ name }: GroupState, queue: QueueState, state: BrokerStateMachine): number {
  return new QueueEnds(state, name, queue).lagFrom(queue.minOffset);
}

/** Number of messages from an offset on that are no part of the lag. */
export function doneFrom(group: GroupState, queue: QueueState, state: BrokerStateMachine, offset: number): number {
  const first = Math.min(Math.max(queue.minOffset, offset), queue.nextOffset);
  return queue.nextOffset - first - new QueueEnds(state, group.name, queue).lagFrom(first);
}

/** Work of lagOf(), in rows. */
export const lagCostOf = (popped: PopQueue | undefined): number => 1 + (popped?.checkpoints.size ?? 0);

/**
 * The queueKey() of each queue that has neither a committed offset nor an owner, in the topics that the group has begun
 * or that its members subscribe to. Such queues count towards the lag in two cases: the group has no members, or its
 * members divide the queues among themselves (isSelfAssigned()), and so may leave one unread for good.
 */
function* unreadKeys(group: GroupState, state: BrokerStateMachine, budget: Budget): Task<number[]> {
  const keys: number[] = [];
  if (group.members.size > 0 && !isSelfAssigned(group)) return keys;
  const topics = new Set(yield* state.backlogs.topicsOf(group, budget));
  for (const name of (yield* subscribersOf([...group.members.values()], budget)).keys()) {
    const topic = state.topics.named(name);
    if (topic !== undefined) topics.add(topic);
  }
  for (const { id: topicId, queues } of topics) {
    for (const { queueId } of queues) {
      const key = queueKey(topicId, queueId);
      // `owned` can have a queue even without members: the group's retry queue. Callers visit `owned` themselves, so
      // that queue would count twice.
      if (!group.offsets.has(key) && !group.owned.has(key)) keys.push(key);
      if (budget.shouldYield(1)) yield;
    }
  }
  return keys;
}

/** Sorted keys of the queues that members subscribe to, of those with a committed offset, and of unreadKeys(). */
export function* queueKeysOf(group: GroupState, state: BrokerStateMachine, budget: Budget): Task<Float64Array> {
  // Offsets come last: a queue that gets its first offset and loses its owner between the steps must not be missed.
  const keys = (yield* mapInSteps(budget, group.owned.keys(), (key) => key)).concat(
    yield* unreadKeys(group, state, budget),
  );
  for (const key of group.offsets.keys()) {
    keys.push(key);
    if (budget.shouldYield(1)) yield;
  }
  const all = yield* sortedInSteps(new Float64Array(keys), budget);
  let count = 0;
  for (const key of all) {
    if (count === 0 || key !== all[count - 1]) all[count++] = key;
    if (budget.shouldYield(1)) yield;
  }
  return all.subarray(0, count);
}

/**
 * The group may change between the steps. Each queue then counts with its lag at some time during the work.
 * @param visit called with each queue and its lag
 */
export function* groupLag(
  group: GroupState,
  state: BrokerStateMachine,
  budget: Budget,
  visit?: (queue: QueueState, lag: number) => void,
): Task<number> {
  let lag = 0;
  /** @returns its cost */
  const add = (key: number): number => {
    const queue = state.topics.queue(topicIdOf(key), queueIdOf(key));
    if (queue === undefined) return 1;
    const own = lagOf(group, queue, state);
    lag += own;
    visit?.(queue, own);
    return lagCostOf(state.pop.queuesOf(group.name)?.get(key));
  };
  const { offsets, owned } = group;
  // Not sorted, because a list of groups computes thousands of these sums.
  for (const key of owned.keys()) if (budget.shouldYield(add(key))) yield;
  for (const key of offsets.keys()) if (budget.shouldYield(owned.has(key) ? 1 : add(key))) yield;
  for (const key of yield* unreadKeys(group, state, budget)) if (budget.shouldYield(add(key))) yield;
  return lag;
}

/** @returns null if the queue was deleted */
export function groupQueue(group: GroupState, key: number, state: BrokerStateMachine): GroupQueue | null {
  const queue = state.topics.queue(topicIdOf(key), queueIdOf(key));
  if (queue === undefined) return null;
  const committedOffset = group.offsets.get(key) ?? -1;
  const lag = lagOf(group, queue, state);
  const doneAhead = queue.nextOffset - Math.max(queue.minOffset, committedOffset) - lag;
  return {
    topic: queue.topic.name,
    queueId: queue.queueId,
    owner: group.owned.get(key)?.owner ?? group.locks?.get(key)?.holder ?? '',
    committedOffset,
    maxOffset: queue.nextOffset,
    lag,
    ...(doneAhead > 0 && { doneAhead }),
  };
}

/** The group may change between the steps, so the queues of a large one can be newer than its epoch and members. */
export function* groupDescription(
  group: GroupState,
  context: Sources,
  registry: ConsumerRegistry,
  budget: Budget,
): Task<GroupDescription> {
  const { state } = context;
  const isPopped =
    group.members.size === 0 && (state.workerGroups.has(group.name) || registry.of(group.name).length > 0);
  const pops = isPopped ? new PopSummary(context, registry, group.name) : null;
  const members = [...group.members.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  const queues: GroupQueue[] = [];
  const description = {
    group: group.name,
    epoch: group.epoch,
    ...(group.plan.strategy === 'byClients' ? { isByClients: true } : { strategy: group.plan.strategy }),
    members: members.map(({ name, address, topics }) => ({ member: name, address, topics })),
    queues,
  };
  for (const key of yield* queueKeysOf(group, state, budget)) {
    const queue = groupQueue(group, key, state);
    if (queue === null) continue;
    queues.push(queue);
    const checkpoints = pops?.add(state.topics.queue(topicIdOf(key), queueIdOf(key)) as QueueState, queue.lag) ?? 0;
    if (budget.shouldYield(1 + checkpoints)) yield;
  }
  return pops === null ? description : { ...description, pop: yield* pops.description(budget) };
}
