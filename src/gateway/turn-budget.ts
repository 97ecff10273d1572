import type { Clock } from '../io/clock.ts';

/** A connection with more work than this lets the next one go first. */
const US_PER_VISIT = 1_000;
/** Time by the clock after which arrivals wait, and after which waiting work pauses, whatever the estimates say. */
const MAX_MS_AT_ONCE = 5;

/** The work of one connection that waits for a later turn. */
export interface WaitingWork {
  readonly isEmpty: boolean;
  /** Does the oldest work, and spends its cost. */
  step(): void;
}

/**
 * Limits the work for all clients in one turn of the event loop. Costs are estimates, as in Effort, so that a simulated run does not depend
 * on the machine. The clock, which stands still in a simulated turn, sets a second limit: at a new leader, the code is not yet optimised,
 * so the first requests of a thousand clients cost many times the estimate.
 *
 * Work is done when it arrives, while the budget lasts and no other work waits. Waiting work is done at the end of a turn, and the
 * connections take turns. It shares a budget with the arrivals before it, and also with those after it: a resumed socket delivers its
 * buffered frames before any timer runs.
 */
export class TurnBudget {
  readonly #clock: Pick<Clock, 'defer' | 'monotonicMs'>;
  readonly #budgetUs: number;
  readonly #waiting = new Set<WaitingWork>();
  #spentUs = 0;
  /** The part of #spentUs that waiting work took at the end of the last turn. */
  #carriedUs = 0;
  #isDeferred = false;
  /** While the end of the turn is deferred: when arrivals begin to wait; NaN until the first of them asks. */
  #closesAtMs = Number.NaN;

  constructor(clock: Pick<Clock, 'defer' | 'monotonicMs'>, budgetUs: number) {
    this.#clock = clock;
    this.#budgetUs = budgetUs;
  }

  /** Whether work that arrives may be done at once. */
  get isOpen(): boolean {
    if (this.#spentUs >= this.#budgetUs || this.#waiting.size > 0) return false;
    if (!this.#isDeferred) return true;
    const nowMs = this.#clock.monotonicMs();
    if (Number.isNaN(this.#closesAtMs)) this.#closesAtMs = nowMs + MAX_MS_AT_ONCE;
    return nowMs < this.#closesAtMs;
  }

  get leftUs(): number {
    return this.#budgetUs - this.#spentUs;
  }

  spend(us: number): void {
    this.#spentUs += us;
    // Small amounts add up over several turns. A deferred call in each turn would cost a single send more than it can save.
    if (this.#spentUs >= this.#budgetUs / 16) this.#deferEnd();
  }

  /** Does the work at the end of this turn or of later ones. */
  add(work: WaitingWork): void {
    this.#waiting.add(work);
    this.#deferEnd();
  }

  #deferEnd(): void {
    if (this.#isDeferred) return;
    this.#isDeferred = true;
    this.#clock.defer(this.#endTurn);
  }

  readonly #endTurn = (): void => {
    // Logins never wait, so arrivals can use up every turn. Waiting work always gets a visit.
    const arrivalsUs = Math.min(this.#spentUs - this.#carriedUs, Math.max(this.#budgetUs - US_PER_VISIT, 0));
    this.#spentUs = arrivalsUs;
    const endMs = this.#clock.monotonicMs() + MAX_MS_AT_ONCE;
    const hasTime = (): boolean => this.#clock.monotonicMs() < endMs;
    // The loop also visits work that it has put back.
    for (const work of this.#waiting) {
      if (this.leftUs <= 0) break;
      const untilUs = Math.min(this.#budgetUs, this.#spentUs + US_PER_VISIT);
      while (!work.isEmpty && this.#spentUs < untilUs) {
        work.step();
        if (!hasTime()) break;
      }
      this.#waiting.delete(work);
      if (!work.isEmpty) this.#waiting.add(work);
      if (!hasTime()) break;
    }
    this.#spentUs -= arrivalsUs;
    this.#carriedUs = this.#spentUs;
    this.#isDeferred = false;
    this.#closesAtMs = Number.NaN;
    if (this.#carriedUs > 0 || this.#waiting.size > 0) this.#deferEnd();
  };
}
