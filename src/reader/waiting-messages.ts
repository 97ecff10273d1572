import type { TopicState } from '../broker/admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../broker/state/state-machine.ts';
import { ReceivedBatch } from '../client/messages/message.ts';
import { SCHEDULE_TOPIC, WHEEL_TOPIC } from '../protocol/names.ts';
import type { Unit } from './offline-state.ts';
import type { SourceGroup } from './source.ts';
import { batchOf, type FoundBatch, referenceOf, type StoredBatches } from './stored-batches.ts';

export const isTimer = ({ topic }: Unit): boolean => topic === SCHEDULE_TOPIC || topic === WHEEL_TOPIC;

/**
 * The delayed messages that still wait in one state. The state has only counts and cursors of them. Their units are
 * found by replaying its retained log, and each one is tested against the cursors.
 */
export class WaitingMessages {
  /** Failed messages of the wanted topics that wait for another attempt. They are in their queue already. */
  retries = 0;
  readonly #state: BrokerStateMachine;
  readonly #batches: StoredBatches;
  readonly #isWanted: (topic: TopicState) => boolean;

  constructor(state: BrokerStateMachine, batches: StoredBatches, isWanted: (topic: TopicState) => boolean) {
    this.#state = state;
    this.#batches = batches;
    this.#isWanted = isWanted;
  }

  get isEmpty(): boolean {
    const { levels, wheel } = this.#state.timers;
    return wheel.pending === 0 && Array.from({ length: levels.count }).every((_, at) => levels.pending(at + 1) === 0);
  }

  /**
   * @param unit for which isTimer() is true, appended by `group` and included in the state
   * @returns null unless it waits for a wanted topic
   */
  async of(unit: Unit, group: SourceGroup): Promise<Omit<FoundBatch, 'cursor'> | null> {
    const state = this.#state;
    const dueMs = this.#dueMs(unit);
    if (dueMs === null) return null;
    const reference = referenceOf(unit, group);
    const { topicId, queueId } = reference ?? batchOf(unit, group);
    const topic = state.topics.withId(topicId);
    if (reference !== null && topic?.internal === true) {
      const origin = state.topics.withId(reference.originTopicId);
      if (origin !== undefined && this.#isWanted(origin)) this.retries += unit.count;
      return null;
    }
    if (topic === undefined || !this.#isWanted(topic)) return null;
    const timeMs = group.header.logTimeMs;
    const batch =
      reference === null
        ? new ReceivedBatch(
            batchOf(unit, group).bytes,
            { topic: topic.name, brokerName: state.brokerName, queueId },
            0,
            timeMs,
          )
        : await this.#batches.ofReference(reference, { topic: topic.name, queueId, baseOffset: 0, timeMs }, state);
    const cancelled = state.timers.cancelled.of(reference?.position ?? unit.position) ?? [];
    return batch === null ? null : { batch, waiting: { dueMs, cancelled } };
  }

  /** @returns null if the unit was delivered, or replaced by one at the head of the log */
  #dueMs({ topic, queueId, baseOffset, position, timeMs }: Unit): number | null {
    const { timers } = this.#state;
    if (topic === WHEEL_TOPIC) return timers.isWaiting(timeMs, position) ? timeMs : null;
    const level = queueId + 1;
    return baseOffset >= timers.levels.delivered(level) ? timeMs + timers.levels.waitMs(level) : null;
  }
}
