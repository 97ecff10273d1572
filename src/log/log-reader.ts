import { assert } from '../base/assert.ts';
import { crc32 } from '../base/crc.ts';
import type { Clock } from '../io/clock.ts';
import { sleep } from '../io/waits.ts';
import type { GroupIndex } from '../raft/group-index.ts';
import { LogCorrupt } from './errors.ts';
import {
  forEachEntry,
  type GroupHeader,
  LARGEST_GROUP_BYTES,
  newEntryView,
  readGroupHeader,
  verifyGroup,
} from './group-codec.ts';
import type { HotTail } from './hot-tail.ts';
import { BLOCK_BYTES, GROUP_HEADER_BYTES } from './layout.ts';
import type { LogCounts } from './log-counts.ts';
import { readWhatCan } from './recovery/group-walk.ts';
import type { SegmentStore } from './segments/segment-store.ts';
import type { EntryView, GroupRun } from './types.ts';

/** Maximum number of concurrent cold reads, for peers, apply and verification. Further ones wait. */
const COLD_BUFFERS = 6;
/** Pause between two slices of a hash, so that verification leaves disk time for other work. */
const HASH_PAUSE_MS = 2;
/** Bytes that are verified and hashed in one read, unless a single group is larger. */
const HASH_READ_BYTES = 1024 * 1024;
/** Number of such reads between two pauses. */
const READS_PER_SLICE = 4;

export interface CommitLogReaderOptions {
  readonly store: SegmentStore;
  readonly hot: HotTail;
  readonly index: GroupIndex;
  readonly clock: Clock;
  readonly segmentBytes: number;
  readonly counts: LogCounts;
  durableIndex(): number;
  /** Allocates memory that is never freed. */
  allocate(sizeBytes: number): Uint8Array;
}

/** Reads groups and entries, from memory while they are hot, else from the files. */
export class CommitLogReader {
  readonly #options: CommitLogReaderOptions;
  readonly #view = newEntryView();
  readonly #free: Uint8Array[] = [];
  #buffers = 0;
  #removals = 0;
  /**
   * The last groups of recent cold reads. The next read begins there: in a long log, the index knows only one of
   * thousands of groups.
   */
  #recent: GroupHeader[] = [];
  /** See Log.onDamage. */
  onDamage: ((damage: LogCorrupt) => Promise<void>) | null = null;
  readonly #waiting: ((buffer: Uint8Array) => void)[] = [];

  constructor(options: CommitLogReaderOptions) {
    this.#options = options;
  }

  /** Entries were trimmed, truncated or replaced. Running reads may find their bytes gone, which is not damage. */
  entriesRemoved(): void {
    this.#removals++;
    this.#recent = [];
  }

  /** Header of the hot group at `position`, or null. */
  hotHeader(position: number): GroupHeader | null {
    const head = this.#options.hot.read(position, GROUP_HEADER_BYTES);
    if (head === null) return null;

    const header = readGroupHeader(head);
    assert(typeof header !== 'string', `no group in the hot tail at ${position}`);
    return header;
  }

  async header(position: number): Promise<GroupHeader> {
    return this.#withRepair(() => this.#header(position, 0));
  }

  /** Runs a read, and repeats it after damage that it found was repaired. Damaged bytes are never returned. */
  async #withRepair<T>(read: () => Promise<T>): Promise<T> {
    for (;;) {
      const removals = this.#removals;
      try {
        return await read();
      } catch (error) {
        if (!(error instanceof LogCorrupt)) throw error;
        if (removals !== this.#removals) continue;

        this.#options.counts.corruptions++;
        if (this.onDamage === null) throw error;
        await this.onDamage(error);
      }
    }
  }

  /** @param firstIndex expected first index; 0 = any */
  async #header(position: number, firstIndex: number): Promise<GroupHeader> {
    const hot = this.hotHeader(position);
    if (hot !== null) return hot;

    const bytes = new Uint8Array(BLOCK_BYTES);
    const got = await readWhatCan(this.#options.store, bytes, position);
    const header = readGroupHeader(bytes.subarray(0, got));
    if (typeof header === 'string') throw new LogCorrupt(position, `group header: ${header}`);
    if (header.position !== position) throw new LogCorrupt(position, 'a group of another position');

    // A group that was lost to zeros looks like the segment's end, and the walk goes on in the next segment. The index
    // shows the gap.
    if (firstIndex !== 0 && header.firstIndex !== firstIndex) {
      throw new LogCorrupt(position, `no group begins with index ${firstIndex}`);
    }
    return header;
  }

  /** Finds the group that holds `index` by scanning from the nearest known group start; null outside the log. */
  async find(index: number): Promise<GroupHeader | null> {
    return this.#withRepair(() => this.#find(index));
  }

