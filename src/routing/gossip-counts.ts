import type { Refusal } from './datagram.ts';

/** Counters of one broker's gossip, for its metrics. */
export interface GossipCounts {
  datagramsIn: number;
  datagramsOut: number;
  bytesIn: number;
  bytesOut: number;
  /** Rejected datagrams, by reason. */
  readonly refused: Record<Refusal, number>;
  recordsTaken: number;
  /** Records that were dropped because a table was full. */
  dropped: number;
  /** Conflicts: two processes under one name, or two different records with the same epoch. */
  conflicts: number;
  /** Members that this broker began to suspect, and those of them that turned out to be alive. */
  suspicions: number;
  suspicionsEnded: number;
  /** Suspicions about this broker that it refuted. */
  refutations: number;
  deaths: number;
  /** Anti-entropy exchanges that this broker started. */
  syncs: number;
  /** Current value: 1 if no seed answers, plus the replicas of the group that answer over TCP but not over UDP. */
  silent: number;
}

export function newCounts(): GossipCounts {
  return {
    datagramsIn: 0,
    datagramsOut: 0,
    bytesIn: 0,
    bytesOut: 0,
    refused: { foreign: 0, mac: 0, malformed: 0 },
    recordsTaken: 0,
    dropped: 0,
    conflicts: 0,
    suspicions: 0,
    suspicionsEnded: 0,
    refutations: 0,
    deaths: 0,
    syncs: 0,
    silent: 0,
  };
}
