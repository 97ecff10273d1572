import { History } from '../../src/archive/history.ts';
import { planRestore } from '../../src/archive/restore/plan.ts';
import { type Restored, restoreReplica } from '../../src/archive/restore/restore.ts';
import { findSource } from '../../src/archive/restore/source.ts';
import { type Survey, surveyOf } from '../../src/archive/restore-points.ts';
import { LedgerClient } from '../../src/client/ledger-client.ts';
import { type BrokerConfig, resolveConfig } from '../../src/config.ts';
import type { Io } from '../../src/io/io.ts';
import { LARGEST_GROUP_BYTES } from '../../src/log/group-codec.ts';
import { Op, type RequestOp, type Requests, type Responses } from '../../src/protocol/operations.ts';
import { Server } from '../../src/server.ts';
import { Violation } from './checkers/violation.ts';
import { SimDisk } from './disk.ts';
import type { SimProcess } from './process.ts';
import { SimStore } from './store.ts';
import { type ToyWorld, toyWorld } from './toy.ts';
import { WireClient } from './wire-client.ts';
import { insist } from './workloads/workload.ts';

const PORT = 7460;
const KIB = 1024;
const STEP_MS = 50;
export const SEGMENT_BYTES = 320 * KIB;

/** Machines, clients and an object store in simulated time, for scenarios of backup and restore. */
export class ArchiveWorld {
  readonly store: SimStore;
  /** By host. */
  readonly servers = new Map<string, Server>();
  /** `HOST: EVENT` of all replicas. */
  readonly events: string[] = [];
  readonly #world: ToyWorld;
  readonly #machines = new Map<string, SimProcess>();
  readonly #config: Partial<BrokerConfig>;
  readonly #diskBytes: number | undefined;
  #clients = 0;

