import { Violation } from './violation.ts';

/** Status that a replica reports of itself. */
export interface ReplicaView {
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
}

/**
 * Invariant: a replica's term never goes back within one life, and after a crash it is at least the term on disk.
 * The commit index and the applied index never go back within one life, and only committed entries are applied.
 */
export class ProgressChecker {
  readonly #views = new Map<number, ReplicaView>();

  saw(replicaId: number, view: ReplicaView): void {
    const before = this.#views.get(replicaId);
    if (view.appliedIndex > view.commitIndex) {
      throw new Violation(
        'went back',
        `replica ${replicaId} applied ${view.appliedIndex}, committed is ${view.commitIndex}`,
      );
    }
    if (before !== undefined) {
      for (const what of ['term', 'commitIndex', 'appliedIndex'] as const) {
        if (view[what] < before[what])
          throw new Violation('went back', `replica ${replicaId}: ${what} from ${before[what]} to ${view[what]}`);
      }
    }
    this.#views.set(replicaId, view);
  }

  /**
   * The next life starts from the data on disk.
   * @param durableTerm term that was durable; the replica has sent no later one
   */
  restarted(replicaId: number, durableTerm: number): void {
    this.#views.set(replicaId, { term: durableTerm, commitIndex: 0, appliedIndex: 0 });
  }
}
