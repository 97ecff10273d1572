import type { ChildProcess, SpawnOptions } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RaftStatus } from '../../../src/protocol/operations/replicas.ts';
import { HostsUnavailable, type NetHost, NetHosts } from '../../tools/support/net-hosts.ts';
import { compileRelay } from '../relay/relay.ts';
import { compileShim, Shim } from '../shim/shim.ts';
import { Volumes } from '../volumes.ts';
import { Prober } from './prober.ts';
import { type Protection, protectedBy, unprotected } from './protection.ts';
import { BROKER_NAME, ChaosReplica, type ReplicaExit } from './replica.ts';

const MIB = 1024 * 1024;
const VOLUME_BYTES = 1536 * MIB;
/**
 * Small sizes, so that the run rolls segments, takes snapshots and truncates logs within minutes, and fits into memory.
 */
export const SETTINGS: Readonly<Record<string, string | number>> = {
  'cluster-id': 'chaos',
  'segment-bytes': 16 * MIB,
  'snapshot-interval-bytes': 32 * MIB,
  // Enough for at least two minutes: messages that retention deletes before a returning consumer reads them prove
  // nothing.
  'retention-bytes': 512 * MIB,
  'hot-tail-bytes': 16 * MIB,
  // A run plants the damage of years, so the scrub cannot take a day.
  'scrub-hours': 0,
  'archive-interval-ms': 1_000,
  'archive-retention-hours': 1,
};
/** All replicas share one directory as their archive. */
export const archiveSettings = (directory: string) =>
  ({ 'archive-url': join(directory, 'archive'), 'archive-key-file': 'none' }) as const;
/** Replicas 1…3 form the group; replica 4 is the spare for membership changes. */
export const MEMBERS: readonly number[] = [1, 2, 3];
export const SPARE = 4;
const CLIENT_HOSTS = 2;
const PROGRAM = join(import.meta.dirname, '../../../src/cli/main.ts');
const FAKETIME_LIBRARIES = ['x86_64', 'aarch64'].map(
  (machine) => `/usr/lib/${machine}-linux-gnu/faketime/libfaketimeMT.so.1`,
);
const READY_TIMEOUT_MS = 60_000;
const POLL_MS = 100;
/** Delay before a process that exited by itself is restarted, as a supervisor would do. */
const RESTART_MS = 500;

export interface ClusterTools {
  /** For disk faults and power loss. */
  readonly shim: boolean;
  readonly clock: boolean;
  /** For delayed and reordered packets. */
  readonly relay: boolean;
  /** Brokers that admit every client, without TLS. */
  readonly open: boolean;
}

/** A replica exited although no fault targeted it. */
export interface UnexpectedExit extends ReplicaExit {
  readonly replica: string;
}

/** Exits without a clean stop. */
export interface Crashes {
  all: number;
  /** Recovery has other rules for such a log. A run meets them only after retention has deleted segments. */
  withReusedSegment: number;
  withCompressedSegment: number;
}

/** The variables as arguments of `env`. */
const words = (env: Readonly<Record<string, string>>): string[] =>
  Object.entries(env).map(([name, value]) => `${name}=${value}`);

/** Three replicas, a spare replica, clients and an operator, each on its own host (a network namespace). */
export class ChaosCluster {
  readonly hosts: NetHosts;
  readonly volumes: Volumes;
  readonly clients: readonly NetHost[];
  /** null: the run has no fault that needs it. */
  readonly relayProgram: string | null;
  readonly unexpectedExits: UnexpectedExit[] = [];
  readonly crashes: Crashes = { all: 0, withReusedSegment: 0, withCompressedSegment: 0 };
  readonly #replicas: ReadonlyMap<number, ChaosReplica>;
  readonly protection: Protection;
  readonly #operator: NetHost;
  readonly #prober: Prober;
  readonly #restarts = new Set<NodeJS.Timeout>();
  #destroyed: Promise<void> | null = null;

  private constructor(parts: {
    hosts: NetHosts;
    volumes: Volumes;
    clients: readonly NetHost[];
    operator: NetHost;
    replicas: ReadonlyMap<number, ChaosReplica>;
    relayProgram: string | null;
    protection: Protection;
  }) {
    this.hosts = parts.hosts;
    this.volumes = parts.volumes;
    this.clients = parts.clients;
    this.relayProgram = parts.relayProgram;
    this.protection = parts.protection;
    this.#operator = parts.operator;
    this.#replicas = parts.replicas;
    this.#prober = new Prober(parts.hosts, parts.operator);
    for (const replica of parts.replicas.values()) replica.onExit = (exit) => this.#ended(replica, exit);
  }

