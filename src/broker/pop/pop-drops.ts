import type { Effort, InPieces } from '../../base/in-pieces.ts';
import type { PopQueue } from './pop-queue.ts';

/** The entry that deletes a topic removes up to this many popped queues one by one. For more, it adopts a prepared table. */
const MAX_REMOVED_BY_ENTRY = 2_000;
const US_PER_LOOK = 0.2;
const US_PER_COPY = 0.5;

type ByGroup = Map<string, Map<number, PopQueue>>;

/** The popped queues as the deletion of a topic leaves them. */
export interface PreparedDrop {
  /** Of the entry that deletes the topic. */
  readonly index: number;
  readonly byGroup: ByGroup;
  /** Numbers of removed queues, and of their checkpoints. */
  readonly queues: number;
  readonly checkpoints: number;
}

/** Copies the table without the queues of a topic. @returns null if they are too few to be worth a copy */
export function* withoutTopic(before: ByGroup, topicId: number, index: number, effort: Effort): InPieces<PreparedDrop | null> {
  let queues = 0;
  let checkpoints = 0;
  for (const ofGroup of before.values()) {
    for (const queue of ofGroup.values()) {
      if (effort.spend(US_PER_LOOK)) yield;
      if (queue.topicId !== topicId) continue;
      queues++;
      checkpoints += queue.checkpoints.size;
    }
  }
  if (queues <= MAX_REMOVED_BY_ENTRY) return null;
  const byGroup: ByGroup = new Map();
  for (const [group, ofGroup] of before) {
    const kept = new Map<number, PopQueue>();
    for (const [key, queue] of ofGroup) {
      if (queue.topicId !== topicId) kept.set(key, queue);
      if (effort.spend(US_PER_COPY)) yield;
    }
    if (kept.size > 0) byGroup.set(group, kept);
  }
  return { index, byGroup, queues, checkpoints };
}
