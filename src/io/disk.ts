/** A file operation failed. `code` is the errno name of the operating system: ENOSPC, EIO, ENOENT, … */
export class DiskError extends Error {
  override name = 'DiskError';
  readonly code: string;
  readonly operation: string;
  readonly path: string;
  constructor(code: string, operation: string, path: string, options?: ErrorOptions) {
    super(`${operation} ${path}: ${code}`, options);
    this.code = code;
    this.operation = operation;
    this.path = path;
  }
}

/**
 * Whether an operation failed because of a full disk or a lack of descriptors, so that it may succeed later. Never true
 * for a sync: after a failed one the content on disk is unknown, whatever the error code is.
 */
export function isOutOfSpace(error: unknown): boolean {
  if (!(error instanceof DiskError)) return false;
  // Clients' connections may use up all descriptors. If the leader ended because of that, they would move to the next
  // leader.
  if (error.code === 'EMFILE' || error.code === 'ENFILE') return error.operation === 'open';
  if (error.code !== 'ENOSPC' && error.code !== 'EDQUOT') return false;
  // A rename may need a block for its directory. It is atomic, so one that is refused has changed nothing.
  return ['open', 'write', 'ftruncate', 'mkdir', 'rename'].includes(error.operation);
}

export interface OpenOptions {
  readonly access: 'read' | 'readwrite';
  /** Create when missing. The caller syncs the directory afterwards. */
  readonly create?: boolean;
  /**
   * A resolved write() is on stable storage (O_DIRECT|O_DSYNC where the file system has it, else O_DSYNC, else
   * write + fdatasync). Buffers, lengths and positions must then be multiples of `alignmentBytes`.
   */
  readonly durable?: boolean;
}

export interface DiskFile {
  readonly path: string;
  /** Required alignment of durable writes; 1 = none. */
  readonly alignmentBytes: number;
  /**
   * Writes all of `bytes` (short writes are continued) or rejects with a DiskError. `bytes` must not change until then.
   */
  write(bytes: Uint8Array, position: number): Promise<void>;
  /** @returns bytes read: fewer than requested only at the end of the file. Reads need no alignment. */
  read(into: Uint8Array, position: number): Promise<number>;
  /** fdatasync. After a rejected sync the caller must not use the file for writes any more. */
  sync(): Promise<void>;
  truncate(sizeBytes: number): Promise<void>;
  sizeBytes(): Promise<number>;
  /** Stays the same while the file exists, also if its volume moves to another machine. A copy of it has another one. */
  identity(): Promise<string>;
  /** Whether any directory still has a link to the file. Missing on disks without hard links. */
  hasName?(): Promise<boolean>;
  close(): Promise<void>;
}

/**
 * Space of a file system, as `df` shows it. `totalBytes` is the sum of the used space and of the free space for this
 * process.
 */
export interface DiskSpace {
  readonly freeBytes: number;
  readonly totalBytes: number;
}

/** Contents of the files of a directory, by name, sorted. */
export type SmallFiles = ReadonlyMap<string, Uint8Array>;

/** Access to files. Paths are absolute, or relative to a root of the implementation. */
export interface Disk {
  open(path: string, options: OpenOptions): Promise<DiskFile>;
  /** Creates a directory with its parents, durably. Does nothing if it exists. */
  mkdir(path: string): Promise<void>;
  /** Sorted names in a directory; empty when it is missing. */
  list(path: string): Promise<string[]>;
  /**
   * A shortcut for a start that reads thousands of directories. It may block the event loop for one access to the disk.
   * @returns null if the files have more than `maxBytes` together, if a read fails, or if list() and open() would be
   * quicker
   */
  readSmallFiles?(directory: string, maxBytes: number): Promise<SmallFiles | null>;
  exists(path: string): Promise<boolean>;
  rename(from: string, to: string): Promise<void>;
  /** Removes a file or a directory with its content. Does nothing if it is missing. */
  remove(path: string): Promise<void>;
  /** Makes creations, renames and removals in the directory durable. */
  syncDirectory(path: string): Promise<void>;
  space(path: string): Promise<DiskSpace>;
  /**
   * Changes when the machine restarts, and data that was only in the page cache is lost. Normally it does not change
   * when only the process restarts. On systems that have no id for a boot, each process gets another value.
   */
  bootId(): Promise<string>;
  /** Zeroed memory on a 4 KiB boundary, as direct writes need it. It is never freed, so callers must reuse it. */
  allocateAligned(sizeBytes: number): Uint8Array;
}

/** Whether a sector could not be read. Only the data in it is damaged, not the rest of the file. */
export function isUnreadable(error: unknown): boolean {
  return error instanceof DiskError && error.code === 'EIO' && error.operation === 'read';
}
