import { randomBytes } from 'node:crypto';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { counted } from '../../base/counted.ts';
import { type ConfigKey, flagOf } from '../../config.ts';
import type { Brokers } from '../connection/brokers.ts';
import { usageError } from '../context.ts';
import { type GivenSettings, inheritedSetting } from './inherited-settings.ts';
import { localBrokers } from './local-login.ts';
import { blockIsFree, freeBasePort, PORT_STRIDE } from './local-ports.ts';
import { LocalReplica, type ReplicaExit } from './local-replica.ts';

export interface LocalClusterOptions {
  /**
   * Directory of the cluster: data in DIR/<brokerName>-<replicaId>/, logs in DIR/<brokerName>-<replicaId>.log. Reused
   * if it exists.
   */
  readonly dir: string;
  /** Number of broker groups, 1 (default) … 9; their names are a, b, c … */
  readonly groups?: number;
  /** Replicas of each broker group: 1, 3 or 5. Default 3. */
  readonly replicas?: number;
  /** Client port of the first replica, +10 for each further one; 0 (default) chooses a free block. */
  readonly basePort?: number;
  /** Default: local. */
  readonly clusterId?: string;
  /** Settings for all replicas. Identity, ports and directory cannot be changed. */
  readonly settings?: GivenSettings;
  /** Restart a replica that ended unexpectedly, after 1, 2, 4 … 30 s. Default false. */
  readonly restart?: boolean;
  /** How long the start waits for the replicas. Default 30 s. */
  readonly readyTimeoutMs?: number;
  readonly onEvent?: (event: ClusterEvent) => void;
}

export type ClusterEvent =
  /** `again`: the replica has run before. */
  | {
      readonly event: 'started';
      readonly brokerName: string;
      readonly replicaId: number;
      readonly pid: number;
      readonly again: boolean;
    }
  /** `expected`: the cluster stopped or killed it. */
  | ({
      readonly event: 'exited';
      readonly brokerName: string;
      readonly replicaId: number;
      readonly expected: boolean;
      readonly restartInMs: number | null;
    } & ReplicaExit);

export const LOCAL_HOST = '127.0.0.1';
const MAX_LOCAL_GROUPS = 9;
/** a, b, c … */
const localBrokerName = (group: number): string => String.fromCharCode('a'.charCodeAt(0) + group);
const FIRST_GROUP = localBrokerName(0);
const READY_TIMEOUT_MS = 30_000;
const READY_POLL_MS = 25;
const STOP_GRACE_MS = 15_000;
const MAX_PORT_TRIES = 3;
const MAX_RESTART_DELAY_MS = 30_000;
/**
 * After this many failed starts the cluster gives up: the reason is permanent, such as a port in use or another
 * cluster's directory.
 */
const MAX_FAILED_STARTS = 3;
/** If a replica ran for at least this long, its restart delay begins at 1 s again. */
const HEALTHY_RUN_MS = 60_000;

/**
 * A cluster whose replicas are processes on this machine, for `dev`, `demo`, `bench` and the end-to-end tests.
 * A replica is identified by its broker group (default: the first one) and its id in it, 1…N.
 */
export class LocalCluster {
  readonly replicas: readonly LocalReplica[];
  readonly basePort: number;
  readonly dir: string;
  readonly #options: LocalClusterOptions;
  readonly #expectedExits = new Set<LocalReplica>();
  readonly #restartTimers = new Map<LocalReplica, NodeJS.Timeout>();
  readonly #restartCounts = new Map<LocalReplica, { count: number; startedMs: number }>();
  #state = 'running' as 'running' | 'stopping';

