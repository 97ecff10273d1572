import { type GroupHeader, readGroupHeader } from '../../src/log/group-codec.ts';
import { BLOCK_BYTES, GROUP_HEADER_BYTES } from '../../src/log/layout.ts';
import { COMPRESSED, segmentFilesIn } from '../../src/log/segments/segment.ts';
import { expandedSegment } from '../tools/support/compressed-segment.ts';
import { Violation } from './checkers/violation.ts';
import type { SimDisk } from './disk.ts';

/**
 * The bytes of the log on a disk, from startPosition to the end of the last write group. They include segment headers
 * and unused segment ends, so that positions match.
 */
export function committedBytes(
  disk: SimDisk,
  directory: string,
): { readonly startPosition: number; readonly bytes: Uint8Array } {
  const names = disk.paths(directory).map((path) => path.slice(directory.length + 1));
  const segments = [...segmentFilesIn(names)].map(([base, name]) => ({ base, path: `${directory}/${name}` }));
  const startPosition = segments[0]?.base ?? 0;
  const chunks: Uint8Array[] = [];
  for (const [at, { base, path }] of segments.entries()) {
    if (path.endsWith(COMPRESSED)) {
      chunks.push(durableSegment(disk, path));
      continue;
    }
    const next = segments[at + 1];
    // The last segment is read up to its last group: zeroed space after it and a spare segment differ between replicas.
    const isLast =
      next === undefined || (!next.path.endsWith(COMPRESSED) && endOfGroups(disk, next.path) === BLOCK_BYTES);
    chunks.push(
      isLast
        ? disk.peek(path, 0, endOfGroups(disk, path))
        : padded(disk.peek(path, 0, next.base - base), next.base - base),
    );
    if (isLast) break;
  }
  return { startPosition, bytes: Buffer.concat(chunks) };
}

/** The raw file is gone, so the compressed one must survive a power loss. */
function durableSegment(disk: SimDisk, path: string): Uint8Array {
  const durable = disk.durableBytes(path);
  if (durable === null || Buffer.compare(durable, disk.visibleBytes(path) as Uint8Array) !== 0)
    throw new Violation('not synced', `${disk.name}: ${path} has replaced its raw file, but is not durable`);
  return expandedSegment(durable);
}

/** Pads with zeros: a segment that was truncated and repaired ends with its last group. */
function padded(bytes: Uint8Array, sizeBytes: number): Uint8Array {
  if (bytes.length === sizeBytes) return bytes;
  const whole = new Uint8Array(sizeBytes);
  whole.set(bytes);
  return whole;
}

/**
 * The header in `bytes`, which were read at `offset` of a segment. null if there is none, or if it is an old one in a
 * reused file.
 */
export function groupHeaderAt(bytes: Uint8Array, path: string, offset: number): GroupHeader | null {
  const header = readGroupHeader(bytes);
  return typeof header !== 'string' && header.position === Number(path.slice(-20)) + offset ? header : null;
}

function endOfGroups(disk: SimDisk, path: string): number {
  const sizeBytes = disk.visibleSize(path);
  let at = BLOCK_BYTES;
  while (at + GROUP_HEADER_BYTES <= sizeBytes) {
    const header = groupHeaderAt(disk.peek(path, at, GROUP_HEADER_BYTES), path, at);
    if (header === null) break;
    at += header.sizeBytes;
  }
  return at;
}
