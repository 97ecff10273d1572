import { PairMap } from './pair-map.ts';
import { type FinalLog, placeOf, type Seen, Violation } from './violation.ts';

/** Invariant: a message is stored once, however often it was sent again. */
export function checkDuplicated(log: FinalLog): void {
  // The id finds messages that were stored twice; the body also finds those that a client has resent under another id.
  const byId = new Map<string, Seen>();
  const byBody = new PairMap<number, number, Seen>();
  for (const queue of log.queues.values()) {
    for (const seen of queue.messages) {
      const { producer, n } = seen.body;
      const before = byId.get(seen.identity) ?? byBody.get(producer, n);
      if (before !== undefined) {
        const identity = before.identity === seen.identity ? seen.identity : `${producer}:${n}`;
        throw new Violation('duplicated', `${identity} is stored at ${placeOf(before)} and at ${placeOf(seen)}`);
      }
      byId.set(seen.identity, seen);
      byBody.set(producer, n, seen);
    }
  }
}
