import { DLQ_TOPIC_PREFIX, isDlqTopic, WHEEL_TOPIC } from '../../../protocol/names.ts';
import { type QueueState, queueKey } from '../../admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { QueueEnds, removersIn } from '../state/queue-ends.ts';
import { DELETED_GROUPS } from '../state/removed-jobs.ts';

/**
 * The messages of one queue that no lookup, search or export may return, although the log still has their bytes:
 * removed jobs, removed dead letters, and cancelled delayed messages. They follow from the state, so hiding them stores
 * nothing.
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

/**
 * For a queue of timers. All timers that no longer wait are hidden. The state forgets a cancellation when it is due,
 * and a delivered message may have been removed in its own queue, so either could reappear here.
 */
function endedTimers({ timers }: BrokerStateMachine, { topic, queueId }: QueueState): HiddenMessages {
  return {
    hasUnit: (baseOffset, position, dueMs) =>
      topic.name === WHEEL_TOPIC
        ? !timers.isWaiting(dueMs, position)
        : baseOffset < timers.levels.delivered(queueId + 1),
    has: (_offset, position, index) => timers.cancelled.has(position, index),
  };
}

/** A removed dead letter has a mark. A letter in a gap may have lost its mark, and so is hidden, too. */
function removedLetters({ retries }: BrokerStateMachine, { topic, gaps }: QueueState): HiddenMessages | undefined {
  const group = topic.name.slice(DLQ_TOPIC_PREFIX.length);
  if (gaps.length === 0 && retries.countSettled(group) === 0) return undefined;
  return byOffset((offset) => gaps.has(offset) || retries.isRemoved(group, offset));
}

/**
 * A removal is for one group, so a message is hidden only if each group that reads the queue has removed it. In a queue
 * that no group reads, the removals of deleted groups count.
 */
function removedJobs(state: BrokerStateMachine, queue: QueueState, from: number): HiddenMessages | undefined {
  const removers = removersIn(state, queue);
  if (removers.size > 1) removers.delete(DELETED_GROUPS);

  // Reads are slower while they must check each message. So a removal before `from` must not cause such checks.
  const ofRemovers = Array.from(removers, (group) => new QueueEnds(state, group, queue));
  if (ofRemovers.length === 0 || !ofRemovers.every((ends) => ends.mayHaveRemovedFrom(from))) return undefined;

  const key = queueKey(queue.topic.id, queue.queueId);
  const consumers = state.groups.consumersOf(queue.topic);
  if (consumers.some(({ name, offsets }) => offsets.has(key) && !removers.has(name))) return undefined;

  return byOffset((offset) => ofRemovers.every((ends) => ends.mayBeRemoved(offset)));
}

const byOffset = (has: (offset: number) => boolean): HiddenMessages => ({ hasUnit: () => false, has });
