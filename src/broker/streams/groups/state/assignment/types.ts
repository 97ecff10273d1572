import type { Budget, Task } from '../../../../../base/task.ts';
import type { GroupStrategy } from '../../../../../protocol/allocate-strategies.ts';

/** A queue as every broker group names it. */
export interface AssignableQueue {
  readonly brokerName: string;
  readonly queueId: number;
}

/** [topic, brokerName, queueId] */
export type ConfiguredQueue = readonly [topic: string, brokerName: string, queueId: number];

/** Data of a member that a strategy may use: the member sent it when it joined, the same to every broker group. */
export interface AssignableMember {
  readonly name: string;
  /** Zone of its client; '' = none. */
  readonly zone: string;
  /** byConfig: the queues that it wants. */
  readonly queues: readonly ConfiguredQueue[];
}

/** Settings that are the same for all members of a group. */
export interface AssignmentPlan {
  readonly strategy: GroupStrategy;
  /** The zone of each broker group; one that is not listed has the zone ''. Sorted by brokerName. */
  readonly brokerZones: readonly (readonly [brokerName: string, zone: string])[];
  /** byMachineRoom: the zones whose queues are consumed. Sorted. */
  readonly machineRooms: readonly string[];
}

/** Plan of a group before its first member, and of joins that specify no other. */
export const STICKY: AssignmentPlan = { strategy: 'sticky', brokerZones: [], machineRooms: [] };

/** Stands for a queue without a member. */
export const NOBODY = -1;

/**
 * Shares out the queues of one topic among the members for which a Strategy has made this function.
 * @param queues of all broker groups, sorted by brokerName and queueId
 * @returns for each queue the index of its member, or NOBODY
 */
export type ShareTopic = (topic: string, queues: readonly AssignableQueue[], budget: Budget) => Task<Int32Array>;

/** Asks for the owner of one queue after the other. */
export function* ownersOf(count: number, budget: Budget, ownerOf: (at: number) => number): Task<Int32Array> {
  const owners = new Int32Array(count);
  for (let at = 0; at < count; at++) {
    owners[at] = ownerOf(at);
    if (budget.shouldYield(1)) yield;
  }
  return owners;
}

/**
 * A strategy is a pure function of data that all broker groups have, and does not depend on earlier assignments. So the
 * leaders of several groups agree without asking each other, and each enforces its own part of the same assignment.
 *
 * It prepares what depends only on the members once, because a group may have 1,000 topics.
 * @param members sorted by name, at least one
 */
export type Strategy = (members: readonly AssignableMember[], plan: AssignmentPlan) => ShareTopic;
