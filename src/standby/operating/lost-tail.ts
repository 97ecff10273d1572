import { History, type HistoryPlace } from '../../archive/history.ts';
import type { ObjectStore } from '../../io/object-store.ts';
import { ArchiveSource } from '../../reader/archive-source.ts';
import { LogReplay, newestSnapshot } from '../../reader/log-replay.ts';
import { batchOf, referenceOf } from '../../reader/stored-batches.ts';
import { isTimer } from '../../reader/waiting-messages.ts';
import type { LogPoint } from '../handover.ts';

/** What a replaced site has stored after the last entry that the promoted one has. */
export interface LostTail {
  /** Log time of its first entry. */
  readonly sinceMs: number;
  /** By name. `messages` have entered their queues, and `delayed` were sent with a delay. */
  readonly topics: readonly { readonly topic: string; readonly messages: number; readonly delayed: number }[];
}

/**
 * Counts what the replaced site has archived of it so far. Rejects with a StoreError or a SourceError.
 * @returns null if that has no messages
 */
export async function lostTail(store: ObjectStore, place: HistoryPlace, { lastIndex, endPosition }: LogPoint): Promise<LostTail | null> {
  const history = await History.open(store, place);
  if (history === null) return null;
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
  return counts.size === 0 ? null : { sinceMs, topics: [...counts.values()].sort((a, b) => (a.topic < b.topic ? -1 : 1)) };
}