  /** @param config common settings. They may be lower than users may set */
  constructor(seed: number, config: Partial<BrokerConfig> = {}, diskBytes?: number) {
    this.#world = toyWorld(seed);
    this.store = new SimStore(this.#world.scheduler.prng.fork());
    this.#config = { segmentBytes: SEGMENT_BYTES, archiveIntervalMs: 500, ...config };
    this.#diskBytes = diskBytes;
  }

  machine(host: string): SimProcess {
    if (!this.#machines.has(host)) {
      this.#machines.set(host, this.#world.process(host));
      this.empty(host);
    }
    return this.#machines.get(host) as SimProcess;
  }

  /** Ends the host's process, and gives it an empty disk. */
  empty(host: string, diskBytes = this.#diskBytes): void {
    this.kill(host);
    this.machine(host).replaceDisk(new SimDisk(host, this.#world.scheduler, diskBytes));
  }

  kill(host: string): void {
    this.machine(host).kill('kill');
    this.servers.delete(host);
  }

  /** @param hosts the replicas of its group, in the order of their ids */
  configOf(host: string, hosts: readonly string[], clusterId: string): BrokerConfig {
    const replicas = hosts.map((each, at) => ({ replicaId: at + 1, host: each, port: PORT }));
    const flags = {
      clusterId,
      replicaId: hosts.indexOf(host) + 1,
      host,
      port: PORT,
      replicas,
      dataDir: '/data',
      logLevel: 'silent',
    };
    return { ...resolveConfig({ flags }), ...this.#config };
  }

  start(host: string, hosts: readonly string[], clusterId = 'prod'): void {
    this.machine(host).start((io) => {
      const server = new Server(this.configOf(host, hosts, clusterId), io, {
        hotTail: { chunkBytes: LARGEST_GROUP_BYTES, maxChunks: 4 },
        indexFileSizes: { slots: 1024, capacity: 16_384 },
        limits: { retentionCheckMs: 1_000 },
        archiveStore: this.store.of(io),
        archiveChunkBytes: 96 * KIB,
        onEvent: (name) => this.events.push(`${host}: ${name}`),
      });
      this.servers.set(host, server);
      void server.ended.then((error) => this.#world.scheduler.fail(error));
      server.start().catch((error: unknown) => this.#world.scheduler.fail(error));
    });
  }

  /** Starts all replicas of a group, and waits until they vote and have a leader. */
  async form(hosts: readonly string[], clusterId = 'prod'): Promise<void> {
    for (const host of hosts) this.start(host, hosts, clusterId);
    await this.untilWhole(hosts);
  }

  untilWhole(hosts: readonly string[]): Promise<void> {
    const votes = (host: string): boolean => this.servers.get(host)?.replica?.caughtUp === true;
    return this.until(
      `${hosts.join()} vote`,
      () => hosts.every(votes) && this.#leaderOf(hosts)?.replica?.membership().outgoing === null,
    );
  }

  #leaderOf(hosts: readonly string[]): Server | undefined {
    return hosts.map((host) => this.servers.get(host)).find((server) => server?.broker?.ready === true);
  }

  leader(hosts: readonly string[]): Server {
    return this.#leaderOf(hosts) as Server;
  }

  /**
   * Restores a replica's directory.
   * @param killAtBytes the process is killed when it has written this much; the result is null then
   */
  async restore(
    host: string,
    config: BrokerConfig,
    {
      timeMs = null,
      replaces = false,
      history,
      killAtBytes,
    }: { timeMs?: number | null; replaces?: boolean; history?: string; killAtBytes?: number },
  ): Promise<Restored | null> {
    const killed = Promise.withResolvers<null>();
    const onProgress = (doneBytes: number): void => {
      if (doneBytes >= (killAtBytes ?? Number.POSITIVE_INFINITY)) killed.resolve(null);
    };
    return await this.act(host, async (io) => {
      const source = await findSource(this.store.of(io), config, { replaces, history }, io.clock.wallMs());
      const { plan } = await planRestore(source.history, timeMs);
      return await Promise.race([
        killed.promise,
        restoreReplica({ io, config, source, plan, isToEnd: timeMs === null, onProgress }),
      ]);
    });
  }

  /** Sends one request to the leader. */
  ask<O extends RequestOp>(hosts: readonly string[], op: O, body: Requests[O]): Promise<Responses[O]> {
    const host = hosts.find((each) => this.servers.get(each) === this.leader(hosts));
    return this.act('operator', async (io) => {
      const client = new WireClient(io, `ws://${host}:${PORT}`);
      return (await insist(io, () => client.request(op, body))).body as Responses[O];
    });
  }

  /** Like `ledgermq archive sync`. */
  async sync(hosts: readonly string[]): Promise<void> {
    for (let logTimeMs = 0, tries = 0; tries < 200; tries++) {
      const answer = await this.ask(hosts, Op.archiveSync, { logTimeMs });
      if (answer.isDone) return;
      logTimeMs = answer.logTimeMs;
      await this.pass(100);
    }
    throw new Violation('not live', 'the archive does not catch up');
  }

  async surveys(): Promise<(Survey & { readonly history: History })[]> {
    const histories = await History.find(this.store.frozen());
    return await Promise.all(histories.map(async (history) => ({ history, ...(await surveyOf(history)) })));
  }

  /** Starts a client on a machine of its own. It runs until the end. */
  client(hosts: readonly string[], main: (client: LedgerClient, io: Io) => Promise<unknown>): void {
    this.machine(`client${++this.#clients}`).start((io) => {
      const client = new LedgerClient({ endpoints: hosts.map((host) => `ws://${host}:${PORT}`), logger: false, io });
      main(client, io).catch((error: unknown) => this.#world.scheduler.fail(error));
    });
  }

  /** Runs `work` as a process on the host, which ends as soon as that has settled. */
  async act<T>(host: string, work: (io: Io) => Promise<T>): Promise<T> {
    let outcome: Promise<T> | null = null;
    this.machine(host).start((io) => {
      const working = work(io);
      void Promise.allSettled([working]).then(() => {
        outcome = working;
        this.kill(host);
      });
    });
    await this.until(`the work on ${host} ends`, () => outcome !== null);
    return await (outcome as unknown as Promise<T>);
  }

  async pass(ms: number): Promise<void> {
    const { scheduler, failures } = this.#world;
    await scheduler.run(scheduler.nowUs + 1_000 * ms);
    if (failures.length > 0) throw failures[0];
  }

  async until(what: string, holds: () => boolean, limitMs = 60_000): Promise<void> {
    for (let passedMs = 0; !holds(); passedMs += STEP_MS) {
      if (passedMs >= limitMs) throw new Violation('not live', `not within ${limitMs} ms: ${what}`);
      await this.pass(STEP_MS);
    }
  }
}
