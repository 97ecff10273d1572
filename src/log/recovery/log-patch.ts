import { assert } from '../../base/assert.ts';
import { readGroupHeader } from '../group-codec.ts';
import { GROUP_HEADER_BYTES } from '../layout.ts';
import type { ByteSource, LogCursor } from '../types.ts';
import { placesBehind, readAround, readRun, readWhatCan, verifyRun } from './group-walk.ts';

/**
 * Limit for groups from a peer that are not proven yet. Beyond it only a peer that knows them to be committed can help.
 */
const MAX_UNPROVEN_BYTES = 32 * 1024 * 1024;

export interface PatchStore extends ByteSource {
  /** Overwrites a damaged range with its original bytes. They are on stable storage when it resolves. */
  rewrite(bytes: Uint8Array, position: number): Promise<void>;
  /** Current start of the log. A trim or a snapshot may move it during the repair. */
  startCursor(): LogCursor;
}

/** Adjacent whole groups of a peer's log. The receiver owns `bytes`. */
export interface PeerGroups {
  readonly bytes: Uint8Array;
  /** The peer knows that all entries up to this index are committed. */
  readonly committedIndex: number;
}

export interface PatchInput {
  readonly store: PatchStore;
  readonly segmentBytes: number;
  /** Place before the damaged group. */
  readonly from: LogCursor;
  /** Fetches the groups after `cursor`; null: no peer has them intact now. */
  fetch(cursor: LogCursor): Promise<PeerGroups | null>;
  /** Last index that the log is known to have. No group after it can prove a patch. */
  readonly lastIndex: number;
  /** Working memory. The largest group must fit. */
  readonly buffer: Uint8Array;
}

export type PatchResult =
  | { readonly ok: true; readonly end: LogCursor; readonly repairedBytes: number }
  /**
   * `mismatch`: the peer's groups do not continue this log. Either the damage begins earlier, or the peer's copy is
   * damaged.
   */
  | {
      readonly ok: false;
      readonly reason: 'missing' | 'mismatch' | 'unproven';
      readonly at: LogCursor;
      readonly repairedBytes: number;
    };

interface Range {
  readonly position: number;
  readonly bytes: Uint8Array;
  readonly lastIndex: number;
}

/**
 * Replaces a damaged range with a peer's bytes. The new groups must continue the chain of the intact log before them.
 * They must also be committed at the peer, or be proven to be the original ones by a later intact group of this log
 * that continues their chain.
 */
export async function patchLog(input: PatchInput): Promise<PatchResult> {
  const { store, segmentBytes, lastIndex, buffer } = input;
  let cursor = input.from;
  let repairedBytes = 0;
  let unproven: Range[] = [];
  let ahead: { readonly index: number; readonly groups: Promise<PeerGroups | null> } | null = null;

  const write = async (ranges: readonly Range[]): Promise<void> => {
    for (const range of merged(ranges)) {
      if (range.position < store.startCursor().endPosition) continue; // removed from the log meanwhile

      await store.rewrite(range.bytes, range.position);
      repairedBytes += range.bytes.length;
      await assertSame(store, range);
    }
  };

  for (;;) {
    const fetching: Promise<PeerGroups | null> = ahead?.index === cursor.index ? ahead.groups : input.fetch(cursor);
    const groups = await fetching;
    if (groups === null) {
      if (unproven.length > 0) return { ok: false, reason: 'unproven', at: input.from, repairedBytes };
      return { ok: false, reason: 'missing', at: cursor, repairedBytes };
    }
    if (cursor.index < store.startCursor().index) return { ok: false, reason: 'missing', at: cursor, repairedBytes };

    const run = verifyPeerRun(groups.bytes, cursor, segmentBytes, lastIndex);
    if (run === null) return { ok: false, reason: 'mismatch', at: cursor, repairedBytes };

    // Uses the peer's commit index and not this replica's: above its own, the peer may have another, uncommitted group.
    const known = groups.committedIndex;
    const local = buffer.subarray(0, run.bytes.length);
    await readAround(store, local, run.position);
    const different = differing(run.bytes, local, run.position);
    const proven = different.ranges.filter(
      (range) => range.lastIndex <= known || range.lastIndex < different.lastSameIndex,
    );

    ahead = null;
    if (different.lastSameIndex < run.end.index && run.end.index < lastIndex) {
      // The damage probably continues, so the next groups are fetched while these are written.
      const coming = input.fetch(run.end);
      coming.catch(() => undefined);
      ahead = { index: run.end.index, groups: coming };
    }

    if (different.lastSameIndex > 0 && unproven.length > 0) {
      await write(unproven);
      unproven = [];
    }
    await write(proven);

    const firstUnproven = different.ranges.find((range) => !proven.includes(range));
    const provenBytes = firstUnproven === undefined ? run.bytes.length : firstUnproven.position - run.position;
    const wholeBytes = unproven.length > 0 ? 0 : provenBytes;
    // The patch may end before the log does. The caller's scan continues from here and checks the rest.
    if (wholeBytes > 0) {
      const whole = verifyRun(run.bytes.subarray(0, wholeBytes), run.position, cursor, lastIndex);
      assert(typeof whole !== 'string', 'verified groups that are not whole');
      return { ok: true, end: whole.end, repairedBytes };
    }

    for (const range of different.ranges) {
      if (!proven.includes(range)) unproven.push({ ...range, bytes: range.bytes.slice() });
    }
    cursor = run.end;
    if (cursor.index >= lastIndex) {
      if (unproven.length > 0) return { ok: false, reason: 'unproven', at: input.from, repairedBytes };
      return { ok: true, end: cursor, repairedBytes };
    }

    const next = await readRun(store, segmentBytes, cursor, cursor.index + 1, buffer);
    if (typeof next !== 'string') {
      // The next group of this log continues the peer's groups, which proves them.
      await write(unproven);
      return { ok: true, end: cursor, repairedBytes };
    }

    const unprovenBytes = unproven.reduce((sum, range) => sum + range.bytes.length, 0);
    if (unprovenBytes > MAX_UNPROVEN_BYTES) {
      return { ok: false, reason: 'unproven', at: input.from, repairedBytes };
    }
  }
}

