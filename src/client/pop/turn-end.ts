import type { Clock } from '../../io/clock.ts';

/**
 * Runs all tasks of one turn of the event loop in one callback. A connection writes the requests of a callback
 * together, so a worker's pops and acknowledgements cost it one write, and the leader one read.
 */
export class TurnEnd implements Pick<Clock, 'defer'> {
  readonly #clock: Clock;
  #tasks: (() => void)[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** As Clock.defer(). @param task must not throw */
  defer(task: () => void): void {
    if (this.#tasks.push(task) === 1) this.#clock.defer(this.#run);
  }

  readonly #run = (): void => {
    const tasks = this.#tasks;
    this.#tasks = [];
    for (const task of tasks) task();
  };
}
