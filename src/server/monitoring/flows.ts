/*
 * The messages that enter and leave the backlog of a consumer group. Both follow from two readings of its queues, so
 * they cost nothing for each message, and mean the same for every kind of consumer.
 */

import type { Budget, Task } from '../../base/task.ts';
import { type QueueState, queueKey } from '../../broker/admin/topics/state/topics.ts';
import type { GroupState } from '../../broker/streams/groups/state/groups.ts';

export interface Flow {
  readonly arrived: number;
  /** Acknowledged, committed, skipped or given up. */
  readonly ended: number;
}

/** One reading of some queues of a group. */
export class Progress {
  #stored = 0;
  #done = 0;
  /**
   * Changes with the set of queues, and when the group begins in one. The sums then jump, although no message has
   * moved.
   */
  #layout = 0;

  add({ offsets }: GroupState, { topic, queueId, nextOffset }: QueueState, lag: number): void {
    const key = queueKey(topic.id, queueId);
    this.#stored += nextOffset;
    this.#done += nextOffset - lag;
    this.#layout += offsets.has(key) ? 2 * key + 2 : 1;
  }

  /** @returns null if the readings cannot be compared, or the group was moved back between them */
  since(before: Progress): Flow | null {
    const flow = { arrived: this.#stored - before.#stored, ended: this.#done - before.#done };
    return this.#layout === before.#layout && flow.arrived >= 0 && flow.ended >= 0 ? flow : null;
  }
}

interface Reading {
  readonly group: string;
  readonly topic: string;
  readonly progress: Progress;
}

/**
 * The flow since the first of an unbroken series of readings. It never falls: Prometheus would take that for a restart.
 */
export interface FlowTotal extends Flow, Reading {}

/** @returns by group and topic, only for those that are in `readings` */
export function* addFlows(
  totals: ReadonlyMap<string, FlowTotal>,
  readings: readonly Reading[],
  budget: Budget,
): Task<Map<string, FlowTotal>> {
  const next = new Map<string, FlowTotal>();
  for (const { group, topic, progress } of readings) {
    const key = `${group} ${topic}`;
    const before = totals.get(key);
    const flow = before === undefined ? null : progress.since(before.progress);
    const arrived = (before?.arrived ?? 0) + (flow?.arrived ?? 0);
    next.set(key, { group, topic, progress, arrived, ended: (before?.ended ?? 0) + (flow?.ended ?? 0) });
    if (budget.shouldYield(1)) yield;
  }
  return next;
}
