import * as fs from 'node:fs';
import { dirname, resolve } from 'node:path';
import { assert } from '../../base/assert.ts';
import { alignUp } from '../../base/bytes.ts';
import { type Disk, DiskError, type DiskFile, type DiskSpace, type OpenOptions, type SmallFiles } from '../disk.ts';
import type { Scheduler } from '../scheduler.ts';
import { NodeClock } from './clock.ts';
import { spaceOf } from './disk-space.ts';
import { DIRECTORY_MODE, FILE_MODE } from './file-modes.ts';
import { type DurableMode, type Platform, platformOf } from './platform.ts';
import { realTimers } from './real-time.ts';
import { NodeScheduler } from './scheduler.ts';
import { SmallFileReader } from './small-files.ts';

/** Alignment of direct writes. Every file system with direct writes accepts it. */
const ALIGNMENT_BYTES = 4096;
/**
 * Each WebAssembly.Memory reserves gigabytes of address space (not of memory). So there are few of them, each for many
 * allocations.
 */
const POOL_CHUNK_BYTES = 128 * 1024 * 1024;
const WASM_PAGE_BYTES = 65536;

/** Number of retries when another program has the file open for a moment: about a second in total. */
const REFUSALS_TAKEN = 10;
const FIRST_PAUSE_MS = 2;

const { O_CREAT, O_DIRECT, O_DSYNC, O_RDONLY, O_RDWR } = fs.constants;
const FLAGS: Record<DurableMode, number> = {
  direct: (O_DIRECT ?? 0) | (O_DSYNC ?? 0),
  dsync: O_DSYNC ?? 0,
  fdatasync: 0,
};

function diskError(error: NodeJS.ErrnoException, operation: string, path: string): DiskError {
  return new DiskError(error.code ?? 'EUNKNOWN', operation, path, { cause: error });
}

const DESCRIPTOR_RETRY_MS = 20;
/** How long an operation waits for a free descriptor before it fails. */
const DESCRIPTOR_TIMEOUT_MS = 10_000;

/**
 * Turns one callback call into a promise, whose cost is negligible beside the file operation. An operation that finds
 * no free descriptor (removing, listing and syncing a directory need one, too) has changed nothing, so it is retried
 * after a pause.
 */
function call<T>(
  operation: string,
  path: string,
  start: (done: (error: NodeJS.ErrnoException | null, value: T) => void) => void,
): Promise<T> {
  return new Promise((resolve, reject) => {
    let waitedMs = 0;
    const attempt = (): void =>
      start((error, value) => {
        // Deno gives some callbacks undefined for no error.
        if (error === null || error === undefined) resolve(value);
        else if ((error.code === 'EMFILE' || error.code === 'ENFILE') && waitedMs < DESCRIPTOR_TIMEOUT_MS) {
          waitedMs += DESCRIPTOR_RETRY_MS;
          realTimers.setTimer(DESCRIPTOR_RETRY_MS, attempt);
        } else reject(diskError(error, operation, path));
      });
    attempt();
  });
}

function callVoid(
  operation: string,
  path: string,
  start: (done: (error: NodeJS.ErrnoException | null) => void) => void,
): Promise<void> {
  return call<undefined>(operation, path, (done) => start((error) => done(error, undefined)));
}

class NodeDiskFile implements DiskFile {
  readonly path: string;
  readonly alignmentBytes: number;
  readonly #fd: number;
  /** Descriptor for reads. With a direct descriptor, reads would have to be aligned and would bypass the page cache. */
  readonly #readFd: number;
  readonly #syncEachWrite: boolean;

  constructor(path: string, fd: number, readFd: number, mode: DurableMode | null) {
    this.path = path;
    this.#fd = fd;
    this.#readFd = readFd;
    this.#syncEachWrite = mode === 'fdatasync';
    this.alignmentBytes = mode === 'direct' ? ALIGNMENT_BYTES : 1;
  }

