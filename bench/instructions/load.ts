/** The load of the meter: 32 clients that each await their own add, a worker and three replicas, in simulated time. */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type * as config from '../../src/config.ts';
import type * as client from '../../src/index.ts';
import type { Io } from '../../src/io/io.ts';
import type * as turns from '../../src/io/turn-scheduler.ts';
import type * as server from '../../src/server.ts';
import { EventKind } from '../../test/sim/scheduler.ts';
import type * as toy from '../../test/sim/toy.ts';
import type { Party } from './bundles.ts';

/** The bundle of a party has only the exports that the party uses here. */
type Product = typeof client & typeof server & typeof config & typeof turns;

interface Mail {
  readonly order: number;
  readonly text: string;
}

const CLIENTS = 32;
const PORT = 7460;
const REPLICAS = [1, 2, 3].map((replicaId) => ({ replicaId, host: `replica${replicaId}`, port: PORT }));
const STEP_US = 2_000;
/** Time for the last acknowledgements to be sent and applied. */
const ACKNOWLEDGING_US = 20_000;
/** A working load needs far less simulated time for its start, and for each job. */
const STALL_US = 60_000_000;
/**
 * Work takes no simulated time, so each request would arrive in a turn of its own. With these durations of a turn and
 * of a sync, rounds are nearly as large as on real processes.
 */
const TURN_US = 200;
const DISK_MS = 1;
/** Makes a job about 200 bytes of JSON. */
const TEXT = 'a'.repeat(165);

export class Load {
  readonly world: toy.ToyWorld;
  /** By the name of the simulated process. */
  readonly parties = new Map<string, Party>();
  readonly #directory: string;
  readonly #servers: server.Server[] = [];
  #addUpTo: ((lastOrder: number) => void) | null = null;
  /** Jobs that the handler has had. */
  #worked = 0;

  constructor(directory: string, simulator: typeof toy) {
    this.#directory = directory;
    this.world = simulator.toyWorld(1);
    // The trace takes a checksum of every message, which only costs time here.
    Object.assign(this.world.scheduler.trace, { mix() {}, mixBytes() {} });
  }

  /** The leader's write groups so far. */
  get rounds(): number {
    return this.#servers[0]?.recovered?.log.counts.writeGroups ?? 0;
  }

  async start(): Promise<void> {
    this.#startReplicas('leader', REPLICAS.slice(0, 1));
    this.#startReplicas('followers', REPLICAS.slice(1));
    await this.#until(() => this.#servers[0]?.broker?.ready === true && this.#servers.every(isCaughtUp));

    const queueOf = ({ LedgerClient }: Product, io: Io) =>
      new LedgerClient({ endpoints: `ws://replica1:${PORT}`, logger: false, io }).jobs<Mail>('mails');
    let isWorking = false;
    this.#startProcess('worker', 'worker', this.#productOf('worker'), async (product, io) => {
      const queue = queueOf(product, io);
      await queue.create();
      await queue.work(async ({ data }) => {
        if (data.order > 0) this.#worked++;
      });
      isWorking = true;
    });
    await this.#until(() => isWorking);

    this.#startProcess('clients', 'clients', this.#productOf('clients'), async (product, io) => {
      const queues = Array.from({ length: CLIENTS }, () => queueOf(product, io));
      let order = 0;
      const addAll = async (queue: (typeof queues)[number], lastOrder: number): Promise<void> => {
        while (order < lastOrder) await queue.add({ order: ++order, text: TEXT });
      };
      this.#addUpTo = (lastOrder) =>
        io.clock.defer(() => {
          // A rejection fails the simulation.
          for (const queue of queues) void addAll(queue, lastOrder);
        });
    });
    await this.#until(() => this.#addUpTo !== null);
  }

  /** Adds so many jobs, and works them. Nothing is in flight before or after, so a count has all their work. */
  async run(jobs: number): Promise<void> {
    const lastOrder = this.#worked + jobs;
    this.#addUpTo?.(lastOrder);
    while (this.#worked < lastOrder) {
      const before = this.#worked;
      await this.#until(() => this.#worked > before);
    }
    const { scheduler } = this.world;
    await scheduler.run(scheduler.nowUs + ACKNOWLEDGING_US);
  }

  #startReplicas(party: Party, members: typeof REPLICAS): void {
    const product = this.#productOf(party);
    for (const member of members) {
      const group = { clusterId: 'meter', brokerName: 'a', replicas: REPLICAS, dataDir: '/data' };
      const flags = { ...group, ...member, leaderPriority: party === 'leader' ? 1 : 0 };
      this.#startProcess(member.host, party, product, async ({ Server, resolveConfig }, io) => {
        const replica = new Server(resolveConfig({ flags }), io);
        this.#servers.push(replica);
        await replica.start();
      });
    }
  }

  #startProcess(name: string, party: Party, product: Product, main: (product: Product, io: Io) => Promise<unknown>) {
    const machine = this.world.process(name);
    machine.disk.faults.latencyMs = DISK_MS;
    this.parties.set(name, party);
    machine.start((io) => {
      io.clock.defer = (callback) => void this.world.scheduler.schedule(machine, TURN_US, EventKind.defer, callback);
      // The simulator's own scheduler ends turns at random. The turns of this load are short, so none is ended.
      const scheduler = new product.TurnScheduler(io.clock, { nowMs: () => 0, afterRows: () => 0 });
      main(product, { ...io, scheduler }).catch((error: unknown) => this.world.scheduler.fail(error));
    });
  }

  async #until(holds: () => boolean): Promise<void> {
    const { scheduler, failures } = this.world;
    for (const endUs = scheduler.nowUs + STALL_US; !holds();) {
      if (scheduler.nowUs > endUs) throw new Error(`the load has stalled after ${this.#worked} jobs`);
      await scheduler.run(scheduler.nowUs + STEP_US);
      if (failures.length > 0) throw failures[0];
    }
  }

  /** Loads a bundle with new copies of the libraries. Native modules cannot be loaded twice, and stay shared. */
  #productOf(party: Party): Product {
    const require = createRequire(join(this.#directory, 'load'));
    for (const path of Object.keys(require.cache)) if (/node_modules.*js$/.test(path)) delete require.cache[path];
    return require(`./${party}.cjs`) as Product;
  }
}

const isCaughtUp = ({ replica }: server.Server): boolean => replica?.caughtUp === true;
