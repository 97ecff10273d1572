/** What a broker group still has of a job queue that has moved away. */
import { LedgerError } from '../../protocol/errors.ts';
import { formatMessageId, type MessageId } from '../../protocol/message-id.ts';
import { openPlaces } from '../../protocol/open-places.ts';
import type { Diagnosis } from '../../protocol/operations/diagnosis.ts';
import { Perm } from '../../protocol/perm.ts';
import { groupQueue } from '../groups/describe.ts';
import type { GroupState } from '../groups/state/groups.ts';
import type { BrokerStateMachine } from '../state/state-machine.ts';
import { queueKey, type TopicState } from '../topics/state/topics.ts';

/** A running command delivers a parcel within this time, also across an election. */
const IN_TRANSIT_MS = 10_000;

export const isClosedIn = ({ placement }: TopicState, brokerName: string): boolean =>
  placement.some((place) => place.brokerName === brokerName && place.perm === Perm.read);

/** Jobs that wait, run or wait for a retry, in all groups of workers. */
export function countUnfinished(state: BrokerStateMachine, topic: TopicState): number {
  let jobs = 0;
  for (const name of state.workerGroups.of(topic))
    for (const { queueId } of topic.queues)
      jobs += groupQueue(state.groups.named(name) as GroupState, queueKey(topic.id, queueId), state)?.lag ?? 0;
  return jobs;
}

/** Whether other broker groups need not ask this one about the topic's keys and jobs any more. */
export function isVacated(state: BrokerStateMachine, topic: TopicState, nowMs: number): boolean {
  const hasKeys = state.jobKeys.hasDelayed(topic.id) || (state.dedupKeys.use(topic.id, nowMs)?.keys ?? 0) > 0;
  return (
    isClosedIn(topic, state.brokerName) &&
    !hasKeys &&
    !state.moves.parcels.has(topic.id) &&
    countUnfinished(state, topic) === 0
  );
}

export function strandedParcels(
  { moves, topics }: BrokerStateMachine,
  logTimeMs: number,
): NonNullable<Diagnosis['stranded']> {
  return [...moves.parcels].flatMap(([topicId, { to, jobs, packedMs }]) => {
    const forMs = logTimeMs - packedMs;
    return forMs < IN_TRANSIT_MS
      ? []
      : [{ topic: (topics.withId(topicId) as TopicState).name, to, jobs: jobs.length, forMs }];
  });
}

export const resumeText = (topic: string, to: string): string =>
  `if its move was interrupted, repeat that command, or run \`ledgermq topic move ${topic} --to ${to}\``;

/**
 * A job in a parcel may be in no other broker group yet, so it must not pass for absent.
 * @throws LedgerError BUSY, which clients retry
 */
export function checkNotInParcel({ moves }: BrokerStateMachine, topic: TopicState, id: MessageId): void {
  const parcel = moves.parcels.get(topic.id);
  if (parcel === undefined) return;
  const wanted = formatMessageId(id);
  if (parcel.jobs.some(([msgId]) => msgId === wanted))
    throw new LedgerError(
      'BUSY',
      `job ${wanted} is on its way to broker group ${parcel.to}; ${resumeText(topic.name, parcel.to)}`,
    );
}

/** Like checkNotInParcel(), for a request about all delayed jobs. */
export function checkNoParcel({ moves }: BrokerStateMachine, { id, name }: TopicState): void {
  const to = moves.parcels.get(id)?.to;
  if (to !== undefined)
    throw new LedgerError(
      'BUSY',
      `delayed jobs of ${name} are on their way to broker group ${to}; ${resumeText(name, to)}`,
    );
}

/** The broker groups to which a job queue has moved from this one. */
export function laterHomes({ seals }: BrokerStateMachine, { id, placement }: TopicState): string[] {
  const closedBy = seals.closedBy(id);
  return closedBy === null || closedBy === 'order' ? [] : openPlaces(placement).map(({ brokerName }) => brokerName);
}
