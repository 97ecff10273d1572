import { PairMap } from './pair-map.ts';
import { type FinalLog, placeOf, type QueueName, type Seen, Violation } from './violation.ts';

/** Invariant: every reader, of every replica, at every time sees the same message at an offset. */
export class ReadersChecker {
  readonly #seen = new PairMap<QueueName, number, Seen>();

  seen(seen: Seen): void {
    const before = this.#seen.get(seen.queue, seen.offset);
    if (before === undefined) this.#seen.set(seen.queue, seen.offset, seen);
    else if (before.fingerprint !== seen.fingerprint || before.identity !== seen.identity) {
      throw new Violation(
        'readers disagree',
        `${placeOf(seen)}: ${before.identity} for one, ${seen.identity} for another`,
      );
    }
  }

  /** Invariant: readers get only committed messages, so all of these are in the log at the end. */
  checkShown(log: FinalLog): void {
    for (const seen of this.#seen.values()) {
      const queue = log.queues.get(seen.queue);
      // Some topics of workloads are not read at the end. For them, only the agreement between readers is checked.
      if (queue === undefined || seen.offset < queue.minOffset) continue;
      const found = queue.messages[seen.offset - queue.minOffset];
      if (found?.fingerprint !== seen.fingerprint) {
        throw new Violation(
          'uncommitted shown',
          `${seen.identity} was shown at ${placeOf(seen)}; in the end ${found?.identity ?? 'nothing'} is there`,
        );
      }
    }
  }
}
