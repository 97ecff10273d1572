import { hostPort } from '../../base/host-port.ts';
import type { Clock } from '../../io/clock.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { RaftCore, ReplicaId } from '../../raft/types.ts';
import type { PeerLinks } from '../peers/peer-links.ts';
import type { PeerIdentity } from './formation.ts';
import {
  type GroupMembership,
  leaving,
  type Member,
  memberOf,
  promoting,
  removing,
  withLearner,
} from './membership.ts';

/**
 * A voter is removed after another data directory has answered under its id for this long: the original may be about to
 * come back.
 */
const REPLACE_AFTER_MS = 3_000;
/** Operators' changes that may wait at the same time; further ones are rejected with TOO_MANY. */
const MAX_WAITING = 16;

export interface MembershipChangesPorts {
  readonly id: ReplicaId;
  readonly clock: Clock;
  readonly raft: RaftCore;
  /** Whether membership entries may be proposed: every replica of the group can read them. */
  mayChange(): boolean;
  /** Appends the entry. @returns false when that is not possible at the moment */
  propose(membership: GroupMembership): boolean;
  /** An operator's request has begun to wait for a tick. */
  wished?(): void;
  /** The current membership is an operator's decision (`raft recover`) that is not in the log yet. */
  readonly forced: boolean;
  /** The forced membership is committed in the log. */
  forcedIsKept(): void;
  readonly electionTimeoutMs: number;
  /** Identity of the replica that answers under this id over both links; null: none. */
  identity(id: ReplicaId): PeerIdentity | null;
  /** Dials exactly this address. @returns the identity of the replica that answers there; null: none so far */
  reach(member: MemberAddress): PeerIdentity | null;
  /** Address at which the replica with this id was last reached; null: never. */
  reachedAt(id: ReplicaId): MemberAddress | null;
  readonly onEvent: ReportEvent;
}

type MemberAddress = Pick<Member, 'replicaId' | 'host' | 'port'>;

/** The ports that the links provide. A member's address has the client port; a link uses the peer port, one above. */
export function memberPortsOf(links: PeerLinks): Pick<MembershipChangesPorts, 'identity' | 'reach' | 'reachedAt'> {
  return {
    identity: (id) => links.identityOf(id),
    reach: ({ replicaId, host, port }) => links.reach({ replicaId, host, port: port + 1 }),
    reachedAt: (id) => {
      const address = links.reachedAt(id);
      return address === null ? null : { ...address, port: address.port - 1 };
    },
  };
}

interface Wish {
  readonly replicaId: ReplicaId;
  /** Address of the replica to add; null: remove it. */
  readonly added: MemberAddress | null;
  readonly outcome: PromiseWithResolvers<void>;
}

/**
 * Changes the group's membership on the leader, one step at a time. Each step starts from the membership in the log, so
 * that another leader can continue where this one stopped. The steps are: leave a joint membership; carry out
 * operators' requests; promote a learner that has caught up; remove a voter whose data directory was lost, and add its
 * successor.
 */
export class MembershipChanges {
  readonly #ports: MembershipChangesPorts;
  #wishes: Wish[] = [];
  /** Commit index at the last tick. A learner that has stored it has caught up. */
  #committedBefore = Number.POSITIVE_INFINITY;
  /** When another data directory first answered under an id, monotonic ms. */
  readonly #strangeSince = new Map<ReplicaId, number>();

  /**
   * true: the forced membership must be appended; a number: the index of its entry, until that is committed; null:
   * nothing to do.
   */
  #forced: true | number | null;

  constructor(ports: MembershipChangesPorts) {
    this.#ports = ports;
    this.#forced = ports.forced ? true : null;
  }

  /** Resolves when the replica votes. Rejects with NOT_LEADER, NOT_READY, BAD_REQUEST, TOO_MANY. */
  add({ replicaId, host, port }: MemberAddress): Promise<void> {
    return this.#wish(replicaId, { replicaId, host, port });
  }

  /** Resolves when the replica is no member, also if it never was one. Rejects like add(). */
  remove(replicaId: ReplicaId): Promise<void> {
    return this.#wish(replicaId, null);
  }

