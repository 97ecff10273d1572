import type { Budget, Task } from '../../../../base/task.ts';
import { queueKey, type TopicState, topicIdOf } from '../../../admin/topics/state/topics.ts';

/** The parts of a consumer group that are stored by queue key. */
export interface GroupOffsets {
  offsets: Map<number, number>;
  preset: Set<number>;
}

/**
 * How the deletion of a topic changes one consumer group. It is prepared in steps before the entry is applied, which
 * then only calls applyDrop(). The group gets these `offsets` and `preset`, from which `keys` are deleted. Either they
 * are its present tables, or they are copies without the topic, and `keys` is empty. Valid until an offset changes.
 */
export interface OffsetDrop extends Readonly<GroupOffsets> {
  readonly group: GroupOffsets;
  readonly keys: readonly number[];
  /**
   * Number of offsets that the group loses. Reading it from the tables of 50,000 groups would miss the cache for each.
   */
  readonly count: number;
}

/**
 * A group that loses more than this share of its offsets gets a copy of the rest. So at most this share of all offsets
 * is deleted one by one, and a small topic causes no copy of a large table.
 */
const MAX_SHARE_DELETED = 1 / 32;
const NO_KEYS: readonly number[] = [];

/**
 * Finds the offsets that the groups have in the topic. Deleting a million of them would take 200 ms. It changes no
 * state.
 */
export function* offsetDrops(groups: readonly GroupOffsets[], topic: TopicState, budget: Budget): Task<OffsetDrop[]> {
  const drops: OffsetDrop[] = [];
  for (const group of groups) {
    const { offsets, preset } = group;
    const most = offsets.size * MAX_SHARE_DELETED;
    const keys = yield* keysIn(offsets, topic, most, budget);
    if (keys.length > most) drops.push(yield* without(group, topic.id, budget));
    else if (keys.length > 0) drops.push({ group, keys, count: keys.length, offsets, preset });
    if (budget.shouldYield()) yield;
  }
  return drops;
}

export function applyDrop({ group, keys, offsets, preset }: OffsetDrop): void {
  for (const key of keys) {
    offsets.delete(key);
    preset.delete(key);
  }
  group.offsets = offsets;
  group.preset = preset;
}

/** Walks the offsets or the queues, whichever are fewer. @param most the search ends when it has found more */
function* keysIn(
  offsets: Map<number, number>,
  { id, queues }: TopicState,
  most: number,
  budget: Budget,
): Task<number[]> {
  const keys: number[] = [];
  if (offsets.size > queues.length) {
    for (let queueId = 0; queueId < queues.length && keys.length <= most; queueId++) {
      if (offsets.has(queueKey(id, queueId))) keys.push(queueKey(id, queueId));
      if (budget.shouldYield(1)) yield;
    }
  } else {
    for (const key of offsets.keys()) {
      if (topicIdOf(key) === id && keys.push(key) > most) break;
      if (budget.shouldYield(1)) yield;
    }
  }
  return keys;
}

/** Every preset queue has an offset, so one pass copies both. */
function* without(group: GroupOffsets, topicId: number, budget: Budget): Task<OffsetDrop> {
  const offsets = new Map<number, number>();
  const preset = new Set<number>();
  for (const key of group.offsets.keys()) {
    const stays = topicIdOf(key) !== topicId;
    if (stays) offsets.set(key, group.offsets.get(key) as number);
    if (stays && group.preset.has(key)) preset.add(key);
    if (budget.shouldYield()) yield;
  }
  return { group, keys: NO_KEYS, count: group.offsets.size - offsets.size, offsets, preset };
}
