import { History } from '../../archive/history.ts';
import type { TopicState } from '../../broker/admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../../broker/state/state-machine.ts';
import type { ObjectStore } from '../../io/object-store.ts';
import { ArchiveSource } from '../../reader/archive-source.ts';
import { LogReplay, newestSnapshot } from '../../reader/log-replay.ts';
import { batchOf, referenceOf } from '../../reader/stored-batches.ts';
import { isTimer } from '../../reader/waiting-messages.ts';
import type { LogPoint } from '../handover.ts';
import type { Fork } from './forks.ts';

/** What a replaced site has stored after the last entry that the other one has. */
export interface LostTail {
  /** Name of the history that has it. */
  readonly history: string;
  readonly source: ArchiveSource;
  /** The entry before it. */
  readonly point: LogPoint;
  /** The state at its end. */
  readonly state: BrokerStateMachine;
  /** The history lacks its beginning. */
  readonly isCut: boolean;
  /** Log time of its first entry. */
  readonly sinceMs: number;
  /** By name. `messages` have entered their queues, and `delayed` were sent with a delay. */
  readonly topics: readonly { readonly topic: string; readonly messages: number; readonly delayed: number }[];
}

/**
 * Counts what the replaced site has archived of it so far. After `raft recover`, that site continues its log in another
 * history, which may have more of it or less. Rejects with a StoreError or a SourceError.
 * @returns null if the archive has none of it
 */
export async function lostTail(store: ObjectStore, { clusterId, brokerName, branch }: Fork): Promise<LostTail | null> {
  if (branch === null) return null;
  const { point, firstHistory, fromTerm, beforeTerm } = branch;
  let longest: LostTail | null = null;
  for (const history of await History.find(store, { clusterId, brokerName })) {
    const { place, info } = history;
    if (place.name < firstHistory || info.term < fromTerm || info.term >= beforeTerm) continue;
    const continues = place.name === firstHistory || ((await history.status())?.lastIndex ?? 0) > point.lastIndex;
    const tail = continues ? await tailIn(history, point) : null;
    if (tail !== null && sizeOf(tail) >= sizeOf(longest)) longest = tail;
  }
  return longest;
}

export const isOfUsers = ({ internal, name }: TopicState): boolean => !internal && !name.startsWith('%');

/** A pass over a tail, which begins somewhat before it. */
export async function replayOf({ source, point }: Pick<LostTail, 'source' | 'point'>): Promise<LogReplay> {
  return new LogReplay(source, { from: await newestSnapshot(source, point.lastIndex) });
}

const sizeOf = (tail: LostTail | null): number =>
  tail?.topics.reduce((sum, { messages, delayed }) => sum + messages + delayed, 0) ?? 0;

async function tailIn(history: History, point: LogPoint): Promise<LostTail | null> {
  const { lastIndex, endPosition } = point;
  // The newest segment's snapshot may never have been uploaded.
  const source = await ArchiveSource.open(history, { fromPosition: endPosition - 2 * history.info.segmentBytes });
  if (source.endPosition <= endPosition) return null;
  const replay = await replayOf({ source, point });
  const counts = new Map<string, { topic: string; messages: number; delayed: number }>();
  let sinceMs = 0;
  let firstIndex = 0;
  for await (const { group, units } of replay.groups()) {
    if (group.header.lastIndex <= lastIndex) continue;
    sinceMs ||= group.header.logTimeMs;
    firstIndex ||= group.header.firstIndex;
    for (const unit of units) {
      // A timer that refers to an older entry is a retry, or has been moved.
      if (isTimer(unit) && referenceOf(unit, group) !== null) continue;
      const topic = replay.state.topics.withId(isTimer(unit) ? batchOf(unit, group).topicId : unit.topicId);
      if (topic === undefined || !isOfUsers(topic)) continue;
      const count = counts.getOrInsert(topic.name, { topic: topic.name, messages: 0, delayed: 0 });
      count[isTimer(unit) ? 'delayed' : 'messages'] += unit.count;
    }
  }
  const topics = [...counts.values()].sort((a, b) => (a.topic < b.topic ? -1 : 1));
  return {
    history: history.place.name,
    source,
    point,
    state: replay.state,
    isCut: firstIndex > lastIndex + 1,
    sinceMs,
    topics,
  };
}
