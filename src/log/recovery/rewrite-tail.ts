import { isZero } from '../../base/bytes.ts';
import type { Disk } from '../../io/disk.ts';
import { BLOCK_BYTES } from '../layout.ts';
import { baseOf } from '../segments/segment.ts';
import type { SegmentStore } from '../segments/segment-store.ts';
import { readWhatCan } from './group-walk.ts';

const REWRITE_BYTES = 1024 * 1024;

/**
 * Writes a range again with the same bytes and syncs it. Only then are the bytes certainly on disk and not just in a
 * cache. Unreadable blocks are skipped: they are in no cache, and a later read finds and repairs them.
 * @returns bytes written
 */
export async function rewriteTail(
  store: SegmentStore,
  disk: Disk,
  segmentBytes: number,
  from: number,
  end: number,
): Promise<number> {
  if (from >= end) return 0;

  const buffer = disk.allocateAligned(REWRITE_BYTES);
  let total = 0;
  for (let position = from - (from % BLOCK_BYTES); position < end;) {
    const base = baseOf(position, segmentBytes);
    const sizeBytes = Math.min(buffer.length, end - position, base + store.filledBytes(base) - position);
    if (position === base || sizeBytes <= 0 || store.isCompressed(base)) {
      // Skips the segment's header, its unused rest, or a compressed file, which was synced before it got its name.
      position = position === base ? position + BLOCK_BYTES : base + segmentBytes;
      continue;
    }

    const got = await readWhatCan(store, buffer.subarray(0, sizeBytes), position);
    // Zeros over zeros need no proof. At a segment's end they may be a hole, for which a full disk has no space.
    let used = got;
    while (used > 0 && !store.isReused(base) && isZero(buffer, used - BLOCK_BYTES, used)) {
      used -= BLOCK_BYTES;
    }
    if (used > 0) await store.write(buffer.subarray(0, used), position);

    total += got;
    position += got > 0 ? got : BLOCK_BYTES;
  }

  await store.syncDirty();
  return total;
}
