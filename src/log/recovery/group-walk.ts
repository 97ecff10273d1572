import { isUnreadable } from '../../io/disk.ts';
import { verifyGroup } from '../group-codec.ts';
import { BLOCK_BYTES } from '../layout.ts';
import type { ByteSource, GroupFault, LogCursor, VerifiedRun } from '../types.ts';

/** Possible positions of the group after `endPosition`: `endPosition` itself, and the head of the next segment. */
export function placesBehind(endPosition: number, segmentBytes: number): readonly number[] {
  const used = endPosition % segmentBytes;
  if (used === 0) return [endPosition + BLOCK_BYTES];

  const nextHead = endPosition - used + segmentBytes + BLOCK_BYTES;
  return [endPosition, nextHead];
}

/**
 * Verifies the groups from bytes[0] on that continue `cursor`, up to `lastIndex` or the first bad one.
 * @returns the fault of the first group if that one is bad
 */
export function verifyRun(
  bytes: Uint8Array,
  position: number,
  cursor: LogCursor,
  lastIndex: number,
): VerifiedRun | GroupFault {
  let end = cursor;
  let at = 0;
  while (end.index < lastIndex) {
    const { index, previousChecksum, logTimeMs, term } = end;
    const result = verifyGroup(bytes.subarray(at), {
      position: position + at,
      index: index + 1,
      previousChecksum,
      logTimeMs,
    });
    if (!result.ok || result.header.term < term) {
      if (at > 0) break;
      return result.ok ? 'term' : result.reason;
    }

    const { header, lastChecksum } = result;
    at += header.sizeBytes;
    end = {
      index: header.lastIndex,
      endPosition: position + at,
      previousChecksum: lastChecksum,
      term: header.term,
      logTimeMs: header.logTimeMs,
    };
  }

  return { position, bytes: bytes.subarray(0, at), end };
}

/**
 * Reads the groups after `cursor` into `buffer` (the largest group must fit) and verifies them. A sector that cannot be
 * read counts as damage.
 * @returns the fault if the next group is missing or damaged
 */
export async function readRun(
  source: ByteSource,
  segmentBytes: number,
  cursor: LogCursor,
  lastIndex: number,
  buffer: Uint8Array,
): Promise<VerifiedRun | GroupFault> {
  let fault: GroupFault = 'short';
  for (const [i, place] of placesBehind(cursor.endPosition, segmentBytes).entries()) {
    const got = await readWhatCan(source, buffer, place);
    const run = verifyRun(buffer.subarray(0, got), place, cursor, lastIndex);
    if (typeof run !== 'string') return run;

    // If there is no group at the first place, the fault at the second one is more informative.
    const isMoreInformative = fault === 'magic' && run !== 'magic' && run !== 'short';
    if (i === 0 || isMoreInformative) fault = run;
  }
  return fault;
}

/**
 * Reads from `position` on. If a sector cannot be read, retries with half the size until it can.
 * @returns bytes read
 */
export async function readWhatCan(source: ByteSource, into: Uint8Array, position: number): Promise<number> {
  let sizeBytes = into.length;
  while (sizeBytes >= BLOCK_BYTES) {
    try {
      return await source.read(into.subarray(0, sizeBytes), position);
    } catch (error) {
      if (!isUnreadable(error)) throw error;
    }
    sizeBytes = BLOCK_BYTES * Math.floor(sizeBytes / 2 / BLOCK_BYTES);
  }
  return 0;
}

/**
 * Reads all readable blocks of the range. Unreadable blocks, and bytes after the end of the file, become zeros. Groups
 * after an unreadable sector are needed, because they can prove that a peer's copy of that sector is right.
 * @param blockBytes blocks begin at its multiples in the source
 */
export async function readAround(
  source: ByteSource,
  into: Uint8Array,
  position: number,
  blockBytes = BLOCK_BYTES,
): Promise<void> {
  into.fill(0);
  try {
    await source.read(into, position);
  } catch (error) {
    if (!isUnreadable(error)) throw error;

    const before = position % blockBytes;
    if (before + into.length <= blockBytes) {
      into.fill(0);
      return;
    }

    const half = Math.ceil((before + into.length) / 2 / blockBytes) * blockBytes - before;
    await readAround(source, into.subarray(0, half), position, blockBytes);
    await readAround(source, into.subarray(half), position + half, blockBytes);
  }
}
