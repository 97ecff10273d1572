import { closeSync, existsSync, fsyncSync, mkdirSync, openSync } from 'node:fs';
import { dirname } from 'node:path';
import { DIRECTORY_MODE } from './file-modes.ts';
import { platformOf } from './platform.ts';

/**
 * Creates a directory and its missing parents, and syncs them so that they survive a power loss. Does not use the
 * `recursive` option of mkdir: it loops forever if a parent exists but accepts no entries (/proc, the root of an
 * automounter).
 * @throws Error of the file system
 */
export function makeDirectory(path: string, mode = DIRECTORY_MODE): void {
  try {
    make(path, mode);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'EEXIST') return;
    const parent = dirname(path);
    if (code !== 'ENOENT' || parent === path || existsSync(parent)) throw error;
    makeDirectory(parent, mode);
    make(path, mode);
  }
}

function make(path: string, mode: number): void {
  mkdirSync(path, mode);
  if (!platformOf().syncsDirectories) return;
  try {
    const parent = openSync(dirname(path), 'r');
    try {
      fsyncSync(parent);
    } finally {
      closeSync(parent);
    }
  } catch (error) {
    // The parent is writable but not readable, or its file system does not support syncing directories.
    if (!['EACCES', 'EPERM', 'EINVAL'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
  }
}
