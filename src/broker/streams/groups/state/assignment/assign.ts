import type { Budget, Task } from '../../../../../base/task.ts';
import type { GroupStrategy } from '../../../../../protocol/allocate-strategies.ts';
import { averagely, averagelyByCircle } from './averagely.ts';
import { byConfig } from './by-config.ts';
import { byMachineRoom, machineRoomNearby } from './by-zone.ts';
import { consistentHash } from './consistent-hash.ts';
import { stickyAmong } from './sticky.ts';
import type { AssignableMember, AssignableQueue, AssignmentPlan, ShareTopic, Strategy } from './types.ts';
import { NOBODY, ownersOf } from './types.ts';

const toNobody: ShareTopic = (_topic, queues, budget) => ownersOf(queues.length, budget, () => NOBODY);

/** `broadcasting` and `byClients` assign nothing: each member reads all queues, or the members choose their own. */
const STRATEGIES: { readonly [S in GroupStrategy]: Strategy } = {
  sticky: (members) => stickyAmong(members.map(({ name }) => name)),
  averagely,
  averagelyByCircle,
  consistentHash,
  byConfig,
  byMachineRoom,
  machineRoomNearby,
  broadcasting: () => toNobody,
  byClients: () => toNobody,
};

/** The queues that a topic has on one broker group. */
interface QueueCount {
  readonly brokerName: string;
  readonly queues: number;
}

/** A topic with its queues on all broker groups. */
export interface AssignableTopic {
  readonly name: string;
  /** The text that strategies hash; default: the name. */
  readonly seed?: string;
  /** Sorted by brokerName. Never modified. */
  readonly placement: readonly QueueCount[];
}

interface AssignedTopic {
  readonly placement: readonly QueueCount[];
  /** For each queue in the order of the placement, the index of its member or NOBODY. */
  readonly owners: Int32Array;
}

/** The result of assignInSteps(), with the arguments that it depends on. */
export interface Assigned {
  readonly members: readonly AssignableMember[];
  readonly plan: AssignmentPlan;
  readonly topics: ReadonlyMap<string, AssignedTopic>;
}

/**
 * Assigns the queues of several topics to the members of a group.
 * @param members sorted by name
 * @param before an earlier result. It only saves time: topics are taken from it if all that they depend on is the same
 */
export function* assignInSteps(
  budget: Budget,
  topics: readonly AssignableTopic[],
  members: readonly AssignableMember[],
  plan: AssignmentPlan,
  before?: Assigned,
): Task<Assigned> {
  const isReusable = before !== undefined && samePlan(before.plan, plan) && sameMembers(before.members, members);
  const known = isReusable ? before.topics : undefined;

  let share: ShareTopic | undefined;
  const assigned = new Map<string, AssignedTopic>();
  for (const { name, seed = name, placement } of topics) {
    const old = known?.get(name);
    if (old !== undefined && sameQueues(old.placement, placement)) {
      assigned.set(name, old);
      continue;
    }

    share ??= members.length === 0 ? toNobody : STRATEGIES[plan.strategy](members, plan);
    const queues = yield* queuesOf(placement, budget);
    const owners = yield* share(seed, queues, budget);
    assigned.set(name, { placement, owners });
  }

  return { members, plan, topics: assigned };
}

function* queuesOf(placement: readonly QueueCount[], budget: Budget): Task<AssignableQueue[]> {
  const all: AssignableQueue[] = [];
  for (const { brokerName, queues } of placement) {
    for (let queueId = 0; queueId < queues; queueId++) all.push({ brokerName, queueId });
    if (budget.shouldYield()) yield;
  }
  return all;
}

function sameQueues(a: readonly QueueCount[], b: readonly QueueCount[]): boolean {
  if (a === b) return true;
  if (a.length !== b.length) return false;
  return a.every(({ brokerName, queues }, i) => brokerName === b[i]?.brokerName && queues === b[i].queues);
}

function sameMembers(some: readonly AssignableMember[], others: readonly AssignableMember[]): boolean {
  return some.length === others.length && some.every((member, i) => sameMember(member, others[i] as AssignableMember));
}

export function sameMember(a: AssignableMember, b: AssignableMember): boolean {
  if (a === b) return true;

  const sameWishes =
    a.queues.length === b.queues.length &&
    a.queues.every((queue, i) => queue.every((part, j) => part === b.queues[i]?.[j]));
  return a.name === b.name && a.zone === b.zone && sameWishes;
}

/** Expects sorted lists: joinCommand() sorts them. */
export function samePlan(a: AssignmentPlan, b: AssignmentPlan): boolean {
  if (a.strategy !== b.strategy) return false;

  const sameZones =
    a.brokerZones.length === b.brokerZones.length &&
    a.brokerZones.every(([name, zone], i) => name === b.brokerZones[i]?.[0] && zone === b.brokerZones[i]?.[1]);
  if (!sameZones) return false;

  if (a.machineRooms.length !== b.machineRooms.length) return false;
  return a.machineRooms.every((room, i) => room === b.machineRooms[i]);
}
