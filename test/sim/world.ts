import type { BrokerConfig } from '../../src/config.ts';
import { ACTORS, type ActorKind, GROUP, QUEUES, QUICK_TOPIC, type Stage, TOPIC } from './actors.ts';
import { BrokerGroup, CLIENT_PORT, type SimReplica } from './broker-group.ts';
import type { StartBroker } from './broker-hook.ts';
import type { Acked } from './checkers/lost.ts';
import { type FinalLog, Violation } from './checkers/violation.ts';
import { SimDisk } from './disk.ts';
import { FaultInjector } from './fault-injector.ts';
import { describePlan, drawFaultPlan, type FaultKind, type FaultPlan, frequent } from './fault-plan.ts';
import { type GroupLog, pullAll } from './final-log.ts';
import { CREDENTIALS } from './logins.ts';
import { SimNet } from './net.ts';
import { withPooledPages } from './page-pool.ts';
import { Prng } from './prng.ts';
import { type Death, SimProcess } from './process.ts';
import { Referee } from './referee.ts';
import type { Rot } from './rot.ts';
import { EventKind, SimScheduler } from './scheduler.ts';
import { firstOffset, plainOffset, withShiftOf } from './shift.ts';
import { withStateLimits } from './state-limits.ts';
import type { TraceSink } from './trace.ts';
import { Verdict } from './verdict.ts';
import { WireClient } from './wire-client.ts';
import type { InTheEnd, Retained, WorkloadActor } from './workloads/workload.ts';
import { drawWorkloads, makeWorkloads, type NamedWorkload, type WorkloadName } from './workloads.ts';

const BROKER_NAMES = ['a', 'b', 'c'];
const STATUS_INTERVAL_MS = 10;
/** The longest delivery timeout (30 s) plus 30 simulated seconds. */
const LIVENESS_MS = 60_000;
/**
 * A message whose consumer was killed while it ran alone waits for its retry: a minute in an ordered queue, otherwise
 * several.
 */
const RETRY_AFTER_DEATH_MS = 300_000;
const CONVERGENCE_MS = 30_000;
/** A full pass of the scrub takes a little more than 30 s. */
const REPAIR_MS = 90_000;
/** Membership changes are drawn by a separate generator, so that they don't shift the other draws of a seed. */
const MEMBERSHIP_SALT = 0x6d656d62;
/** The same holds for how busy the processes are. */
const BUSY_SALT = 0x62757379;
const BUSY_SHARES = [0, 0.6, 1, 1];
const CLIENT_RESTART_MS = 300;
const SETTLE_MS = 1_000;
const HEALTHY_LINK = { cut: false, delayMs: 0, lossRate: 0, duplicateRate: 0 };
const HEALTHY_DISK = { latencyMs: 0.3, frozenUntilUs: 0, errorRate: 0, full: false };

export interface RunOptions {
  readonly seed: number;
  readonly startBroker: StartBroker;
  readonly sink?: TraceSink;
  /** Fault kinds to enable in addition to those that the seed draws. */
  readonly faults?: readonly FaultKind[];
  /** Enables only the fault kinds of `faults`. */
  readonly hasOnlyNamedFaults?: boolean;
  /** Number of replicas of each broker group, in place of drawn ones. */
  readonly groupSizes?: readonly number[];
  /** Features to test; default: those that the seed draws. */
  readonly workloads?: readonly WorkloadName[];
  /** Settings of all brokers, in place of drawn ones. */
  readonly config?: Partial<BrokerConfig>;
  /** A further check at the end, for each group: gets the disk of one replica, and the queues as it returned them. */
  readonly judgeDisk?: (disk: SimDisk, log: GroupLog) => Promise<void>;
}

export interface RunResult {
  readonly seed: number;
  readonly traceHash: string;
  readonly events: number;
  readonly faults: number;
  readonly acked: number;
  readonly handled: number;
  readonly terms: number;
  readonly simulatedMs: number;
}

/**
 * One simulated run: broker groups, their clients, injected faults, and the invariants that must hold in spite of them.
 */