  /** A change is requested or under way, and its next step needs a tick. */
  get isBusy(): boolean {
    const { raft } = this.#ports;
    if (this.#wishes.length > 0) return true;
    if (raft.role !== 'leader') return false;

    const { outgoing, learners, replacing } = raft.membership as GroupMembership;
    const awaitedReplicas = learners.length + replacing.length + this.#strangeSince.size;
    return this.#forced !== null || outgoing !== null || awaitedReplicas > 0;
  }

  /** Call it on every tick, in any role. */
  tick(nowMs: number): void {
    this.#settle();

    const { raft } = this.#ports;
    if (raft.role !== 'leader') {
      this.#strangeSince.clear();
      this.#committedBefore = Number.POSITIVE_INFINITY;
      for (const wish of this.#wishes.splice(0)) {
        wish.outcome.reject(new LedgerError('NOT_LEADER', 'another replica has become the leader'));
      }
      return;
    }

    if (this.#forced !== null) {
      this.#keepForced();
    } else if (raft.mayChangeMembership && this.#ports.mayChange()) {
      const next = this.#next(raft.membership as GroupMembership, nowMs);
      if (next !== null) {
        const isProposed = this.#ports.propose(next);
        if (isProposed) this.#notify(next);
      }
    }

    this.#committedBefore = raft.commitIndex;
  }

  /**
   * Appends the forced membership before any other change: until it is in the log, a restart would find the former
   * membership there.
   */
  #keepForced(): void {
    const { raft, mayChange, propose, forcedIsKept } = this.#ports;
    if (this.#forced === true) {
      if (!raft.mayChangeMembership || !mayChange()) return;

      const isProposed = propose(raft.membership as GroupMembership);
      if (isProposed) this.#forced = raft.membershipIndex;
    } else if (this.#forced !== null && raft.commitIndex >= this.#forced) {
      this.#forced = null;
      forcedIsKept();
    }
  }

  #wish(replicaId: ReplicaId, added: Wish['added']): Promise<void> {
    const { raft, mayChange } = this.#ports;
    if (raft.role !== 'leader') {
      const message = 'this replica is not the leader; `ledgermq raft status` shows which one is';
      return Promise.reject(new LedgerError('NOT_LEADER', message));
    }
    if (!mayChange())
      return Promise.reject(new LedgerError('NOT_READY', 'the leader has just been elected; try again'));

    const refusal = this.#refusal(replicaId, added);
    if (refusal !== null) return Promise.reject(new LedgerError('BAD_REQUEST', refusal));

    const before = this.#wishes.find((wish) => wish.replicaId === replicaId);
    if (before !== undefined && isSameAddress(before.added, added)) return before.outcome.promise;
    // If the earlier request kept waiting, it would undo the later one as soon as that is done.
    if (before !== undefined) this.#refuse(before, `a later request for replica ${replicaId} has replaced this one`);

    if (this.#wishes.length >= MAX_WAITING) {
      const message = `${MAX_WAITING} membership changes are waiting, the maximum; try again`;
      return Promise.reject(new LedgerError('TOO_MANY', message));
    }

