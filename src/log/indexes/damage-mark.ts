import type { Disk } from '../../io/disk.ts';

/**
 * Name of a marker file in a directory of derived files. It says that they are damaged: the next start rebuilds them
 * from the log.
 */
export const DAMAGED = 'damaged';

/** Creates the marker file. Safe to repeat. Rejects with a DiskError. */
export async function markDamaged(disk: Disk, directory: string): Promise<void> {
  const file = await disk.open(`${directory}/${DAMAGED}`, { access: 'readwrite', create: true });
  await file.close();
}
