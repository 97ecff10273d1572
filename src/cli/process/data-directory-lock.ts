import { lockDirectory } from '../../io/node/directory-lock.ts';
import { letGroupWrite } from '../../io/node/file-modes.ts';
import { LOCK_NAME } from '../../log/metadata/meta.ts';

/**
 * Locks a directory as lockDirectory() does. Also sets the umask, so that the group can write the files that this
 * process creates.
 */
export async function lockDataDirectory(path: string, waitMs = 0): Promise<Disposable> {
  letGroupWrite();
  return lockDirectory(path, LOCK_NAME, waitMs);
}
