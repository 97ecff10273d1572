/**
 * Tells what a broker group still has of a topic after a move: unfinished jobs, deduplication keys, a parcel or a hold.
 * Other leaders ask for that before they stop asking about keys, lookups and removals must not overlook a job in a
 * parcel, and `cluster check` reports a move that was interrupted.
 */
import { LedgerError } from '../../../protocol/errors.ts';
import { formatMessageId, type MessageId } from '../../../protocol/message-id.ts';
import { openPlaces } from '../../../protocol/open-places.ts';
import type { Diagnosis } from '../../../protocol/operations/diagnosis.ts';
import { Perm } from '../../../protocol/perm.ts';
import { queueKey, type TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { groupQueue } from '../../streams/groups/describe.ts';
import type { GroupState } from '../../streams/groups/state/groups.ts';

/**
 * A running command delivers a parcel within this time, also across an election. An older parcel counts as stranded.
 */
const IN_TRANSIT_MS = 10_000;
/**
 * A running command asks for the next parcel within this time, even after it has moved many schedules. A hold without a
 * request for longer counts as stranded.
 */
const IDLE_HOLD_MS = 60_000;
/**
 * For this long after a parcel, a client that removes all delayed jobs is told to look in the other broker groups, too.
 * It is longer than such a removal takes.
 */
const RECENT_MS = 3_600_000;

/** Whether the topic's queues in that broker group can still be read, but take no sends. */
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

type Stranded = NonNullable<Diagnosis['stranded']>[number];

/** The topics whose delayed messages wait for a command that has died: in a parcel, or under a hold. */
export function strandedMoves(state: BrokerStateMachine, logTimeMs: number): Stranded[] {
  const { keyMoves, moves, timers, topics } = state;
  const rowOf = (topicId: number, jobs: number, forMs: number): Stranded => {
    const topic = topics.withId(topicId) as TopicState;
    const to = moves.parcels.get(topicId)?.to ?? openPlaces(topic.placement)[0]?.brokerName ?? state.brokerName;
    return { topic: topic.name, to, jobs, forMs, resume: resumeCommand(state, topic) };
  };

  const stranded: Stranded[] = [];
  for (const [topicId, { jobs, packedMs }] of moves.parcels) {
    if (logTimeMs - packedMs >= IN_TRANSIT_MS) stranded.push(rowOf(topicId, jobs.length, logTimeMs - packedMs));
  }
  for (const [topicId, { sinceMs, walkedMs = sinceMs }] of keyMoves.holds) {
    const jobs = Math.max(0, timers.sends.byTopicId.get(topicId) ?? 0);
    const mayHaveJobs = jobs > 0 || !timers.sends.isComplete;
    const isIdle = logTimeMs - walkedMs >= IDLE_HOLD_MS && !moves.parcels.has(topicId);
    if (mayHaveJobs && isIdle) stranded.push({ ...rowOf(topicId, jobs, logTimeMs - walkedMs), isHeld: true });
  }
  return stranded;
}

/**
 * The command that completes an interrupted change. `topic move` would take a spread topic out of its other broker
 * groups, so it is named only for a job queue that has moved to a single one.
 */
function resumeCommand(state: BrokerStateMachine, topic: TopicState): string {
  const [home, ...others] = laterHomes(state, topic);
  if (home === undefined || others.length > 0) return `ledgermq topic update ${topic.name}`;
  return `ledgermq topic move ${topic.name} --to ${home}`;
}

/** The remedy that errors and log events name when delayed messages wait for a move. */
export const resumeText = (state: BrokerStateMachine, topic: TopicState): string =>
  `if its move was interrupted, repeat that command, or run \`${resumeCommand(state, topic)}\``;

/**
 * A job in a parcel may be in no other broker group yet, so it must not pass for absent.
 * @throws LedgerError BUSY, which clients retry
 */
export function checkNotInParcel(state: BrokerStateMachine, topic: TopicState, id: MessageId): void {
  const parcel = state.moves.parcels.get(topic.id);
  if (parcel === undefined) return;
  const wanted = formatMessageId(id);
  if (parcel.jobs.some(([msgId]) => msgId === wanted))
    throw new LedgerError(
      'BUSY',
      `job ${wanted} is on its way to broker group ${parcel.to}; ${resumeText(state, topic)}`,
    );
}

/** Like checkNotInParcel(), for a request about all delayed jobs. */
export function checkNoParcel(state: BrokerStateMachine, topic: TopicState): void {
  const to = state.moves.parcels.get(topic.id)?.to;
  if (to !== undefined)
    throw new LedgerError(
      'BUSY',
      `delayed jobs of ${topic.name} are on their way to broker group ${to}; ${resumeText(state, topic)}`,
    );
}

/** The broker groups to which a job queue has moved from this one. */
export function laterHomes({ seals }: BrokerStateMachine, { id, placement }: TopicState): string[] {
  const closedBy = seals.closedBy(id);
  return closedBy === null || closedBy === 'order' ? [] : openPlaces(placement).map(({ brokerName }) => brokerName);
}

/** The broker groups, perhaps including this one, to which delayed messages have lately followed their keys. */
export function recentKeyHomes(state: BrokerStateMachine, topic: TopicState): string[] {
  const { confirmedMs, parcels } = state.moves;
  const isRecent = parcels.has(topic.id) || state.logTimeMs - (confirmedMs.get(topic.id) ?? -RECENT_MS) < RECENT_MS;
  return isRecent ? openPlaces(topic.placement).map(({ brokerName }) => brokerName) : [];
}
