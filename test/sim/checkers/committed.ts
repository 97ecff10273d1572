import { Violation } from './violation.ts';

/**
 * Invariant (state machine safety): the state digests of all replicas, in every life, are equal at equal indexes. The
 * digest covers the time and the result of every entry. The checker `not identical` compares the bytes of the entries.
 */
export class CommittedChecker {
  readonly #digests = new Map<number, number>();

  digest(replicaId: number, index: number, digest: number): void {
    const before = this.#digests.get(index);
    if (before === undefined) this.#digests.set(index, digest);
    else if (before !== digest)
      throw new Violation(
        'state differs',
        `replica ${replicaId} has digest ${digest} at index ${index}, another ${before}`,
      );
  }
}
