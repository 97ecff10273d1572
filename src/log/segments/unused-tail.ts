/**
 * A segment that was ended early (`Log.endSegment()`) has an *unused tail*: zeros that take no space, because they are a
 * hole in the raw file. The short rest of a full segment, where the next group did not fit, is no such tail.
 */
import { isZero } from '../../base/bytes.ts';
import { LARGEST_GROUP_BYTES } from '../group-codec.ts';
import { readAround } from '../recovery/group-walk.ts';
import type { ByteSource } from '../types.ts';

const READ_BYTES = 64 * 1024;

/** The shortest unused tail. A full segment has the header of its last group within this many bytes of its end. */
export const minTailBytes = (segmentBytes: number): number => Math.min(2 * LARGEST_GROUP_BYTES, segmentBytes / 2);

/** @param base position of a closed segment in `source` */
export async function hasUnusedTail(source: ByteSource, base: number, segmentBytes: number): Promise<boolean> {
  const end = base + segmentBytes;
  const buffer = new Uint8Array(READ_BYTES);

  for (let at = end - minTailBytes(segmentBytes); at < end; at += READ_BYTES) {
    const bytes = buffer.subarray(0, end - at);
    await readAround(source, bytes, at);
    if (!isZero(bytes, 0, bytes.length)) return false;
  }
  return true;
}
