import type { StatsFs } from 'node:fs';
import type { DiskSpace } from '../disk.ts';

type Blocks = Pick<StatsFs, 'frsize' | 'blocks' | 'bfree' | 'bavail'>;

/**
 * Blocks are counted in units of `frsize`. `bsize` is the preferred size of a transfer: mostly the same, but 256 times
 * as much on the shared folders of Docker for Mac.
 */
export function spaceOf({ frsize, blocks, bfree, bavail }: Blocks): DiskSpace {
  // Blocks that are reserved for root or outside a quota are neither used nor free.
  return { freeBytes: bavail * frsize, totalBytes: (blocks - bfree + bavail) * frsize };
}
