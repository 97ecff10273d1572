import { DEFAULT_SEGMENT_BYTES } from '../../log/segments/segment.ts';
import type { PeerHello } from '../../protocol/peer-frame-handshake.ts';
import type { ReplicaId } from '../../raft/types.ts';

/** What a replica says about itself when a link opens, before any Raft message. */
export type PeerIdentity = Omit<PeerHello, 'clusterId' | 'brokerName'>;
export type AnnouncedSize = Pick<PeerHello, 'segmentBytes' | 'proposedSegmentBytes'>;

export type FormationVerdict =
  /** The group is formed, and this peer knows it too. */
  | 'formed'
  /** This replica or that peer does not know yet that the group is formed: keep the link, but send no Raft messages. */
  | 'waiting'
  /**
   * The group was formed without this replica, which is new or lost its directory. It takes part after the leader has
   * added it.
   */
  | 'joining';

/**
 * A group is formed once: when every configured replica has been heard from and all are empty.
 *
 * Each replica records the incarnations of all replicas, until the log names the members. A replica whose directory was
 * emptied returns with a new incarnation. It is no longer the voter of that id, because it may have lost entries that
 * it acknowledged. It learns that the group is formed, and waits to be added. Two emptied replicas out of three can
 * never form a second group: formation needs every configured replica, and the third one is already formed.
 *
 * The formation also decides the size of the segments. Each replica computes it from the same hellos, or learns it from
 * a peer that is already formed.
 */
export class Formation {
  readonly #own: PeerIdentity;
  readonly #configured: readonly ReplicaId[];
  readonly #heard = new Map<ReplicaId, PeerIdentity>();
  #segmentBytes = DEFAULT_SEGMENT_BYTES;
  #formedWith: Readonly<Record<string, string>> | null;

  constructor(own: PeerIdentity, configured: readonly ReplicaId[]) {
    this.#own = own;
    this.#configured = configured;
    this.#formedWith = own.formedWith;

    this.#heard.set(own.replicaId, own);
    this.#formWhenComplete();
  }

  /** null until formed. The owner writes it to meta.json before it notifies any peer. */
  get formedWith(): Readonly<Record<string, string>> | null {
    return this.#formedWith;
  }

  /** The size that this replica's segments must have, once `formedWith` is known. */
  get segmentBytes(): number {
    return this.#own.segmentBytes ?? this.#segmentBytes;
  }

  hear(peer: PeerIdentity): FormationVerdict {
    if (this.#formedWith !== null) return peer.formedWith === null ? 'waiting' : 'formed';

    if (peer.formedWith !== null) {
      const isFounder = peer.formedWith[this.#own.replicaId] === this.#own.incarnation;
      // The group includes this replica, but is not the one configured here: a peer was configured with only a part of
      // the group, and met this replica while it was empty. Joining it would create a second group with the same name.
      if (isFounder && !this.#isConfigured(peer.formedWith)) return 'waiting';

      this.#formedWith = peer.formedWith;
      this.#segmentBytes = agreedSegmentBytes([peer]);
      return isFounder ? 'formed' : 'joining';
    }

    this.#heard.set(peer.replicaId, peer);
    this.#formWhenComplete();
    return this.#formedWith === null ? 'waiting' : 'formed';
  }

  /**
   * The link to a peer closed before the group was formed. The peer may return emptied, so it must be heard from again.
   */
  lost(peer: ReplicaId): void {
    if (this.#formedWith === null) this.#heard.delete(peer);
  }

  /** Configured replicas that have not been heard from yet. /startupz shows them while the group waits. */
  missing(): ReplicaId[] {
    return this.#formedWith !== null ? [] : this.#configured.filter((id) => !this.#heard.has(id));
  }

  #isConfigured(formedWith: Readonly<Record<string, string>>): boolean {
    const ids = Object.keys(formedWith).map(Number);
    return ids.length === this.#configured.length && ids.every((id) => this.#configured.includes(id));
  }

  #formWhenComplete(): void {
    if (this.#formedWith !== null || !this.#configured.every((id) => this.#heard.has(id))) return;

    const founders = this.#configured.map((id) => this.#heard.get(id) as PeerIdentity);
    const incarnations = founders.map(({ replicaId, incarnation }) => [String(replicaId), incarnation]);
    this.#formedWith = Object.fromEntries(incarnations);
    this.#segmentBytes = agreedSegmentBytes(founders);
  }
}

/** A replica that cannot change its size decides. Otherwise the smallest volume does, because it fills first. */
function agreedSegmentBytes(replicas: readonly AnnouncedSize[]): number {
  const decided = replicas.flatMap(({ segmentBytes }) => segmentBytes ?? []);
  if (decided.length > 0) return Math.min(...decided);

  const proposed = replicas.flatMap(({ proposedSegmentBytes }) => proposedSegmentBytes ?? []);
  return proposed.length === replicas.length ? Math.min(...proposed) : DEFAULT_SEGMENT_BYTES;
}