  write(bytes: Uint8Array, position: number): Promise<void> {
    // tmpfs accepts unaligned direct writes. This check finds such a mistake on every file system.
    const isAligned = (bytes.byteOffset | bytes.length | position) % this.alignmentBytes === 0;
    if (!isAligned) assert(false, `write not aligned: ${bytes.byteOffset} ${bytes.length} ${position}`);

    return new Promise((resolve, reject) => this.#writeFrom(bytes, 0, position, resolve, reject));
  }

  #writeFrom(
    bytes: Uint8Array,
    done: number,
    position: number,
    resolve: () => void,
    reject: (error: DiskError) => void,
  ): void {
    fs.write(this.#fd, bytes, done, bytes.length - done, position + done, (error, written) => {
      if (error !== null) {
        reject(diskError(error, 'write', this.path));
        return;
      }
      const total = done + written;
      if (total < bytes.length) {
        // A full disk causes a short write without an error; the next attempt returns the error. Direct writes continue
        // at a whole block.
        const next = total - (total % this.alignmentBytes);
        if (next === done) reject(new DiskError('EIO', 'short write', this.path));
        else this.#writeFrom(bytes, next, position, resolve, reject);
      } else if (this.#syncEachWrite) {
        this.sync().then(resolve, reject);
      } else {
        resolve();
      }
    });
  }

  async read(into: Uint8Array, position: number): Promise<number> {
    let total = 0;
    while (total < into.length) {
      const from = total;
      const got = await call<number>('read', this.path, (done) =>
        fs.read(this.#readFd, into, from, into.length - from, position + from, done),
      );
      if (got === 0) break;
      total += got;
    }
    return total;
  }

  sync(): Promise<void> {
    return callVoid('fdatasync', this.path, (done) => fs.fdatasync(this.#fd, done));
  }

  truncate(sizeBytes: number): Promise<void> {
    return callVoid('ftruncate', this.path, (done) => fs.ftruncate(this.#fd, sizeBytes, done));
  }

  async sizeBytes(): Promise<number> {
    return (await this.#stat()).size;
  }

  /** The device's number is left out, because it changes when a volume is attached elsewhere. */
  async identity(): Promise<string> {
    const { ino, birthtimeMs } = await this.#stat();
    return `${ino} ${birthtimeMs}`;
  }

  async hasName(): Promise<boolean> {
    return (await this.#stat()).nlink > 0;
  }

  #stat(): Promise<fs.Stats> {
    return call<fs.Stats>('fstat', this.path, (done) => fs.fstat(this.#fd, done));
  }

  async close(): Promise<void> {
    if (this.#readFd !== this.#fd) await callVoid('close', this.path, (done) => fs.close(this.#readFd, done));
    await callVoid('close', this.path, (done) => fs.close(this.#fd, done));
  }
}

/** The only part of WebAssembly that is used here. TypeScript declares it only in the DOM library. */
declare const WebAssembly: {
  readonly Memory: new (pages: {
    readonly initial: number;
    readonly maximum: number;
  }) => { readonly buffer: ArrayBuffer };
};

let pool: { bytes: Uint8Array; usedBytes: number } | null = null;

/** Allocates from WebAssembly memory, because no other JavaScript memory is guaranteed to start on a page boundary. */
function allocateFromPool(sizeBytes: number): Uint8Array {
  const size = alignUp(sizeBytes, ALIGNMENT_BYTES);
  if (pool === null || pool.usedBytes + size > pool.bytes.length) {
    const pages = Math.ceil(Math.max(size, POOL_CHUNK_BYTES) / WASM_PAGE_BYTES);
    // The memory never grows, because growing would detach existing views.
    const memory = new WebAssembly.Memory({ initial: pages, maximum: pages });
    pool = { bytes: new Uint8Array(memory.buffer), usedBytes: 0 };
  }
  const at = pool.usedBytes;
  pool.usedBytes += size;
  return pool.bytes.subarray(at, at + sizeBytes);
}

export interface NodeDiskOptions {
  /** Directory for relative paths. Default: the working directory. */
  readonly root?: string;
  /** Used instead of the detected mode, for tests of the fallbacks. */
  readonly durableMode?: DurableMode;
  /** Default: the platform of this machine. */
  readonly platform?: Platform;
}

/** Files of the operating system. */
export class NodeDisk implements Disk {
  readonly #root: string;
  readonly #forcedMode: DurableMode | undefined;
  readonly #platform: Platform;
  readonly #syncedParents = new Set<string>();
  readonly #modes = new Map<string, Promise<DurableMode>>();
  readonly #smallFiles: SmallFileReader;
  #probes = 0;

  constructor(options: NodeDiskOptions = {}, scheduler: Scheduler = new NodeScheduler()) {
    this.#smallFiles = new SmallFileReader(new NodeClock(), scheduler);
    this.#root = resolve(options.root ?? '.');
    this.#forcedMode = options.durableMode;
    this.#platform = options.platform ?? platformOf();
  }

  async open(path: string, options: OpenOptions): Promise<DiskFile> {
    const full = this.#resolve(path);
    const mode = options.durable === true ? await this.durableMode(dirname(full)) : null;
    const access = options.access === 'read' ? O_RDONLY : O_RDWR;
    const flags = access | (options.create === true ? O_CREAT : 0) | (mode === null ? 0 : FLAGS[mode]);
    const fd = await call<number>('open', full, (done) => fs.open(full, flags, FILE_MODE, done));
    if (mode !== 'direct') return new NodeDiskFile(full, fd, fd, mode);
    try {
      const readFd = await call<number>('open', full, (done) => fs.open(full, O_RDONLY, done));
      return new NodeDiskFile(full, fd, readFd, mode);
    } catch (error) {
      await callVoid('close', full, (done) => fs.close(fd, done));
      throw error;
    }
  }

  /**
   * Detects the mode once per directory, with an open and an aligned write: file systems refuse a mode at one or the
   * other.
   */
  durableMode(directory: string): Promise<DurableMode> {
    if (this.#forcedMode !== undefined) return Promise.resolve(this.#forcedMode);
    const full = this.#resolve(directory);
    let mode = this.#modes.get(full);
    if (mode === undefined) {
      mode = this.#detect(full);
      this.#modes.set(full, mode);
      mode.catch(() => this.#modes.delete(full));
    }
    return mode;
  }

  async #detect(directory: string): Promise<DurableMode> {
    for (const mode of this.#platform.durableModes)
      if (mode === 'fdatasync' || (await this.#probe(directory, mode))) return mode;
    return 'fdatasync';
  }

  async #probe(directory: string, mode: DurableMode): Promise<boolean> {
    const path = `${directory}/.probe-${process.pid}-${this.#probes++}`;
    const block = allocateFromPool(ALIGNMENT_BYTES);
    try {
      const fd = await call<number>('open', path, (done) =>
        fs.open(path, O_RDWR | O_CREAT | FLAGS[mode], FILE_MODE, done),
      );
      try {
        await call<number>('write', path, (done) => fs.write(fd, block, 0, block.length, 0, done));
      } finally {
        await callVoid('close', path, (done) => fs.close(fd, done));
      }
      return true;
    } catch (error) {
      if (
        error instanceof DiskError &&
        (error.code === 'EINVAL' || error.code === 'EOPNOTSUPP' || error.code === 'ENOTSUP')
      )
        return false;
      // A full disk says nothing about the mode. The open succeeded, and the caller's write will fail with ENOSPC
      // itself.
      if (error instanceof DiskError && error.code === 'ENOSPC' && error.operation === 'write') return true;
      throw error;
    } finally {
      await callVoid('unlink', path, (done) => fs.rm(path, { force: true }, done));
    }
  }

  async mkdir(path: string): Promise<void> {
    const full = this.#resolve(path);
    // `created` is the topmost new directory. The parents of all new directories must be synced.
    const created = await call<string | undefined>('mkdir', full, (done) =>
      fs.mkdir(full, { recursive: true, mode: DIRECTORY_MODE }, done),
    );
    if (created === undefined) return this.#syncParent(dirname(full));
    for (let directory = full; ; directory = dirname(directory)) {
      await this.syncDirectory(dirname(directory));
      if (directory === created || directory === dirname(directory)) return;
    }
  }

  /**
   * Syncs the parent of an existing directory, whose creator may have been killed before the sync. Once for each
   * parent.
   */
  async #syncParent(parent: string): Promise<void> {
    if (this.#syncedParents.has(parent)) return;
    this.#syncedParents.add(parent);
    try {
      await this.syncDirectory(parent);
    } catch (error) {
      // An operator created the directory where this process may not open the parent, or mounted it below an
      // automounter's root, which cannot be synced.
      if (!(error instanceof DiskError && ['EACCES', 'EPERM', 'EINVAL'].includes(error.code))) throw error;
    }
  }

  async list(path: string): Promise<string[]> {
    const full = this.#resolve(path);
    try {
      return (await call<string[]>('readdir', full, (done) => fs.readdir(full, done))).sort((a, b) => (a < b ? -1 : 1));
    } catch (error) {
      if (error instanceof DiskError && error.code === 'ENOENT') return [];
      throw error;
    }
  }

  readSmallFiles(directory: string, maxBytes: number): Promise<SmallFiles | null> {
    return this.#smallFiles.read(this.#resolve(directory), maxBytes);
  }

  async exists(path: string): Promise<boolean> {
    const full = this.#resolve(path);
    try {
      await call<fs.Stats>('stat', full, (done) => fs.stat(full, done));
      return true;
    } catch (error) {
      if (error instanceof DiskError && (error.code === 'ENOENT' || error.code === 'ENOTDIR')) return false;
      throw error;
    }
  }

  rename(from: string, to: string): Promise<void> {
    const source = this.#resolve(from);
    return this.#insist(() => callVoid('rename', source, (done) => fs.rename(source, this.#resolve(to), done)));
  }

  remove(path: string): Promise<void> {
    const full = this.#resolve(path);
    return callVoid('rm', full, (done) =>
      fs.rm(
        full,
        { recursive: true, force: true, maxRetries: this.#platform.refusesForMoments ? REFUSALS_TAKEN : 0 },
        done,
      ),
    );
  }

  /** Retries a refused rename, which has changed nothing. Any other failure is final. */
  async #insist(attempt: () => Promise<void>): Promise<void> {
    for (let refusals = 0; ; refusals++) {
      try {
        return await attempt();
      } catch (error) {
        const isRefusal = error instanceof DiskError && ['EPERM', 'EACCES', 'EBUSY'].includes(error.code);
        if (!isRefusal || !this.#platform.refusesForMoments || refusals === REFUSALS_TAKEN) throw error;
        await new Promise<void>((resolve) => realTimers.setTimer(FIRST_PAUSE_MS * 2 ** Math.min(refusals, 6), resolve));
      }
    }
  }

  async syncDirectory(path: string): Promise<void> {
    if (!this.#platform.syncsDirectories) return;
    const full = this.#resolve(path);
    const fd = await call<number>('open', full, (done) => fs.open(full, O_RDONLY, done));
    try {
      await callVoid('fsync', full, (done) => fs.fsync(fd, done));
    } finally {
      await callVoid('close', full, (done) => fs.close(fd, done));
    }
  }

  async space(path: string): Promise<DiskSpace> {
    const full = this.#resolve(path);
    return spaceOf(await call<fs.StatsFs>('statfs', full, (done) => fs.statfs(full, done)));
  }

  bootId(): Promise<string> {
    return this.#platform.bootId();
  }

  allocateAligned(sizeBytes: number): Uint8Array {
    return allocateFromPool(sizeBytes);
  }

  #resolve(path: string): string {
    return resolve(this.#root, path);
  }
}
