import type { Timers } from './timers.ts';

/**
 * Delay until the next exchange after one that brought new records. The delay is short, because more records may be
 * missing and datagrams may have been lost.
 */
const INTERVAL_MS = 250;
/**
 * Limit for quick exchanges in a row that bring no new record. Some differences persist, such as a dead member that
 * only one side remembers.
 */
const MAX_IN_A_ROW = 6;

/** Repeats the exchange of anti-entropy at short intervals while this broker seems to lack records. */
export class QuickSyncs {
  readonly #timers: Timers;
  readonly #sync: () => void;
  #left = 0;
  #isScheduled = false;

  constructor(timers: Timers, sync: () => void) {
    this.#timers = timers;
    this.#sync = sync;
  }

  begin(): void {
    this.#left = MAX_IN_A_ROW;
    this.#schedule();
  }

  /** An exchange has found no difference. */
  end(): void {
    this.#left = 0;
  }

  #schedule(): void {
    if (this.#isScheduled) return;

    this.#isScheduled = true;
    this.#timers.after(INTERVAL_MS, () => {
      this.#isScheduled = false;
      if (this.#left === 0) return;

      this.#left--;
      this.#sync();
      this.#schedule();
    });
  }
}