  /** Creates hosts and volumes, but starts no replica. @throws HostsUnavailable when a tool or permission is missing */
  static async create(logs: string, tools: ClusterTools): Promise<ChaosCluster> {
    const library = FAKETIME_LIBRARIES.find((path) => existsSync(path));
    if (tools.clock && library === undefined)
      throw new HostsUnavailable('no libfaketime: install it, or leave the fault `clock` out');
    mkdirSync(logs, { recursive: true });
    const hosts = await NetHosts.create();
    const volumes = await Volumes.create();
    try {
      const ids = [...MEMBERS, SPARE];
      const protection = tools.open
        ? unprotected()
        : protectedBy(
            volumes.directory,
            ids.map((id) => `n${id}`),
          );
      const { scheme, brokers: env } = protection;
      const shimLibrary = tools.shim ? await compileShim(volumes.directory) : null;
      const replicas = new Map<number, ChaosReplica>();
      const settings = { ...SETTINGS, ...archiveSettings(volumes.directory) };
      mkdirSync(archiveSettings(volumes.directory)['archive-url']);
      for (const id of ids) {
        const name = `n${id}`;
        const volume = await volumes.add(name, VOLUME_BYTES);
        const shim = shimLibrary === null ? null : new Shim(volumes.directory, name, shimLibrary, volume.path);
        const clock =
          tools.clock && library !== undefined ? { file: join(volumes.directory, `${name}.clock`), library } : null;
        const host = await hosts.add(name);
        replicas.set(
          id,
          new ChaosReplica({
            id,
            hosts,
            host,
            volume,
            shim,
            clock,
            logFile: join(logs, `${name}.log`),
            settings,
            scheme,
            env,
          }),
        );
      }
      const clients: NetHost[] = [];
      for (let at = 1; at <= CLIENT_HOSTS; at++) clients.push(await hosts.add(`c${at}`));
      const operator = await hosts.add('operator');
      const relayProgram = tools.relay ? await compileRelay(volumes.directory) : null;
      return new ChaosCluster({ hosts, volumes, clients, operator, replicas, relayProgram, protection });
    } catch (error) {
      await hosts.destroy();
      await volumes.destroy();
      throw error;
    }
  }

  /** The three that form the group. */
  get members(): readonly ChaosReplica[] {
    return MEMBERS.map((id) => this.replica(id));
  }
  get endpoints(): readonly string[] {
    return this.members.map(({ endpoint }) => endpoint);
  }

  replica(id: number): ChaosReplica {
    const found = this.#replicas.get(id);
    if (found === undefined) throw new Error(`no replica ${id}`);
    return found;
  }

  /** Starts all three, waits until each is ready, and creates the user of the clients. @throws Error */
  async start(): Promise<void> {
    this.startAll();
    const trouble = await this.waitRecovered(READY_TIMEOUT_MS);
    if (trouble !== null) throw new Error(`the replicas did not get ready: ${trouble}`);
    if (this.protection.createUser !== null) await this.cli(this.protection.createUser, READY_TIMEOUT_MS);
  }

  /** Also starts replicas that a fault kept down. */
  startAll(): void {
    for (const replica of this.members) replica.start(MEMBERS);
  }