  private constructor(options: LocalClusterOptions, basePort: number, groups: number, count: number) {
    this.#options = options;
    this.basePort = basePort;
    this.dir = resolve(options.dir);
    // With a secret from the environment, brokers that were started separately can join.
    const peerSecret = process.env['LEDGERMQ_PEER_SECRET'] || randomBytes(32).toString('hex');
    const portOf = (group: number, at: number): number => basePort + PORT_STRIDE * (group * count + at);
    // One seed of each group is enough to find all others. A single group needs none.
    const seeds = groups === 1 ? [] : Array.from({ length: groups }, (_, group) => `${LOCAL_HOST}:${portOf(group, 0)}`);
    this.replicas = Array.from({ length: groups * count }, (_, number) => {
      const group = Math.floor(number / count);
      const at = number % count;
      const brokerName = localBrokerName(group);
      const port = portOf(group, at);
      const dataDir = join(this.dir, `${brokerName}-${at + 1}`);
      const replicas = Array.from(
        { length: count },
        (_, each) => `${each + 1}@${LOCAL_HOST}:${portOf(group, each)}`,
      ).join(',');
      const identity = {
        clusterId: options.clusterId ?? 'local',
        brokerName,
        replicaId: at + 1,
        dataDir,
        host: LOCAL_HOST,
        port,
        replicas,
      };
      // Replica r of every group counts as running on machine r, so that leaders are balanced as on real machines.
      const several = seeds.length === 0 ? {} : { machine: `machine-${at + 1}`, seeds: seeds.join(',') };
      const settings = { ...several, ...options.settings, ...identity };
      const args = Object.entries(settings).flatMap(([key, value]) => [`--${flagOf(key as ConfigKey)}`, String(value)]);
      const env = { LEDGERMQ_PEER_SECRET: peerSecret };
      return new LocalReplica({ brokerName, replicaId: at + 1, host: LOCAL_HOST, port, dataDir, args, env });
    });
  }

  /**
   * Starts all replicas and waits until each is ready. If it fails, no replica is left running.
   * @throws Error with the replica that is not ready, and the reason
   */
  static async start(options: LocalClusterOptions): Promise<LocalCluster> {
    const count = options.replicas ?? 3;
    if (![1, 3, 5].includes(count)) throw new Error(`a broker group has 1, 3 or 5 replicas, not ${count}`);
    const groups = options.groups ?? 1;
    if (!Number.isInteger(groups) || groups < 1 || groups > MAX_LOCAL_GROUPS)
      throw new Error(`a local cluster has 1 … ${MAX_LOCAL_GROUPS} broker groups, not ${groups}`);
    // The start of several groups ends with a question to each replica. Without a login for it, fail before anything
    // runs.
    if (groups > 1) localBrokers([], options.settings);
    const asked = options.basePort ?? 0;
    if (asked !== 0 && !(await blockIsFree(LOCAL_HOST, asked, groups * count))) {
      throw new Error(
        `a port between ${asked} and ${asked + PORT_STRIDE * groups * count} is in use; choose another base port, or 0 for a free block`,
      );
    }
    for (let tries = 1; ; tries++) {
      const cluster = new LocalCluster(
        options,
        asked === 0 ? await freeBasePort(LOCAL_HOST, groups * count) : asked,
        groups,
        count,
      );
      try {
        for (const replica of cluster.replicas) cluster.#spawn(replica);
        await cluster.waitReady(undefined, options.readyTimeoutMs);
        if (groups > 1 && !(await cluster.isStandby())) {
          const { untilGroupsMet } = await import('./groups-met.ts');
          await untilGroupsMet(cluster.brokers, groups, options.readyTimeoutMs ?? READY_TIMEOUT_MS);
        }
        return cluster;
      } catch (error) {
        await cluster.kill();
        // Another process took a port between the check and its use: try another block.
        const taken = cluster.replicas.some((replica) => replica.logTail().includes('EADDRINUSE'));
        if (!taken || asked !== 0 || tries === MAX_PORT_TRIES) throw error;
      }
    }
  }

