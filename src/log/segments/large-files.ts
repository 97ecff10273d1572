/**
 * Deletes large files in steps. A file system that is mounted with `discard` stops all writes while it frees a file:
 * about half a second for each GiB. All replicas compress or trim the same segment at about the same time, so no quorum
 * would hide that.
 *
 * The file loses its name first, and is then shortened through a descriptor. So a crash never leaves a part of it.
 */
import { type Disk, type DiskFile, isOutOfSpace } from '../../io/disk.ts';

/** Freeing this much takes about 1 ms. */
export const STEP_BYTES = 1024 * 1024;

/** Waits before a step. @returns false: free all the rest at once */
export type Pace = () => Promise<boolean>;

/**
 * Removes a file's name durably.
 * @param sizeBytes of the file; 0 if it is being read, and so must not be shortened
 * @returns the file for freeSpace(), unless it is small
 */
export async function unlink(disk: Disk, path: string, sizeBytes: number): Promise<DiskFile | null> {
  // A file that cannot be opened is deleted at once.
  const file = sizeBytes > STEP_BYTES ? await disk.open(path, { access: 'readwrite' }).catch(() => null) : null;

  try {
    await disk.remove(path);
    await disk.syncDirectory(path.slice(0, path.lastIndexOf('/')));
    return file;
  } catch (error) {
    await file?.close();
    throw error;
  }
}

/** Shortens and closes the result of unlink(). Rejects with a DiskError. */
export async function freeSpace(file: DiskFile, pace: Pace): Promise<void> {
  try {
    // An operator's copy of the directory may consist of hard links.
    if (await file.hasName?.()) return;

    let leftBytes = (await file.sizeBytes()) - STEP_BYTES;
    while (leftBytes > 0) {
      const usesSteps = await pace();
      if (!usesSteps) break;

      await file.truncate(leftBytes);
      leftBytes -= STEP_BYTES;
    }
  } catch (error) {
    // A full copy-on-write file system cannot shorten a file. Closing frees it nevertheless.
    if (!isOutOfSpace(error)) throw error;
  } finally {
    await file.close();
  }
}

/** Like unlink() and freeSpace(), without pauses. Other writes can run between the steps. */
export async function deleteFile(disk: Disk, path: string, sizeBytes: number): Promise<void> {
  const file = await unlink(disk, path, sizeBytes);
  if (file !== null) await freeSpace(file, async () => true);
}
