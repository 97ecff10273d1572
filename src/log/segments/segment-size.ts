/**
 * Positions in a log depend on the size of its segments. So all replicas of a broker group, its archive and its standby
 * have one size, for as long as the group exists. The replicas agree on it when they form the group
 * (src/replica/membership/formation.ts).
 */
import type { Disk } from '../../io/disk.ts';
import { openSegment } from '../compression/compressed-reader.ts';
import { BLOCK_BYTES } from '../layout.ts';
import { readAround } from '../recovery/group-walk.ts';
import { DEFAULT_SEGMENT_BYTES, segmentBytesIn } from './segment.ts';

const MIB = 1024 * 1024;
/** The minimum of the setting `segmentBytes`. It holds the largest write group three times. */
const MIN_SEGMENT_BYTES = 16 * MIB;
/**
 * Backlogs may fill half of a volume of 20 segments or more. But each segment also keeps a snapshot, and millions of
 * deduplication keys make that a hundredth of the chart's volume. With twice as many segments, those snapshots would
 * take the other half.
 * The rule allows for snapshots of a third of a segment. A snapshot takes about 40 bytes for each deduplication key and
 * each job that waits for a retry or for other jobs, 64 for a job with a `dedupKey`, and 120 for an open transaction.
 */
const SEGMENTS_PER_VOLUME = 32;

/** The size for a new broker group. It is one that the setting allows, too. */
export function segmentBytesFor(volumeBytes: number): number {
  const shareBytes = Math.floor(volumeBytes / SEGMENTS_PER_VOLUME / MIB) * MIB;
  return Math.min(Math.max(shareBytes, MIN_SEGMENT_BYTES), DEFAULT_SEGMENT_BYTES);
}

/**
 * Rejects with a DiskError.
 * @param paths of segments, with their bases
 * @returns the size in the first intact header; null if there is none
 */
export async function readSegmentBytes(disk: Disk, paths: Iterable<readonly [number, string]>): Promise<number | null> {
  const block = new Uint8Array(BLOCK_BYTES);
  for (const [base, path] of paths) {
    const reader = await openSegment(disk, path, base);
    await readAround(reader, block, 0).finally(() => reader.close());

    const segmentBytes = segmentBytesIn(block);
    if (segmentBytes !== null) return segmentBytes;
  }
  return null;
}
