import { PairMap } from './pair-map.ts';
import { type QueueName, Violation } from './violation.ts';

interface Owners {
  readonly byEpoch: Map<number, string>;
  newestEpoch: number;
}

/**
 * Invariant: a queue never has two valid owners. Within a group, each epoch of a queue belongs to one member. After the
 * broker has accepted a request with a higher epoch, it rejects requests that begin later with a lower one.
 */
export class OwnersChecker {
  readonly #owners = new PairMap<string, QueueName, Owners>();

  /** The newest epoch accepted so far. Called when a member's request begins. */
  newest(group: string, queue: QueueName): number {
    return this.#owners.get(group, queue)?.newestEpoch ?? -1;
  }

  /** A member's request for a queue was accepted. @param newestAtStart result of newest() when the request began */
  accepted(group: string, queue: QueueName, member: string, epoch: number, newestAtStart: number): void {
    const owners = this.#owners.get(group, queue) ?? { byEpoch: new Map<number, string>(), newestEpoch: -1 };
    this.#owners.set(group, queue, owners);
    const holder = owners.byEpoch.get(epoch);
    if (holder !== undefined && holder !== member)
      throw new Violation('two owners', `${group} ${queue}: ${holder} and ${member} both own it in epoch ${epoch}`);
    owners.byEpoch.set(epoch, member);
    if (epoch < newestAtStart) {
      throw new Violation(
        'two owners',
        `${group} ${queue}: ${member} was served in epoch ${epoch} after ${newestAtStart} had been in force`,
      );
    }
    owners.newestEpoch = Math.max(owners.newestEpoch, epoch);
  }
}
