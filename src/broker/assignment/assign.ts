import type { AllocateStrategy } from '../../protocol/allocate-strategies.ts';
import { averagely, averagelyByCircle } from './averagely.ts';
import { byConfig } from './by-config.ts';
import { byMachineRoom, machineRoomNearby } from './by-zone.ts';
import { consistentHash } from './consistent-hash.ts';
import { stickyAmong } from './sticky.ts';
import type { AssignableMember, AssignableQueue, AssignmentPlan, ShareTopic, Strategy } from './types.ts';
import { NOBODY } from './types.ts';

const toNobody: ShareTopic = (_topic, queues) => new Int32Array(queues.length).fill(NOBODY);

const STRATEGIES: { readonly [S in AllocateStrategy]: Strategy } = {
  sticky: (members) => stickyAmong(members.map(({ name }) => name)),
  averagely,
  averagelyByCircle,
  consistentHash,
  byConfig,
  byMachineRoom,
  machineRoomNearby,
  broadcasting: () => toNobody,
};

/** The queues that a topic has on one broker group. */
interface QueueCount {
  readonly brokerName: string;
  readonly queues: number;
}

/** A topic with its queues on all broker groups. */
export interface AssignableTopic {
  readonly name: string;
  /** Sorted by brokerName. The list is replaced when the topic changes, never modified. */
  readonly placement: readonly QueueCount[];
}

/** The result of assignTopics(), with the arguments that it depends on. */
export interface Assigned {
  readonly members: readonly AssignableMember[];
  readonly plan: AssignmentPlan;
  /** `owners` has, for each queue in the order of the placement, the index of its member or NOBODY. */
  readonly topics: ReadonlyMap<string, { readonly placement: readonly QueueCount[]; readonly owners: Int32Array }>;
}

/**
 * Assigns the queues of several topics to the members of a group.
 * @param members sorted by name
 * @param before an earlier result. It only saves time: topics are taken from it if all that they depend on is the same
 */
export function assignTopics(
  topics: readonly AssignableTopic[],
  members: readonly AssignableMember[],
  plan: AssignmentPlan,
  before?: Assigned,
): Assigned {
  const known = before !== undefined && samePlan(before.plan, plan) && sameMembers(before.members, members) ? before.topics : undefined;
  let share: ShareTopic | undefined;
  const assigned = topics.map(({ name, placement }) => {
    const old = known?.get(name);
    if (old?.placement === placement) return [name, old] as const;
    share ??= members.length === 0 ? toNobody : STRATEGIES[plan.strategy](members, plan);
    return [name, { placement, owners: share(name, queuesOf(placement)) }] as const;
  });
  return { members, plan, topics: new Map(assigned) };
}

function queuesOf(placement: readonly QueueCount[]): AssignableQueue[] {
  const all: AssignableQueue[] = [];
  for (const { brokerName, queues } of placement) for (let queueId = 0; queueId < queues; queueId++) all.push({ brokerName, queueId });
  return all;
}

function sameMembers(some: readonly AssignableMember[], others: readonly AssignableMember[]): boolean {
  return some.length === others.length && some.every((member, i) => sameMember(member, others[i] as AssignableMember));
}

function sameMember(a: AssignableMember, b: AssignableMember): boolean {
  if (a === b) return true;
  const sameQueues =
    a.queues.length === b.queues.length && a.queues.every((queue, i) => queue.every((part, j) => part === b.queues[i]?.[j]));
  return a.name === b.name && a.zone === b.zone && sameQueues;
}

/** Expects sorted lists: joinCommand() sorts them. */
export function samePlan(a: AssignmentPlan, b: AssignmentPlan): boolean {
  return (
    a.strategy === b.strategy &&
    a.brokerZones.length === b.brokerZones.length &&
    a.brokerZones.every(([brokerName, zone], i) => brokerName === b.brokerZones[i]?.[0] && zone === b.brokerZones[i]?.[1]) &&
    a.machineRooms.length === b.machineRooms.length &&
    a.machineRooms.every((room, i) => room === b.machineRooms[i])
  );
}