export class World {
  readonly #scheduler: SimScheduler;
  readonly #net: SimNet;
  readonly #referee: Referee;
  readonly #verdict = new Verdict();
  readonly #prng: Prng;
  readonly #groups: readonly BrokerGroup[];
  readonly #clients = new Map<SimProcess, WorkloadActor>();
  readonly #workloads: readonly NamedWorkload[];
  /** Broker endpoints that each client got when it was last started. */
  readonly #told = new Map<SimProcess, readonly string[]>();
  /** Unsettled sends of each client's present life. */
  readonly #pending = new Map<SimProcess, { sends: number }>();
  readonly #plan: FaultPlan;
  readonly #injector: FaultInjector;
  readonly #seed: number;
  readonly #judgeDisk: RunOptions['judgeDisk'];
  readonly #stage: { -readonly [K in Exclude<keyof Stage, 'begin' | 'crash'>]: Stage[K] };
  /** Acknowledged messages before this index are consumed, or need not be. */
  #consumed = 0;
  #nextProcess = 1;
  #hasClients = true;

  constructor(options: RunOptions) {
    this.#seed = options.seed;
    this.#judgeDisk = options.judgeDisk;
    this.#scheduler = new SimScheduler(options.seed, options.sink ?? null);
    this.#net = new SimNet(this.#scheduler);
    this.#referee = new Referee(this.#scheduler, this.#net);
    this.#prng = this.#scheduler.prng.fork();
    const apart = new Prng(options.seed ^ MEMBERSHIP_SALT);
    this.#plan = new Map([
      ...(options.hasOnlyNamedFaults === true ? [] : drawFaultPlan(this.#prng, apart)),
      ...frequent(options.faults ?? []),
    ]);
    const startBroker: StartBroker = (io, config, ended, event) =>
      options.startBroker(
        io,
        config,
        ended,
        event,
        Object.assign({}, ...this.#workloads.map(({ workload }) => workload.serverOptions?.(io, config))),
      );
    this.#groups = this.#makeGroups(startBroker, apart, options.groupSizes);
    let producers = 1;
    const groups = this.#groups;
    const scheduler = this.#scheduler;
    this.#stage = {
      // Computed at each access: the first replicas may all have left or be down when a client restarts.
      get endpoints() {
        return groups.flatMap((group) => group.endpoints);
      },
      login: {},
      faults: this.#plan,
      get nowMs() {
        return scheduler.nowUs / 1000;
      },
      groups,
      referee: this.#referee,
      open: true,
      retained: this.#retained,
      nextProducer: () => producers++,
    };
    const names = this.#groups.map(({ brokerName }) => brokerName);
    this.#workloads = makeWorkloads(options.seed, options.workloads ?? drawWorkloads(options.seed), names);
    for (const { workload } of this.#workloads)
      for (const group of this.#groups) group.configure(workload.config ?? {});
    for (const group of this.#groups) group.configure(options.config ?? {});
    if (this.#workloads.some(({ name }) => name === 'logins')) {
      this.#stage.login = { credentials: CREDENTIALS };
      this.#net.hasTls = true;
    }
    this.#makeClients();
    this.#injector = new FaultInjector(this.#scheduler, this.#net, this.#plan, {
      groups: () => this.#groups.map(({ replicas }) => replicas.map(({ process }) => process)),
      clients: [...this.#clients.keys()],
      kill: (victim, death) => this.#kill(victim, death),
      start: (victim) => this.#start(victim),
      transfer: () => this.#prng.pick(this.#groups).transfer(),
      rot: (victim) => this.#rot(victim, (rot, replica) => rot.strike(replica)),
      loseEnd: (victim) => this.#rot(victim, (rot, replica) => rot.strikeEnd(replica)),
      reshape: (victim) => this.#groupOf(victim)?.group.operator.reshape(),
      empty: (victim) => {
        const found = this.#groupOf(victim);
        found?.group.operator.empty(found.replica);
      },
    });
  }

  run(): Promise<RunResult> {
    return withStateLimits(Object.assign({}, ...this.#workloads.map(({ workload }) => workload.stateLimits)), () =>
      this.#run(),
    );
  }

  async #run(): Promise<RunResult> {
    const sizes = this.#groups.map(({ replicas }) => replicas.length).join(' + ');
    this.#scheduler.say(
      'world',
      `seed ${this.#seed}, ${sizes} replicas, faults: ${describePlan(this.#plan)}${this.#workloads.map(({ name }) => `, ${name}`).join('')}`,
    );
    for (const { process } of this.#replicas) this.#start(process);
    for (const process of this.#clients.keys()) this.#start(process);
    this.#watchStatus();
    // Faults mostly begin after the groups have formed, and sometimes while they form.
    this.#scheduler.schedule(null, this.#prng.pick([0, 1_000, 2_000]) * 1000, EventKind.fault, () =>
      this.#injector.start(),
    );
    await this.#scheduler.run(this.#prng.between(8, 20) * 1_000_000);
    await this.#liveness();
    await this.#convergence();
    await this.#judge();
    for (const { process } of this.#replicas) process.disk.memory.takeBack();
    return {
      seed: this.#seed,
      traceHash: this.#scheduler.trace.hash(),
      events: this.#scheduler.trace.events,
      faults: this.#injector.count,
      acked: this.#referee.acked.length,
      handled: this.#referee.handled.size,
      terms: this.#groups.reduce((sum, { referee }) => sum + referee.leaders.terms, 0),
      simulatedMs: Math.round(this.#scheduler.nowUs / 1000),
    };
  }

  readonly #retained: Retained = ({ brokerName, topic, queueId, offset: shifted }, consumers) => {
    const offset = plainOffset(shifted);
    const group = this.#groups.find((other) => other.brokerName === brokerName) as BrokerGroup;
    if (offset >= group.minOffset(topic, queueId) && !group.gaps(topic, queueId).some((gaps) => gaps.has(offset)))
      return true;
    return consumers !== undefined && group.referee.account.isOwed(consumers, topic, queueId, offset);
  };

  // ---- processes ----------------------------------------------------------------------------------------------------

  #makeGroups(startBroker: StartBroker, apart: Prng, sizes?: readonly number[]): BrokerGroup[] {
    const count = sizes?.length ?? this.#prng.pick([1, 1, 1, 1, 2, 2, 3]);
    return BROKER_NAMES.slice(0, count).map((brokerName, at) => {
      const referee = this.#referee.group(brokerName);
      const size = sizes?.[at] ?? this.#prng.pick(count === 1 ? [3, 3, 3, 3, 3, 5, 1] : [3, 3, 1]);
      const makeProcess = (name: string): SimProcess => this.#process(name);
      const makeDisk = (name: string): SimDisk => new SimDisk(name, this.#scheduler);
      const seeds =
        count === 1
          ? ''
          : BROKER_NAMES.slice(0, count)
              .map((name) => `${name}1:${CLIENT_PORT}`)
              .join(',');
      return new BrokerGroup(brokerName, size, {
        scheduler: this.#scheduler,
        prng: this.#prng,
        referee,
        startBroker,
        makeProcess,
        makeDisk,
        operatorPrng: apart.fork(),
        seeds,
      });
    });
  }

  get #replicas(): SimReplica[] {
    return this.#groups.flatMap(({ replicas }) => replicas);
  }

  #makeClients(): void {
    const kinds: ActorKind[] = ['admin', 'reader', 'offset', 'operator'];
    for (let i = this.#prng.between(1, 3); i > 0; i--) kinds.push('producer');
    for (let i = this.#prng.between(1, 3); i > 0; i--) kinds.push('consumer');
    kinds.forEach((kind, at) => {
      this.#clients.set(this.#process(`client${at + 1}`), ACTORS[kind]);
    });
    for (const { name, workload } of this.#workloads)
      for (const [at, actor] of workload.actors.entries())
        this.#clients.set(this.#process(workload.isLocal === true ? `127.0.0.${at + 1}` : `${name}${at + 1}`), actor);
  }

  #process(name: string): SimProcess {
    const disk = new SimDisk(name, this.#scheduler);
    const made = new SimProcess(this.#nextProcess++, name, this.#scheduler, this.#net, disk, (process, error) =>
      this.#crashed(process, error),
    );
    made.busyShare = new Prng(this.#seed ^ BUSY_SALT).pick(BUSY_SHARES);
    return made;
  }

  #groupOf(process: SimProcess): { readonly group: BrokerGroup; readonly replica: SimReplica } | null {
    for (const group of this.#groups) {
      const replica = group.of(process);
      if (replica !== undefined) return { group, replica };
    }
    return null;
  }

  #start(process: SimProcess): void {
    const found = this.#groupOf(process);
    if (found !== null) found.group.start(found.replica);
    else if (!process.alive) this.#startClient(process);
  }

  #startClient(process: SimProcess): void {
    this.#scheduler.say(process.name, 'starts');
    const act = this.#clients.get(process) as WorkloadActor;
    const pending = { sends: 0 };
    this.#pending.set(process, pending);
    this.#told.set(process, this.#stage.endpoints);
    const begin = (): (() => void) => {
      pending.sends++;
      return () => pending.sends--;
    };
    const stage = Object.create(this.#stage, {
      begin: { value: begin },
      crash: { value: () => this.#crashClient(process) },
    }) as Stage;
    process.start((io) => void act(io, stage).catch((error: unknown) => this.#crashed(process, error)));
  }

  #crashClient(process: SimProcess): Promise<never> {
    // In an event of its own: the rest of the present one would run in a dead process.
    this.#scheduler.schedule(null, 0, EventKind.world, () => this.#kill(process, 'kill'));
    this.#scheduler.schedule(null, CLIENT_RESTART_MS * 1000, EventKind.world, () => {
      if (this.#hasClients) this.#start(process);
    });
    return new Promise(() => {});
  }

  #crashed(process: SimProcess, error: unknown): void {
    this.#scheduler.say(process.name, `crashed: ${error instanceof Error ? error.stack : String(error)}`);
    this.#scheduler.fail(error);
  }

  #kill(process: SimProcess, death: Death): void {
    if (!process.alive) return;
    const found = this.#groupOf(process);
    if (found !== null) found.group.kill(found.replica, death);
    else {
      this.#pending.delete(process);
      process.kill(death);
    }
  }

