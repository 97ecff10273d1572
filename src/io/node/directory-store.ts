import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { type ObjectStore, StoreError } from '../object-store.ts';
import { DIRECTORY_MODE, FILE_MODE } from './file-modes.ts';

const FORBIDDEN = 'the user of this process has no access; change the owner or the permissions';
const FULL = 'the file system is full; free space or enlarge it';
const REMEDIES: Readonly<Record<string, string>> = {
  EACCES: FORBIDDEN,
  EPERM: FORBIDDEN,
  EROFS: 'the file system is read-only',
  ENOSPC: FULL,
  EDQUOT: FULL,
};

/**
 * Objects as files. Its calls block the thread, so a broker makes them in a thread of its own. Asynchronous calls would
 * share Node's four threads with the log's writes, and a network file system that hangs would occupy them all.
 */
export class DirectoryStore implements ObjectStore {
  readonly url: string;

  /** The directory is never created: a share that is not mounted must not fill the local disk. */
  constructor(directory: string) {
    this.url = resolve(directory);
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    this.#write(name, bytes, fs.renameSync);
  }

  async create(name: string, bytes: Uint8Array): Promise<boolean> {
    return this.#write(name, bytes, linkUnlessTaken);
  }

  async get(name: string): Promise<Uint8Array | null> {
    return this.#call('read', name, (path) => this.#find(name, () => fs.readFileSync(path)));
  }

  async list(folder: string, after = ''): Promise<string[]> {
    const names = this.#call('list', folder, (path) => this.#find(folder, () => fs.readdirSync(path))) ?? [];
    return names.filter((name) => name > after && !name.startsWith('.') && name !== 'lost+found').sort();
  }

  async delete(name: string): Promise<void> {
    this.#call('delete', name, (path) => {
      fs.rmSync(path, { force: true });
      // A folder goes with its last object, as in S3, and so does what interrupted writes have left in it.
      for (let folder = dirname(path); folder !== this.url && !hasObjects(folder); folder = dirname(folder))
        fs.rmSync(folder, { recursive: true, force: true });
    });
  }

  close(): void {}

  /**
   * A client of NFS caches for up to a minute that a name is missing, so a site would notice its promotion that late.
   * Opening a directory makes the client ask the server whether it has changed.
   */
  #find<T>(name: string, read: () => T): T | null {
    const readAfresh = (): T => {
      let folder = this.url;
      for (const part of name.split('/')) {
        fs.opendirSync(folder).closeSync();
        folder = join(folder, part);
      }
      return read();
    };
    return unlessMissing(read) ?? unlessMissing(readAfresh);
  }

  /** @param publish gives the complete temporary file its name */
  #write<T>(name: string, bytes: Uint8Array, publish: (temporary: string, path: string) => T): T {
    return this.#call('write', name, (path) => {
      const folder = dirname(path);
      const isNew = fs.mkdirSync(folder, { recursive: true, mode: DIRECTORY_MODE }) !== undefined;
      // Two replicas may write one name at the same time.
      const temporary = join(folder, `.${randomBytes(8).toString('hex')}.tmp`);
      let result: T;
      try {
        fs.writeFileSync(temporary, bytes, { mode: FILE_MODE, flush: true });
        result = publish(temporary, path);
      } finally {
        fs.rmSync(temporary, { force: true });
      }
      syncDirectory(folder);
      for (let above = folder; isNew && above !== this.url; above = dirname(above)) syncDirectory(dirname(above));
      return result;
    });
  }

  #call<T>(verb: string, name: string, work: (path: string) => T): T {
    const path = join(this.url, name);
    try {
      if (fs.statSync(this.url, { throwIfNoEntry: false })?.isDirectory() !== true)
        throw new Error(`${this.url} is not a directory; create or mount it, or correct the path`);
      return work(path);
    } catch (error) {
      const { code = '', message } = error as NodeJS.ErrnoException;
      throw new StoreError(`cannot ${verb} ${path}: ${REMEDIES[code] ?? message}`, { cause: error });
    }
  }
}

/** Unlike a rename, a link never replaces a file, also on NFS. */
function linkUnlessTaken(temporary: string, path: string): boolean {
  try {
    fs.linkSync(temporary, path);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false;
    throw error;
  }
}

function unlessMissing<T>(read: () => T): T | null {
  try {
    return read();
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENOTDIR') return null;
    throw error;
  }
}

/** Stops at the first object: a folder may have a hundred thousand. */
function hasObjects(folder: string): boolean {
  const entries = unlessMissing(() => fs.opendirSync(folder));
  try {
    for (let entry = entries?.readSync(); entry; entry = entries?.readSync())
      if (!entry.name.endsWith('.tmp')) return true;
    return false;
  } finally {
    entries?.closeSync();
  }
}

function syncDirectory(path: string): void {
  // Windows cannot open a directory, and needs no sync of it.
  if (process.platform === 'win32') return;
  const descriptor = fs.openSync(path, 'r');
  try {
    fs.fsyncSync(descriptor);
  } finally {
    fs.closeSync(descriptor);
  }
}
