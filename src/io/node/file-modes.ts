import { realpathSync, statSync } from 'node:fs';
import { dirname } from 'node:path';

/**
 * New files and directories are closed to other users. They are open to the group, because a volume in Kubernetes
 * belongs to the pod's `fsGroup`, and stays usable only in this way when `runAsUser` changes. The umask can close them
 * further.
 */
export const FILE_MODE = 0o660;
export const DIRECTORY_MODE = 0o770;

const OTHERS = { read: 0o4, enter: 0o1, all: 0o7 } as const;

/**
 * Replaces the usual umask, 022, which would keep the group from writing. A umask that keeps others from reading, such
 * as 027 or 077, is an operator's choice, and stays.
 */
export function letGroupWrite(): void {
  const former = process.umask(OTHERS.all);
  if ((former & OTHERS.read) !== 0) process.umask(former);
}

/**
 * Whether every user of this machine may read the file or list the directory: it allows that, and so does each
 * directory above it.
 * @returns false if it is missing, and on Windows, where modes do not say who has access
 */
export function isReadableByOthers(path: string): boolean {
  if (process.platform === 'win32' || path === '') return false;
  try {
    let each = realpathSync(path);
    if ((statSync(each).mode & OTHERS.read) === 0) return false;
    while (dirname(each) !== each) {
      each = dirname(each);
      if ((statSync(each).mode & OTHERS.enter) === 0) return false;
    }
    return true;
  } catch {
    return false;
  }
}
