import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { posix } from 'node:path';
import { promisify } from 'node:util';

/** Method that makes a write durable, best first. */
export type DurableMode = 'direct' | 'dsync' | 'fdatasync';

/** Differences between operating systems. Only Linux is for production; tests simulate the others. */
export interface Platform {
  /**
   * Methods that reach stable storage, best first. A file system may not support the first ones, so they are probed.
   */
  readonly durableModes: readonly DurableMode[];
  /** Whether a directory must be synced to make the names in it durable. */
  readonly syncsDirectories: boolean;
  /**
   * Whether a rename or a removal may be refused for a moment, because a virus scanner or an indexer has the file open.
   */
  readonly refusesForMoments: boolean;
  /** Whether a signal can ask a process to end. On other systems each signal ends it at once, like SIGKILL. */
  readonly asksBySignal: boolean;
  /** See Disk.bootId(). */
  bootId(): Promise<string>;
  /** Directory for the configuration of users' programs; null if the variables do not say where it is. */
  configDirectory(env: Readonly<Record<string, string | undefined>>): string | null;
  /** Name and parent of a process; null when the system does not provide them. */
  parentOf(pid: number): Promise<ProcessParent | null>;
}

export interface ProcessParent {
  readonly name: string;
  readonly parentPid: number;
}

/** Access to files and programs of the system. Tests replace it to simulate other platforms. */
export interface PlatformSources {
  readFile(path: string): Promise<string>;
  /** @returns standard output */
  run(program: string, args: readonly string[]): Promise<string>;
}

const SYSTEM: PlatformSources = {
  readFile: (path) => readFile(path, 'utf8'),
  run: async (program, args) =>
    (await promisify(execFile)(program, args, { timeout: 10_000, windowsHide: true })).stdout,
};

/**
 * Boot id for systems that have none; it differs for each process. A replica that flushes asynchronously then assumes
 * after each restart that it lost its last writes, which is safe.
 */
const UNKNOWN_BOOT = `unknown-${randomUUID()}`;

const WINDOWS_BOOTS =
  'HKLM\\SYSTEM\\CurrentControlSet\\Control\\Session Manager\\Memory Management\\PrefetchParameters';

/** @param system a value of process.platform; an unknown one is treated as a plain POSIX system */
export function platformOf(system: string = process.platform, sources: PlatformSources = SYSTEM): Platform {
  const unix = {
    syncsDirectories: true,
    refusesForMoments: false,
    asksBySignal: true,
    configDirectory: unixConfigDirectory,
  };
  switch (system) {
    case 'linux':
      return {
        ...unix,
        durableModes: ['direct', 'dsync', 'fdatasync'],
        bootId: () => bootIdOf(() => sources.readFile('/proc/sys/kernel/random/boot_id'), /^[0-9a-f-]{36}$/),
        // Format: PID (NAME) STATE PARENT …; the name may contain brackets and spaces.
        parentOf: (pid) => parentIn(() => sources.readFile(`/proc/${pid}/stat`), /\((?<name>.*)\) \S+ (?<parent>\d+) /),
      };
    case 'darwin':
      return {
        ...unix,
        // On macOS, O_DSYNC does not flush the drive's cache. Node's fdatasync uses F_FULLFSYNC, which does.
        durableModes: ['fdatasync'],
        bootId: () =>
          bootIdOf(() => sources.run('/usr/sbin/sysctl', ['-n', 'kern.bootsessionuuid']), /^[0-9A-Fa-f-]{36}$/),
        parentOf: (pid) =>
          parentIn(
            () => sources.run('ps', ['-o', 'ppid=,comm=', '-p', String(pid)]),
            /(?<parent>\d+) +(?:.*\/)?-?(?<name>.+)/,
          ),
      };
    case 'win32':
      return {
        durableModes: ['fdatasync'],
        // NTFS has a journal for names, and refuses to sync a directory. A power loss can still remove files that were
        // just created, and the replica must then copy the log from the others.
        syncsDirectories: false,
        refusesForMoments: true,
        asksBySignal: false,
        configDirectory: (env) => env['APPDATA'] || null,
        bootId: () =>
          bootIdOf(
            () => sources.run('reg', ['query', WINDOWS_BOOTS, '/v', 'BootId']),
            /BootId\s+REG_DWORD\s+(0x[0-9a-f]+)/i,
          ),
        parentOf: () => Promise.resolve(null),
      };
    default:
      return {
        ...unix,
        durableModes: ['fdatasync'],
        bootId: () => Promise.resolve(UNKNOWN_BOOT),
        parentOf: () => Promise.resolve(null),
      };
  }
}

/** The XDG base directory. macOS has another convention for applications, but command lines use this one there, too. */
function unixConfigDirectory(env: Readonly<Record<string, string | undefined>>): string | null {
  const { XDG_CONFIG_HOME: given = '', HOME: home = '' } = env;
  // The specification says to ignore a relative path.
  if (posix.isAbsolute(given)) return given;
  return home === '' ? null : posix.join(home, '.config');
}

async function bootIdOf(ask: () => Promise<string>, pattern: RegExp): Promise<string> {
  const answer = await ask().catch(emptyWhereMissing);
  const found = pattern.exec(answer.trim());
  return found === null ? UNKNOWN_BOOT : (found[1] ?? found[0]);
}

/**
 * Returns '' when the system has no boot id: there is no /proc, program or registry entry. Any other failure may be
 * temporary and is thrown, because it must not look like a new boot.
 */
function emptyWhereMissing(error: { readonly code?: string | number | null }): string {
  if (typeof error.code === 'number' || ['ENOENT', 'EACCES', 'EPERM'].includes(error.code ?? '')) return '';
  throw error;
}

async function parentIn(ask: () => Promise<string>, pattern: RegExp): Promise<ProcessParent | null> {
  const { name, parent } = pattern.exec((await ask().catch(() => '')).trim())?.groups ?? {};
  return name === undefined || parent === undefined ? null : { name, parentPid: Number(parent) };
}