  async status(replica: ChaosReplica): Promise<RaftStatus | null> {
    if (replica.pid === null) return null;
    const { status, text } = await this.#prober.ask(
      `${replica.adminUrl}/api/status`,
      undefined,
      this.protection.adminToken,
    );
    return status === 200 ? (JSON.parse(text) as RaftStatus) : null;
  }

  /** Waits until the replica answers at the current address of its host. @returns false after `timeoutMs` */
  async answers(replica: ChaosReplica, timeoutMs: number): Promise<boolean> {
    const deadlineMs = performance.now() + timeoutMs;
    while ((await this.status(replica)) === null) {
      if (performance.now() > deadlineMs) return false;
      await sleep(POLL_MS);
    }
    return true;
  }

  /**
   * @returns ms by which the replica's wall clock is ahead of ours, accurate to a second; null when it does not answer
   */
  async clockAheadMs(replica: ChaosReplica): Promise<number | null> {
    const { date } = await this.#prober.ask(`${replica.adminUrl}/livez`);
    return date === '' ? null : Date.parse(date) - Date.now();
  }

  /** @returns the replica that claims leadership in the highest term, or null */
  async leader(): Promise<number | null> {
    const found = await Promise.all(
      [...this.#replicas.values()].map(async (replica) => ({ id: replica.id, status: await this.status(replica) })),
    );
    const leaders = found.filter(({ status }) => status?.role === 'leader');
    return leaders.sort((left, right) => (right.status?.term ?? 0) - (left.status?.term ?? 0))[0]?.id ?? null;
  }

  /**
   * Waits until all three replicas run, are ready, vote, and have the entries that were committed when the last of them
   * came up.
   * @returns null, or the condition that does not hold after `timeoutMs`
   */
  async waitRecovered(timeoutMs: number, stop?: AbortSignal): Promise<string | null> {
    const deadlineMs = performance.now() + timeoutMs;
    let wanted: number | null = null;
    for (;;) {
      const found = await Promise.all(this.members.map((replica) => this.status(replica)));
      const statuses = found.filter((status) => status !== null);
      const voters = statuses.find(({ role }) => role === 'leader')?.voters ?? [];
      if (statuses.length === MEMBERS.length && voters.join() === MEMBERS.join()) {
        wanted ??= Math.max(...statuses.map(({ commitIndex }) => commitIndex));
        const behind = statuses.some(
          ({ appliedIndex, durableIndex }) => Math.min(appliedIndex, durableIndex) < (wanted as number),
        );
        if (!behind && (await this.#allReady())) return null;
      }
      if (stop?.aborted) return 'interrupted';
      if (performance.now() > deadlineMs) return this.#troubleOf(found, wanted);
      await sleep(POLL_MS);
    }
  }

  async #allReady(): Promise<boolean> {
    const answers = await Promise.all(this.members.map(({ adminUrl }) => this.#prober.ask(`${adminUrl}/readyz`)));
    return answers.every(({ status }) => status === 200);
  }

  async #troubleOf(found: readonly (RaftStatus | null)[], wanted: number | null): Promise<string> {
    const texts = this.members.map(async (replica, at) => {
      const status = found[at] ?? null;
      if (status === null)
        return `${replica.name} does not answer (${replica.pid === null ? 'not running' : `process state ${replica.processState()}`})`;
      const { role, term, voters = [], commitIndex, appliedIndex, durableIndex } = status;
      const ready = await this.#prober.ask(`${replica.adminUrl}/readyz`);
      const state = `${role} in term ${term}, voters ${voters.join()}, committed ${commitIndex}, applied ${appliedIndex}, durable ${durableIndex}`;
      return `${replica.name} is ${state}${ready.status === 200 ? '' : `, not ready: ${ready.text.trim()}`}`;
    });
    return `${(await Promise.all(texts)).join('; ')}; wanted up to ${wanted}`;
  }

  /**
   * Runs `ledgermq` on the operator's host.
   * @returns its output.
   * @throws Error with the output unless the exit code is 0
   */
  cli(args: readonly string[], timeoutMs: number): Promise<string> {
    const env = words(this.protection.operator);
    const command = [...env, process.execPath, PROGRAM, ...args, '--endpoint', this.endpoints.join(',')];
    return this.hosts.run(this.#operator, 'env', command, timeoutMs);
  }

  /** Starts a program that uses the cluster as a client. */
  spawnClient(host: NetHost, program: readonly string[], options: SpawnOptions): ChildProcess {
    return this.hosts.spawn(host, 'env', [...words(this.protection.clients), process.execPath, ...program], options);
  }

  /** Runs `raft add` or `raft remove` and waits for completion. @throws Error on failure or timeout */
  changeMembers(change: 'add' | 'remove', replica: ChaosReplica, timeoutMs: number): Promise<string> {
    const who = change === 'add' ? `${replica.id}@${new URL(replica.endpoint).host}` : String(replica.id);
    const seconds = String(Math.max(1, Math.floor(timeoutMs / 1000)));
    return this.cli(['raft', change, BROKER_NAME, who, '--timeout', seconds, '--json'], timeoutMs + 10_000);
  }

  /** Kills all processes in the hosts and removes hosts and volumes. Safe to repeat. */
  destroy(): Promise<void> {
    this.#destroyed ??= this.#destroy();
    return this.#destroyed;
  }

  async #destroy(): Promise<void> {
    for (const timer of this.#restarts) clearTimeout(timer);
    this.#prober.end();
    await this.hosts.destroy();
    for (const { shim } of this.#replicas.values()) shim?.close();
    await this.volumes.destroy();
  }

  #ended(replica: ChaosReplica, exit: ReplicaExit): void {
    if (this.#destroyed !== null) return;
    if (exit.code !== 0) {
      this.crashes.all++;
      if (replica.hasReusedSegment) this.crashes.withReusedSegment++;
      if (replica.hasCompressedSegment) this.crashes.withCompressedSegment++;
    }
    if (replica.held) return;
    this.unexpectedExits.push({ replica: replica.name, ...exit });
    const timer = setTimeout(() => {
      this.#restarts.delete(timer);
      if (!replica.held && this.#destroyed === null) replica.start(MEMBERS);
    }, RESTART_MS);
    this.#restarts.add(timer);
  }
}
