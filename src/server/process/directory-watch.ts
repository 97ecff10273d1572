import { statSync, watch } from 'node:fs';
import { join } from 'node:path';
import { LOCK_NAME } from '../../log/metadata/meta.ts';

/** A watch misses the move of a folder above the directory, and a system may have no watch to spare. */
const POLL_MS = 1_000;

/**
 * Resolves when the locked data directory is deleted, emptied or moved. Writes to its open files would still succeed,
 * so the replica would confirm messages that no start can find. The watch lasts as long as its thread, and does not
 * keep that alive.
 */
export function directoryLost(dataDir: string): Promise<Error> {
  const lockFile = join(dataDir, LOCK_NAME);
  return new Promise((resolve) => {
    const check = (): void => {
      if (!isMissing(lockFile)) return;
      const remedy =
        'stop the broker before you remove its files, and keep the directory out of folders that tools clean';
      resolve(
        new Error(`dataDir ${dataDir} or its file ${LOCK_NAME} was deleted or moved while the broker ran: ${remedy}`),
      );
    };
    setInterval(check, POLL_MS).unref();
    try {
      watch(dataDir, { persistent: false }, (event) => event === 'rename' && check()).on('error', check);
    } catch {
      // The timer notices the loss, too.
    }
    check();
  });
}

/** Does not open the file, which would release its lock. Other errors are left to the next write. */
function isMissing(path: string): boolean {
  try {
    return statSync(path, { throwIfNoEntry: false }) === undefined;
  } catch {
    return false;
  }
}
