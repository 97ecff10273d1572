import { alignUp } from '../../../../base/bytes.ts';
import { paddedBytes } from '../../../../log/group-codec.ts';
import { BLOCK_BYTES, ENTRY_HEADER_BYTES, GROUP_HEADER_BYTES } from '../../../../log/layout.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { StateTable } from '../../../state/state-table.ts';

/** The unused tail of a segment, which ends at the base of the next one. */
type Tail = readonly [end: number, sizeBytes: number];

/**
 * The state for ending segments early (`../segment-ending.ts`): the age of the open segment, and the unused tails of the
 * ended ones. A tail has positions but no data, so the length of the log must not count it.
 */
export class EarlyEnds implements StateTable {
  readonly name = 'earlyEnds';
  readonly level = LevelOf.earlyEnds;
  /** Ascending. A tail is removed when its segment is trimmed. */
  #tails: Tail[] = [];
  /** Position behind the last entry; 0 before the first one of this table's level. */
  #entryEnd = 0;
  /** Log time of the open segment's first entry that may hold users' data; null if it has none. */
  usedSinceMs: number | null = null;

  clear(): void {
    this.#tails = [];
    this.#entryEnd = 0;
    this.usedSinceMs = null;
  }

  pack(): unknown {
    return [this.#entryEnd, this.usedSinceMs, this.#tails];
  }

  unpack(packed: unknown): void {
    [this.#entryEnd, this.usedSinceMs, this.#tails] = packed as [number, number | null, Tail[]];
  }

  /** @param base of the entry's segment */
  applied({ position, body, logTimeMs }: AppliedEntry, base: number, mayHoldData: boolean): void {
    const entryBytes = ENTRY_HEADER_BYTES + body.length;
    // The first entry of a new segment. If it would have fitted into the previous one, that was ended early.
    if (this.#entryEnd > 0 && this.#entryEnd <= base) {
      const restBytes = base - alignUp(this.#entryEnd, BLOCK_BYTES);
      const wouldHaveFitted = paddedBytes(GROUP_HEADER_BYTES + entryBytes) <= restBytes;
      if (wouldHaveFitted) this.#tails.push([base, restBytes]);
      this.usedSinceMs = null;
    }

    this.#entryEnd = position + entryBytes;
    if (mayHoldData) this.usedSinceMs ??= logTimeMs;
  }

  /** The log begins at `position` from now on. */
  trim(position: number): void {
    this.#tails = this.#tails.filter(([end]) => end > position);
  }

  /** Length of the retained log between two positions, without unused tails. */
  bytesBetween(from: number, to: number): number {
    let bytes = to - from;
    for (const [end, sizeBytes] of this.#tails) {
      bytes -= Math.max(0, Math.min(to, end) - Math.max(from, end - sizeBytes));
    }
    return bytes;
  }
}
