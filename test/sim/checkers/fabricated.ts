import { PairMap } from './pair-map.ts';
import { type Seen, Violation } from './violation.ts';

/** Invariant: every message that a reader sees was sent by a producer with exactly this body. */
export class FabricatedChecker {
  readonly #sent = new PairMap<number, number, true>();

  sent(producer: number, n: number): void {
    this.#sent.set(producer, n, true);
  }

  seen(seen: Seen): void {
    const { producer, n, whole } = seen.body;
    if (!whole)
      throw new Violation('fabricated', `the body at ${seen.queue}@${seen.offset} does not match its own checksum`);
    if (this.#sent.get(producer, n) === undefined) {
      throw new Violation(
        'fabricated',
        `${seen.queue}@${seen.offset} holds message ${n} of producer ${producer}, never sent`,
      );
    }
  }
}
