import { assert, assertU53 } from '../base/assert.ts';
import { FIRST_RING_SLOTS, widened } from '../base/ring.ts';
import { lastWhere } from '../base/sorted.ts';
import { TermRuns } from './term-runs.ts';
import type { GroupMeta } from './types.ts';

/** Number of newest groups that are known exactly: 13 s of log at 5,000 groups a second, in 1.3 MiB. */
export const EXACT_GROUPS = 65_536;
/** Number of newest groups that a lookup tries one by one. */
const RECENT_GROUPS = 16;
/** Approximate distance between two marks. A mark is a known group start in the older part of the log. */
const MARK_STRIDE_BYTES = 1024 * 1024;
/** Enough for 64 GiB of log at the first stride. At the limit every other mark is dropped and the stride doubles. */
const MAX_MARKS = 65_536;

export interface GroupIndexStart {
  /** Last index before the first retained entry; 0 for a fresh log. */
  readonly startIndex: number;
  /** Term of the entry at startIndex; 0 for a fresh log. */
  readonly startTerm: number;
  /** Position of the first retained group, or of the next one for an empty log. */
  readonly startPosition: number;
}

/** Sparse description of a range of whole groups: some of the group starts, and all terms. */
export interface GroupSummary {
  /** Ascending; the first is the range's first group. */
  readonly marks: readonly { readonly firstIndex: number; readonly position: number }[];
  /** Where each term begins; the first is that of the range's first entry. */
  readonly terms: readonly { readonly firstIndex: number; readonly term: number }[];
  readonly lastIndex: number;
}

/** Limits of the index. Tests use smaller ones. */
export interface GroupIndexLimits {
  /** A power of two. */
  readonly exactGroups?: number;
  readonly markStrideBytes?: number;
  /** At least 2. */
  readonly maxMarks?: number;
}

/**
 * Index of the write groups of one log, in bounded memory: group boundaries, their positions, and the term at every
 * index. The newest groups are known exactly. Of older groups only sparse marks are kept, each the first index of a
 * group.
 *
 * "Boundary" below means the first index of a group that is still known, or lastIndex + 1.
 */
export class GroupIndex {
  readonly #capacity: number;
  /** Current length of the ring − 1. The ring grows up to #capacity. */
  #mask: number;
  #ringFirst: Float64Array<ArrayBuffer>;
  #ringPosition: Float64Array<ArrayBuffer>;
  #ringSize: Uint32Array<ArrayBuffer>;
  /** Sequence number of the oldest group in the ring. Its slot is this number & #mask. */
  #ringHead = 0;
  #ringCount = 0;

  readonly #maxMarks: number;
  #markStrideBytes: number;
  /** Unless the ring reaches back to the start, marks[0] is the first retained group. */
  #markFirst: Float64Array<ArrayBuffer>;
  #markPosition: Float64Array<ArrayBuffer>;
  #markCount = 0;
  /**
   * First index → position of each group that does not begin where the previous one ended: the first group of each
   * segment. Marks rarely fall on these groups, but a segment's summary needs its first group, and without summaries
   * every start reads all group headers.
   */
  readonly #heads = new Map<number, number>();

  readonly #runs = new TermRuns();
  #startIndex: number;
  #startTerm: number;
  #startPosition: number;
  #lastIndex: number;
  #endPosition: number;

