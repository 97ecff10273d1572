import { alignUp, isZero } from '../../base/bytes.ts';
import { isUnreadable } from '../../io/disk.ts';
import type { GroupMeta } from '../../raft/types.ts';
import { LogCorrupt, LogShortened, ofOtherRelease } from '../errors.ts';
import {
  type GroupHeader,
  LARGEST_GROUP_BYTES,
  readGroupHeader,
  type VerifiedGroup,
  verifyGroup,
} from '../group-codec.ts';
import { LAST_WRITE_BYTES } from '../group-commit.ts';
import { BLOCK_BYTES, GROUP_HEADER_BYTES } from '../layout.ts';
import type { SegmentStore } from '../segments/segment-store.ts';
import type { LogBoundary, LogCursor } from '../types.ts';
import type { SegmentSummaries, SegmentSummary } from './segment-summaries.ts';
import type { Copy, Recorded, RecordedEnd } from './write-record.ts';

const SECTOR_BYTES = 512;
const SCAN_BYTES = 2 * LARGEST_GROUP_BYTES;
/** Read-ahead where only group headers are needed and groups are large, so that their bodies are skipped. */
const HEADER_SCAN_BYTES = 64 * 1024;
/** After a group up to this size, headers are read in large blocks: the bodies cost less than many small reads. */
const SMALL_GROUP_BYTES = 32 * 1024;

export interface RecoveryInput {
  readonly store: SegmentStore;
  readonly segmentBytes: number;
  readonly start: LogBoundary;
  readonly verifyFrom: LogBoundary;
  readonly durableEndPosition: number;
  readonly recorded: Recorded;
  /** Writes lost bytes again, durably. */
  rewrite(bytes: Uint8Array, position: number): Promise<void>;
  readonly unsyncedTailLost: boolean;
  /** An operator accepted the end of the log as it is, so a log that ends before its checkpoint is not damaged. */
  readonly endAccepted: boolean;
  /** Summaries of closed segments from an earlier run; null: none. */
  readonly summaries: SegmentSummaries | null;
  /** Repairs the log after `from` with data from peers, or rejects. Without it damage is refused. */
  repair?(from: LogCursor, damage: LogCorrupt): Promise<void>;
  /** See CommitLogOptions.bridge. @returns whether the log after `from` is repaired */
  bridge?(from: LogCursor, damage: LogCorrupt, laterIndex: number): Promise<boolean>;
  /**
   * Called for each group. The checksum and log time are those of the log before the group.
   * @param lone header and body of the entry, if the group is after the checkpoint and has only one; valid during the
   * call
   */
  onGroup(group: GroupMeta, previousChecksum: number, previousLogTimeMs: number, lone: Uint8Array | null): void;
  /** Called instead of onGroup() for a segment whose headers need not be read. */
  onSummary(summary: SegmentSummary, endPosition: number): void;
}

export interface RecoveredEnd {
  readonly index: number;
  readonly term: number;
  readonly endPosition: number;
  readonly lastChecksum: number;
  readonly lastLogTimeMs: number;
  readonly verifiedBytes: number;
  /** Position of the first group that may belong to the last write. Bytes from here on must be written again. */
  readonly unprovenPosition: number;
  /** End of a bad last write; endPosition when there is none. */
  readonly dirtyEnd: number;
  /** The log ends before its recorded end. */
  readonly isShortened: boolean;
  readonly voteFloor: number;
  /** Term of the entry at voteFloor; 0 = its header cannot be read. */
  readonly voteFloorTerm: number;
  /** See RecoveryReport. */
  readonly laterIndex: number;
}

/** Reads the log by position, with read-ahead in one buffer. Bytes after the zeroed part of a file read as zeros. */
class Window {
  readonly #store: SegmentStore;
  readonly #segmentBytes: number;
  readonly #buffer: Uint8Array;
  #position = 0;
  #size = 0;

  constructor(store: SegmentStore, segmentBytes: number) {
    this.#store = store;
    this.#segmentBytes = segmentBytes;
    // Not zeroed: only bytes that #fill() has set are used.
    this.#buffer = new Uint8Array(Buffer.allocUnsafeSlow(Math.min(SCAN_BYTES, segmentBytes)).buffer);
  }

