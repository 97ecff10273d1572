import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, openSync, readFileSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { hostPort } from '../../base/host-port.ts';
import { FILE_MODE } from '../../io/node/file-modes.ts';
import { makeDirectory } from '../../io/node/make-directory.ts';
import { type Platform, platformOf } from '../../io/node/platform.ts';
import { programFile } from '../../io/node/programs.ts';
import { readSecretFile } from '../../io/node/secret-file.ts';
import { Exit } from '../context.ts';
import { typedPath } from '../input/typed-path.ts';
import { inheritedSetting } from './inherited-settings.ts';
import { httpGet } from './local-ports.ts';

/**
 * V8 flags of a replica. V8 collects the whole heap when its old generation and the external memory have grown by a
 * share of the heap size, which is small here: reading 200 MB/s from sockets in chunks of 64 KB caused ten full
 * collections a second, a fifth of the two cores. A larger initial old generation reduces them to one a second. The
 * chunks are freed by collections of the young generation only. One of 16 MiB fills slowly, because a message allocates
 * little. With 1 or 2 MiB, the chunks are freed before they count as growth, and each pause is short. Single sends:
 * 201,000–217,000/s with a p99 of 11–12 ms; without this 143,000–195,000/s and 18–28 ms. Most of such a collection is a
 * fixed cost, so with many lone jobs the leader pauses for 17 µs a job with 2 MiB, and for 30 µs with 1 MiB. These
 * settings were not better: a young generation of 64 MiB, an old one of 512 MiB, --single-threaded-gc,
 * --no-parallel-scavenge, --v8-pool-size=1.
 */
const RUNTIME_FLAGS = ['--initial-old-space-size=128', '--max-semi-space-size=2'];
/**
 * Enables Node's compile cache by the environment, because main.ts, which enables it for its imports, is itself loaded
 * earlier. In a checkout, main.ts alone would load the type stripper into each replica, which costs 17 MB of memory.
 */
const COMPILE_CACHE = { NODE_COMPILE_CACHE: join(tmpdir(), 'node-compile-cache') };
const MAX_LOG_FILE_BYTES = 64 * 1024 * 1024;
const LOG_TAIL_BYTES = 2000;
/** Errors for a full disk, an exceeded quota, or too many open files. */
const SHORTAGES: ReadonlySet<string | undefined> = new Set(['ENOSPC', 'EDQUOT', 'EMFILE', 'ENFILE']);
const PROBE_TIMEOUT_MS = 1000;

export interface LocalReplicaOptions {
  readonly brokerName: string;
  readonly replicaId: number;
  readonly host: string;
  readonly port: number;
  readonly dataDir: string;
  /** Options for `ledgermq broker`. */
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** Default: this machine's. */
  readonly platform?: Pick<Platform, 'asksBySignal'>;
}

export interface ReplicaExit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/**
 * One `ledgermq broker` process of a local cluster.
 *
 * The child has its own process group, so that Ctrl-C in the terminal reaches only the supervisor. The child ends when
 * its standard input closes, which also happens when the supervisor is killed with -9.
 */
export class LocalReplica {
  readonly brokerName: string;
  readonly replicaId: number;
  readonly endpoint: string;
  readonly adminUrl: string;
  readonly dataDir: string;
  readonly logFile: string;
  /** The program that the next spawn() runs: this release, or another one in upgrade tests. */
  program = programFile('commandLine');
  readonly #options: LocalReplicaOptions;
  #child: ChildProcess | null = null;
  #exited: Promise<ReplicaExit> = Promise.resolve({ code: null, signal: null });
  #lastExit: ReplicaExit | null = null;

  constructor(options: LocalReplicaOptions) {
    this.#options = options;
    this.brokerName = options.brokerName;
    this.replicaId = options.replicaId;
    this.endpoint = `${requiresTls('clientTls') ? 'wss' : 'ws'}://${hostPort(options.host, options.port)}`;
    this.adminUrl = `${requiresTls('adminTls') ? 'https' : 'http'}://${hostPort(options.host, options.port + 2)}`;
    this.dataDir = options.dataDir;
    this.logFile = join(dirname(options.dataDir), `${options.brokerName}-${options.replicaId}.log`);
  }

  /** Process id; null while the replica is not running. */
  get pid(): number | null {
    return this.#child?.pid ?? null;
  }

  get running(): boolean {
    return this.#child !== null;
  }

  /** Result of the last exit; null if the process has never ended. */
  get lastExit(): ReplicaExit | null {
    return this.#lastExit;
  }

  /** The replica ended because of wrong settings, so a restart would fail in the same way. */
  get isMisconfigured(): boolean {
    return this.#child === null && this.#lastExit?.code === Exit.usage;
  }

