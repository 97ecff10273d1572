import type { BrokerContext } from '../../context.ts';
import type { Deadline } from '../../requests/deadlines.ts';

/** The highest rate of visits. However many values there are, rounds use only a few hundredths of a core. */
const STEP = { visits: 1_000, ms: 100 } as const;
/** Between two rounds, unless hasten() is called. */
const REST_MS = 500;
const MIN_PAUSE_MS = 5;

/**
 * Visits the values of a map again and again, at a bounded rate. One pass is a *round*. The watches of jobs and the
 * sleeping jobs use it to notice changes that nothing reports to them, such as a removal or a timeout. It has no timer
 * while the map is empty.
 */
export class Rounds<T> implements Deadline {
  dueMs = 0;
  slot = -1;
  readonly weight = 100;
  readonly #context: BrokerContext;
  readonly #values: ReadonlyMap<string, T>;
  readonly #visit: (value: T) => void;
  /** The running round; null between rounds. */
  #round: Iterator<T, undefined> | null = null;
  /** The visits left in this round. Values that are added meanwhile wait for the next, or it might never end. */
  #left = 0;
  #isHastened = false;
  /** Monotonic time before which the rate allows no step. */
  #earliestMs = 0;

  constructor(context: BrokerContext, values: ReadonlyMap<string, T>, visit: (value: T) => void) {
    this.#context = context;
    this.#values = values;
    this.#visit = visit;
  }

  /** Call it after adding a value. */
  start(): void {
    if (this.slot < 0) this.#schedule();
  }

  /** Begins the next round as soon as the rate allows. */
  hasten(): void {
    if (this.#isHastened || this.#values.size === 0) return;
    this.#isHastened = true;
    if (this.#round === null) this.#schedule();
  }

  due(): void {
    if (this.#round === null) {
      this.#round = this.#values.values();
      this.#left = this.#values.size;
      this.#isHastened = false;
    }

    const visits = Math.min(this.#left, STEP.visits);
    this.#left -= visits;
    for (let i = 0; i < visits; i++) {
      const { value } = this.#round.next();
      if (value === undefined) this.#left = 0;
      else this.#visit(value);
    }

    if (this.#left === 0) this.#round = null;
    this.#earliestMs = this.#context.clock.monotonicMs() + (visits * STEP.ms) / STEP.visits;
    if (this.#values.size > 0) this.#schedule();
  }

  #schedule(): void {
    const { clock, deadlines } = this.#context;
    const rests = this.#round === null && !this.#isHastened;
    deadlines.set(this, rests ? REST_MS : Math.max(MIN_PAUSE_MS, this.#earliestMs - clock.monotonicMs()));
  }
}
