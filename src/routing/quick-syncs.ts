import type { Timers } from './timers.ts';

/**
 * Delay until the next exchange after one that brought new records: there may be more, and datagrams may have been
 * lost.
 */
const INTERVAL_MS = 250;
/**
 * Quick exchanges in a row that may bring no new record. Some differences persist: only one side remembers a dead
 * member.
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
