import type { StateTable } from '../../../../state/state-table.ts';
import type { SegmentBases } from '../../state/segments.ts';

/**
 * Segments into which deliveries in later segments point. The retention of a message that was delivered by reference
 * counts from its delivery, so its bytes stay as long as the segment with the reference. For example, a message that is
 * stored on Monday and due on Friday pins Monday's segment until Friday's is trimmed, unless retention copies it.
 *
 * Each segment has one number: the newest segment that points into it. The row ends when that segment is trimmed.
 */
export class PinnedSegments implements StateTable {
  readonly name = 'heldSegments';
  readonly #segments: SegmentBases;
  /** Base of a segment → base of the newest segment with a reference into it. */
  readonly #newest = new Map<number, number>();

  constructor(segments: SegmentBases) {
    this.#segments = segments;
  }

  clear(): void {
    this.#newest.clear();
  }

  pack(): unknown {
    return [...this.#newest].sort(([a], [b]) => a - b).flat();
  }

  unpack(packed: unknown): void {
    const pairs = packed as number[];
    for (let i = 0; i < pairs.length; i += 2) this.#newest.set(pairs[i] as number, pairs[i + 1] as number);
  }

  /**
   * Records a reference.
   * @param referencePosition position of the reference that is being placed
   * @param position position that it refers to
   */
  pin(referencePosition: number, position: number): void {
    const from = this.#segments.baseOf(referencePosition);
    const to = this.#segments.baseOf(position);
    if (to < from) this.#newest.set(to, from);
  }

  /** Whether all retained references would still have the bytes that they refer to if the log began at `position`. */
  allows(position: number): boolean {
    for (const [base, newest] of this.#newest) if (base < position && newest >= position) return false;
    return true;
  }

  /** Base of the newest segment with a reference into the log before `position`; 0 if there is none. */
  newestReferring(position: number): number {
    let newest = 0;
    for (const [base, from] of this.#newest) if (base < position) newest = Math.max(newest, from);
    return newest;
  }

  trim(position: number): void {
    for (const [base, newest] of this.#newest) if (newest < position) this.#newest.delete(base);
  }
}