  /** Returns a view of at least `sizeBytes` (fewer at the segment's end), valid until the next call. */
  async at(position: number, sizeBytes: number, readAheadBytes: number): Promise<Uint8Array> {
    const left = this.#segmentBytes - (position % this.#segmentBytes);
    const wanted = Math.min(sizeBytes, left);

    const isBuffered = position >= this.#position && position + wanted <= this.#position + this.#size;
    if (!isBuffered) {
      const size = Math.min(left, this.#buffer.length, Math.max(wanted, readAheadBytes));
      this.#size = 0;
      this.#size = await this.#fill(position, size);
      this.#position = position;
    }

    return this.#buffer.subarray(position - this.#position, this.#size);
  }

  /** Throws LogCorrupt for a sector that cannot be read. Zeros in its place would look like a torn write. */
  async #fill(position: number, sizeBytes: number): Promise<number> {
    for (let size = sizeBytes; ; size = alignUp(size / 2, BLOCK_BYTES)) {
      try {
        const into = this.#buffer.subarray(0, size);
        const got = await this.#store.read(into, position);
        into.fill(0, got);
        return size;
      } catch (error) {
        if (!isUnreadable(error)) throw error;
        if (size <= BLOCK_BYTES) throw new LogCorrupt(position, 'a sector cannot be read');
      }
    }
  }

  /** Drops the buffered bytes. Must be called after the files were changed. */
  forget(): void {
    this.#size = 0;
  }
}

/**
 * Finds the end of the log and decides whether the log may be used. When it throws, the directory is unchanged, except
 * that copies may have been written into the segments and damage repaired, both with the original bytes.
 */
export async function recover(input: RecoveryInput): Promise<RecoveredEnd> {
  return new Recovery(input).run();
}

class Recovery {
  readonly #input: RecoveryInput;
  readonly #window: Window;
  #index: number;
  #term: number;
  #position: number;
  #checksum: number;
  #logTimeMs = 0;
  #verifiedBytes = 0;
  /** Place before the last group whose header was read. Repair starts here. */
  #anchor: LogCursor;
  #readAheadBytes = HEADER_SCAN_BYTES;
  /** Copies that were not written into the segments. */
  readonly #copies: Set<Copy>;
  /** Position of the damage for which bridge() was called last; −1 = none. */
  #bridgedAt = -1;
  /** Positions of the newest groups, enough to cover the last write. */
  #recent: number[] = [];

  constructor(input: RecoveryInput) {
    this.#input = input;
    this.#window = new Window(input.store, input.segmentBytes);
    this.#copies = new Set(input.recorded.copies);
    this.#index = input.start.index;
    this.#term = input.start.term;
    this.#position = input.start.position;
    this.#checksum = input.start.previousChecksum;

    const { index, term, position, previousChecksum } = input.start;
    this.#anchor = { index, term, endPosition: position, previousChecksum, logTimeMs: 0 };
  }

