/**
 * Refuses a cursor from which an event reader would miss or repeat events. An event reader is a program that reads a
 * job queue's events; `../service.ts` explains its cursor, which has an origin and a sort key.
 */
import { LedgerError } from '../../../../protocol/errors.ts';
import type { EventOrigin } from '../../../../protocol/operations/job-events.ts';
import type { SortKey } from '../../../../protocol/operations/job-lists.ts';
import type { TopicState } from '../../../admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../../../state/state-machine.ts';
import { firstOffsetFrom } from '../../../storage/search/stored-entries.ts';
import type { JournalStart } from '../journal-reader.ts';

const LOST_END = 'its log has lost its end since the cursor was made, as in a restore or a forced promotion';

export function eventsLost({ brokerName }: BrokerStateMachine, cause: string): LedgerError {
  const remedy = 'Begin again without a cursor, or with a later time';
  return new LedgerError(
    'OFFSET_OUT_OF_RANGE',
    `broker group ${brokerName} cannot tell all events: ${cause}. ${remedy}`,
  );
}

export function originOf({ shift }: BrokerStateMachine, { id, incarnation }: TopicState): EventOrigin {
  return { topicId: id, incarnation, shift: shift.current };
}

/**
 * Checks that the cursor was made for this topic and this log.
 * @param topic the one that now has the name that the event reader asks for
 * @throws LedgerError OFFSET_OUT_OF_RANGE
 */
export function checkOrigin(state: BrokerStateMachine, origin: EventOrigin, topic: TopicState | undefined): void {
  if (origin.shift !== state.shift.current) throw eventsLost(state, LOST_END);

  // This also keeps a made-up origin from opening the events of another topic.
  const hasSameId = state.topics.withId(origin.topicId) === topic;
  if (!hasSameId || (topic !== undefined && topic.incarnation !== origin.incarnation))
    throw eventsLost(state, 'the topic was deleted and created again since the cursor was made');
}

/**
 * Checks that the journal has all events after a sort key. Call it after the read, because a trim during the read can
 * delete events.
 * @param after empty for a topic that has come to this broker group since the event reader's last page
 * @throws LedgerError OFFSET_OUT_OF_RANGE
 */
export async function checkPlace(
  state: BrokerStateMachine,
  start: JournalStart,
  after: SortKey,
  topic: TopicState | undefined,
): Promise<void> {
  const [timeMs, position = 0] = after;
  // Volumes that were put back from snapshots have lost the end without a new shift.
  if (position > state.endPosition) throw eventsLost(state, LOST_END);
  if (position >= start.position) return;

  const isPassed = timeMs === undefined ? await hasJobsBefore(topic, start.position) : timeMs <= start.missingUntilMs;
  if (isPassed) throw eventsLost(state, `it no longer has those until ${new Date(start.missingUntilMs).toISOString()}`);
}

async function hasJobsBefore(topic: TopicState | undefined, position: number): Promise<boolean> {
  for (const queue of topic?.queues ?? []) if ((await firstOffsetFrom(queue, position)) > 0) return true;
  return false;
}
