import type { Effort, InPieces } from '../base/in-pieces.ts';
import type { OffsetRanges } from './offset-ranges.ts';
import { type TopicState, topicIdOf } from './topics.ts';

/** The entry that deletes a topic looks up this many queues of groups at most. For more, it adopts a prepared table. */
const MAX_LOOKS_BY_ENTRY = 5_000;
const US_PER_GROUP = 0.2;
const US_PER_LOOK = 0.15;
const US_PER_COPY = 0.4;

/** By group, then by queue key. */
type SentBack = Map<string, Map<number, OffsetRanges>>;

/** The sent-back offsets as the deletion of a topic leaves them. */
export interface PreparedSentBack {
  /** Of the entry that deletes the topic. */
  readonly index: number;
  readonly sentBack: SentBack;
  /** Number of removed offsets. */
  readonly removed: number;
}

/**
 * Copies the table without the queues of a topic. Groups that have none of them share their maps with the original.
 * @returns null if the entry can remove the queues quickly by itself
 */
export function* sentBackWithout(before: SentBack, topic: TopicState, index: number, effort: Effort): InPieces<PreparedSentBack | null> {
  let looks = 0;
  for (const { size } of before.values()) {
    looks += Math.min(size, topic.queues.length);
    if (effort.spend(US_PER_GROUP)) yield;
  }
  if (looks <= MAX_LOOKS_BY_ENTRY) return null;
  const sentBack: SentBack = new Map();
  let removed = 0;
  for (const [group, queues] of before) {
    let dropped = 0;
    for (const [key, offsets] of queues) {
      if (effort.spend(US_PER_LOOK)) yield;
      if (topicIdOf(key) !== topic.id) continue;
      dropped++;
      removed += offsets.size;
    }
    if (dropped < queues.size) sentBack.set(group, dropped === 0 ? queues : yield* ofOtherTopics(queues, topic.id, effort));
    if (effort.spend(US_PER_COPY)) yield;
  }
  return { index, sentBack, removed };
}

function* ofOtherTopics(queues: Map<number, OffsetRanges>, topicId: number, effort: Effort): InPieces<Map<number, OffsetRanges>> {
  const kept = new Map<number, OffsetRanges>();
  for (const [key, offsets] of queues) {
    if (topicIdOf(key) !== topicId) kept.set(key, offsets);
    if (effort.spend(US_PER_COPY)) yield;
  }
  return kept;
}