  constructor(start: GroupIndexStart, limits: GroupIndexLimits = {}) {
    this.#capacity = limits.exactGroups ?? EXACT_GROUPS;
    assert(this.#capacity > 0 && (this.#capacity & (this.#capacity - 1)) === 0, 'exactGroups is not a power of two');

    const slots = Math.min(FIRST_RING_SLOTS, this.#capacity);
    this.#mask = slots - 1;
    this.#ringFirst = new Float64Array(slots);
    this.#ringPosition = new Float64Array(slots);
    this.#ringSize = new Uint32Array(slots);

    this.#markStrideBytes = limits.markStrideBytes ?? MARK_STRIDE_BYTES;
    this.#maxMarks = limits.maxMarks ?? MAX_MARKS;
    assert(this.#maxMarks >= 2, 'maxMarks is below 2');
    const marks = Math.min(FIRST_RING_SLOTS, this.#maxMarks);
    this.#markFirst = new Float64Array(marks);
    this.#markPosition = new Float64Array(marks);

    this.#startIndex = start.startIndex;
    this.#startTerm = start.startTerm;
    this.#startPosition = start.startPosition;
    this.#lastIndex = start.startIndex;
    this.#endPosition = start.startPosition;
  }

  /** Last index before the first retained entry. */
  get startIndex(): number {
    return this.#startIndex;
  }
  get startTerm(): number {
    return this.#startTerm;
  }
  get startPosition(): number {
    return this.#startPosition;
  }
  /** First retained index; lastIndex + 1 when the log is empty. */
  get firstIndex(): number {
    return this.#startIndex + 1;
  }
  get lastIndex(): number {
    return this.#lastIndex;
  }
  /** Term of the last entry; startTerm when the log is empty. */
  get lastTerm(): number {
    return this.#runs.lastTerm(this.#startTerm);
  }
  /** End of the last group. The next group starts here or, in a new segment, at a higher position. */
  get endPosition(): number {
    return this.#endPosition;
  }
  /** Smallest first index of the exact window; lastIndex + 1 when it is empty. */
  get exactFirstIndex(): number {
    return this.#ringCount === 0 ? this.#lastIndex + 1 : this.#firstIndexOf(0);
  }
  /** Maximum number of groups that are known exactly. */
  get exactCapacity(): number {
    return this.#capacity;
  }

  append(group: GroupMeta): void {
    // The messages are built only on failure: they would cost more than the rest of this method.
    const { firstIndex, term, position, sizeBytes } = group;
    if (firstIndex !== this.#lastIndex + 1) assert(false, `group at ${firstIndex} does not follow ${this.#lastIndex}`);
    if (group.lastIndex < firstIndex) assert(false, `empty group at ${firstIndex}`);
    if (position < this.#endPosition) assert(false, `group at ${position} lies before the end ${this.#endPosition}`);
    if (!(sizeBytes > 0 && sizeBytes <= 0xffff_ffff)) assert(false, `group of ${sizeBytes} bytes`);
    if (!(term >= this.lastTerm)) assert(false, `term goes back from ${this.lastTerm} to ${term}`);
    assertU53(group.position + group.sizeBytes, 'endPosition');
    assertU53(group.lastIndex, 'lastIndex');

    if (this.#ringCount === this.#capacity) this.#evictOldest();
    else if (this.#ringCount > this.#mask) this.#widenRing();

    if (this.#lastIndex === this.#startIndex) this.#startPosition = group.position;
    if (group.position !== this.#endPosition) this.#heads.set(group.firstIndex, group.position);

    const slot = (this.#ringHead + this.#ringCount) & this.#mask;
    this.#ringFirst[slot] = group.firstIndex;
    this.#ringPosition[slot] = group.position;
    this.#ringSize[slot] = group.sizeBytes;
    this.#ringCount += 1;

    this.#runs.append(group.firstIndex, group.term);
    this.#lastIndex = group.lastIndex;
    this.#endPosition = group.position + group.sizeBytes;
  }

  /**
   * Appends a range of which only the summary is known and which ends before `endPosition`. Afterwards no group is
   * known exactly.
   */
  appendSummary({ marks, terms, lastIndex }: GroupSummary, endPosition: number): void {
    const [first] = marks;
    assert(
      first?.firstIndex === this.#lastIndex + 1,
      `summary from ${first?.firstIndex} does not follow ${this.#lastIndex}`,
    );
    assert(
      first.position >= this.#endPosition && lastIndex >= first.firstIndex,
      `summary of ${first.firstIndex} to ${lastIndex}`,
    );

    while (this.#ringCount > 0) this.#evictOldest();
    if (this.#lastIndex === this.#startIndex) this.#startPosition = first.position;
    if (first.position !== this.#endPosition) this.#heads.set(first.firstIndex, first.position);

    for (const { firstIndex, position } of marks) this.#mark(firstIndex, position);
    for (const { firstIndex, term } of terms) this.#runs.append(firstIndex, term);
    this.#lastIndex = lastIndex;
    this.#endPosition = endPosition;
  }

  /**
   * @param firstIndex an index in the log
   * @returns null when `firstIndex` is not a known group start
   */
  summary(firstIndex: number, lastIndex: number): GroupSummary | null {
    const head = this.#heads.get(firstIndex);
    if (head === undefined && this.boundaryAtOrBelow(firstIndex) !== firstIndex) return null;

    const marks = [{ firstIndex, position: head ?? this.positionAtOrBelow(firstIndex) }];
    const add = (first: number, position: number): void => {
      const lastPosition = marks.at(-1)?.position as number;
      const isInRange = first > firstIndex && first <= lastIndex;
      if (isInRange && position >= lastPosition + this.#markStrideBytes) marks.push({ firstIndex: first, position });
    };

    for (let at = 0; at < this.#markCount; at++) {
      add(this.#markFirst[at] as number, this.#markPosition[at] as number);
    }
    for (let at = 0; at < this.#ringCount; at++) {
      const slot = (this.#ringHead + at) & this.#mask;
      add(this.#ringFirst[slot] as number, this.#ringPosition[slot] as number);
    }

    return { marks, terms: this.#runs.within(firstIndex, lastIndex), lastIndex };
  }

  /** Drops the group that starts at `index` and all later ones. Does nothing for lastIndex + 1. */
  truncateFrom(index: number): void {
    if (index === this.#lastIndex + 1) return;
    assert(index > this.#startIndex && index <= this.#lastIndex, `truncation at ${index} is outside the log`);

    if (this.#ringCount > 0 && index >= this.exactFirstIndex) {
      const at = this.#ringAtOrBelow(index);
      assert(this.#firstIndexOf(at) === index, `truncation at ${index}, inside a group`);
      this.#endPosition = this.#endAfterTruncation(at);
      this.#ringCount = at;
    } else {
      // The truncated tail is longer than the exact window. The end of the group before it is unknown: the log ends
      // where the tail began.
      const mark = this.#markAtOrBelow(index);
      assert(this.#markFirst[mark] === index, `truncation at ${index}, which is no known group start`);
      this.#endPosition = this.#markPosition[mark] as number;
      this.#ringCount = 0;
      this.#markCount = mark;
    }

    for (const first of this.#heads.keys()) {
      if (first >= index) this.#heads.delete(first);
    }
    this.#runs.truncateFrom(index);
    this.#lastIndex = index - 1;
  }

  /** Drops the head of the log up to `startIndex`, which must be the last index of a group. */
  trimTo(startIndex: number, startTerm: number, startPosition: number): void {
    assert(startIndex >= this.#startIndex && startIndex <= this.#lastIndex, `trim at ${startIndex} is outside the log`);
    assert(this.termAt(startIndex) === startTerm, `trim at ${startIndex} with another term than the log's`);

    if (startIndex === this.#lastIndex) {
      this.reset(startIndex, startTerm, startPosition);
      return;
    }

    const first = startIndex + 1;
    if (first >= this.exactFirstIndex) {
      const at = this.#ringAtOrBelow(first);
      assert(this.#firstIndexOf(at) === first, `trim at ${startIndex}, inside a group`);
      this.#ringHead += at;
      this.#ringCount -= at;
      this.#markCount = 0;
    } else {
      // The mark at or below the new start is moved there.
      const mark = this.#markAtOrBelow(first);
      this.#markFirst.copyWithin(0, mark, this.#markCount);
      this.#markPosition.copyWithin(0, mark, this.#markCount);
      this.#markCount -= mark;
      this.#markFirst[0] = first;
      this.#markPosition[0] = startPosition;
    }

    for (const head of this.#heads.keys()) {
      if (head < first) this.#heads.delete(head);
    }
    this.#runs.trimBefore(first);
    this.#startIndex = startIndex;
    this.#startTerm = startTerm;
    this.#startPosition = startPosition;
  }

  /** Makes the log empty; it continues after `startIndex`. */
  reset(startIndex: number, startTerm: number, startPosition: number): void {
    this.#ringCount = 0;
    this.#markCount = 0;
    this.#heads.clear();
    this.#runs.clear();

    this.#startIndex = startIndex;
    this.#startTerm = startTerm;
    this.#startPosition = startPosition;
    this.#lastIndex = startIndex;
    this.#endPosition = startPosition;
  }

  /** Term of the entry at `index`; null before startIndex and after lastIndex. */
  termAt(index: number): number | null {
    if (index === this.#startIndex) return this.#startTerm;
    if (index < this.#startIndex || index > this.#lastIndex) return null;
    return this.#runs.termAt(index);
  }

  /** Largest index in startIndex…`index` whose term is at most `term`, or startIndex - 1 when there is none. */
  lastIndexWithTermAtMost(index: number, term: number): number {
    const from = Math.min(index, this.#lastIndex);
    const found = from <= this.#startIndex ? from : this.#runs.lastIndexWithTermAtMost(from, term);
    if (found > this.#startIndex) return found;

    const startQualifies = from >= this.#startIndex && this.#startTerm <= term;
    return startQualifies ? this.#startIndex : this.#startIndex - 1;
  }

  /** The group that holds `index`, or null when it is outside the log or no longer known exactly. */
  groupContaining(index: number): GroupMeta | null {
    if (index > this.#lastIndex || this.#ringCount === 0 || index < this.exactFirstIndex) return null;

    const at = this.#ringAtOrBelow(index);
    const slot = (this.#ringHead + at) & this.#mask;
    return {
      firstIndex: this.#ringFirst[slot] as number,
      lastIndex: this.#lastIndexOf(at),
      term: this.#runs.termAt(index),
      position: this.#ringPosition[slot] as number,
      sizeBytes: this.#ringSize[slot] as number,
    };
  }

  /** Largest boundary <= `index`, but at least firstIndex. */
  boundaryAtOrBelow(index: number): number {
    if (index > this.#lastIndex) return this.#lastIndex + 1;
    if (index <= this.#startIndex + 1) return this.#startIndex + 1;
    if (index >= this.exactFirstIndex) return this.#firstIndexOf(this.#ringAtOrBelow(index));
    return this.#markFirst[this.#markAtOrBelow(index)] as number;
  }

  /** Position of boundaryAtOrBelow(`index`). */
  positionAtOrBelow(index: number): number {
    if (index > this.#lastIndex) return this.#endPosition;
    if (index <= this.#startIndex + 1) return this.#startPosition;
    if (index >= this.exactFirstIndex) return this.#positionOf(this.#ringAtOrBelow(index));
    return this.#markPosition[this.#markAtOrBelow(index)] as number;
  }

  groupStartAtOrBelow(index: number): { readonly index: number; readonly position: number } {
    return { index: this.boundaryAtOrBelow(index), position: this.positionAtOrBelow(index) };
  }

  /**
   * Last index of a run of whole groups that starts at the boundary `fromIndex` and spans at most `maxBytes` of
   * positions. The run has at least one group or, where only marks are known, at least the groups up to the next mark.
   */
  rangeEnd(fromIndex: number, maxBytes: number): number {
    const isInLog = fromIndex > this.#startIndex && fromIndex <= this.#lastIndex;
    if (!isInLog) assert(false, `range from ${fromIndex} is outside the log`);

    const limit = this.positionAtOrBelow(fromIndex) + maxBytes;
    if (this.#endPosition <= limit) return this.#lastIndex;

    const exactFirst = this.exactFirstIndex;
    const exactPosition = this.#ringCount === 0 ? this.#endPosition : this.#positionOf(0);
    if (fromIndex < exactFirst && exactPosition > limit) {
      const from = this.#markAtOrBelow(fromIndex);
      assert(this.#markFirst[from] === fromIndex, `range from ${fromIndex}, which is no boundary`);

      // Finds the last mark within the limit. The range ends before a mark or before the ring's first group.
      const last = lastWhere(from, this.#markCount - 1, (mark) => (this.#markPosition[mark] as number) <= limit);
      const next = last > from ? last : from + 1;
      const nextFirstIndex = next < this.#markCount ? (this.#markFirst[next] as number) : exactFirst;
      return nextFirstIndex - 1;
    }

    const first = fromIndex < exactFirst ? -1 : this.#ringAtOrBelow(fromIndex);
    assert(first < 0 || this.#firstIndexOf(first) === fromIndex, `range from ${fromIndex}, inside a group`);

    const last = lastWhere(first, this.#ringCount - 1, (group) => this.#endOf(group) <= limit);
    return last < 0 ? exactFirst - 1 : this.#lastIndexOf(last);
  }

  /** Size in positions of a range from the boundary `fromIndex` to a `lastIndex` that rangeEnd() returned. */
  rangeBytes(fromIndex: number, lastIndex: number): number {
    return this.positionAtOrBelow(lastIndex + 1) - this.positionAtOrBelow(fromIndex);
  }

  /** Number of exactly known groups after the one that holds `index`. */
  exactGroupsAfter(index: number): number {
    if (index >= this.#lastIndex) return 0;
    if (index < this.exactFirstIndex) return this.#ringCount;
    return this.#ringCount - 1 - this.#ringAtOrBelow(index);
  }

  /** Where the log ends once the group at offset `at` of the ring and all later ones are dropped. */
  #endAfterTruncation(at: number): number {
    if (at > 0) return this.#endOf(at - 1);
    if (this.#markCount === 0) return this.#startPosition; // the whole log is truncated
    return this.#positionOf(at);
  }

  /** First index of the group at offset `at` of the ring. */
  #firstIndexOf(at: number): number {
    return this.#ringFirst[(this.#ringHead + at) & this.#mask] as number;
  }

  #positionOf(at: number): number {
    return this.#ringPosition[(this.#ringHead + at) & this.#mask] as number;
  }

  #endOf(at: number): number {
    const slot = (this.#ringHead + at) & this.#mask;
    return (this.#ringPosition[slot] as number) + (this.#ringSize[slot] as number);
  }

  #lastIndexOf(at: number): number {
    return at + 1 < this.#ringCount ? this.#firstIndexOf(at + 1) - 1 : this.#lastIndex;
  }

  /** Offset in the ring of the last group that starts at or below `index`. The caller makes sure that there is one. */
  #ringAtOrBelow(index: number): number {
    const last = this.#ringCount - 1;
    // Most lookups are for a group that is not applied yet. A binary search would touch memory all over the ring.
    for (let at = last; at >= Math.max(0, last - RECENT_GROUPS); at--) {
      if (this.#firstIndexOf(at) <= index) return at;
    }
    return lastWhere(0, last, (group) => this.#firstIndexOf(group) <= index);
  }

  #markAtOrBelow(index: number): number {
    assert(this.#markCount > 0 && (this.#markFirst[0] as number) <= index, `no mark at or below ${index}`);
    return lastWhere(0, this.#markCount - 1, (mark) => (this.#markFirst[mark] as number) <= index);
  }

  #widenRing(): void {
    this.#ringFirst = widened(this.#ringFirst, this.#ringHead, this.#ringCount);
    this.#ringPosition = widened(this.#ringPosition, this.#ringHead, this.#ringCount);
    this.#ringSize = widened(this.#ringSize, this.#ringHead, this.#ringCount);
    this.#mask = this.#ringFirst.length - 1;
  }

  #evictOldest(): void {
    const slot = this.#ringHead & this.#mask;
    this.#mark(this.#ringFirst[slot] as number, this.#ringPosition[slot] as number);
    this.#ringHead += 1;
    this.#ringCount -= 1;
  }

  /** Adds a mark for a group's start, unless the last mark is less than a stride before it. */
  #mark(firstIndex: number, position: number): void {
    const last = this.#markCount - 1;
    if (last >= 0 && position < (this.#markPosition[last] as number) + this.#markStrideBytes) return;

    if (this.#markCount === this.#maxMarks) this.#thinMarks();
    else if (this.#markCount === this.#markFirst.length) this.#widenMarks();

    this.#markFirst[this.#markCount] = firstIndex;
    this.#markPosition[this.#markCount] = position;
    this.#markCount += 1;
  }

  #widenMarks(): void {
    const first = this.#markFirst;
    const position = this.#markPosition;
    const length = Math.min(2 * first.length, this.#maxMarks);

    this.#markFirst = new Float64Array(length);
    this.#markPosition = new Float64Array(length);
    this.#markFirst.set(first);
    this.#markPosition.set(position);
  }

  #thinMarks(): void {
    const kept = (this.#markCount + 1) >> 1;
    for (let at = 1; at < kept; at += 1) {
      this.#markFirst[at] = this.#markFirst[at * 2] as number;
      this.#markPosition[at] = this.#markPosition[at * 2] as number;
    }

    this.#markCount = kept;
    this.#markStrideBytes *= 2;
  }
}
