/**
 * Work that can pause at each yield, so that the event loop gets a turn. The work between two yields is a step. A task
 * never yields in order to wait for something: while there is budget, it is resumed at once.
 */
export type Task<T = void> = Generator<void, T, void>;

/** The time that long work has in this turn of the event loop. Results must not depend on where a task pauses. */
export interface Budget {
  /**
   * Whether the budget is used up. Ask after doing some work, so that every step makes progress.
   * @param rows for loops of cheap work: the rows handled since the last call. The clock is then read only once in 64
   * rows
   */
  shouldYield(rows?: number): boolean;
}

/** For tasks that run with atOnce(). */
export const NO_LIMIT: Budget = { shouldYield: () => false };

/** Like Array.from(items, make), where each item is a row. */
export function* mapInSteps<T, R>(budget: Budget, items: Iterable<T>, make: (item: T) => R): Task<R[]> {
  const made: R[] = [];
  for (const item of items) {
    made.push(make(item));
    if (budget.shouldYield(1)) yield;
  }
  return made;
}

/** A task that only waits for budget, and then does not pause. */
// biome-ignore lint/correctness/useYield: a task of one step has no pause
export function* oneStep(work: () => void): Task {
  work();
}

/** Runs all steps of a task now. */
export function atOnce<T>(work: Task<T>): T {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}
