/**
 * A lasting peak on a broker group that has a small part of a core.
 *
 * A seed draws a mix of calls, and first measures the group's capacity for it: the best rate of callers that each await
 * their call. Greedy clients then offer a multiple of that rate for two minutes, whatever their answers take. A modest
 * client starts during the peak, and makes a few calls of all kinds. Workers and a stream's consumers run in the first
 * greedy client, and in processes of their own. Half of the seeds replace the leader during the peak.
 */
import type { LedgerClient } from '../../../src/index.ts';
import type { Io } from '../../../src/io/io.ts';
import type { Prng } from '../prng.ts';
import type { Processor } from '../processor.ts';
import { TwoSites } from '../standby/two-sites.ts';
import { Accounts } from './accounts.ts';
import { Callers } from './callers.ts';
import { consumersOf, createQueues, LOOKUPS, SENDS, type Stock } from './calls.ts';
import { drawPlan, type Plan } from './plan.ts';
import { FIRST_JUDGED_SLICE, LEAST_RATE, type PeakRecord } from './verdict.ts';

const MIB = 1024 * 1024;
/** Callers at a time, in the measurements of the capacity. */
const LANES = [16, 64, 256];
const MEASURE_MS = 6_000;
/** Many callers move in waves, so a measurement also lasts for this many calls of each. */
const CALLS_PER_LANE = 4;
const SLICE_MS = 10_000;
const SLICES = 12;
const MODEST_FROM_SLICE = 2;
const INCIDENT_IN_SLICE = 7;
const CALM_MS = 30_000;
/** The load after the peak, as a part of the capacity. */
const CALM_LOAD = 0.2;
const MODEST_CALLS_PER_SECOND = 1;
const REPORTS = 4;
/** A peak can store 40,000 flows, of which so slow a broker finishes 60 a second. */
const DRAIN_MS = 1_800_000;

class Peak {
  readonly #world: TwoSites;
  readonly #plan: Plan;
  readonly #stock: Stock = { accounts: new Accounts(), waiting: [], finished: [] };
  readonly #greedy: Callers;
  readonly #modest: Callers;
  #startingClients = 0;

  constructor(world: TwoSites, plan: Plan) {
    this.#world = world;
    this.#plan = plan;
    this.#greedy = new Callers(plan.kinds, this.#stock, () => this.#nowMs);
    // A result waits behind the backlog of its queue, as the guarantees say.
    const hasBacklogOfCalls = plan.kinds.includes('call') || plan.kinds.includes('flow');
    const modestKinds = [...SENDS, ...LOOKUPS].filter((kind) => kind !== 'call' || !hasBacklogOfCalls);
    this.#modest = new Callers(modestKinds, this.#stock, () => this.#nowMs);
  }

