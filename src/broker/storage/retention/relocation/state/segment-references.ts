import type { SegmentBases } from '../../state/segments.ts';

/** In place of the base of a lost batch. References to those are not counted. */
export const NO_SEGMENT = -1;

/**
 * Counts by segment the waiting timers and the batches that they refer to, so that no trim removes bytes that a delayed
 * message or a retry still needs. The table of timers owns it, and releases the counts of timers that no longer wait.
 */
export class SegmentReferences {
  readonly #segments: SegmentBases;
  /** Base of a segment → number of references into it. */
  readonly #counts = new Map<number, number>();

  constructor(segments: SegmentBases) {
    this.#segments = segments;
  }

  clear(): void {
    this.#counts.clear();
  }

  /** Pairs [base, count], ascending. */
  pack(): number[] {
    return [...this.#counts].sort(([a], [b]) => a - b).flat();
  }

  unpack(packed: readonly number[]): void {
    for (let i = 0; i < packed.length; i += 2) this.#counts.set(packed[i] as number, packed[i + 1] as number);
  }

  add(position: number): void {
    const base = this.#segments.baseOf(position);
    if (base !== NO_SEGMENT) this.#counts.set(base, (this.#counts.get(base) ?? 0) + 1);
  }

  /** Removes the counts of segments that are gone. */
  forget(isGone: (base: number) => boolean): void {
    for (const base of [...this.#counts.keys()]) if (isGone(base)) this.#counts.delete(base);
  }

  /** Whether any reference points into the log before `position`, the base of a segment. */
  referBefore(position: number): boolean {
    for (const base of this.#counts.keys()) if (base < position) return true;
    return false;
  }

  /**
   * @param released pairs [base, count]
   * @returns whether each segment has at least that many references
   */
  canRelease(released: readonly number[]): boolean {
    for (let i = 0; i < released.length; i += 2) {
      if (
        released[i] !== NO_SEGMENT &&
        !((released[i + 1] as number) <= (this.#counts.get(released[i] as number) ?? 0))
      )
        return false;
    }
    return true;
  }

  release(released: readonly number[]): void {
    for (let i = 0; i < released.length; i += 2) {
      const base = released[i] as number;
      const left = (this.#counts.get(base) ?? 0) - (released[i + 1] as number);
      if (left > 0) this.#counts.set(base, left);
      else this.#counts.delete(base);
    }
  }
}