  #rot(victim: SimProcess, strike: (rot: Rot, replica: SimReplica) => string | null): void {
    const found = this.#groupOf(victim);
    const what = found === null ? null : strike(found.group.rot, found.replica);
    if (what !== null) this.#scheduler.say(victim.name, what);
  }

  #watchStatus(): void {
    this.#scheduler.schedule(null, STATUS_INTERVAL_MS * 1000, EventKind.world, () => {
      for (const group of this.#groups) {
        group.watchStatus((state) => {
          for (const { workload } of this.#workloads) workload.watch?.(group.brokerName, state);
        });
        group.operator.tick();
      }
      this.#watchStatus();
    });
  }

  // ---- phases -------------------------------------------------------------------------------------------------------

  /** Heals a random majority of each group and leaves the other replicas broken. All pending work must then finish. */
  async #liveness(): Promise<void> {
    this.#injector.stop();
    const healed = this.#groups.flatMap(({ replicas, members, rot, operator, referee, isRaised }) => {
      operator.stop();
      // All replicas are needed while one of them may have the only intact copy, while a membership change is in
      // progress, and to form the group or raise its feature level.
      const needsAll =
        rot.standing().length > 0 || operator.unfinished() !== null || referee.committedIndex === 0 || !isRaised;
      const all = this.#prng.chance(0.5) || needsAll;
      const size = all ? replicas.length : Math.floor(members.length / 2) + 1;
      return this.#prng.shuffle(all ? replicas : members).slice(0, size);
    });
    this.#scheduler.say('world', `liveness: healed ${healed.map(({ process }) => process.name).join(' ')}`);
    for (const left of this.#replicas) if (!healed.includes(left)) this.#cutOff(left.process);
    const reachable = new Set(this.#groups.flatMap((group) => group.endpointsOf(healed)));
    // A client that knows only unreachable replicas may never learn of others: it is restarted with the current
    // addresses.
    for (const [client, told] of this.#told) if (!told.some((url) => reachable.has(url))) this.#kill(client, 'kill');
    this.#heal(healed.map(({ process }) => process));
    this.#stage.open = false;
    const workloadsMs = Math.max(0, ...this.#workloads.map(({ workload }) => workload.graceMs ?? 0));
    const graceMs = (): number =>
      this.#unanswered() === null ? workloadsMs + (this.#referee.hasIsolation ? RETRY_AFTER_DEATH_MS : 0) : 0;
    await this.#until('the healed majorities', LIVENESS_MS, () => this.#unanswered() ?? this.#unconsumed(), graceMs);
  }

  /** Disconnects a replica that is not healed. Otherwise it could lead its group while clients can't reach it. */
  #cutOff(process: SimProcess): void {
    for (const other of [...this.#replicas.map((replica) => replica.process), ...this.#clients.keys()]) {
      this.#net.links.set(process.name, other.name, { cut: true });
      this.#net.links.set(other.name, process.name, { cut: true });
    }
  }

  #heal(replicas: readonly SimProcess[]): void {
    const all = [...replicas, ...this.#clients.keys()];
    for (const from of all) for (const to of all) this.#net.links.set(from.name, to.name, HEALTHY_LINK);
    for (const process of all) {
      Object.assign(process.disk.faults, HEALTHY_DISK);
      process.resume();
      this.#start(process);
    }
    this.#net.nudge();
  }

  /** Describes the first election, membership change or send that is not finished yet; null when all are. */
  #unanswered(): string | null {
    for (const group of this.#groups) if (group.leader === undefined) return `no leader of ${group.brokerName}`;
    for (const { operator } of this.#groups) {
      const left = operator.unfinished();
      if (left !== null) return left;
    }
    for (const [{ name }, { sends }] of this.#pending) if (sends > 0) return `${sends} sends of ${name} unanswered`;
    return null;
  }

  /** The same for the work of consumers and workloads. */
  #unconsumed(): string | null {
    for (const { workload } of this.#workloads) {
      const left = workload.unfinished(this.#retained);
      if (left !== null) return left;
    }
    const { acked, handled } = this.#referee;
    for (; this.#consumed < acked.length; this.#consumed++) {
      const { queue, offset } = acked[this.#consumed] as Acked;
      const [brokerName, topic, queueId] = queue.split('/') as [string, string, string];
      if (topic !== TOPIC || offset < 0 || handled.has(`${queue}@${offset}`)) continue;
      if (this.#retained({ brokerName, topic, queueId: Number(queueId), offset }, GROUP))
        return `${queue}@${offset} is not consumed`;
    }
    return null;
  }

  /** Heals all replicas and checks that they converge to the same log and state. */
  async #convergence(): Promise<void> {
    this.#heal(this.#replicas.map(({ process }) => process));
    // Without clients the log stops growing. The wait lets messages in flight arrive.
    this.#hasClients = false;
    for (const process of this.#clients.keys()) this.#kill(process, 'kill');
    await this.#scheduler.run(this.#scheduler.nowUs + SETTLE_MS * 1000);
    await this.#converged();
    await this.#until('repair', REPAIR_MS, () => {
      for (const { rot } of this.#groups) {
        const left = rot.unrepaired();
        if (left !== null) return left;
      }
      return null;
    });
    for (const group of this.#groups) group.startDamaged();
    await this.#until('derived files', CONVERGENCE_MS, () => {
      for (const group of this.#groups) {
        const left = group.notConverged() ?? group.notBuiltAnew();
        if (left !== null) return left;
      }
      return null;
    });
  }

  #converged(): Promise<void> {
    return this.#until('all replicas', CONVERGENCE_MS, () => {
      for (const group of this.#groups) {
        const left = group.notConverged();
        if (left !== null) return left;
      }
      return null;
    });
  }

  /** @param graceMs asked at the limit: how much longer to wait */
  async #until(
    what: string,
    limitMs: number,
    unfinished: () => string | null,
    graceMs = (): number => 0,
  ): Promise<void> {
    const endUs = this.#scheduler.nowUs + limitMs * 1000;
    let left: string | null = 'nothing was tried';
    let done = false;
    const look = (): void => {
      left = unfinished();
      done = left === null;
      if (!done) this.#scheduler.schedule(null, 50_000, EventKind.world, look);
    };
    this.#scheduler.schedule(null, 50_000, EventKind.world, look);
    await this.#scheduler.run(endUs, () => done);
    const moreMs = done ? 0 : graceMs();
    if (moreMs > 0) await this.#scheduler.run(endUs + moreMs * 1000, () => done);
    if (!done) throw new Violation('not live', `${what}, ${(limitMs + moreMs) / 1000} s after healing: ${left}`);
  }

  // ---- verdict ------------------------------------------------------------------------------------------------------

  async #judge(): Promise<void> {
    const inTheEnd: InTheEnd = {
      topicsAt: (brokerName) => this.#groups.find((group) => group.brokerName === brokerName)?.topics() ?? [],
      quotasAt: (brokerName) => this.#groups.find((group) => group.brokerName === brokerName)?.quotas() ?? [],
      usersAt: (brokerName) => this.#groups.find((group) => group.brokerName === brokerName)?.users() ?? [],
      dropsAt: (brokerName, consumers, topic) =>
        (this.#groups.find((group) => group.brokerName === brokerName) as BrokerGroup).drops(consumers, topic),
    };
    for (const { workload } of this.#workloads) workload.judge(this.#retained, inTheEnd);
    const logs = await this.#finalLogs();
    // A leader elected during the reads has appended an entry that may not be on all replicas yet.
    await this.#converged();
    for (const group of this.#groups) group.checkEqual(this.#verdict);
    // Checks the log of every replica: round n combines the n-th log of each group, or its last if it has fewer.
    for (let n = 0; n < Math.max(...logs.map((ofGroup) => ofGroup.length)); n++) {
      const log: FinalLog = {
        queues: new Map(logs.flatMap((ofGroup) => [...(ofGroup[Math.min(n, ofGroup.length - 1)] as GroupLog)])),
      };
      this.#verdict.shown(log, this.#referee.acked);
      this.#referee.readers.checkShown(log);
      for (const { workload } of this.#workloads) workload.shown?.(log);
    }
    for (const [at, { members }] of this.#groups.entries())
      await this.#judgeDisk?.((members[0] as SimReplica).process.disk, logs[at]?.[0] as GroupLog);
  }

  /** Pulls all messages from every replica of every group. */
  async #finalLogs(): Promise<GroupLog[][]> {
    let refusal = '';
    let missing = this.#groups.flatMap(({ members }) => members).length;
    const logs = this.#groups.map((): GroupLog[] => []);
    const topics = [TOPIC, QUICK_TOPIC, ...this.#workloads.flatMap(({ workload }) => workload.topics ?? [])];
    const reader = this.#process('judge');
    reader.start((io) => {
      this.#groups.forEach((group, at) => {
        for (const url of group.endpoints) {
          const replica = new WireClient(io, url, this.#stage.login.credentials);
          // The account and the workloads check the jobs between gaps.
          const minOffset = (topic: string, queueId: number): number =>
            firstOffset() +
            Math.max(group.minOffset(topic, queueId), ...group.gaps(topic, queueId).map(({ end }) => end));
          const pull = (): void => {
            pullAll(replica, group.brokerName, topics, QUEUES, minOffset).then(
              (log) => {
                (logs[at] as GroupLog[]).push(log);
                missing--;
              },
              (error: unknown) => {
                refusal = String(error);
                io.clock.setTimer(200, pull);
              },
            );
          };
          io.clock.setTimer(50, pull);
        }
      });
    });
    await this.#until('reading everything', CONVERGENCE_MS, () =>
      missing === 0 ? null : `not everything could be read: ${refusal}`,
    );
    return logs;
  }
}

/** Runs one seed. @throws Violation when an invariant is broken, or any other error of the run */
export async function runSeed(options: RunOptions): Promise<RunResult> {
  return withPooledPages(() => withShiftOf(options.seed, () => new World(options).run()));
}
