import { DLQ_TOPIC_PREFIX, isDlqTopic, WHEEL_TOPIC } from '../../../protocol/names.ts';
import { placeOf } from '../../pop/state/pop-queue.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { type QueueState, queueKey } from '../../topics/state/topics.ts';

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

/** @returns undefined if the queue has none */
export function hiddenIn(state: BrokerStateMachine, queue: QueueState): HiddenMessages | undefined {
  if (state.timers.waitIn(queue.topic)) return endedTimers(state, queue);
  return isDlqTopic(queue.topic.name) ? removedLetters(state, queue) : removedJobs(state, queue);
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

function removedLetters({ retries }: BrokerStateMachine, { topic }: QueueState): HiddenMessages | undefined {
  const group = topic.name.slice(DLQ_TOPIC_PREFIX.length);
  return retries.countSettled(group) === 0 ? undefined : byOffset((offset) => retries.isRemoved(group, offset));
}

/** A removal is for one group. While another one has not removed the message, it is still a message of the topic. */
function removedJobs({ groups, pop }: BrokerStateMachine, queue: QueueState): HiddenMessages | undefined {
  const { removed, skipped } = pop;
  const { topic, queueId } = queue;
  const removers = new Set([removed, skipped.maybeRemoved].flatMap((table) => table.groupsIn(topic.id, queueId)));
  if (removers.size === 0) return undefined;

  const key = queueKey(topic.id, queueId);
  if (groups.consumersOf(topic).some(({ name, offsets }) => offsets.has(key) && !removers.has(name))) return undefined;

  const tests = Array.from(removers, (group) => {
    const place = placeOf(group, queue);
    const certain = removed.of(place);
    const possible = skipped.maybeRemoved.of(place);
    return (offset: number) => certain?.has(offset) || (possible?.has(offset) && pop.hasEnded(place, offset));
  });
  return byOffset((offset) => tests.every((isRemoved) => isRemoved(offset)));
}

const byOffset = (has: (offset: number) => boolean): HiddenMessages => ({ hasUnit: () => false, has });