  /** The last message that the replica logged for users, such as the reason why it did not start. */
  get lastWords(): string {
    return (
      this.logTail()
        .split(/^ledgermq: /m)
        .at(-1)
        ?.trim() ?? ''
    );
  }

  /** @param onExit called once when the process ends, for whatever reason */
  spawn(onExit: (exit: ReplicaExit) => void): void {
    if (this.#child !== null) return;
    const log = this.#openLog();
    const child = spawn(
      process.execPath,
      [...RUNTIME_FLAGS, this.program, 'broker', '--stop-with-stdin', ...this.#options.args],
      {
        stdio: ['pipe', log, log],
        detached: true,
        windowsHide: true,
        env: { ...COMPILE_CACHE, ...process.env, ...this.#options.env },
      },
    );
    if (log !== 'ignore') closeSync(log);
    // The pipe breaks when the child ends first; onExit handles that.
    child.stdin?.on('error', () => undefined);
    this.#child = child;
    this.#exited = new Promise((resolve) => {
      const ended = (exit: ReplicaExit): void => {
        if (this.#child !== child) return;
        this.#child = null;
        this.#lastExit = exit;
        resolve(exit);
        onExit(exit);
      };
      child.once('exit', (code, signal) => ended({ code, signal }));
      child.once('error', () => ended({ code: null, signal: null }));
    });
  }

  /** If the disk is full or no descriptor is free, the replica runs without a log file; its next start tries again. */
  #openLog(): number | 'ignore' {
    try {
      makeDirectory(dirname(this.logFile));
      return openSync(this.logFile, sizeOf(this.logFile) > MAX_LOG_FILE_BYTES ? 'w' : 'a', FILE_MODE);
    } catch (error) {
      if (!SHORTAGES.has((error as NodeJS.ErrnoException).code)) throw error;
      return 'ignore';
    }
  }

  /** Sends a signal and resolves when the process has ended. After `graceMs` the process is killed with -9. */
  async end(signal: NodeJS.Signals, graceMs: number): Promise<ReplicaExit> {
    const child = this.#child;
    if (child === null) return this.#exited;
    // On platforms where SIGTERM kills at once, closing standard input requests a clean stop.
    if (signal === 'SIGTERM' && !(this.#options.platform ?? platformOf()).asksBySignal) child.stdin?.end();
    else child.kill(signal);
    const killer = setTimeout(() => child.kill('SIGKILL'), graceMs);
    const exit = await this.#exited;
    clearTimeout(killer);
    return exit;
  }

  /** SIGSTOP, SIGCONT, … */
  signal(signal: NodeJS.Signals): void {
    this.#child?.kill(signal);
  }

  async isReady(): Promise<boolean> {
    if (this.#child === null) return false;
    const answer = await httpGet(`${this.adminUrl}/readyz`, PROBE_TIMEOUT_MS);
    return answer?.status === 200;
  }

  /** Returns /api/status, or null when the replica does not answer. */
  async status(timeoutMs = PROBE_TIMEOUT_MS): Promise<Record<string, unknown> | null> {
    const answer = await httpGet(`${this.adminUrl}/api/status`, timeoutMs, adminToken());
    return answer?.status === 200 ? (JSON.parse(answer.text) as Record<string, unknown>) : null;
  }

  /** Returns why the replica is not ready: the failed checks, or the end of its log. */
  async trouble(): Promise<string> {
    const answer = this.#child === null ? null : await httpGet(`${this.adminUrl}/readyz`, PROBE_TIMEOUT_MS);
    const text = answer === null ? this.logTail() : answer.text.trim();
    // With a full disk, the log file is empty, too.
    return text === '' ? `${this.logFile} is empty; is there free space on its disk?` : text;
  }

  logTail(): string {
    try {
      return readFileSync(this.logFile, 'utf8').slice(-LOG_TAIL_BYTES).trim();
    } catch {
      return '(no log)';
    }
  }
}

/** The header for the status, if the environment, which the replicas inherit, makes them ask for a token. */
function adminToken(): Readonly<Record<string, string>> {
  const path = typedPath(inheritedSetting('adminTokenFile'));
  return path === '' ? {} : { authorization: `Bearer ${readSecretFile(path)}` };
}

/** Whether the environment, which the replicas inherit, makes them refuse plaintext on a port. */
function requiresTls(key: 'clientTls' | 'adminTls'): boolean {
  return inheritedSetting(key) === 'required';
}

function sizeOf(file: string): number {
  return statSync(file, { throwIfNoEntry: false })?.size ?? 0;
}
