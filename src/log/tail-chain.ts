import { assert } from '../base/assert.ts';
import { FIRST_RING_SLOTS, widened } from '../base/ring.ts';
import { EXACT_GROUPS } from '../raft/group-index.ts';

/**
 * Checksum and log time of the log before each of its newest groups, which a truncation restores. The newest groups are
 * enough: only uncommitted groups are truncated, and their number is bounded well below EXACT_GROUPS. The values are in
 * memory because new appends follow a truncation at once.
 */
export class TailChain {
  /** Rings that grow up to EXACT_GROUPS slots. A group's slot is its sequence number & (length − 1). */
  #first = new Float64Array(FIRST_RING_SLOTS);
  #checksum = new Uint32Array(FIRST_RING_SLOTS);
  #logTimeMs = new Float64Array(FIRST_RING_SLOTS);
  /** Sequence number of the oldest group. */
  #head = 0;
  #count = 0;

  /** Adds a group with the checksum and log time of the log before it. */
  push(firstIndex: number, previousChecksum: number, previousLogTimeMs: number): void {
    if (this.#count === this.#first.length) this.#ensureCapacity();

    const at = (this.#head + this.#count) & (this.#first.length - 1);
    this.#first[at] = firstIndex;
    this.#checksum[at] = previousChecksum;
    this.#logTimeMs[at] = previousLogTimeMs;
    this.#count++;
  }

  /** Drops the group that starts at `index` and all later ones. @returns the values of the log before it */
  truncateFrom(index: number): { checksum: number; logTimeMs: number } {
    while (this.#count > 0) {
      this.#count--;
      const at = (this.#head + this.#count) & (this.#first.length - 1);
      if (this.#first[at] === index) {
        return { checksum: this.#checksum[at] as number, logTimeMs: this.#logTimeMs[at] as number };
      }
    }

    assert(false, `truncation at ${index} goes back more than ${EXACT_GROUPS} groups`);
  }

  clear(): void {
    this.#count = 0;
  }

  #ensureCapacity(): void {
    if (this.#count === EXACT_GROUPS) {
      this.#head++;
      this.#count--;
      return;
    }

    this.#first = widened(this.#first, this.#head, this.#count);
    this.#checksum = widened(this.#checksum, this.#head, this.#count);
    this.#logTimeMs = widened(this.#logTimeMs, this.#head, this.#count);
  }
}
