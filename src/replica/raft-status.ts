import type { Log } from '../log/types.ts';
import type { RaftStatus } from '../protocol/operations/replicas.ts';
import type { RaftCore } from '../raft/types.ts';

/**
 * The part of a replica's status that comes from its log and Raft. The caller adds the replica's identity and its
 * applied state.
 */
export function raftStatusOf(
  raft: RaftCore,
  log: Log,
  nowMs: number,
  voteFloor: number,
): Omit<RaftStatus, 'brokerName' | 'replicaId' | 'appliedIndex' | 'stateDigest'> {
  const slowDisk = log.counts.slowWrites.report(nowMs);
  return {
    role: raft.role,
    term: raft.term,
    leader: raft.leader,
    firstIndex: log.firstIndex,
    lastIndex: log.lastIndex,
    durableIndex: log.durableIndex,
    commitIndex: raft.commitIndex,
    startPosition: log.start.position,
    endPosition: log.endPosition,
    logDiskBytes: log.diskBytes(),
    ...(slowDisk !== null && { slowDisk }),
    peers: raft.progress().map((peer) => ({
      replicaId: peer.id,
      matchIndex: peer.matchIndex,
      silentMs: Math.max(0, Math.round(nowMs - peer.lastContactMs)),
    })),
    voters: raft.membership.voters,
    learners: raft.membership.learners,
    outgoing: raft.membership.outgoing ?? [],
    ...(voteFloor === 0 ? {} : { voteFloor }),
  };
}
