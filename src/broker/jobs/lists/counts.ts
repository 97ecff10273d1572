import type { Task } from '../../../base/task.ts';
import { placeOf } from '../../pop/pop-queue.ts';
import { queueKey, topicIdOf } from '../../topics/state.ts';
import { reachedIn, stateOfCheckpoint } from '../job-state.ts';
import type { Scope } from './candidates.ts';
import { deadJobs } from './dead.ts';

/** Up to this many letters are read while there is time: some may be of a topic that was deleted. */
const FEW_LETTERS = 1_024;

/** Counts from the tables alone. So the jobs that have expired, or that a filter rejects, count until the group has passed them. */
export function* countInQueues({ context, group, topic }: Scope): Task<Record<'waiting' | 'inProgress' | 'retrying', number>> {
  const { replica, scheduler, state } = context;
  const counts = { waiting: 0, inProgress: 0, retrying: 0 };
  for (const queue of topic.queues) {
    const { queueId, minOffset, nextOffset } = queue;
    const reached = Math.min(nextOffset, reachedIn(state, group, queue));
    counts.waiting += nextOffset - reached - state.retries.countSentBack(group, queueKey(topic.id, queueId), reached, nextOffset);
    counts.waiting -= state.pop.removed.countBetween(placeOf(group, queue), reached, nextOffset);
    const popped = state.pop.queue(group, topic.id, queueId);
    counts.waiting += popped === undefined ? 0 : popped.waiting.size - popped.waiting.countBelow(minOffset);
    const logTimeMs = replica.logTimeMs();
    // The pass can pause, and a job that moves meanwhile must not count twice.
    for (const checkpoint of [...(popped?.checkpoints.values() ?? [])]) {
      counts[stateOfCheckpoint(checkpoint, logTimeMs)] += checkpoint.leftFrom(minOffset);
      if (scheduler.shouldYield(1)) yield;
    }
    if (scheduler.shouldYield(1)) yield;
  }
  return counts;
}

/** The letters of all topics of a group share a queue, so their topics are read from the log, unless the group has only one. */
export async function countDead(scope: Scope, endMs: number): Promise<{ readonly messages: number; readonly isComplete: boolean }> {
  const { context, group, topic } = scope;
  const { groups, retries, topics } = context.state;
  const all = retries.countDead(group) ?? 0;
  const isOther = (key: number): boolean => topicIdOf(key) !== topic.id && topics.withId(topicIdOf(key))?.internal !== true;
  const isOnlyTopic = ![...(groups.named(group)?.offsets.keys() ?? [])].some(isOther);
  const exact = { messages: all, isComplete: true };
  if (all === 0 || (all > FEW_LETTERS && isOnlyTopic)) return exact;
  let messages = 0;
  for await (const letter of deadJobs(scope, [])) {
    if (context.clock.monotonicMs() >= endMs) return isOnlyTopic ? exact : { messages, isComplete: false };
    const offset = 'offset' in letter ? letter.offset : null;
    if (offset !== null && retries.isDead(group, offset)) messages++;
  }
  return { messages, isComplete: true };
}
