import { placeIn } from '../../../../../base/sorted.ts';
import { hashOf, queueHashesOf } from './hash.ts';
import { type AssignableMember, ownersOf, type Strategy } from './types.ts';

/** Number of points that a member has on the ring, as in RocketMQ. */
const VIRTUAL_NODES = 10;

/** A point on the ring is one number: its hash times this, plus the index of its member. */
const MEMBERS = 2 ** 20;

/** If hashes are equal, the member that is first by name comes first, whichever other members there are. */
function ringOf(members: readonly AssignableMember[]): Float64Array {
  const ring = new Float64Array(members.length * VIRTUAL_NODES);
  members.forEach(({ name }, member) => {
    for (let node = 0; node < VIRTUAL_NODES; node++)
      ring[member * VIRTUAL_NODES + node] = hashOf(`${name}-${node}`) * MEMBERS + member;
  });
  return ring.sort();
}

/**
 * Each queue goes to the next point clockwise on a ring on which every member has ten points. A member that joins takes
 * queues, but moves none between others; one that leaves gives away only its own. Shares are uneven: with few members,
 * some have twice the mean.
 */
export const consistentHash: Strategy = (members) => {
  const ring = ringOf(members);
  const owners = new Int32Array(ring.map((place) => place % MEMBERS));
  const ownerOf = (hash: number): number => owners[placeIn(ring, hash * MEMBERS - 1) % ring.length] as number;
  return (topic, queues, budget) => {
    const hashes = queueHashesOf(hashOf(topic), queues);
    return ownersOf(queues.length, budget, (at) => ownerOf(hashes[at] as number));
  };
};
