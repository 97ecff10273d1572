/**
 * Invariant: after a trim, no queue begins with a message of a deleted segment. The checker keeps its own note for
 * every segment.
 */

import type { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import { Violation } from './violation.ts';

/** The trims of one broker group. */
export class TrimChecker {
  readonly #fail: (violation: Violation) => void;
  readonly #watched = new WeakSet<BrokerStateMachine>();
  /** By the base of a segment, then by topic id: the next offsets of its queues. */
  readonly #notes = new Map<number, ReadonlyMap<number, readonly number[]>>();

  constructor(fail: (violation: Violation) => void) {
    this.#fail = fail;
  }

  /** Safe to repeat. */
  watch(state: BrokerStateMachine): void {
    if (this.#watched.has(state)) return;
    this.#watched.add(state);
    const onSegmentStart = state.onSegmentStart.bind(state);
    state.onSegmentStart = (base) => {
      this.#notes.set(
        base,
        new Map(state.topics.all().map(({ id, queues }) => [id, queues.map(({ nextOffset }) => nextOffset)])),
      );
      onSegmentStart(base);
    };
    const apply = state.apply.bind(state);
    state.apply = (entry) => {
      const before = state.startPosition();
      apply(entry);
      if (state.startPosition() !== before) this.#check(state);
    };
  }

  #check(state: BrokerStateMachine): void {
    const noted = this.#notes.get(state.startPosition());
    for (const { id, name, queues } of state.topics.all()) {
      for (const { queueId, logMinOffset } of queues) {
        const first = noted?.get(id)?.[queueId] ?? 0;
        if (logMinOffset >= first) continue;
        const what = `after entry ${state.appliedIndex}, ${name}/${queueId} begins at ${logMinOffset}, but the log at ${first}`;
        this.#fail(new Violation('trimmed away', what));
      }
    }
  }
}