/** @returns the groups in a peer's `bytes` that continue `cursor`; null: none */
export function verifyPeerRun(bytes: Uint8Array, cursor: LogCursor, segmentBytes: number, lastIndex: number) {
  const header = readGroupHeader(bytes);
  if (typeof header === 'string') return null;
  if (!placesBehind(cursor.endPosition, segmentBytes).includes(header.position)) return null;

  const run = verifyRun(bytes, header.position, cursor, lastIndex);
  return typeof run === 'string' ? null : run;
}

/**
 * Compares verified groups with the local bytes.
 * @returns the groups that differ, and the last index of the last group that is equal
 */
function differing(good: Uint8Array, local: Uint8Array, position: number): { ranges: Range[]; lastSameIndex: number } {
  const ranges: Range[] = [];
  let lastSameIndex = 0;
  for (let at = 0; at < good.length;) {
    const header = readGroupHeader(good, at);
    assert(typeof header !== 'string' && header.sizeBytes >= GROUP_HEADER_BYTES, 'verified group without a header');

    const bytes = good.subarray(at, at + header.sizeBytes);
    const localBytes = local.subarray(at, at + header.sizeBytes);
    if (isEqual(bytes, localBytes)) lastSameIndex = header.lastIndex;
    else ranges.push({ position: position + at, bytes, lastIndex: header.lastIndex });
    at += header.sizeBytes;
  }

  return { ranges, lastSameIndex };
}

/** Merges ranges that are adjacent in memory and in the log, to write them at once. */
function merged(ranges: readonly Range[]): Range[] {
  const result: Range[] = [];
  for (const range of ranges) {
    const last = result.at(-1);
    const isAdjacent =
      last !== undefined &&
      last.position + last.bytes.length === range.position &&
      last.bytes.buffer === range.bytes.buffer &&
      last.bytes.byteOffset + last.bytes.length === range.bytes.byteOffset;
    if (!isAdjacent) {
      result.push(range);
      continue;
    }

    const sizeBytes = last.bytes.length + range.bytes.length;
    const bytes = new Uint8Array(last.bytes.buffer, last.bytes.byteOffset, sizeBytes);
    result[result.length - 1] = { position: last.position, bytes, lastIndex: range.lastIndex };
  }
  return result;
}

/** Reads the repaired bytes back. A disk that returns other bytes than were written and synced cannot be used. */
async function assertSame(store: PatchStore, { bytes, position }: Range): Promise<void> {
  const back = new Uint8Array(bytes.length);
  const got = await readWhatCan(store, back, position);
  if (position < store.startCursor().endPosition) return; // removed from the log meanwhile
  assert(got === bytes.length && isEqual(bytes, back), `repaired bytes at ${position} were not read back`);
}

function isEqual(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && Buffer.compare(a, b) === 0;
}