  async run(): Promise<RecoveredEnd> {
    const { verifyFrom } = this.#input;
    while (this.#index < verifyFrom.index) await this.#withRepair(() => this.#step());
    if (this.#index !== verifyFrom.index || this.#position > verifyFrom.position) {
      throw new LogCorrupt(this.#position, `no group ends at the checkpoint's index ${verifyFrom.index}`);
    }

    this.#checksum = verifyFrom.previousChecksum;
    for (;;) {
      const end = await this.#withRepair(() => this.#verifyNext());
      if (end !== null && end !== undefined) return end;
    }
  }

  /** Runs a step, and repeats it after the damage that it found was repaired. */
  async #withRepair<T>(step: () => Promise<T>): Promise<T> {
    let repairedAt = -1;
    for (;;) {
      try {
        return await step();
      } catch (error) {
        const { repair } = this.#input;
        const mayCopyHelp = error instanceof LogCorrupt || error instanceof LogShortened;
        if (mayCopyHelp && (await this.#restoreCopy())) continue;

        if (repair === undefined || !(error instanceof LogCorrupt)) throw error;
        // The same damage was found again after a repair, so another one would not help.
        if (error.position === repairedAt) throw error;

        repairedAt = error.position;
        await repair(this.#anchor, error);
        this.#window.forget();
      }
    }
  }

  /** Verifies every byte of the next group after the checkpoint. @returns null until the end of the log is found */
  async #verifyNext(): Promise<RecoveredEnd | null> {
    const place = await this.#place();
    if (place === null) {
      const isRestored = await this.#restoreCopy();
      return isRestored ? null : this.#end(this.#position, 0);
    }

    const bytes = await this.#window.at(place, LARGEST_GROUP_BYTES, SCAN_BYTES);
    const result = verifyGroup(bytes, {
      position: place,
      index: this.#index + 1,
      previousChecksum: this.#checksum,
      logTimeMs: this.#logTimeMs,
    });
    if (!result.ok) {
      const isRestored = await this.#restoreCopy();
      return isRestored ? null : this.#badTail(place, result, bytes);
    }
    if (result.header.term < this.#term) {
      throw new LogCorrupt(place, 'the term is lower than that of the previous entries');
    }

    const { entryCount, dataBytes } = result.header;
    const lone = entryCount === 1 ? bytes.subarray(GROUP_HEADER_BYTES, dataBytes) : null;
    this.#accept(result.header, result.lastChecksum, lone);
    this.#verifiedBytes += result.header.sizeBytes;
    return null;
  }

  /**
   * Writes a copy into the log, each at most once, if it continues the log or lies behind a gap.
   * @returns whether it did
   */
  async #restoreCopy(): Promise<boolean> {
    const copy = [...this.#copies].find((one) => this.#isContinuedBy(one)) ?? this.#copyBehindGap();
    if (copy === undefined) return false;

    this.#copies.delete(copy);
    await this.#input.rewrite(copy.bytes, copy.position);
    this.#window.forget();
    return true;
  }

  /**
   * If the log stops at a damaged record between two copies, the later ones may be the last good copies of their
   * groups. Once the segment has them, the gap is repaired from a peer like any damage. With an unknown end they may be
   * truncated groups.
   */
  #copyBehindGap(): Copy | undefined {
    const { end, copies } = this.#input.recorded;
    if (end === null || !copies.some(({ position }) => position < this.#position)) return undefined;
    return [...this.#copies].find(({ position }) => position > this.#position);
  }

  /**
   * The copy must continue the chain of checksums, because a damaged ring may hide a truncation. Before the checkpoint
   * the chain is not known, but no group is truncated there.
   */
  #isContinuedBy({ bytes, position }: Copy): boolean {
    const next = readGroupHeader(bytes, Math.max(0, this.#position - position));
    if (typeof next === 'string' || next.firstIndex !== this.#index + 1) return false;
    return this.#index < this.#input.verifyFrom.index || next.previousChecksum === this.#checksum;
  }

  /** Reads the header of the next group before the checkpoint, or skips a whole segment with a summary. */
  async #step(): Promise<void> {
    const place = await this.#place();
    if (place === null) {
      const { endAccepted, durableEndPosition } = this.#input;
      if (endAccepted || this.#position < durableEndPosition) {
        const usableEnd = this.#recordedEnd === null && !endAccepted ? null : this.#position;
        throw new LogShortened(`the log ends at ${this.#position}, before its checkpoint`, usableEnd);
      }
      throw new LogCorrupt(this.#position, 'the log ends before its checkpoint');
    }

    const isSegmentHead = place % this.#input.segmentBytes === BLOCK_BYTES;
    if (isSegmentHead && (await this.#skipSegment(place))) return;

    const header = await this.#headerAt(place);
    if (header === 'version') {
      throw ofOtherRelease(`the format of the write group at position ${place} of the CommitLog`);
    }
    if (typeof header === 'string') throw new LogCorrupt(place, `group header: ${header}`);
    if (!this.#isNextGroup(header, place)) throw new LogCorrupt(place, 'the group does not continue the log');

    this.#readAheadBytes = header.sizeBytes <= SMALL_GROUP_BYTES ? SCAN_BYTES : HEADER_SCAN_BYTES;
    this.#accept(header, 0, null);
  }

  /** Whether a header that was read at `place` continues the log by its position, index and term. */
  #isNextGroup(header: GroupHeader, place: number): boolean {
    return header.position === place && header.firstIndex === this.#index + 1 && header.term >= this.#term;
  }

  async #headerAt(place: number): Promise<GroupHeader | string> {
    const bytes = await this.#window.at(place, GROUP_HEADER_BYTES, this.#readAheadBytes);
    return readGroupHeader(bytes);
  }

  /**
   * Skips a closed segment before the checkpoint if its summary is stored. The first groups of this and the next
   * segment must have the chain checksums in the summary, which proves that the summary describes this log. Damage
   * inside is found when it is read.
   * @returns false when the segment's headers must be read
   */
  async #skipSegment(place: number): Promise<boolean> {
    const { store, segmentBytes, verifyFrom, summaries, onSummary } = this.#input;
    const base = place - BLOCK_BYTES;
    const nextHead = place + segmentBytes;
    if (summaries === null || nextHead > verifyFrom.position) return false;
    if (store.filledBytes(base) < segmentBytes) return false;

    const summary = await summaries.load(base);
    if (summary === null || summary.lastIndex > verifyFrom.index) return false;

    this.#readAheadBytes = BLOCK_BYTES;
    const first = await this.#headerAt(place);
    const next = await this.#headerAt(nextHead);
    if (typeof first === 'string' || typeof next === 'string') return false;
    if (!this.#isNextGroup(first, place)) return false;

    const index = summary.lastIndex;
    const term = summary.terms.at(-1)?.term ?? 0;
    const matchesFirst =
      summary.marks[0]?.firstIndex === first.firstIndex && summary.previousChecksum === first.previousChecksum;
    const matchesNext =
      next.position === nextHead && next.firstIndex === index + 1 && next.previousChecksum === summary.lastChecksum;
    if (!matchesFirst || !matchesNext) return false;

    const endPosition = base + segmentBytes;
    summaries.confirm(base);
    onSummary(summary, endPosition);

    this.#index = index;
    this.#term = term;
    this.#position = endPosition;
    this.#checksum = summary.lastChecksum;
    this.#logTimeMs = first.logTimeMs;
    this.#anchor = { index, term, endPosition, previousChecksum: summary.lastChecksum, logTimeMs: first.logTimeMs };
    this.#recent = [];
    return true;
  }

  #accept(header: GroupHeader, lastChecksum: number, lone: Uint8Array | null): void {
    const previousLogTimeMs = this.#logTimeMs;
    this.#anchor = {
      index: this.#index,
      term: this.#term,
      endPosition: header.position,
      previousChecksum: header.previousChecksum,
      logTimeMs: previousLogTimeMs,
    };

    this.#index = header.lastIndex;
    this.#term = header.term;
    this.#position = header.position + header.sizeBytes;
    this.#checksum = lastChecksum;
    this.#logTimeMs = header.logTimeMs;

    const maxGroupsPerWrite = LAST_WRITE_BYTES / BLOCK_BYTES;
    this.#recent.push(header.position);
    if (this.#recent.length > 2 * maxGroupsPerWrite) this.#recent = this.#recent.slice(-maxGroupsPerWrite);

    const { firstIndex, lastIndex, term, position, sizeBytes, previousChecksum } = header;
    const group = { firstIndex, lastIndex, term, position, sizeBytes };
    this.#input.onGroup(group, previousChecksum, previousLogTimeMs, lone);
  }

  /**
   * Position of the next group: the current position, or the head of the next segment if only zeros follow here; null
   * at the log's end.
   */
  async #place(): Promise<number | null> {
    const { segmentBytes } = this.#input;
    const used = this.#position % segmentBytes;
    const base = this.#position - used;
    if (used > 0) {
      const written = await this.#firstNonZero(this.#position, this.#position + BLOCK_BYTES);
      if (written !== null) return this.#position;
    }

    const head = used === 0 ? this.#position + BLOCK_BYTES : base + segmentBytes + BLOCK_BYTES;
    if ((await this.#firstNonZero(head, head + BLOCK_BYTES)) !== null) return head;

    // Both possible places are zero. Bytes after them belong to a torn write that lost its beginning, or are damage.
    if (used > 0 && (await this.#lastNonZeroIn(base)) >= this.#position) return this.#position;
    if ((await this.#lastNonZeroIn(head - BLOCK_BYTES)) >= head) return head;

    // An empty segment with groups after it means that its file was lost or replaced.
    return (await this.#hasGroupsBehind(head)) ? head : null;
  }

  async #hasGroupsBehind(position: number): Promise<boolean> {
    for (const base of this.#input.store.bases) {
      if (base > position && (await this.#lastNonZeroIn(base)) >= 0) return true;
    }
    return false;
  }

  async #firstNonZero(position: number, end: number): Promise<number | null> {
    const bytes = await this.#window.at(position, end - position, this.#readAheadBytes);
    const sizeBytes = Math.min(bytes.length, end - position);
    for (let i = 0; i < sizeBytes; i++) {
      if (bytes[i] !== 0) return position + i;
    }
    return null;
  }

  /** Position of the last byte of the segment's last non-zero word, without the segment header; -1 = none. */
  async #lastNonZeroIn(base: number): Promise<number> {
    const { store } = this.#input;
    const first = Math.max(base + BLOCK_BYTES, base <= this.#position ? this.#position : 0);
    let end = base + store.filledBytes(base);
    const searchedBytes = Math.max(0, end - first);
    const buffer = new Uint8Array(Math.min(1024 * 1024, searchedBytes));

    while (end > first) {
      const size = Math.min(buffer.length, end - first);
      const got = await readOrNull(store, buffer.subarray(0, size), end - size);
      // An unreadable range counts as written.
      if (got === null) return end - 1;

      // Usually all of it is zero, which a comparison finds much faster than this loop.
      const wordCount = isZero(buffer, 0, got) ? 0 : got / 4;
      const words = new Uint32Array(buffer.buffer, 0, wordCount);
      for (let word = words.length - 1; word >= 0; word--) {
        if (words[word] !== 0) return end - size + word * 4 + 3;
      }
      end -= size;
    }
    return -1;
  }

  /**
   * Handles bytes at `place` that are not the next group: a torn write ends the log, possibly with a vote floor; other
   * damage is thrown.
   * @returns null when the damage was repaired and the scan can continue
   */
  async #badTail(place: number, bad: VerifiedGroup & { ok: false }, bytes: Uint8Array): Promise<RecoveredEnd | null> {
    const { unsyncedTailLost, segmentBytes, store, durableEndPosition } = this.#input;
    const base = place - (place % segmentBytes);
    const dirtyEnd = alignUp((await this.#lastNonZeroIn(base)) + 1, BLOCK_BYTES);
    let lastBase = base;
    for (const next of store.bases) {
      if (next > base && (await this.#lastNonZeroIn(next)) >= 0) lastBase = next;
    }
    const writtenEnd = lastBase === base ? dirtyEnd : lastBase + segmentBytes;

    const damaged = new LogCorrupt(place, bad.reason);
    const isShort = this.#position < durableEndPosition;
    if (unsyncedTailLost && !isShort) return this.#end(writtenEnd, 0);
    if (bad.reason === 'version') {
      throw ofOtherRelease(`the format of the write group at position ${place} of the CommitLog`);
    }

    // A crash cannot leave an intact header that does not continue the log. A misdirected write or an older log can.
    if (bad.reason === 'index' || bad.reason === 'position' || bad.reason === 'logTime') throw damaged;
    if (bad.reason === 'chain' && bad.at === 0) throw damaged;
    // A write stays in one segment and has a maximum size. Bytes beyond it were written after this place was durable.
    if (lastBase !== base || dirtyEnd - place > LAST_WRITE_BYTES) throw damaged;

    const torn = hasMissingSector(bytes, bad);
    const { whole, last } = await this.#laterGroups(place, dirtyEnd);
    if (!torn && whole > 0) throw damaged;

    // The log was durable beyond this place, so this is not a torn write. Without intact groups after it, the log was
    // cut short and ends here. Otherwise the damage must be repaired, because the groups after it may be the last good
    // copies.
    if (isShort && torn && whole === 0 && this.#recordedEnd !== null) return this.#end(dirtyEnd, 0);
    if (isShort && torn) throw damaged;
    if (torn && last === null) return this.#end(dirtyEnd, 0);

    // An intact group after a torn one may belong to a later write, and then the torn one was acknowledged. This
    // replica cannot tell, so it first tries to get the torn groups from a peer. With a vote floor instead, a leader
    // may overwrite the later groups, which may be the last good copy.
    if (whole > 0 && (await this.#bridged(damaged, whole))) return null;

    const floor = last ?? bad.header;
    // The log was durable beyond the last group that is still visible, so the floor is above that group.
    const hasHiddenGroup = isShort && floor !== null && floor.position + floor.sizeBytes < durableEndPosition;
    const visibleIndex = floor?.lastIndex ?? this.#index + 1;
    const voteFloor = hasHiddenGroup ? visibleIndex + 1 : visibleIndex;
    return this.#end(dirtyEnd, voteFloor, floor?.term ?? 0, whole);
  }

  async #bridged(damage: LogCorrupt, laterIndex: number): Promise<boolean> {
    const { bridge } = this.#input;
    if (bridge === undefined || this.#bridgedAt === damage.position) return false;
    this.#bridgedAt = damage.position;

    const from: LogCursor = {
      index: this.#index,
      term: this.#term,
      endPosition: this.#position,
      previousChecksum: this.#checksum,
      logTimeMs: this.#logTimeMs,
    };
    const isRepaired = await bridge(from, damage, laterIndex);
    this.#window.forget();
    return isRepaired;
  }

  /**
   * Searches for groups between `place` and `end`. A damaged group that is not torn counts, too: it may have been
   * acknowledged, and with a vote floor below it a leader without it could be elected.
   * @returns `whole`: last index of the last intact group, 0 = none; `last`: header of the last group, even if damaged
   */
  async #laterGroups(
    place: number,
    end: number,
  ): Promise<{ readonly whole: number; readonly last: GroupHeader | null }> {
    let whole = 0;
    let last: GroupHeader | null = null;

    for (let at = place + BLOCK_BYTES; at < end; at += BLOCK_BYTES) {
      const headBytes = await this.#window.at(at, GROUP_HEADER_BYTES, SCAN_BYTES);
      const head = readGroupHeader(headBytes);
      if (typeof head === 'string' || head.position !== at || head.firstIndex <= this.#index) continue;

      const bytes = await this.#window.at(at, head.sizeBytes, SCAN_BYTES);
      const result = verifyGroup(bytes);
      if (!result.ok && hasMissingSector(bytes, result)) continue;

      if (result.ok) whole = Math.max(whole, head.lastIndex);
      if (last === null || head.lastIndex > last.lastIndex) last = head;
    }

    return { whole, last };
  }

  #end(dirtyEnd: number, voteFloor: number, voteFloorTerm = 0, laterIndex = 0): RecoveredEnd {
    const { durableEndPosition } = this.#input;
    const isShort = this.#position < durableEndPosition;
    const lost = isShort ? this.#recordedEnd : null;
    // With a vote floor the log may end before its durable end: a leader will replicate the missing entries again.
    if (voteFloor === 0 && lost === null && isShort) {
      throw new LogShortened(
        `the log ends at position ${this.#position}, but it was synced to disk up to ${durableEndPosition}`,
      );
    }

    const earliestLastWrite = this.#position - LAST_WRITE_BYTES;
    const lastWrite = this.#recent.find((position) => position >= earliestLastWrite) ?? this.#position;
    // A write of deferred groups may have run beside the last write.
    const firstCopy = this.#input.recorded.copies[0]?.position ?? lastWrite;
    const copied = Math.max(this.#input.start.position, firstCopy);

    return {
      index: this.#index,
      term: this.#term,
      endPosition: this.#position,
      lastChecksum: this.#checksum,
      lastLogTimeMs: this.#logTimeMs,
      verifiedBytes: this.#verifiedBytes,
      unprovenPosition: Math.min(lastWrite, copied),
      dirtyEnd: Math.max(dirtyEnd, this.#position),
      isShortened: lost !== null,
      voteFloor: lost?.index ?? voteFloor,
      voteFloorTerm: lost?.term ?? voteFloorTerm,
      laterIndex,
    };
  }

  /** Record of the log's end before it was shortened; null: unknown. */
  get #recordedEnd(): RecordedEnd | null {
    const { recorded, durableEndPosition } = this.#input;
    return recorded.end !== null && recorded.end.endPosition >= durableEndPosition ? recorded.end : null;
  }
}

async function readOrNull(store: SegmentStore, into: Uint8Array, position: number): Promise<number | null> {
  try {
    return await store.read(into, position);
  } catch (error) {
    if (isUnreadable(error)) return null;
    throw error;
  }
}

/** Whether the bad header or body covers a sector that was never written. Disks write a sector fully or not at all. */
function hasMissingSector(bytes: Uint8Array, bad: VerifiedGroup & { ok: false }): boolean {
  const first = bad.at - (bad.at % SECTOR_BYTES);
  // Ignores the padding after the group's data: it is always zero.
  for (let at = first; at < bad.at + bad.badBytes && at + SECTOR_BYTES <= bytes.length; at += SECTOR_BYTES) {
    if (isZero(bytes, at, at + SECTOR_BYTES)) return true;
  }
  return false;
}
