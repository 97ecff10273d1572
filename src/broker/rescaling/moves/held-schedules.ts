/**
 * A schedule with an ordering key lives in the broker group of that key's queue. After a change of its topic, it waits
 * under the hold (`state/key-moves.ts`) until the command has moved it.
 */
import { configuredQueues, queueOfKeyHash } from '../../../client/producing/selector.ts';
import type { MessageTemplate } from '../../../protocol/operations/schedules.ts';
import { tagHash } from '../../../protocol/tag-hash.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { ScheduleRow } from '../../sending/schedules/state/schedules.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { isClosedIn } from './remains.ts';

const orderingKeyOf = ({ message }: ScheduleRow): string | undefined =>
  (JSON.parse(message) as MessageTemplate).orderingKey;

export function keyedSchedulesOf({ schedules }: BrokerStateMachine, { id }: TopicState): ScheduleRow[] {
  return [...schedules.rows()].filter((row) => row.topicId === id && orderingKeyOf(row) !== undefined);
}

/**
 * A closed broker group runs no schedule anyway, and its drain or move takes all of them along.
 * @returns the broker group to which a held schedule must move; undefined if it is not held
 */
export function awaitedHomeOf(state: BrokerStateMachine, topic: TopicState, row: ScheduleRow): string | undefined {
  if (!state.keyMoves.holds.has(topic.id) || isClosedIn(topic, state.brokerName)) return undefined;
  const orderingKey = orderingKeyOf(row);
  if (orderingKey === undefined) return undefined;

  const queues = configuredQueues({ ...topic, topic: topic.name, topicId: topic.incarnation });
  const home = queueOfKeyHash(queues, tagHash(orderingKey))?.brokerName;
  return home === state.brokerName ? undefined : home;
}

/**
 * Whether a schedule must store no message now, because its key may belong to another queue. That includes the time of
 * a seal: the topic's next record could enter the log between the choice of a queue and the message.
 */
export function waitsForKey(state: BrokerStateMachine, topic: TopicState, row: ScheduleRow): boolean {
  if (state.seals.sealing.has(topic.id)) return orderingKeyOf(row) !== undefined;
  return awaitedHomeOf(state, topic, row) !== undefined;
}

/** Whether a schedule must still follow its key. A schedule that an interrupted command has stopped counts, too. */
export function hasSchedulesToMove(state: BrokerStateMachine, topic: TopicState): boolean {
  if (isClosedIn(topic, state.brokerName)) return false;
  return keyedSchedulesOf(state, topic).some((row) => row.isMoving || awaitedHomeOf(state, topic, row) !== undefined);
}
