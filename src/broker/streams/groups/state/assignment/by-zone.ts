import type { Task } from '../../../../../base/task.ts';
import { averagely } from './averagely.ts';
import { stickyAmong } from './sticky.ts';
import type { AssignableQueue, AssignmentPlan, ShareTopic, Strategy } from './types.ts';
import { NOBODY } from './types.ts';

/** Indexes in `queues`, by the zone of the queue's broker group. Zones are in the order of their first queue. */
function byZone(queues: readonly AssignableQueue[], { brokerZones }: AssignmentPlan): Map<string, number[]> {
  const zoneOf = new Map(brokerZones);
  const zones = new Map<string, number[]>();
  queues.forEach(({ brokerName }, at) => {
    const zone = zoneOf.get(brokerName) ?? '';
    zones.getOrInsert(zone, []).push(at);
  });
  return zones;
}

/**
 * RocketMQ's ByMachineRoom: assigns the queues of the named rooms to all members, as `averagely` does. Queues of other
 * rooms have no member.
 */
export const byMachineRoom: Strategy = (members, plan) =>
  function* (topic, queues, budget): Task<Int32Array> {
    const owners = new Int32Array(queues.length).fill(NOBODY);
    const zones = byZone(queues, plan);
    const places = plan.machineRooms.flatMap((room) => zones.get(room) ?? []).sort((a, b) => a - b);
    const within = yield* averagely(members, plan)(
      topic,
      places.map((at) => queues[at] as AssignableQueue),
      budget,
    );
    places.forEach((at, i) => {
      owners[at] = within[i] as number;
    });
    return owners;
  };

/**
 * RocketMQ's MachineRoomNearby: the queues of a zone go to the members of that zone, or to all members if it has none.
 * They are assigned by bounded rendezvous hashing (`sticky`): shares differ by one at most, and a member that joins or
 * leaves moves little more than its own queues.
 */
export const machineRoomNearby: Strategy = (members, plan) => {
  const known = new Map<string, { readonly takers: readonly number[]; readonly share: ShareTopic }>();
  const takersOf = (zone: string): { readonly takers: readonly number[]; readonly share: ShareTopic } => {
    const near = Array.from(members.keys()).filter((at) => members[at]?.zone === zone);
    const takers = near.length === 0 ? Array.from(members.keys()) : near;
    const found = { takers, share: stickyAmong(takers.map((at) => members[at]?.name as string)) };
    known.set(zone, found);
    return found;
  };
  return function* (topic, queues, budget): Task<Int32Array> {
    const owners = new Int32Array(queues.length).fill(NOBODY);
    for (const [zone, places] of byZone(queues, plan)) {
      const { takers, share } = known.get(zone) ?? takersOf(zone);
      // The zone is part of the hash. Otherwise the same members would get the larger share of every zone.
      const within = yield* share(
        `${topic}@${zone}`,
        places.map((at) => queues[at] as AssignableQueue),
        budget,
      );
      places.forEach((at, i) => {
        owners[at] = takers[within[i] as number] as number;
      });
    }
    return owners;
  };
};