  /**
   * A repair restarts the whole search: a file that lost its end looks like the end of its segment, so the search may
   * have continued at a wrong position.
   */
  async #find(index: number): Promise<GroupHeader | null> {
    const { index: groups } = this.#options;
    if (index < groups.firstIndex || index > groups.lastIndex) return null;

    let place = groups.positionAtOrBelow(index);
    let expected = groups.boundaryAtOrBelow(index);
    for (const { firstIndex, position } of this.#recent) {
      if (firstIndex > expected && firstIndex <= index) {
        place = position;
        expected = firstIndex;
      }
    }

    for (;;) {
      const header = await this.#header(place, expected);
      if (index <= header.lastIndex) return header;
      place = await this.#after(header);
      expected = header.lastIndex + 1;
    }
  }

  /** Position of the group that follows the one of `header`. */
  async #after(header: GroupHeader): Promise<number> {
    const end = header.position + header.sizeBytes;
    const { segmentBytes } = this.#options;
    const used = end % segmentBytes;

    if (used !== 0) {
      if (this.hotHeader(end) !== null) return end;

      const block = new Uint8Array(BLOCK_BYTES);
      const got = await readWhatCan(this.#options.store, block, end);
      const isWritten = got === BLOCK_BYTES && block.subarray(0, 4).some((byte) => byte !== 0);
      if (isWritten) return end;
    }

    const nextBase = used === 0 ? end : end - used + segmentBytes;
    return nextBase + BLOCK_BYTES;
  }

  hotGroups(firstIndex: number, lastIndex: number, maxBytes: number): GroupRun[] | null {
    const { hot, index: groups } = this.#options;
    const runs: GroupRun[] = [];
    let left = maxBytes;

    for (let next = firstIndex; next <= lastIndex;) {
      const meta = groups.groupContaining(next);
      if (meta === null || (meta.sizeBytes > left && runs.length > 0)) break;
      const found = hot.find(meta.position, meta.sizeBytes);
      if (found === null) break;

      const { chunk, offset } = found;
      let sizeBytes = meta.sizeBytes;
      let last = meta.lastIndex;
      while (last < lastIndex) {
        const following = groups.groupContaining(last + 1);
        if (following === null || sizeBytes + following.sizeBytes > left) break;
        if (following.position !== meta.position + sizeBytes) break;
        const place = hot.find(following.position, following.sizeBytes);
        if (place === null || place.chunk !== chunk || place.offset !== offset + sizeBytes) break;

        sizeBytes += following.sizeBytes;
        last = following.lastIndex;
      }

      chunk.retain();
      runs.push({
        firstIndex: meta.firstIndex,
        lastIndex: last,
        bytes: chunk.bytes.subarray(offset, offset + sizeBytes),
        ref: chunk,
      });
      left -= sizeBytes;
      next = last + 1;
    }

    if (runs.length === 0) return null;
    this.#options.counts.hotReads++;
    return runs;
  }

  coldGroups(firstIndex: number, lastIndex: number, maxBytes: number): Promise<GroupRun> {
    const lastReadable = Math.min(lastIndex, this.#options.durableIndex());
    assert(firstIndex <= lastReadable, `no entries ${firstIndex}…${lastIndex} in the files`);
    return this.#withRepair(() => this.#coldGroups(firstIndex, lastIndex, maxBytes));
  }

  async #coldGroups(firstIndex: number, wantedIndex: number, maxBytes: number): Promise<GroupRun> {
    // After the durable end the files have zeros, or truncated groups that are not zeroed yet but look valid.
    const lastIndex = Math.min(wantedIndex, this.#options.durableIndex());
    // entriesRemoved() replaces the list, so that a group which is removed during this read is not remembered.
    const recent = this.#recent;
    const first = firstIndex <= lastIndex ? await this.#find(firstIndex) : null;
    if (first === null) throw new RangeError(`index ${firstIndex} is not in the files of the log`);

    const buffer = await this.#takeBuffer();
    try {
      const wantedBytes = Math.min(maxBytes, this.#endOf(lastIndex) - first.position);
      const readBytes = Math.min(buffer.length, Math.max(wantedBytes, first.sizeBytes));
      const into = buffer.subarray(0, readBytes);

      const { store, counts } = this.#options;
      const got = await readWhatCan(store, into, first.position);
      counts.coldReads++;
      counts.coldReadBytes += got;

      const last = verifyRun(into.subarray(0, got), first, lastIndex);
      recent.push(last);
      if (recent.length > 2 * COLD_BUFFERS) recent.shift();

      return {
        firstIndex: first.firstIndex,
        lastIndex: last.lastIndex,
        bytes: into.subarray(0, last.position + last.sizeBytes - first.position),
        ref: { release: () => this.#giveBuffer(buffer) },
      };
    } catch (error) {
      this.#giveBuffer(buffer);
      throw error;
    }
  }

  /** Where the log continues after the entry `index`; Infinity unless a group is known to begin there. */
  #endOf(index: number): number {
    const next = this.#options.index.groupStartAtOrBelow(index + 1);
    return next.index === index + 1 ? next.position : Number.POSITIVE_INFINITY;
  }

  visitHot(fromIndex: number, toIndex: number, visit: (entry: EntryView) => void): number {
    const { hot, index: groups } = this.#options;
    let next = fromIndex;
    while (next <= toIndex) {
      const meta = groups.groupContaining(next);
      if (meta === null) break;
      const bytes = hot.read(meta.position, meta.sizeBytes);
      if (bytes === null) break;

      visitRange(bytes, this.#view, next, toIndex, visit);
      next = Math.min(meta.lastIndex, toIndex) + 1;
    }
    return next - 1;
  }

  async visitCold(fromIndex: number, toIndex: number, visit: (entry: EntryView) => void): Promise<number> {
    const run = await this.coldGroups(fromIndex, toIndex, LARGEST_GROUP_BYTES);
    try {
      const view = newEntryView();
      let at = 0;
      while (at < run.bytes.length) {
        const header = readGroupHeader(run.bytes, at);
        assert(typeof header !== 'string', 'verified group without a header');
        visitRange(run.bytes.subarray(at, at + header.sizeBytes), view, fromIndex, toIndex, visit);
        at += header.sizeBytes;
      }

      return Math.min(run.lastIndex, toIndex);
    } finally {
      run.ref.release();
    }
  }

  async hashRange(fromIndex: number, toIndex: number): Promise<{ crc: number; groups: number; sizeBytes: number }> {
    let crc = 0;
    let groups = 0;
    let sizeBytes = 0;
    const { clock } = this.#options;

    for (let next = fromIndex, reads = 1; next <= toIndex; reads++) {
      const hot = this.hotGroups(next, toIndex, HASH_READ_BYTES);
      const runs = hot ?? [await this.coldGroups(next, toIndex, HASH_READ_BYTES)];
      for (const run of runs) {
        // Skips groups that are only partly in the range: the first may begin before it, the last may end after it.
        for (let at = 0; at < run.bytes.length;) {
          const header = readGroupHeader(run.bytes, at);
          assert(typeof header !== 'string', 'verified group without a header');
          if (header.firstIndex >= fromIndex && header.lastIndex <= toIndex) {
            crc = crc32(run.bytes.subarray(at, at + header.sizeBytes), crc);
            groups++;
            sizeBytes += header.sizeBytes;
          }
          at += header.sizeBytes;
        }

        next = run.lastIndex + 1;
        run.ref.release();
      }

      if (reads % READS_PER_SLICE === 0 || next > toIndex) await sleep(clock, HASH_PAUSE_MS);
    }

    return { crc, groups, sizeBytes };
  }

  #takeBuffer(): Promise<Uint8Array> {
    const free = this.#free.pop();
    if (free !== undefined) return Promise.resolve(free);

    if (this.#buffers < COLD_BUFFERS) {
      this.#buffers++;
      return Promise.resolve(this.#options.allocate(LARGEST_GROUP_BYTES));
    }

    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  #giveBuffer(buffer: Uint8Array): void {
    const next = this.#waiting.shift();
    if (next !== undefined) next(buffer);
    else this.#free.push(buffer);
  }
}

/**
 * Verifies the whole groups at the head of `bytes`, at least one, up to the one that holds `lastIndex`.
 * @returns the last one
 */
function verifyRun(bytes: Uint8Array, first: GroupHeader, lastIndex: number): GroupHeader {
  let last = first;
  let expected = { position: first.position, index: first.firstIndex, previousChecksum: first.previousChecksum };
  let at = 0;

  while (expected.index <= lastIndex) {
    const header = readGroupHeader(bytes, at);
    // The run ends at the end of the buffer or of the segment. If the first group is bad, it is damage.
    const isIncomplete =
      typeof header === 'string'
        ? bytes.length - at < BLOCK_BYTES || header === 'magic'
        : at + header.sizeBytes > bytes.length;
    if (isIncomplete && at > 0) break;

    const result = verifyGroup(bytes.subarray(at), expected);
    if (!result.ok) throw new LogCorrupt(expected.position, result.reason);

    last = result.header;
    at += result.header.sizeBytes;
    expected = {
      position: result.header.position + result.header.sizeBytes,
      index: result.header.lastIndex + 1,
      previousChecksum: result.lastChecksum,
    };
  }
  return last;
}

function visitRange(
  group: Uint8Array,
  view: EntryView,
  from: number,
  to: number,
  visit: (entry: EntryView) => void,
): void {
  forEachEntry(group, view, (entry) => {
    if (entry.index >= from && entry.index <= to) visit(entry);
  });
}
