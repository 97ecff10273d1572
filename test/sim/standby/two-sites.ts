import { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import { LedgerClient } from '../../../src/client/ledger-client.ts';
import { type BrokerConfig, resolveConfig } from '../../../src/config.ts';
import type { Clock } from '../../../src/io/clock.ts';
import type { Io } from '../../../src/io/io.ts';
import { type ObjectStore, StoreError } from '../../../src/io/object-store.ts';
import { sleep } from '../../../src/io/waits.ts';
import { LARGEST_GROUP_BYTES } from '../../../src/log/group-codec.ts';
import type { AppliedEntry } from '../../../src/replica/types.ts';
import { statusOf } from '../../../src/server/monitoring/health.ts';
import { Retired, Server, type ServerOptions } from '../../../src/server.ts';
import type { Handovers } from '../../../src/standby/handover.ts';
import type { Site } from '../../../src/standby/operating/survey.ts';
import { Register } from '../../../src/standby/register.ts';
import type { ReplicaReport } from '../../../src/standby/report.ts';
import { patch } from '../canaries/canary.ts';
import { Violation } from '../checkers/violation.ts';
import { SimDisk } from '../disk.ts';
import type { SimNet } from '../net.ts';
import type { Prng } from '../prng.ts';
import { type Death, type SimProcess, WALL_EPOCH_MS } from '../process.ts';
import { EventKind, type SimScheduler } from '../scheduler.ts';
import { KEYS, SimStore } from '../store.ts';
import { type ToyWorld, toyWorld } from '../toy.ts';

const PORT = 7460;
const KIB = 1024;
const STEP_MS = 20;
const PROGRAM_STEP_MS = 60_000;
/** A command repeats a call to the store, also one whose answer was lost. */
const COMMAND_ATTEMPTS = 3;
export const SEGMENT_BYTES = 640 * KIB;
export const SITES = ['east', 'west'] as const;
export type SiteName = (typeof SITES)[number];
export const otherOf = (site: SiteName): SiteName => (site === 'east' ? 'west' : 'east');

export interface TwoSitesOptions {
  /** Default: one group, `a`. */
  readonly groups?: readonly string[];
  /** Of each group at each site. Default: 3. */
  readonly replicas?: number;
  /** They may be lower than users may set. */
  readonly config?: Partial<BrokerConfig>;
  /** Further options of each server. */
  readonly server?: (io: Io) => ServerOptions;
}

/**
 * Two sites and their store, in simulated time. A replica's host is like `east-a1`. While it is open, it checks that
 * all replicas, standby replicas too, have the same digest after the same entry.
 */
export class TwoSites implements Disposable {
  readonly store: SimStore;
  readonly prng: Prng;
  readonly groups: readonly string[];
  /** By host. */
  readonly servers = new Map<string, Server>();
  /** `HOST: EVENT` of all replicas. */
  readonly events: string[] = [];
  /** The sites that do not reach the store. */
  readonly cutOff = new Set<SiteName>();
  /** Sites and hosts that reach the store, but see no change of the register. */
  readonly blind = new Set<string>();
  /** Calls to the store, by host. */
  readonly calls = new Map<string, number>();
  /** Called after each step of time. */
  readonly checks: (() => void | Promise<void>)[] = [];
  onEvent: (host: string, name: string) => void = () => undefined;
  /** Called before each call to the store. It may throw, or return a delay in ms. */
  beforeCall: (host: string, name: string) => unknown = () => undefined;
  /** For sites that do not share a log. */
  readonly endComparison: () => void;
  readonly #world: ToyWorld;
  readonly #machines = new Map<string, SimProcess>();
  readonly #options: TwoSitesOptions;
  /** By host, as it was last started. */
  readonly #configs = new Map<string, BrokerConfig>();
  readonly #register: Register;
  #clients = 0;

  constructor(seed: number, options: TwoSitesOptions = {}) {
    this.#world = toyWorld(seed);
    this.#options = options;
    this.groups = options.groups ?? ['a'];
    this.prng = this.#world.scheduler.prng.fork();
    this.store = new SimStore(this.prng.fork());
    const standingClock = { monotonicMs: () => 0 } as Clock;
    this.#register = new Register(this.store.direct(), standingClock, { clusterId: 'east', standbyOf: 'west' });
    this.endComparison = compareDigests((error) => this.#world.scheduler.fail(error));
  }

  [Symbol.dispose](): void {
    this.endComparison();
  }

  get scheduler(): SimScheduler {
    return this.#world.scheduler;
  }

  get net(): SimNet {
    return this.#world.net;
  }

  get wallMs(): number {
    return WALL_EPOCH_MS + this.#world.scheduler.nowUs / 1_000;
  }

  hosts(site: SiteName, groups = this.groups): string[] {
    return groups.flatMap((group) =>
      Array.from({ length: this.#options.replicas ?? 3 }, (_, at) => `${site}-${group}${at + 1}`),
    );
  }

  count(event: string, site = ''): number {
    return this.events.filter((each) => each.startsWith(site) && each.endsWith(`: ${event}`)).length;
  }

  machine(host: string): SimProcess {
    if (!this.#machines.has(host)) this.#machines.set(host, this.#world.process(host));
    return this.#machines.get(host) as SimProcess;
  }

  kill(host: string, death: Death = 'kill'): void {
    this.machine(host).kill(death);
    this.servers.delete(host);
  }

  /** Ends the host's process, and gives it an empty disk. */
  empty(host: string): void {
    this.kill(host);
    this.machine(host).replaceDisk(new SimDisk(host, this.#world.scheduler));
  }

  configOf(host: string): BrokerConfig {
    const [, site, brokerName = '', id] = /^(\w+)-(\w)(\d)$/.exec(host) as unknown as [
      string,
      SiteName,
      string,
      string,
    ];
    const replicas = this.hosts(site, [brokerName]).map((each, at) => ({ replicaId: at + 1, host: each, port: PORT }));
    const seeds = this.hosts(site, this.groups.slice(0, 1)).map((each) => `${each}:${PORT}`);
    const flags = {
      clusterId: site,
      brokerName,
      replicaId: Number(id),
      host,
      port: PORT,
      replicas,
      seeds,
      dataDir: '/data',
    };
    const small = { segmentBytes: SEGMENT_BYTES, snapshotIntervalBytes: 200 * KIB, archiveIntervalMs: 500 };
    return { ...resolveConfig({ flags }), ...small, standbyOf: otherOf(site), ...this.#options.config };
  }

  /** Like `ledgermq broker`. Does nothing if the replica runs. */
  start(host: string, { isOnlySite = false, ...more }: Partial<BrokerConfig> & { isOnlySite?: boolean } = {}): void {
    if (this.machine(host).alive) return;
    const config = { ...this.configOf(host), ...more };
    this.#configs.set(host, config);
    const run = async (io: Io): Promise<never> => {
      for (;;) {
        const server = new Server(config, io, {
          hotTail: { chunkBytes: LARGEST_GROUP_BYTES, maxChunks: 4 },
          indexFileSizes: { slots: 1024, capacity: 16_384 },
          limits: { retentionCheckMs: 1_000 },
          archiveStore: this.#storeOf(config.clusterId as SiteName, io, host),
          archiveKeys: KEYS,
          isOnlySite,
          archiveChunkBytes: 96 * KIB,
          ...this.#options.server?.(io),
          onEvent: (name) => {
            this.events.push(`${host}: ${name}`);
            this.onEvent(host, name);
          },
        });
        this.servers.set(host, server);
        await server.start();
        const end = await server.ended;
        if (!(end instanceof Retired)) throw end;
        await server.stop();
      }
    };
    this.machine(host).start(
      (io) => void run(io).catch((error: Error) => this.#world.scheduler.fail(inHost(host, error))),
    );
  }

  /** As the manual says: east is formed alone and gets its setting later, and west begins with empty directories. */
  async install(): Promise<void> {
    for (const host of this.hosts('east')) this.start(host, { standbyOf: '' });
    await this.untilServing('east');
    for (const host of this.hosts('east')) this.kill(host);
    for (const site of SITES) for (const host of this.hosts(site)) this.start(host);
    await this.untilServing('east');
    await this.untilFollowing('west');
    await this.pass(1_000);
  }

  report(host: string): ReplicaReport | null {
    const server = this.servers.get(host);
    const config = this.#configs.get(host);
    return (server && config && (statusOf(server, config, 0) as { standby?: ReplicaReport }).standby) ?? null;
  }

  /** The leader that accepts clients. */
  leader(site: SiteName, group = 'a'): Server | undefined {
    return this.hosts(site, [group])
      .flatMap((host) => this.servers.get(host) ?? [])
      .find((server) => server.broker?.ready === true);
  }

  /** Whether each group has a leader, and all its replicas vote. */
  serves(site: SiteName, groups = this.groups): boolean {
    const isWhole = (group: string): boolean => this.leader(site, group)?.replica?.membership().outgoing === null;
    const votes = (host: string): boolean => this.servers.get(host)?.replica?.caughtUp === true;
    return groups.every(isWhole) && this.hosts(site, groups).every(votes);
  }

  follows(site: SiteName, groups = this.groups): boolean {
    return this.hosts(site, groups).every((host) => this.report(host)?.copy?.state === 'following');
  }

  untilServing(site: SiteName, groups = this.groups): Promise<void> {
    return this.until(`${site} serves`, () => this.serves(site, groups));
  }

  untilFollowing(site: SiteName, groups = this.groups): Promise<void> {
    return this.until(`${site} follows`, () => this.follows(site, groups));
  }

  /** The register at this instant. */
  handovers(): Promise<Handovers> {
    return this.#register.read();
  }

  /** Starts a command at a site. Its result is there when it has ended, and never if it is killed. */
  launch<T>(
    site: SiteName,
    work: (site: Site, io: Io) => Promise<T>,
  ): { readonly host: string; readonly outcome: PromiseSettledResult<T>[] } {
    const host = `command${++this.#clients}`;
    const outcome: PromiseSettledResult<T>[] = [];
    this.machine(host).start((io) => {
      const { clock } = io;
      const store = this.#storeOf(site, io, host, COMMAND_ATTEMPTS);
      const names = { clusterId: site, standbyOf: otherOf(site) };
      const ask = async (each: string): Promise<ReplicaReport[]> => {
        await sleep(clock, this.prng.exponential(10));
        const report = this.report(each);
        await sleep(clock, this.prng.exponential(10));
        return report === null ? [] : [report];
      };
      const reports = async (): Promise<ReplicaReport[]> => (await Promise.all(this.hosts(site).map(ask))).flat();
      const working = work({ ...names, clock, store, register: new Register(store, clock, names), reports }, io);
      void Promise.allSettled([working]).then((settled) => outcome.push(...settled));
    });
    return { host, outcome };
  }

  /** Runs a command at a site. Rejects as it does. */
  async run<T>(site: SiteName, work: (site: Site, io: Io) => Promise<T>): Promise<T> {
    const { outcome } = this.launch(site, work);
    await this.until('the command ends', () => outcome.length > 0, 300_000);
    const [settled] = outcome as [PromiseSettledResult<T>];
    if (settled.status === 'rejected') throw settled.reason;
    return settled.value;
  }

  /** Runs `work` as a process on a host that is down. */
  async onHost(host: string, work: (io: Io) => Promise<unknown>): Promise<void> {
    let isDone = false;
    this.machine(host).start((io) => void work(io).then(() => (isDone = true)));
    await this.until(`the work on ${host} ends`, () => isDone);
    this.kill(host);
  }

  /** Starts a client on a machine of its own. It runs until the end. */
  client(main: (client: LedgerClient, io: Io) => Promise<unknown>, sites: readonly SiteName[] = SITES): void {
    const endpoints = sites
      .flatMap((site) => this.hosts(site, this.groups.slice(0, 1)))
      .map((host) => `ws://${host}:${PORT}`);
    this.machine(`client${++this.#clients}`).start((io) => {
      main(new LedgerClient({ endpoints, logger: false, io }), io).catch((error: unknown) =>
        this.#world.scheduler.fail(error),
      );
    });
  }

  /** Runs `work` with a new client, and closes that. */
  async use<T>(work: (client: LedgerClient, io: Io) => Promise<T>, sites: readonly SiteName[] = SITES): Promise<T> {
    const results: T[] = [];
    this.client(async (client, io) => results.push(await work(client, io).finally(() => client.close())), sites);
    await this.until('the client ends', () => results.length > 0);
    return results[0] as T;
  }

  /**
   * Runs a program on a machine of its own, and lets time pass until it ends. `checks` are not called. The program
   * waits with its own clock, and not with the methods of this class.
   */
  async runProgram(host: string, main: (io: Io) => Promise<void>): Promise<void> {
    const { scheduler, failures } = this.#world;
    let hasEnded = false;
    this.machine(host).start((io) => {
      main(io).then(
        () => scheduler.schedule(null, 0, EventKind.world, () => (hasEnded = true)),
        (error: unknown) => scheduler.fail(error),
      );
    });
    const isOver = (): boolean => hasEnded || failures.length > 0;
    while (!isOver()) await scheduler.run(scheduler.nowUs + 1_000 * PROGRAM_STEP_MS, isOver);
    if (failures.length > 0) throw failures[0];
  }

  /** Suspends all machines for this time. Their clocks advance, and their idle timers cost nothing. */
  suspend(ms: number): void {
    for (const machine of this.#machines.values()) {
      machine.pause();
      this.scheduler.schedule(null, 1_000 * ms, EventKind.world, () => machine.resume());
    }
  }

  async pass(ms: number): Promise<void> {
    const { scheduler, failures } = this.#world;
    for (let leftMs = ms; leftMs > 0; leftMs -= STEP_MS) {
      await scheduler.run(scheduler.nowUs + 1_000 * Math.min(leftMs, STEP_MS));
      if (failures.length > 0) throw failures[0];
      for (const check of this.checks) await check();
    }
  }

  async until(what: string, holds: () => boolean, limitMs = 90_000): Promise<void> {
    for (let passedMs = 0; !holds(); passedMs += STEP_MS) {
      if (passedMs >= limitMs) throw new Violation('not live', `not within ${limitMs} ms: ${what}\n${this.describe()}`);
      await this.pass(STEP_MS);
    }
  }

  /** The state of each replica, for the message of a failure. */
  describe(): string {
    const lines = SITES.flatMap((site) => this.hosts(site)).map((host) => {
      const { copy, member, problem } = this.report(host) ?? {};
      return `${host}: ${copy?.state ?? member?.role ?? this.servers.get(host)?.state ?? 'down'} ${problem ?? ''}`;
    });
    return lines.join('\n');
  }

  #storeOf(site: SiteName, io: Io, host: string, attempts = 1): ObjectStore {
    const store = this.store.of(io);
    const reach = async <T>(name: string, call: () => Promise<T>): Promise<T> => {
      this.calls.set(host, (this.calls.get(host) ?? 0) + 1);
      const delayMs = this.beforeCall(host, name);
      if (typeof delayMs === 'number') await sleep(io.clock, delayMs);
      for (let left = attempts - 1; ; left--) {
        try {
          if (!this.cutOff.has(site)) return await call();
          await sleep(io.clock, 300);
          throw new StoreError(`${store.url} cannot be reached from ${site}`);
        } catch (error) {
          if (left === 0) throw error;
        }
      }
    };
    const isHidden = (name: string): boolean =>
      name.includes('/handovers/') && (this.blind.has(site) || this.blind.has(host));
    return {
      url: store.url,
      put: (name, bytes) => reach(name, () => store.put(name, bytes)),
      create: (name, bytes) => reach(name, () => store.create(name, bytes)),
      get: (name) => reach(name, async () => (isHidden(name) ? null : await store.get(name))),
      list: (folder, after) => reach(folder, () => store.list(folder, after)),
      delete: (name) => reach(name, () => store.delete(name)),
      close: () => undefined,
    };
  }
}

function inHost(host: string, error: Error): Error {
  error.message = `${host}: ${error.message}`;
  return error;
}

/** @returns a function that ends the comparison */
function compareDigests(fail: (error: Error) => void): () => void {
  const digests = new Map<string, number>();
  return patch(
    BrokerStateMachine.prototype,
    'apply',
    (original) =>
      function (this: BrokerStateMachine, entry: AppliedEntry) {
        original.call(this, entry);
        const place = `entry ${entry.index} of term ${entry.term} in group ${this.brokerName}`;
        if ((digests.get(place) ?? this.digest()) !== this.digest())
          fail(new Violation('state differs', `after ${place}`));
        digests.set(place, this.digest());
      },
  );
}
