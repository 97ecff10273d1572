/**
 * Commits that follow each other within this time form a streak. It must be several times their mean gap, because
 * requests arrive at random: at 200 a second, every seventh gap is longer than 10 ms.
 */
const STREAK_GAP_MS = 50;
/** An operator's change takes fewer commits than this. */
const SHORT_STREAK = 20;

/**
 * Distinguishes a steady stream of commits from a few single ones. In a stream, work that no client waits for can be
 * left to the next commit.
 */
export class CommitStreak {
  #lastMs = Number.NEGATIVE_INFINITY;
  #length = 0;

  /** Counts a commit. @returns whether another one is likely to follow soon */
  extend(nowMs: number): boolean {
    this.#length = nowMs - this.#lastMs < STREAK_GAP_MS ? this.#length + 1 : 1;
    this.#lastMs = nowMs;
    return this.#length > SHORT_STREAK;
  }
}
