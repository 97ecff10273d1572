/** The figures of the alert LedgerMQFsyncSlow: one write in a hundred is slow, within five minutes, for ten minutes. */
const SLOW_MS = 100;
const ONE_IN = 100;
const WINDOW_MS = 300_000;
const LASTING_MS = 600_000;
/** If all writes are slow, that is reported sooner: after this many, and this time. */
const RUN_WRITES = 3;
const RUN_MS = 10_000;
/** This many quick writes in a row end any episode. */
const MAX_OWED = 5 * ONE_IN;

/** Notices a disk that stays slow. Times are monotonic. */
export class SlowWrites {
  /** Quick writes that must follow before the episode ends. */
  #owed = 0;
  #sinceMs = 0;
  #lastEndMs = 0;
  #lastWriteMs = 0;
  /** The slow writes since the last quick one. */
  #run = 0;
  #runSinceMs = 0;

  note(writeMs: number, nowMs: number): void {
    if (writeMs <= SLOW_MS) {
      this.#owed = Math.max(0, this.#owed - 1);
      this.#run = 0;
      return;
    }

    if (this.#hasEnded(nowMs)) {
      this.#sinceMs = nowMs - writeMs;
      this.#owed = 0;
      this.#run = 0;
    }

    if (this.#run === 0) this.#runSinceMs = nowMs - writeMs;
    this.#run++;
    this.#owed = Math.min(this.#owed + ONE_IN, MAX_OWED);
    this.#lastEndMs = nowMs;
    this.#lastWriteMs = writeMs;
  }

  /** @returns the time of the last slow write, and for how long the disk has been slow; null if it is not */
  report(nowMs: number): { readonly writeMs: number; readonly forMs: number } | null {
    if (this.#hasEnded(nowMs)) return null;

    const areAllSlow = this.#run >= RUN_WRITES && this.#lastEndMs - this.#runSinceMs >= RUN_MS;
    const isLasting = this.#lastEndMs - this.#sinceMs >= LASTING_MS;
    if (!areAllSlow && !isLasting) return null;

    return { writeMs: Math.round(this.#lastWriteMs), forMs: Math.round(nowMs - this.#sinceMs) };
  }

  #hasEnded(nowMs: number): boolean {
    return this.#owed === 0 || nowMs - this.#lastEndMs > WINDOW_MS;
  }
}
