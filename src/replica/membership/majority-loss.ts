import type { ReplicaId } from '../../raft/types.ts';
import type { PeerIdentity } from './formation.ts';
import { type GroupMembership, memberOf } from './membership.ts';

/**
 * Feature level of an empty state. A replacement that joined while this replica was down has a higher one: membership
 * entries need it.
 */
const EMPTY_STATE_LEVEL = 1;

export interface MajorityLossPorts {
  readonly id: ReplicaId;
  /** How long the other voters must have answered under other incarnations. */
  readonly graceMs: number;
  /** Identity of the replica that answers under this id over both links; null: none. */
  identity(id: ReplicaId): PeerIdentity | null;
  /** Called once, when all other voters have lost their data: this replica should continue alone. */
  lost(reason: string): void;
}

/**
 * Implements the group's setting `onMajorityLoss=recover`. When every other voter answers under a new incarnation,
 * because its directory was emptied or quarantined, the entries that only they had are lost, and an operator could not
 * restore them either. A voter that does not answer is no evidence: it may be cut off from this replica and continue
 * with the majority. This replica also waits while another voter still has its directory, because each of the two may
 * have acknowledged entries that the other lacks.
 */
export class MajorityLoss {
  readonly #ports: MajorityLossPorts;
  #sinceMs: number | null = null;
  #notified = false;

  constructor(ports: MajorityLossPorts) {
    this.#ports = ports;
  }

  /** @param leader the leader as far as this replica knows; 0 = none */
  tick(now: GroupMembership, leader: ReplicaId, nowMs: number): void {
    if (this.#notified) return;

    const { graceMs, lost } = this.#ports;
    if (leader !== 0 || !this.#isLost(now)) {
      this.#sinceMs = null;
      return;
    }

    this.#sinceMs ??= nowMs;
    if (nowMs - this.#sinceMs < graceMs) return;

    this.#notified = true;
    lost(`onMajorityLoss=recover: all other voters answer with other directories for ${graceMs} ms`);
  }

  #isLost(now: GroupMembership): boolean {
    const { id, identity } = this.#ports;
    const voters = votersOf(now);
    if (!voters.has(id) || voters.size < 2) return false;

    return lostVoters(now, id, identity).length === voters.size - 1;
  }
}

const votersOf = (now: GroupMembership): Set<ReplicaId> => new Set([...now.voters, ...(now.outgoing ?? [])]);

/** Other voters under whose id a replica with an empty state answers: their directories were emptied or quarantined. */
export function lostVoters(now: GroupMembership, id: ReplicaId, identity: MajorityLossPorts['identity']): ReplicaId[] {
  return [...votersOf(now)].filter((voter) => {
    if (voter === id) return false;

    const answers = identity(voter);
    if (answers === null || answers.incarnation === memberOf(now, voter)?.incarnation) return false;

    return (answers.featureLevel ?? EMPTY_STATE_LEVEL) <= EMPTY_STATE_LEVEL;
  });
}
