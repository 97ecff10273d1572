import type { StatsFs } from 'node:fs';
import type { DiskSpace } from '../disk.ts';

/** Early releases of Node 24 have no `frsize`. */
type Blocks = Pick<StatsFs, 'bsize' | 'blocks' | 'bfree' | 'bavail'> & Partial<Pick<StatsFs, 'frsize'>>;

/**
 * Blocks are counted in units of `frsize`. `bsize` is the preferred size of a transfer: mostly the same, but 256 times
 * as much on the shared folders of Docker for Mac.
 */
export function spaceOf({ frsize, bsize, blocks, bfree, bavail }: Blocks): DiskSpace {
  const blockBytes = frsize || bsize;
  // Blocks that are reserved for root or outside a quota are neither used nor free.
  return { freeBytes: bavail * blockBytes, totalBytes: (blocks - bfree + bavail) * blockBytes };
}