  get endpoints(): string[] {
    return this.replicas.map((replica) => replica.endpoint);
  }
  /** For clients of this process. @throws CommandError (usage) if they must log in, but the cluster has no user */
  get brokers(): Brokers {
    return localBrokers(this.endpoints, this.#options.settings);
  }
  get admin(): string[] {
    return this.replicas.map((replica) => replica.adminUrl);
  }
  get pids(): (number | null)[] {
    return this.replicas.map((replica) => replica.pid);
  }

  /** Names of all broker groups. */
  get brokerNames(): string[] {
    return [...new Set(this.replicas.map(({ brokerName }) => brokerName))];
  }

  replica(replicaId: number, brokerName = FIRST_GROUP): LocalReplica {
    const replica = this.replicas.find((each) => each.brokerName === brokerName && each.replicaId === replicaId);
    if (replica === undefined) throw new Error(`broker group ${brokerName} has no replica ${replicaId}`);
    return replica;
  }

  #group(brokerName: string): LocalReplica[] {
    return this.replicas.filter((replica) => replica.brokerName === brokerName);
  }

  /** Whether a replica follows another site. */
  async isStandby(): Promise<boolean> {
    if (inheritedSetting('standbyOf', this.#options.settings) === '') return false;
    return (await Promise.all(this.replicas.map((replica) => replica.status()))).some(
      (status) => status?.['role'] === 'following',
    );
  }

  /**
   * Id of the group's leader. If several replicas report to be leader, the highest term wins; null if there is none.
   */
  async leader(brokerName = FIRST_GROUP): Promise<number | null> {
    const answers = await Promise.all(
      this.#group(brokerName).map((replica) => (replica.running ? replica.status() : null)),
    );
    const leaders = answers
      .filter((answer) => answer !== null && answer['role'] === 'leader')
      .sort((left, right) => Number(right?.['term']) - Number(left?.['term']));
    return leaders.length === 0 ? null : Number(leaders[0]?.['replicaId']);
  }

  /** Waits until a leader answers. @throws Error after `timeoutMs` */
  async waitLeader(brokerName = FIRST_GROUP, timeoutMs = READY_TIMEOUT_MS): Promise<number> {
    const deadlineMs = performance.now() + timeoutMs;
    for (;;) {
      const leader = await this.leader(brokerName);
      if (leader !== null) return leader;
      if (performance.now() > deadlineMs)
        throw new Error(`broker group ${brokerName} has no leader after ${timeoutMs} ms`);
      await sleep(READY_POLL_MS);
    }
  }

  /** Waits until one replica, or all, are ready. @throws Error with the reason when one ends or is not ready in time */
  async waitReady(replicaId?: number, timeoutMs = READY_TIMEOUT_MS, brokerName = FIRST_GROUP): Promise<void> {
    const waiting = replicaId === undefined ? this.replicas : [this.replica(replicaId, brokerName)];
    const deadlineMs = performance.now() + timeoutMs;
    await Promise.all(
      waiting.map(async (replica) => {
        while (!(await replica.isReady())) {
          if (replica.isMisconfigured) throw usageError(`no replica can start: ${replica.lastWords}`);
          const starts = this.#restartCounts.get(replica)?.count ?? 0;
          if (!replica.running && starts >= MAX_FAILED_STARTS)
            throw new Error(
              `replica ${nameOf(replica)} was started ${counted(starts, 'time')} and ended each time before it was ready:\n${replica.lastWords}`,
            );
          if (!replica.running && !this.#options.restart)
            throw new Error(`replica ${nameOf(replica)} ended:\n${replica.logTail()}`);
          if (performance.now() > deadlineMs) {
            throw new Error(
              `replica ${nameOf(replica)} is not ready after ${timeoutMs} ms:\n${await replica.trouble()}`,
            );
          }
          await sleep(READY_POLL_MS);
        }
      }),
    );
  }

  /** Kills one replica, or all, with kill -9. They are not restarted automatically. */
  async kill(replicaId?: number, brokerName = FIRST_GROUP): Promise<void> {
    if (replicaId === undefined) this.#state = 'stopping';
    await this.#end(replicaId === undefined ? this.replicas : [this.replica(replicaId, brokerName)], 'SIGKILL');
  }

  /** Kills all replicas of a broker group with kill -9. */
  async killGroup(brokerName: string): Promise<void> {
    await this.#end(this.#group(brokerName), 'SIGKILL');
  }

  /** Starts all replicas of a killed group, and waits until they are ready. */
  async restartGroup(brokerName: string, timeoutMs = READY_TIMEOUT_MS): Promise<void> {
    const replicas = this.#group(brokerName);
    for (const replica of replicas) this.#spawn(replica);
    await Promise.all(replicas.map(({ replicaId }) => this.waitReady(replicaId, timeoutMs, brokerName)));
  }

  /** Stops one replica cleanly (SIGTERM). */
  async stopReplica(replicaId: number, brokerName = FIRST_GROUP): Promise<ReplicaExit> {
    const replica = this.replica(replicaId, brokerName);
    await this.#end([replica], 'SIGTERM');
    return replica.lastExit as ReplicaExit;
  }

  /** Starts a replica that was killed or stopped, and waits until it is ready. */
  async restart(replicaId: number, timeoutMs = READY_TIMEOUT_MS, brokerName = FIRST_GROUP): Promise<void> {
    this.#spawn(this.replica(replicaId, brokerName));
    await this.waitReady(replicaId, timeoutMs, brokerName);
  }

  /** Stops all replicas cleanly, and kills those that do not end in time. Repeated calls wait for the same end. */
  async stop(): Promise<void> {
    this.#state = 'stopping';
    await this.#end(this.replicas, 'SIGTERM');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }

  async #end(replicas: readonly LocalReplica[], signal: NodeJS.Signals): Promise<void> {
    // Also cancel the restart of a replica that crashed before.
    for (const replica of replicas) this.#cancelRestart(replica);
    const running = replicas.filter((replica) => replica.running);
    for (const replica of running) this.#expectedExits.add(replica);
    await Promise.all(running.map((replica) => replica.end(signal, STOP_GRACE_MS)));
  }

  #spawn(replica: LocalReplica): void {
    this.#cancelRestart(replica);
    if (this.#state === 'stopping' || replica.running) return;
    this.#expectedExits.delete(replica);
    const again = this.#restartCounts.has(replica);
    const runs = this.#restartCounts.get(replica) ?? { count: 0, startedMs: 0 };
    this.#restartCounts.set(replica, { count: runs.count, startedMs: performance.now() });
    replica.spawn((exit) => this.#onExit(replica, exit));
    const { brokerName, replicaId } = replica;
    this.#options.onEvent?.({ event: 'started', brokerName, replicaId, pid: replica.pid ?? 0, again });
  }

  #onExit(replica: LocalReplica, exit: ReplicaExit): void {
    const expected = this.#state === 'stopping' || this.#expectedExits.has(replica);
    const restartInMs =
      expected || !this.#options.restart || replica.isMisconfigured ? null : this.#restartDelayMs(replica);
    const { brokerName, replicaId } = replica;
    this.#options.onEvent?.({ event: 'exited', brokerName, replicaId, expected, restartInMs, ...exit });
    if (restartInMs === null) return;
    this.#restartTimers.set(
      replica,
      setTimeout(() => this.#spawn(replica), restartInMs),
    );
  }

  #cancelRestart(replica: LocalReplica): void {
    clearTimeout(this.#restartTimers.get(replica));
    this.#restartTimers.delete(replica);
  }

  #restartDelayMs(replica: LocalReplica): number {
    const runs = this.#restartCounts.get(replica) ?? { count: 0, startedMs: 0 };
    const count = performance.now() - runs.startedMs > HEALTHY_RUN_MS ? 1 : runs.count + 1;
    this.#restartCounts.set(replica, { ...runs, count });
    return Math.min(MAX_RESTART_DELAY_MS, 1000 * 2 ** (count - 1));
  }
}

/** For example a-1, the name of its directory. */
function nameOf({ brokerName, replicaId }: LocalReplica): string {
  return `${brokerName}-${replicaId}`;
}
