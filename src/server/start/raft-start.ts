import type { BrokerConfig } from '../../config.ts';
import type { Io } from '../../io/io.ts';
import { DEFAULT_HOT_TAIL } from '../../log/hot-tail.ts';
import type { HotTailOptions } from '../../log/types.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import { Raft } from '../../raft/raft.ts';
import { forcedMembership, type RecoverNote, readRecoverNote } from '../../replica/membership/forced-recovery.ts';
import {
  formedMembership,
  type GroupMembership,
  type Memberships,
  memberOf,
  membershipsOf,
} from '../../replica/membership/membership.ts';
import type { Recovered } from '../../replica/recovery/recover.ts';
import { MISSED_TERMS } from '../../routing/records.ts';

const MAX_APPEND_BYTES = 1024 * 1024;

export interface RaftStart {
  readonly config: BrokerConfig;
  readonly io: Pick<Io, 'disk' | 'random'>;
  readonly incarnation: string;
  /** Incarnations of the replicas that formed the group, by id. */
  readonly formedWith: Readonly<Record<string, string>>;
  readonly recovered: Recovered;
  readonly hotTail: HotTailOptions;
  readonly onEvent: ReportEvent;
}

export function hotTailOf({ hotTailBytes }: BrokerConfig): HotTailOptions {
  const { chunkBytes } = DEFAULT_HOT_TAIL;
  return { chunkBytes, maxChunks: Math.max(4, Math.floor(hotTailBytes / chunkBytes)) };
}

/**
 * Creates Raft from the recovered state. Rejects if the configuration names other replicas than those that formed the
 * group.
 * @returns `forced`: an operator decided the membership while this replica was down, and the log does not contain it
 * yet
 */
export async function startRaft(start: RaftStart): Promise<{ readonly raft: Raft; readonly forced?: RecoverNote }> {
  const { config, io, incarnation, recovered, onEvent } = start;
  const { dataDir, replicaId, advertisedHost: host, port } = config;
  const known = knownMemberships(start);
  const own = { replicaId, incarnation, host, port };
  const forced = await readRecoverNote(io.disk, dataDir);
  if (forced === null) return { raft: makeRaft(start, known, 0) };
  return {
    raft: makeRaft(start, forcedMembership(forced, own, recovered.log.lastIndex, known, onEvent), MISSED_TERMS),
    forced,
  };
}

function knownMemberships({ config, incarnation, formedWith, recovered }: RaftStart): Memberships {
  const formed = formedMembership(config, incarnation, formedWith);
  const memberships = membershipsOf(recovered, formed);
  // The log of a promoted standby has the addresses, in an entry that is not applied yet.
  const addresses = [formed, ...recovered.memberships.map(({ membership }) => membership)].flatMap(
    ({ members }) => members,
  );
  if (
    memberships.membershipIndex === 0 &&
    !formed.voters.every((id) => addresses.some(({ replicaId }) => replicaId === id))
  ) {
    throw new Error(
      `the broker group was formed by replicas ${formed.voters.join(', ')}, but the setting replicas has ${config.replicas.map(({ replicaId }) => replicaId).join(', ')}. To change the members of a group, use 'ledgermq raft add' and 'raft remove'.`,
    );
  }
  return memberships;
}

function makeRaft(
  { config, io, incarnation, recovered, hotTail }: RaftStart,
  memberships: Memberships,
  missedTerms: number,
): Raft {
  const stored = recovered.hardState.load();
  // Raft's window for one follower is limited to a part of the hot tail, so that a follower that keeps up is served
  // from memory.
  const windowBytes = Math.min(config.peerWindowBytes, (hotTail.chunkBytes * hotTail.maxChunks) / 4);
  return new Raft(
    {
      id: config.replicaId,
      ...memberships,
      isSelf: (membership) => memberOf(membership as GroupMembership, config.replicaId)?.incarnation === incarnation,
      electionTimeoutMs: config.electionTimeoutMs,
      heartbeatIntervalMs: config.heartbeatIntervalMs,
      maxInflightMessages: config.peerWindowGroups,
      maxInflightBytes: windowBytes,
      maxAppendBytes: MAX_APPEND_BYTES,
      maxUncommittedBytes: Math.min(config.maxUncommittedBytes, windowBytes * 2),
      random: () => io.random.unit(),
    },
    { term: (stored?.term ?? 0) + missedTerms, votedFor: stored?.votedFor ?? 0 },
    recovered.groupIndex,
    recovered.applied.index,
  );
}
