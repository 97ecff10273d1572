import { DLQ_TOPIC_PREFIX, isDlqTopic, WHEEL_TOPIC } from '../../../protocol/names.ts';
import { type QueueState, queueKey } from '../../admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { QueueEnds, removersIn } from '../state/queue-ends.ts';
import { DELETED_GROUPS } from '../state/removed-jobs.ts';

/**
 * The messages of one queue that no lookup, search or export may return, although the log still has their bytes. They
 * follow from the state, so hiding them stores nothing.
 */
export interface HiddenMessages {
  /** Whether all messages of an index unit are hidden. Its position and time are those in the index. */
  hasUnit(baseOffset: number, position: number, timeMs: number): boolean;
  /** For a unit that is not hidden. @param position names the message's batch @param index of the message in it */
  has(offset: number, position: number, index: number): boolean;
}

/** @param from the first offset that the caller asks about @returns undefined if the queue has none */
export function hiddenIn(state: BrokerStateMachine, queue: QueueState, from = 0): HiddenMessages | undefined {
  if (state.timers.waitIn(queue.topic)) return endedTimers(state, queue);
  return isDlqTopic(queue.topic.name) ? removedLetters(state, queue) : removedJobs(state, queue, from);
}

/** A cancellation is forgotten when it is due, and a delivered message can be removed in its own queue. */
function endedTimers({ timers }: BrokerStateMachine, { topic, queueId }: QueueState): HiddenMessages {
  return {
    hasUnit: (baseOffset, position, dueMs) =>
      topic.name === WHEEL_TOPIC
        ? !timers.isWaiting(dueMs, position)
        : baseOffset < timers.levels.delivered(queueId + 1),
    has: (_offset, position, index) => timers.cancelled.has(position, index),
  };
}

/** A gap may have lost the mark of its letter. */
function removedLetters({ retries }: BrokerStateMachine, { topic, gaps }: QueueState): HiddenMessages | undefined {
  const group = topic.name.slice(DLQ_TOPIC_PREFIX.length);
  if (gaps.length === 0 && retries.countSettled(group) === 0) return undefined;
  return byOffset((offset) => gaps.has(offset) || retries.isRemoved(group, offset));
}

/**
 * A removal is for one group. While another one has not removed the message, it is still a message of the topic. In a
 * queue that no group reads, the removals of deleted groups count.
 */
function removedJobs(state: BrokerStateMachine, queue: QueueState, from: number): HiddenMessages | undefined {
  const removers = removersIn(state, queue);
  if (removers.size > 1) removers.delete(DELETED_GROUPS);

  // A read with a filter takes no shortcut, so one old removal must not slow all later reads.
  const ofRemovers = Array.from(removers, (group) => new QueueEnds(state, group, queue));
  if (ofRemovers.length === 0 || !ofRemovers.every((ends) => ends.mayHaveRemovedFrom(from))) return undefined;

  const key = queueKey(queue.topic.id, queue.queueId);
  const consumers = state.groups.consumersOf(queue.topic);
  if (consumers.some(({ name, offsets }) => offsets.has(key) && !removers.has(name))) return undefined;

  return byOffset((offset) => ofRemovers.every((ends) => ends.mayBeRemoved(offset)));
}

const byOffset = (has: (offset: number) => boolean): HiddenMessages => ({ hasUnit: () => false, has });