  async run(): Promise<PeakRecord> {
    const greedy = this.#greedy;
    const modest = this.#modest;
    const { accounts } = this.#stock;
    await this.#startBrokers();
    await this.#startClients();
    this.#starveBrokers();
    const firstTerm = this.#term;
    const capacity = await this.#measureCapacity();
    await this.#addReports();

    const beganMs = this.#nowMs;
    const slices = [];
    greedy.perSecond = this.#plan.load * capacity;
    modest.perSecond = MODEST_CALLS_PER_SECOND;
    for (let slice = 0; slice < SLICES; slice++) {
      const { runs, unhandled } = accounts;
      const backlog = unhandled.size;
      if (slice === MODEST_FROM_SLICE)
        this.#launch(async (client, io, prng) => void modest.join(client, io.clock, prng));
      if (slice === INCIDENT_IN_SLICE) this.#replaceLeader();
      await this.#world.pass(SLICE_MS);
      slices.push({
        rate: greedy.rateBetween(this.#nowMs - SLICE_MS, this.#nowMs),
        backlog,
        runs: accounts.runs - runs,
      });
    }

    const endedMs = this.#nowMs;
    greedy.perSecond = CALM_LOAD * capacity;
    await this.#world.pass(CALM_MS);
    greedy.perSecond = 0;
    modest.perSecond = 0;
    await this.#untilAllIsDone();

    const elections = this.#term - firstTerm;
    const calls = { greedy: [...greedy.made], modest: modest.made };
    const capacityOfMix = await this.#capacityOfMix(capacity, beganMs + FIRST_JUDGED_SLICE * SLICE_MS, endedMs);
    return { plan: this.#plan, capacity, capacityOfMix, beganMs, endedMs, slices, elections, accounts, ...calls };
  }

  /**
   * An overloaded client does not refuse all kinds of calls alike. If the costly ones get through, fewer calls succeed
   * although the broker does as much work. So a low rate is compared with the capacity for the mix that has succeeded.
   */
  async #capacityOfMix(capacity: number, fromMs: number, toMs: number): Promise<number> {
    const greedy = this.#greedy;
    const rate = greedy.rateBetween(fromMs, toMs);
    if (rate >= LEAST_RATE * capacity || rate === 0 || this.#plan.kinds.length === 1) return capacity;

    greedy.kinds = greedy.kindsBetween(fromMs, toMs);
    return this.#measureCapacity();
  }

  get #nowMs(): number {
    return this.#world.scheduler.nowUs / 1_000;
  }

  get #term(): number {
    return Math.max(...Array.from(this.#world.servers.values(), ({ replica }) => replica?.role().term ?? 0));
  }

  async #startBrokers(): Promise<void> {
    const world = this.#world;
    for (const host of world.hosts('east')) {
      world.machine(host).hasProcessor = true;
      world.start(host);
    }
    await world.untilServing('east');
    await world.use((client) => createQueues(client, this.#stock), ['east']);
  }

  async #startClients(): Promise<void> {
    const { workerProcesses, greedyClients } = this.#plan;
    const consumeAll = async (client: LedgerClient, io: Io): Promise<void> => {
      for (const start of Object.values(consumersOf(client, io, this.#stock))) await start();
    };

    this.#launch(consumeAll);
    for (let at = 1; at < workerProcesses; at++)
      this.#launch((client, io) => consumersOf(client, io, this.#stock).mails());
    for (let at = 0; at < greedyClients; at++) {
      this.#launch(async (client, io, prng) => {
        if (at === 0) await consumeAll(client, io);
        void this.#greedy.join(client, io.clock, prng);
      });
    }
    await this.#world.until('all clients have started', () => this.#startingClients === 0);
    await this.#world.pass(2_000);
  }

  #launch(start: (client: LedgerClient, io: Io, prng: Prng) => Promise<unknown>): void {
    const prng = this.#world.prng.fork();
    this.#startingClients++;
    this.#world.client((client, io) => start(client, io, prng).then(() => this.#startingClients--), ['east']);
  }

  #starveBrokers(): void {
    for (const host of this.#world.hosts('east')) {
      const { processor, disk } = this.#world.machine(host);
      (processor as Processor).share = this.#plan.share;
      disk.faults.latencyMs = this.#plan.diskMs;
    }
  }

  async #measureCapacity(): Promise<number> {
    let best = 0;
    for (const lanes of LANES) {
      this.#greedy.lanes = lanes;
      const measureMs = Math.max(MEASURE_MS, best === 0 ? 0 : Math.round((1_000 * CALLS_PER_LANE * lanes) / best));
      await this.#world.pass(1.5 * measureMs);
      best = Math.max(best, this.#greedy.rateBetween(this.#nowMs - measureMs, this.#nowMs));
    }
    this.#greedy.lanes = 0;
    await this.#untilAllIsDone();
    return best;
  }

  #addReports(): Promise<unknown> {
    const add = (client: LedgerClient) => this.#stock.accounts.store((id) => client.jobs('reports').add(`${id}`));
    return this.#world.use((client) => Promise.all(Array.from({ length: REPORTS }, () => add(client))), ['east']);
  }

  #replaceLeader(): void {
    const world = this.#world;
    const leader = world.hosts('east').find((host) => world.servers.get(host)?.broker?.ready === true);
    if (this.#plan.incident === 'kill' && leader !== undefined) world.kill(leader);
    if (this.#plan.incident === 'transfer') this.#launch((client) => client.admin().transferLeadership('a'));
  }

  #untilAllIsDone(): Promise<void> {
    const isDone = (): boolean =>
      this.#stock.accounts.unhandled.size === 0 && this.#greedy.openCalls + this.#modest.openCalls === 0;
    return this.#world.until('all calls have ended, and all confirmed messages are handled', isDone, DRAIN_MS);
  }
}

export async function runPeak(seed: number, changes: Partial<Plan> = {}): Promise<PeakRecord> {
  // A replica with a hundredth of a core can need longer than the default election timeout for one turn.
  const config = { standbyOf: '', electionTimeoutMs: 2_000, segmentBytes: 64 * MIB, snapshotIntervalBytes: 64 * MIB };
  using world = new TwoSites(seed, { config });
  return await new Peak(world, { ...drawPlan(world.prng), ...changes }).run();
}
