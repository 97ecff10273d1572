import { Violation } from './violation.ts';

/** Durable images of all machines, as the probe reads them. */
export interface DurableView {
  /** The sets of voters that may have committed this batch: those in force when it was appended, and all later ones. */
  deciders(bodyChecksum: number): readonly (readonly (readonly number[])[])[];
  /** Last index that is durable in its log or covered by a snapshot. @param atLeast a higher result is not needed */
  durableIndex(replicaId: number, atLeast: number): number;
  durableTerm(replicaId: number): { readonly term: number; readonly votedFor: number };
  /** Whether the replica's stable storage has the batch with this checksum. */
  holdsBatch(replicaId: number, bodyChecksum: number): boolean;
  /** Checksums of stored batches that contain the messages of this one, which may be only a part of a stored batch. */
  batchesWith(batch: Uint8Array): readonly number[];
}

/**
 * Invariant: acknowledgements, votes and append responses are sent only after the data they refer to is on stable
 * storage.
 */
export class SyncedChecker {
  readonly #view: DurableView;

  constructor(view: DurableView) {
    this.#view = view;
  }

  appendResponse(replicaId: number, term: number, lastIndex: number): void {
    const durable = this.#view.durableIndex(replicaId, lastIndex);
    if (durable < lastIndex) {
      throw new Violation(
        'not synced',
        `replica ${replicaId} acknowledges up to index ${lastIndex}, its disk holds up to ${durable}`,
      );
    }
    this.#term(replicaId, term, 'an append response');
  }

  vote(replicaId: number, term: number, candidate: number): void {
    const durable = this.#view.durableTerm(replicaId);
    // The replica can't vote again in a term older than the durable one.
    if (durable.term > term || (durable.term === term && durable.votedFor === candidate)) return;
    throw new Violation(
      'not synced',
      `replica ${replicaId} votes for ${candidate} in term ${term}, its disk says ${durable.votedFor} in ${durable.term}`,
    );
  }

  /** Checks an acknowledgement of this batch to a client. */
  clientAck(replicaId: number, bodyChecksum: number): void {
    const holders = this.#holders(bodyChecksum);
    if (holders === null) return;
    throw new Violation(
      'not synced',
      `replica ${replicaId} acknowledges a batch that is on the disks of ${holders.join(', ') || 'nobody'} only`,
    );
  }

  /** @returns null if majorities that can commit the batch have it on disk; otherwise the replicas that have it */
  #holders(bodyChecksum: number): readonly number[] | null {
    const memberships = this.#view.deciders(bodyChecksum);
    const holds = (id: number): boolean => this.#view.holdsBatch(id, bodyChecksum);
    const decided = memberships.some((sets) => sets.every((set) => set.filter(holds).length * 2 > set.length));
    return decided ? null : [...new Set(memberships.flat(2))].filter(holds);
  }

  /** Checks a batch that was returned to a reader: it must be committed, so a majority of the disks must have it. */
  shown(queue: string, baseOffset: number, batch: Uint8Array): void {
    const all = this.#view.batchesWith(batch).map((checksum) => this.#holders(checksum));
    if (all.includes(null)) return;
    const holders = all.flatMap((each) => each ?? []);
    throw new Violation(
      'uncommitted shown',
      `${queue}@${baseOffset} is shown while it is on the disks of ${holders.join(', ') || 'nobody'} only`,
    );
  }

  /** Checks any message except pre-votes: its term must be on stable storage. */
  spoke(replicaId: number, term: number, what: string): void {
    this.#term(replicaId, term, what);
  }

  #term(replicaId: number, term: number, what: string): void {
    const durable = this.#view.durableTerm(replicaId);
    if (durable.term < term)
      throw new Violation(
        'not synced',
        `replica ${replicaId} speaks ${what} in term ${term}, its disk says ${durable.term}`,
      );
  }
}