    const outcome = Promise.withResolvers<void>();
    this.#wishes.push({ replicaId, added, outcome });
    this.#settle();
    this.#ports.wished?.();
    return outcome.promise;
  }

  #refuse(wish: Wish, reason: string): void {
    this.#wishes.splice(this.#wishes.indexOf(wish), 1);
    wish.outcome.reject(new LedgerError('BAD_REQUEST', reason));
  }

  #refusal(replicaId: ReplicaId, added: Wish['added']): string | null {
    const now = this.#ports.raft.membership as GroupMembership;
    if (added === null) return now.voters.includes(replicaId) ? this.#neededVoter(now, replicaId) : null;

    const known = memberOf(now, replicaId);
    const taken = known !== undefined && !now.replacing.includes(replicaId) && !isSameAddress(known, added);
    return taken ? `replica ${replicaId} is already a member, at ${hostPort(known.host, known.port)}` : null;
  }

  /**
   * Why this voter cannot be removed; null: it can. A majority of the remaining voters must commit the removal, which
   * cannot be undone.
   */
  #neededVoter(now: GroupMembership, id: ReplicaId): string | null {
    const { raft, clock, electionTimeoutMs } = this.#ports;
    const staying = now.voters.filter((voter) => voter !== id);
    if (staying.length === 0) return 'the last voter cannot be removed';

    const heardSinceMs = clock.monotonicMs() - electionTimeoutMs;
    const silent = raft.progress().filter((peer) => staying.includes(peer.id) && peer.lastContactMs < heardSinceMs);
    const hasMajority = 2 * (staying.length - silent.length) > staying.length;
    if (hasMajority) return null;

    const silentIds = silent.map((peer) => peer.id).join(' and ');
    return `without replica ${id} the group would have no majority: replica ${silentIds} does not answer`;
  }

  #settle(): void {
    const { raft } = this.#ports;
    const now = raft.membership as GroupMembership;
    const isChanging = now.outgoing !== null || raft.membershipIndex > raft.commitIndex;
    if (isChanging) return;

    const isFulfilled = ({ replicaId, added }: Wish): boolean => {
      if (added !== null) return now.voters.includes(replicaId);
      return ![now.voters, now.learners, now.replacing].some((ids) => ids.includes(replicaId));
    };

    const fulfilled = this.#wishes.filter(isFulfilled);
    this.#wishes = this.#wishes.filter((wish) => !isFulfilled(wish));
    for (const wish of fulfilled) wish.outcome.resolve();
  }

  /** The next membership to propose; null: no change is needed. */
  #next(now: GroupMembership, nowMs: number): GroupMembership | null {
    if (now.outgoing !== null) return leaving(now);
    return this.#wished(now) ?? this.#promoted(now) ?? this.#replaced(now, nowMs) ?? this.#returned(now);
  }

  #wished(now: GroupMembership): GroupMembership | null {
    for (const wish of [...this.#wishes]) {
      const { replicaId, added } = wish;
      // Check again: a request that was allowed when it was made may by now leave the group without a majority.
      const refusal = this.#refusal(replicaId, added);
      if (refusal !== null) {
        this.#refuse(wish, refusal);
        continue;
      }

      if (added === null) return removing(now, replicaId, false);
      if (now.voters.includes(replicaId) || now.learners.includes(replicaId)) continue;

      const identity = this.#ports.reach(added);
      if (identity !== null) return withLearner(now, { ...added, incarnation: identity.incarnation });
    }
    return null;
  }

  /**
   * Promotes a learner that has stored everything committed at the last tick, so that the group need not wait for it
   * once it votes.
   */
  #promoted(now: GroupMembership): GroupMembership | null {
    const ready = this.#ports.raft.progress().find(({ id, learner, state, matchIndex }) => {
      const hasCaughtUp = state === 'replicate' && matchIndex >= this.#committedBefore;
      return learner && hasCaughtUp && this.#answersItself(now, id);
    });
    return ready === undefined ? null : promoting(now, ready.id);
  }

  /** Whether the member itself answers under its id, not a replica with another data directory. */
  #answersItself(now: GroupMembership, id: ReplicaId): boolean {
    return this.#ports.identity(id)?.incarnation === memberOf(now, id)?.incarnation;
  }

  /**
   * Removes a member when another data directory answers under its id: the original was emptied or shortened, and may
   * lack acknowledged entries.
   */
  #replaced(now: GroupMembership, nowMs: number): GroupMembership | null {
    const ids = [...now.voters, ...now.learners];
    for (const id of this.#strangeSince.keys()) {
      if (!ids.includes(id)) this.#strangeSince.delete(id);
    }

    for (const id of ids) {
      const peerAnswers = id !== this.#ports.id && this.#ports.identity(id) !== null;
      if (!peerAnswers || this.#answersItself(now, id)) {
        this.#strangeSince.delete(id);
        continue;
      }

      const since = this.#strangeSince.getOrInsert(id, nowMs);
      if (nowMs - since >= REPLACE_AFTER_MS) return removing(now, id, true);
    }
    return null;
  }

  #returned(now: GroupMembership): GroupMembership | null {
    for (const id of now.replacing) {
      const identity = this.#ports.identity(id);
      // The address in the log is not used: after `raft recover` on a copy, it is that of the original group's replica.
      const address = this.#ports.reachedAt(id);
      if (identity === null || address === null) continue;
      if (now.voters.includes(id) || now.learners.includes(id)) continue;

      return withLearner(now, { ...address, incarnation: identity.incarnation });
    }
    return null;
  }

  #notify({ voters, learners, outgoing }: GroupMembership): void {
    const list = (ids: readonly number[]): string => ids.join(',');
    this.#ports.onEvent('membership', {
      voters: list(voters),
      learners: list(learners),
      outgoing: list(outgoing ?? []),
    });
  }
}

function isSameAddress(one: MemberAddress | null, other: MemberAddress | null): boolean {
  return one?.host === other?.host && one?.port === other?.port;
}
