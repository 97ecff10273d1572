import type { ReplicaApi } from '../../../replica/types.ts';

type Progress = Pick<ReplicaApi, 'confirmedIndex' | 'appliedIndex'>;

/**
 * Reports whether this broker has applied everything that was confirmed before it started. Until then it may lack the
 * newest users, so that a failed login does not prove that the password is wrong.
 */
export class FirstCatchUp {
  readonly #replica: Progress;
  /** Index to apply; null while it is unknown. */
  #target: number | null = null;
  #isDone = false;

  constructor(replica: Progress) {
    this.#replica = replica;
  }

  get isDone(): boolean {
    if (this.#isDone) return true;
    this.#target ??= this.#replica.confirmedIndex();
    this.#isDone = this.#target !== null && this.#replica.appliedIndex() >= this.#target;
    return this.#isDone;
  }
}
