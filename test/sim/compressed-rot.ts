import { zstdDecompressSync } from 'node:zlib';
import { FRAME_BYTES, type FrameRow, readRow, rowAt } from '../../src/log/compression/frames.ts';
import { COMPRESSED } from '../../src/log/segments/segment.ts';
import type { SimDisk } from './disk.ts';
import type { Prng } from './prng.ts';

const LOG = '/data/commitlog';
const KINDS = ['flipped frame', 'flipped row', 'cut', 'emptied', 'sector error'] as const;

/** Whether the compressed segment of this path has a raw file. A repair ends only when it is compressed again. */
export const isExpanded = (disk: SimDisk, path: string): boolean =>
  path.endsWith(COMPRESSED) && disk.exists(path.slice(0, -COMPRESSED.length));

/** Damages a compressed segment that one of the `others` has too. @returns null when there is none */
export function strikeCompressed(
  disk: SimDisk,
  others: readonly SimDisk[],
  segmentBytes: number,
  prng: Prng,
): { readonly path: string; readonly original: Uint8Array; readonly what: string } | null {
  const has = (one: SimDisk, path: string): boolean =>
    path.endsWith(COMPRESSED) && one.nameIsDurable(path) && !isExpanded(one, path);
  const paths = disk.paths(LOG).filter((path) => has(disk, path) && others.some((other) => has(other, path)));
  if (paths.length === 0) return null;
  const path = prng.pick(paths);
  const original = disk.visibleBytes(path) as Uint8Array;
  const frame = prng.between(0, Math.ceil(segmentBytes / FRAME_BYTES) - 1);
  const { offset, sizeBytes } = readRow(original, rowAt(frame)) as FrameRow;
  // A lost frame reads as zeros, so the unused end of a segment cannot be damaged.
  if (zstdDecompressSync(original.subarray(offset, offset + sizeBytes)).every((byte) => byte === 0)) return null;
  const kind = prng.pick(KINDS);
  const at =
    kind === 'flipped row' ? prng.between(rowAt(frame), rowAt(frame + 1) - 1) : offset + prng.between(0, sizeBytes - 1);
  if (kind === 'cut' || kind === 'emptied') disk.shorten(path, kind === 'cut' ? offset + (sizeBytes >> 1) : 0);
  else if (kind === 'sector error') disk.spoilSector(path, at);
  else disk.damage(path, at, (bytes) => bytes.fill((original[at] as number) ^ 1), 1);
  return { path, original, what: kind };
}
