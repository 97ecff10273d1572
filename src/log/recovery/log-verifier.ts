import { lastWhere } from '../../base/sorted.ts';
import { type Disk, isOutOfSpace } from '../../io/disk.ts';
import type { GroupIndex } from '../../raft/group-index.ts';
import type { Compressor } from '../compression/compressor.ts';
import { LARGEST_GROUP_BYTES, readGroupHeader } from '../group-codec.ts';
import { BLOCK_BYTES, GROUP_HEADER_BYTES } from '../layout.ts';
import { baseOf } from '../segments/segment.ts';
import type { SegmentStore } from '../segments/segment-store.ts';
import type { ByteSource, GroupFault, LogBoundary, LogCursor, LogFiles, VerifiedRun } from '../types.ts';
import { readRun, readWhatCan, verifyRun } from './group-walk.ts';

const REWRITE_BYTES = 4 * 1024 * 1024;

export interface LogVerifierOptions {
  readonly disk: Disk;
  readonly store: SegmentStore;
  readonly compressor: Compressor;
  readonly index: GroupIndex;
  readonly segmentBytes: number;
  /** Returns the current start of the log. */
  start(): LogBoundary;
  /** Called when a write or sync failed. The log must not be used any more. */
  onError(error: Error): void;
}

/**
 * The log as stored in its files, independent of the hot tail in memory. Verifies every byte group by group, and
 * rewrites damaged ranges with their original bytes.
 */
export class LogVerifier implements LogFiles {
  readonly #options: LogVerifierOptions;
  /** Aligned memory for direct writes. One buffer is enough, because repairs run one after the other. */
  #aligned: Uint8Array | null = null;
  readonly segmentBytes: number;

  constructor(options: LogVerifierOptions) {
    this.#options = options;
    this.segmentBytes = options.segmentBytes;
  }

  /** The place before the first retained group. */
  startCursor(): LogCursor {
    const { index, position, previousChecksum, term } = this.#options.start();
    return { index, endPosition: position, previousChecksum, term, logTimeMs: 0 };
  }

  /**
   * A cursor at or before the group that covers `position`. Takes the nearest group start in the index that has an
   * intact header in the files, or goes `stepsBack` such starts further back. The log before it is not verified; only
   * startCursor() is certain.
   */
  async cursorBefore(position: number, stepsBack = 0): Promise<LogCursor> {
    const { index: groups, store } = this.#options;
    const bytes = new Uint8Array(BLOCK_BYTES);
    let steps = stepsBack;

    for (let index = this.#indexAtOrBefore(position); index > groups.firstIndex;) {
      const mark = groups.groupStartAtOrBelow(index);
      if (mark.index <= groups.firstIndex) break;

      const got = await readWhatCan(store, bytes, mark.position);
      const header = readGroupHeader(bytes.subarray(0, Math.min(got, GROUP_HEADER_BYTES)));
      const isHere =
        typeof header !== 'string' && header.position === mark.position && header.firstIndex === mark.index;
      if (isHere && steps <= 0) {
        const { previousChecksum } = header;
        return {
          index: mark.index - 1,
          endPosition: mark.position,
          previousChecksum,
          term: groups.termAt(mark.index - 1) ?? 0,
          logTimeMs: 0,
        };
      }

      if (isHere) steps--;
      index = mark.index - 1;
    }

    return this.startCursor();
  }

  repairEnd(position: number): number {
    if (!this.#options.store.isCompressed(position)) return position;
    return baseOf(position, this.segmentBytes) + this.segmentBytes - 1;
  }

  allocateRun(): Uint8Array {
    return this.#options.disk.allocateAligned(PEER_RUN_BYTES);
  }

  /**
   * Reads and verifies the groups after `cursor`, up to `lastIndex`, as many as fit into `buffer` (at least
   * LARGEST_GROUP_BYTES).
   */
  readRun(cursor: LogCursor, lastIndex: number, buffer: Uint8Array): Promise<VerifiedRun | GroupFault> {
    return readRun(this.#options.store, this.segmentBytes, cursor, lastIndex, buffer);
  }

  read(into: Uint8Array, position: number): Promise<number> {
    return this.#options.store.read(into, position);
  }

  async rewrite(bytes: Uint8Array, position: number): Promise<void> {
    const { disk, store, compressor, onError } = this.#options;
    this.#aligned ??= disk.allocateAligned(REWRITE_BYTES);

    try {
      // The disk may have no space for many expanded segments.
      if (store.isCompressed(position)) await compressor.settled();
      if (position < this.#options.start().position) return;

      await store.restore(position, bytes.length);
      for (let at = 0; at < bytes.length; at += REWRITE_BYTES) {
        // A trim or a snapshot from the leader removed this part of the log while the previous range was written.
        if (position < this.#options.start().position) return;

        const range = bytes.subarray(at, at + REWRITE_BYTES);
        this.#aligned.set(range);
        await store.write(this.#aligned.subarray(0, range.length), position + at);
      }
      await store.syncDirty();
    } catch (error) {
      // A full disk is not a failure of the log: restore() may have to allocate a file again, which needs free space.
      if (!isOutOfSpace(error)) onError(error as Error);
      throw error;
    } finally {
      compressor.wake();
    }
  }

  /** An index whose group starts at or before `position`, as close to it as the index of groups knows. */
  #indexAtOrBefore(position: number): number {
    const { index: groups } = this.#options;
    return lastWhere(groups.firstIndex, groups.lastIndex, (index) => groups.positionAtOrBelow(index) <= position);
  }
}

/**
 * Reads whole groups from `index` on for a peer that repairs its log. Positions are the same on all replicas, so the
 * group is found without an index.
 * @returns null when the group is not intact here
 */
export async function readForPeer(
  source: ByteSource,
  place: number,
  index: number,
  lastIndex: number,
  buffer: Uint8Array,
): Promise<VerifiedRun | null> {
  const got = await readWhatCan(source, buffer, place);
  const header = readGroupHeader(buffer.subarray(0, got));
  if (typeof header === 'string' || header.position !== place || header.firstIndex !== index) return null;

  const before = {
    index: index - 1,
    endPosition: place,
    previousChecksum: header.previousChecksum,
    term: 0,
    logTimeMs: 0,
  };
  const run = verifyRun(buffer.subarray(0, got), place, before, lastIndex);
  return typeof run === 'string' ? null : run;
}

export const PEER_RUN_BYTES = LARGEST_GROUP_BYTES;
