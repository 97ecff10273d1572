import { History, type HistoryPlace } from '../../archive/history.ts';
import type { ObjectStore } from '../../io/object-store.ts';
import { ArchiveSource } from '../../reader/archive-source.ts';
import { LogReplay, newestSnapshot } from '../../reader/log-replay.ts';
import { batchOf, referenceOf } from '../../reader/stored-batches.ts';
import { isTimer } from '../../reader/waiting-messages.ts';
import type { LogPoint } from '../handover.ts';

/** What a replaced site has stored after the last entry that the promoted one has. */
export interface LostTail {
  /** Name of the history that has it. */
  readonly history: string;
  /** Log time of its first entry. */
  readonly sinceMs: number;
  /** By name. `messages` have entered their queues, and `delayed` were sent with a delay. */
  readonly topics: readonly { readonly topic: string; readonly messages: number; readonly delayed: number }[];
}

/**
 * Counts what the replaced site has archived of it so far. After `raft recover`, that site continues its log in another history, which may
 * have more of it or less. Rejects with a StoreError or a SourceError.
 * @param place of the history that the promoted site has followed
 * @returns null if that has no messages
 */
export async function lostTail(store: ObjectStore, { name, ...group }: HistoryPlace, point: LogPoint): Promise<LostTail | null> {
  let longest: LostTail | null = null;
  for (const history of await History.find(store, group)) {
    const continues = history.place.name > name && ((await history.status())?.lastIndex ?? 0) > point.lastIndex;
    const tail = history.place.name === name || continues ? await tailIn(history, point) : null;
    if (sizeOf(tail) > sizeOf(longest)) longest = tail;
  }
  return longest;
}

const sizeOf = (tail: LostTail | null): number => tail?.topics.reduce((sum, { messages, delayed }) => sum + messages + delayed, 0) ?? 0;

async function tailIn(history: History, { lastIndex, endPosition }: LogPoint): Promise<LostTail | null> {
  // The newest segment's snapshot may never have been uploaded.
  const source = await ArchiveSource.open(history, { fromPosition: endPosition - 2 * history.info.segmentBytes });
  if (source.endPosition <= endPosition) return null;
  const replay = new LogReplay(source, { from: await newestSnapshot(source, lastIndex) });
  const counts = new Map<string, { topic: string; messages: number; delayed: number }>();
  let sinceMs = 0;
  for await (const { group, units } of replay.groups()) {
    if (group.header.lastIndex <= lastIndex) continue;
    sinceMs ||= group.header.logTimeMs;
    for (const unit of units) {
      // A timer that refers to an older entry is a retry, or has been moved.
      if (isTimer(unit) && referenceOf(unit, group) !== null) continue;
      const topic = replay.state.topics.withId(isTimer(unit) ? batchOf(unit, group).topicId : unit.topicId);
      if (topic === undefined || topic.internal || topic.name.startsWith('%')) continue;
      const count = counts.get(topic.name) ?? { topic: topic.name, messages: 0, delayed: 0 };
      count[isTimer(unit) ? 'delayed' : 'messages'] += unit.count;
      counts.set(topic.name, count);
    }
  }
  return { history: history.place.name, sinceMs, topics: [...counts.values()].sort((a, b) => (a.topic < b.topic ? -1 : 1)) };
}
