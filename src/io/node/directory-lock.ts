import { accessSync, closeSync, constants, existsSync, openSync } from 'node:fs';
import { join } from 'node:path';
import type { DatabaseSync } from 'node:sqlite';
import { setTimeout as sleep } from 'node:timers/promises';
import { FILE_MODE } from './file-modes.ts';
import { makeDirectory } from './make-directory.ts';

/**
 * How long a replica waits for its directory: after a supervisor was killed, its replicas still drain while new ones
 * start.
 */
export const FORMER_PROCESS_MS = 5_000;
const ASK_AGAIN_MS = 100;
const SQLITE_BUSY = 5;

/** References to the open databases: garbage collection would close them and release their locks. */
const held = new Set<DatabaseSync>();

/**
 * Locks a directory for this process, and creates it if it is missing: two replicas that write to one log destroy it.
 * It is a lock of the operating system, released when the process ends for any reason. The empty file stays, and its
 * existence means nothing.
 * @param name of the file in it that has the lock
 * @param waitMs how long to wait for a process that is shutting down
 * @returns releases the lock before the process ends
 * @throws Error if the lock is taken; Error of the file system
 */
export async function lockDirectory(path: string, name: string, waitMs: number): Promise<Disposable> {
  makeDirectory(path);
  const endMs = performance.now() + waitMs;
  for (;;) {
    const taken = lock(join(path, name));
    if (taken !== null) return taken;
    if (performance.now() >= endMs)
      throw new Error(
        `${path} is in use by another ledgermq process; stop that process first, or choose another directory`,
      );
    await sleep(ASK_AGAIN_MS);
  }
}

/**
 * Uses SQLite, because Node has no other way to lock a file. The lock is valid for all processes of the machine, in any
 * container, and on network file systems with locks also for other machines. The name of a socket would be valid in one
 * pod only, or outlive a killed process. No other code of this process may open the file: closing it would release the
 * lock.
 * @returns null when another process holds the lock, or when the file system has no locks: SQLite reports both in the
 * same way
 */
function lock(file: string): Disposable | null {
  // Check access first, because SQLite does not report why it cannot open a file.
  if (existsSync(file)) accessSync(file, constants.W_OK);
  else closeSync(openSync(file, 'a', FILE_MODE));
  const sqlite = process.getBuiltinModule('node:sqlite');
  const database = new sqlite.DatabaseSync(file);
  try {
    // The database is never written. With a journal on disk, a killed process would leave that file behind.
    database.exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE');
  } catch (error) {
    database.close();
    if ((error as { errcode?: number }).errcode === SQLITE_BUSY) return null;
    throw error;
  }
  held.add(database);
  return {
    [Symbol.dispose]: () => {
      if (held.delete(database)) database.close();
    },
  };
}
