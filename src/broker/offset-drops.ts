import type { Effort, InPieces } from '../base/in-pieces.ts';
import { OffsetTable } from './offset-table.ts';
import { queueKey, type TopicState, topicIdOf } from './topics.ts';

/** The parts of a consumer group that are stored by queue key. */
interface GroupOffsets {
  offsets: OffsetTable;
  preset: Set<number>;
}

/** How the deletion of a topic changes one group. It is valid until the group's offsets change. */
export interface OffsetDrop {
  readonly group: GroupOffsets;
  /** Number of offsets that the group loses. */
  readonly count: number;
  /** The keys to delete, if the tables stay. */
  readonly keys: readonly number[] | null;
  readonly offsets: OffsetTable;
  readonly preset: Set<number>;
}

/**
 * A group that loses more than this share of its offsets gets a copy of the rest. So one entry deletes at most this share of all offsets
 * one by one, and a small topic causes no copy of a large table.
 */
const MAX_SHARE_DELETED = 1 / 32;
const US_PER_GROUP = 0.5;
const US_PER_KEY = 0.15;
const US_PER_COPY = 0.3;

/** Finds the offsets that the groups have in the topic. Changes no state. */
export function* offsetDrops(groups: readonly GroupOffsets[], topic: TopicState, effort: Effort): InPieces<OffsetDrop[]> {
  const drops: OffsetDrop[] = [];
  for (const group of groups) {
    const most = group.offsets.size * MAX_SHARE_DELETED;
    const keys = yield* keysIn(group.offsets, topic, most, effort);
    if (keys.length > most) drops.push(yield* without(group, topic.id, effort));
    else if (keys.length > 0) drops.push({ group, count: keys.length, keys, offsets: group.offsets, preset: group.preset });
    if (effort.spend(US_PER_GROUP)) yield;
  }
  return drops;
}

/** Walks the offsets or the queues, whichever are fewer. @param most the search ends when it has found more */
function* keysIn(offsets: OffsetTable, { id, queues }: TopicState, most: number, effort: Effort): InPieces<number[]> {
  const keys: number[] = [];
  if (offsets.size > queues.length) {
    for (let queueId = 0; queueId < queues.length && keys.length <= most; queueId++) {
      if (offsets.has(queueKey(id, queueId))) keys.push(queueKey(id, queueId));
      if (effort.spend(US_PER_KEY)) yield;
    }
  } else {
    for (const key of offsets.keys()) {
      if (topicIdOf(key) === id && keys.push(key) > most) break;
      if (effort.spend(US_PER_KEY)) yield;
    }
  }
  return keys;
}

/** Every preset queue has an offset, so one pass copies both. */
function* without(group: GroupOffsets, topicId: number, effort: Effort): InPieces<OffsetDrop> {
  const offsets = new OffsetTable();
  const preset = new Set<number>();
  for (const key of group.offsets.keys()) {
    const stays = topicIdOf(key) !== topicId;
    if (stays) offsets.set(key, group.offsets.get(key) as number);
    if (stays && group.preset.has(key)) preset.add(key);
    if (effort.spend(stays ? US_PER_COPY : US_PER_KEY)) yield;
  }
  return { group, count: group.offsets.size - offsets.size, keys: null, offsets, preset };
}

/** @returns the number of offsets that the group loses */
export function applyDrop({ group, count, keys, offsets, preset }: OffsetDrop): number {
  group.offsets = offsets;
  group.preset = preset;
  if (keys === null) return count;
  for (const key of keys) {
    offsets.delete(key);
    preset.delete(key);
  }
  return count;
}
