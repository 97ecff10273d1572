import { readU32, writeU32 } from '../../base/bytes.ts';
import { crc32 } from '../../base/crc.ts';
import { ofOtherRelease } from '../../log/errors.ts';
import { pack, unpack } from '../../protocol/msgpack.ts';
import { int, list, map, nullable, type Schema, textUpTo, u16 } from '../../protocol/schema.ts';
import { MAX_REPLICAS } from '../../raft/quorum.ts';
import type { Membership, RaftConfig, ReplicaId } from '../../raft/types.ts';

const MEMBERSHIP_VERSION = 1;

/** Identity and address of a replica. */
export interface Member {
  readonly replicaId: ReplicaId;
  /** Incarnation of its data directory: another directory under the same id is another replica. */
  readonly incarnation: string;
  readonly host: string;
  /** Its client port; the peer port is one above. */
  readonly port: number;
}

/**
 * A membership as its log entry stores it: the voters and learners that Raft counts, and their identities. The Raft
 * core returns the same object that it was given.
 */
export interface GroupMembership extends Membership {
  /** All replicas named in voters, learners, outgoing and replacing, by id. */
  readonly members: readonly Member[];
  /**
   * Ids that were removed because their directory was lost. They are added again automatically, with the new directory.
   */
  readonly replacing: readonly ReplicaId[];
  /** Raised only by `raft recover`: a replica with a lower epoch was left behind and must not vote any more. */
  readonly epoch: number;
}

const replicaId = int(1, MAX_REPLICAS);
const ids: Schema<readonly number[]> = list(replicaId, MAX_REPLICAS);
const wire = map({
  version: u16,
  voters: ids,
  learners: ids,
  outgoing: nullable(ids),
  members: list(
    map({ replicaId, incarnation: textUpTo(256), host: textUpTo(256), port: int(1, 0xffff) }),
    MAX_REPLICAS,
  ),
  replacing: ids,
  epoch: int(0, Number.MAX_SAFE_INTEGER),
});

const versionAlone = map({ version: u16 });

/** Body of a membership entry: [CRC-32 u32][msgpack map]. */
export function encodeMembership(membership: GroupMembership): Uint8Array {
  const { voters, learners, outgoing, members, replacing, epoch } = membership;
  const packed = pack({ version: MEMBERSHIP_VERSION, voters, learners, outgoing, members, replacing, epoch });

  const body = new Uint8Array(4 + packed.length);
  body.set(packed, 4);
  writeU32(body, 0, crc32(body.subarray(4)));
  return body;
}

/** @throws LogForeign when this release cannot read all of it: a part of a membership would form another quorum */
export function decodeMembership(body: Uint8Array): GroupMembership {
  const fields = unpack(body.subarray(4));

  // Checked first: the other fields may have another form in another version.
  const { version } = versionAlone(fields, 'membership');
  if (version !== MEMBERSHIP_VERSION) {
    throw ofOtherRelease(`format ${version} of a membership in the log of the broker group`);
  }

  const { version: _, ...membership } = wire(fields, 'membership');
  return membership;
}

export const membershipChecksum = (body: Uint8Array): number => readU32(body, 0);

export function memberOf({ members }: GroupMembership, id: ReplicaId): Member | undefined {
  return members.find((member) => member.replicaId === id);
}

/** The membership of a replica that has not been added to a group yet. */
export const NOBODY: GroupMembership = {
  voters: [],
  learners: [],
  outgoing: null,
  members: [],
  replacing: [],
  epoch: 0,
};

function sorted(replicas: Iterable<ReplicaId>): ReplicaId[] {
  return [...replicas].sort((a, b) => a - b);
}

function without(replicas: readonly ReplicaId[], id: ReplicaId): ReplicaId[] {
  return replicas.filter((one) => one !== id);
}

/** Keeps only the members that the membership names, sorted by id. Replicas in `replacing` keep their address. */
function named(membership: GroupMembership, members: readonly Member[]): GroupMembership {
  const { voters, learners, outgoing, replacing } = membership;
  const all = new Set([...voters, ...learners, ...(outgoing ?? []), ...replacing]);
  const kept = members.filter((member) => all.has(member.replicaId));
  return { ...membership, members: kept.sort((a, b) => a.replicaId - b.replicaId) };
}

export function withLearner(now: GroupMembership, member: Member): GroupMembership {
  const { replicaId: id } = member;
  const learners = sorted([...without(now.learners, id), id]);
  const members = [...now.members.filter((one) => one.replicaId !== id), member];
  return named({ ...now, learners, replacing: without(now.replacing, id) }, members);
}

/** Makes a learner vote, in a joint membership: both majorities must agree until leaving() follows. */
export function promoting(now: GroupMembership, id: ReplicaId): GroupMembership {
  const voters = sorted([...now.voters, id]);
  const learners = without(now.learners, id);
  return named({ ...now, voters, learners, outgoing: now.voters }, now.members);
}

/** @param replaced its directory was lost: it will be added again under the same id, as another replica */
export function removing(now: GroupMembership, id: ReplicaId, replaced: boolean): GroupMembership {
  const replacing = replaced ? sorted(new Set([...now.replacing, id])) : without(now.replacing, id);
  if (!now.voters.includes(id)) {
    return named({ ...now, learners: without(now.learners, id), replacing }, now.members);
  }

  const voters = without(now.voters, id);
  return named({ ...now, voters, outgoing: now.voters, replacing }, now.members);
}

/** Ends a joint membership. */
export function leaving(now: GroupMembership): GroupMembership {
  return named({ ...now, outgoing: null }, now.members);
}

/**
 * The membership before the first membership entry: all replicas that formed the group. It is empty for a replica that
 * took no part in the formation, which must not vote before the log names it.
 */
export function formedMembership(
  own: { readonly replicaId: ReplicaId; readonly replicas: readonly Omit<Member, 'incarnation'>[] },
  incarnation: string,
  formedWith: Readonly<Record<string, string>>,
): GroupMembership {
  if (formedWith[own.replicaId] !== incarnation) return NOBODY;

  const voters = sorted(Object.keys(formedWith).map(Number));
  const members = own.replicas.flatMap(({ replicaId, host, port }) => {
    const known = formedWith[replicaId];
    return known === undefined ? [] : [{ replicaId, incarnation: known, host, port }];
  });
  return { ...NOBODY, voters, members };
}

export type Memberships = Pick<RaftConfig, 'membership' | 'membershipIndex' | 'laterMemberships'>;

/** The memberships that the Raft core starts with. @param formed used when there is no membership entry */
export function membershipsOf(
  recovered: {
    readonly applied: { readonly index: number };
    readonly memberships: readonly { readonly index: number; readonly membership: GroupMembership }[];
  },
  formed: GroupMembership,
): Memberships {
  const applied = recovered.memberships.filter(({ index }) => index <= recovered.applied.index);
  const base = applied.at(-1) ?? { index: 0, membership: formed };
  const later = recovered.memberships.filter(({ index }) => index > base.index);
  return { membership: base.membership, membershipIndex: base.index, laterMemberships: later };
}
