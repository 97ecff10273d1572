import { NEWEST_FEATURE_LEVEL } from '../../src/broker/admin/settings/state/feature-level.ts';
import type { BrokerStateMachine } from '../../src/broker/state/state-machine.ts';
import type { Gaps } from '../../src/broker/storage/retention/gaps/state/gaps.ts';
import { type BrokerConfig, type ReplicaAddress, resolveConfig } from '../../src/config.ts';
import { DiskError, isOutOfSpace } from '../../src/io/disk.ts';
import type { Io } from '../../src/io/io.ts';
import type { UserRecord } from '../../src/protocol/access/user.ts';
import type { Quota } from '../../src/protocol/operations/quotas.ts';
import type { TopicDescription } from '../../src/protocol/operations/topics.ts';
import type { LeaderTime } from './actors.ts';
import type { BrokerHandle, StartBroker } from './broker-hook.ts';
import { Violation } from './checkers/violation.ts';
import type { SimDisk } from './disk.ts';
import { GroupOperator } from './group-operator.ts';
import type { GroupReferee } from './group-referee.ts';
import { committedBytes } from './log-image.ts';
import type { Prng } from './prng.ts';
import type { Death, SimProcess } from './process.ts';
import { Rot } from './rot.ts';
import { EventKind, type SimScheduler } from './scheduler.ts';
import type { Verdict } from './verdict.ts';
import { type FinalDrops, YOUNG_LOG } from './workloads/workload.ts';

export const CLIENT_PORT = 7460;
export const DATA_DIR = '/data';
const KIB = 1024;
const MIB = 1024 * KIB;
const SUPERVISOR_RESTARTS_US = 500_000;
const OPERATOR_RESTARTS_US = 1_000_000;
/**
 * On a sound disk, these mean that the replica has damaged its own data. Its repair from the others would hide that
 * from all checkers.
 */
const DAMAGE_EVENTS: readonly string[] = ['log damaged', 'damaged bytes read', 'snapshot damaged'];

export interface SimReplica {
  readonly id: number;
  readonly process: SimProcess;
  config: BrokerConfig;
  handle: BrokerHandle | null;
  /** An operator is adding it. The other replicas may not know it yet, so they can't repair from its copies. */
  joining: boolean;
  /** An operator is removing it or has removed it. Its process keeps running for a while. */
  leaving: boolean;
  /** Removed and switched off for good. */
  retired: boolean;
}

/** Services that a group gets from the world. */
export interface GroupPorts {
  readonly scheduler: SimScheduler;
  readonly prng: Prng;
  /** A separate generator, so that membership changes don't shift the other draws. */
  readonly operatorPrng: Prng;
  readonly referee: GroupReferee;
  readonly startBroker: StartBroker;
  makeProcess(name: string): SimProcess;
  makeDisk(name: string): SimDisk;
  /** Client addresses by which gossip finds the other groups: HOST:PORT, comma-separated. */
  readonly seeds: string;
}

/** Replicas of one broker group, each on its own machine under a supervisor that restarts it. */
export class BrokerGroup {
  readonly brokerName: string;
  readonly replicas: SimReplica[] = [];
  readonly referee: GroupReferee;
  readonly rot: Rot;
  readonly #scheduler: SimScheduler;
  readonly #prng: Prng;
  readonly #startBroker: StartBroker;
  readonly #ports: GroupPorts;
  readonly #sizes: Partial<BrokerConfig>;
  readonly operator: GroupOperator;
  /** Number of replicas that started over with an empty directory, because their data was not reliable. */
  setAsides = 0;

  constructor(brokerName: string, size: number, ports: GroupPorts) {
    this.brokerName = brokerName;
    this.referee = ports.referee;
    this.#scheduler = ports.scheduler;
    this.#prng = ports.prng;
    this.#startBroker = ports.startBroker;
    this.#ports = ports;
    this.#sizes = this.#drawSizes();
    this.rot = new Rot(ports.prng, this.replicas, ports.referee);
    this.operator = new GroupOperator(this, ports.operatorPrng, ports.scheduler);
    const addresses = Array.from({ length: size }, (_, at) => {
      return { replicaId: at + 1, host: `${brokerName}${at + 1}`, port: CLIENT_PORT };
    });
    for (const address of addresses) this.#add(address, addresses);
  }

  /** Changes settings of all replicas. Called before they start. */
  configure(more: Partial<BrokerConfig>): void {
    Object.assign(this.#sizes, more);
    for (const replica of this.replicas) replica.config = { ...replica.config, ...more };
  }

  /** Replicas that are not being removed and were not removed. */
  get members(): SimReplica[] {
    return this.replicas.filter(({ leaving }) => !leaving);
  }

  get endpoints(): string[] {
    return this.endpointsOf(this.members);
  }

  /** @param among replicas of any group */
  endpointsOf(among: readonly SimReplica[]): string[] {
    return this.members
      .filter((one) => among.includes(one))
      .map(({ process }) => `ws://${process.name}:${CLIENT_PORT}`);
  }

  get terms(): number {
    return this.referee.leaders.terms;
  }

  /**
   * Whether the group has the newest feature level. It is raised after every replica has announced the level of its
   * release.
   */
  get isRaised(): boolean {
    return this.replicas.some(({ handle }) => handle?.featureLevel() === NEWEST_FEATURE_LEVEL);
  }

  get leader(): SimReplica | undefined {
    const leading = this.replicas.filter(
      ({ handle, process }) => !process.paused && handle?.status()?.role === 'leader',
    );
    const termOf = ({ handle }: SimReplica): number => handle?.status()?.term ?? 0;
    return leading.reduce<SimReplica | undefined>(
      (best, one) => (best === undefined || termOf(one) > termOf(best) ? one : best),
      undefined,
    );
  }

  leaderTime(): LeaderTime | null {
    const handle = this.leader?.handle;
    const term = this.referee.leaders.newestTerm;
    return handle?.status()?.term === term ? { logTimeMs: handle.logTimeMs(), term } : null;
  }

  of(process: SimProcess): SimReplica | undefined {
    return this.replicas.find((replica) => replica.process === process);
  }

  // ---- processes ----------------------------------------------------------------------------------------------------

  start(replica: SimReplica): void {
    if (replica.process.alive || replica.retired) return;
    this.#scheduler.say(replica.process.name, 'starts');
    this.referee.progress.restarted(replica.id, this.referee.probe.durableTerm(replica.id).term);
    replica.process.start((io) => void this.#run(replica, io));
  }

  kill(replica: SimReplica, death: Death): void {
    replica.handle = null;
    replica.process.kill(death);
  }

  async #run(replica: SimReplica, io: Io): Promise<void> {
    const { process } = replica;
    const life = process.life;
    const ended = (error: unknown): void => {
      if (process.life === life) this.#ended(replica, error);
    };
    try {
      const handle = await this.#startBroker(io, replica.config, ended, (name, fields) => {
        if (this.#scheduler.trace.verbose) this.#scheduler.say(process.name, `${name} ${JSON.stringify(fields)}`);
        if (name === 'directory set aside') this.#setAside(replica);
        else if (name === 'derived file damaged') this.#damageFound(replica, fields);
        else if (DAMAGE_EVENTS.includes(name) && !process.disk.wasDamaged)
          this.#failForDamage(replica, { event: name, ...fields });
      });
      if (process.life === life) replica.handle = handle;
    } catch (error) {
      if (causedByDisk(error)) ended(error);
      else this.#scheduler.fail(error);
    }
  }

  /** The process ended by itself, for example after a failed write. Its supervisor restarts it. */
  #ended(replica: SimReplica, error: unknown): void {
    this.#scheduler.say(replica.process.name, `ends: ${String(error)}`);
    // With a full disk a replica must reject writes and may refuse to start, but a running process must not end.
    if (!causedByDisk(error) || (replica.handle !== null && causedBy(error, isOutOfSpace))) {
      this.#scheduler.fail(error);
      return;
    }
    this.kill(replica, 'kill');
    this.#scheduler.schedule(null, SUPERVISOR_RESTARTS_US, EventKind.world, () => this.start(replica));
  }

  /**
   * Provides the machine for a replica to be added: a new one, or that of a removed replica with its old or an empty
   * disk.
   */
  provide(id: number, keepsDisk: boolean): SimReplica {
    const before = this.replicas.find((replica) => replica.id === id);
    const address = { replicaId: id, host: `${this.brokerName}${id}`, port: CLIENT_PORT };
    const addresses = [
      ...this.members.map(({ config: { replicaId, host, port } }) => ({ replicaId, host, port })),
      address,
    ];
    if (before === undefined) return this.#add(address, addresses);
    this.kill(before, 'kill');
    // Old data may name the replicas that formed the group. The replica refuses to start without their addresses.
    const former = before.config.replicas.filter(
      ({ replicaId }) => !addresses.some((one) => one.replicaId === replicaId),
    );
    before.config = this.#configOf(address, keepsDisk ? [...addresses, ...former] : addresses);
    before.leaving = false;
    before.retired = false;
    if (!keepsDisk) this.#newDisk(before);
    return before;
  }

  /** Restarts the machine with an empty disk and a configuration that names the current members. */
  empty(replica: SimReplica): void {
    const { replicaId, host, port } = replica.config;
    this.kill(replica, 'kill');
    const others = this.members.filter((other) => other !== replica).map(({ config }) => config);
    this.#newDisk(replica);
    replica.config = this.#configOf(
      { replicaId, host, port },
      [...others, replica.config].map((config) => ({
        replicaId: config.replicaId,
        host: config.host,
        port: config.port,
      })),
    );
    this.#scheduler.schedule(null, this.#prng.between(0, 2000) * 1000, EventKind.world, () => this.start(replica));
  }

  #setAside({ id }: SimReplica): void {
    this.rot.forget(id);
    this.referee.setAside(id);
    this.referee.progress.restarted(id, 0);
    this.setAsides++;
  }

  /**
   * Restarts a replica that reported a damaged derived file, as it rebuilds the file at start. Fails if no damage was
   * injected.
   */
  #damageFound(replica: SimReplica, found: object): void {
    if (this.rot.derived.possible(replica.process.disk) === null) {
      this.#failForDamage(replica, found);
      return;
    }
    const { life } = replica.process;
    this.#scheduler.schedule(null, OPERATOR_RESTARTS_US, EventKind.world, () => {
      if (replica.process.alive && replica.process.life === life) this.#startAgain(replica);
    });
  }

  #failForDamage({ id }: SimReplica, found: object): void {
    this.#scheduler.fail(
      new Violation('no damage', `replica ${id} finds ${JSON.stringify(found)}, and nothing was damaged there`),
    );
  }

  #startAgain(replica: SimReplica): void {
    this.kill(replica, 'kill');
    this.start(replica);
  }

  /** Restarts the replicas that may still have damaged derived files: they find the damage at start. */
  startDamaged(): void {
    this.rot.derived.forgetOlderQueueFiles();
    for (const replica of this.members)
      if (this.rot.derived.possible(replica.process.disk) !== null) this.#startAgain(replica);
  }

  /** Describes a derived file that is still damaged after the restart; null if there is none. */
  notBuiltAnew(): string | null {
    for (const { process } of this.members) {
      const left = this.rot.derived.certain(process.disk);
      if (left !== null) return `${process.name}: ${left}`;
    }
    return null;
  }

  #newDisk(replica: SimReplica): void {
    const { name } = replica.process;
    this.rot.forget(replica.id);
    replica.process.replaceDisk(this.#ports.makeDisk(name));
    this.referee.watch(replica.id, replica.process);
  }

  /** Stops a removed replica for good. */
  retire(replica: SimReplica): void {
    this.kill(replica, 'kill');
    replica.retired = true;
  }

  transfer(): void {
    const target = this.#prng.pick(this.members).id;
    this.leader?.handle?.transfer(target).catch(() => {});
  }

  // ---- what the world sees of it ------------------------------------------------------------------------------------

  watchStatus(watch?: (state: BrokerStateMachine) => void): void {
    for (const { config, handle, process } of this.replicas) {
      const state = handle?.state() ?? null;
      if (state !== null) this.referee.account.watch(state, config);
      if (state !== null) this.referee.trims.watch(state);
      if (state !== null) watch?.(state);
      const status = process.paused ? null : (handle?.status() ?? null);
      if (status !== null) this.referee.saw(status);
    }
  }

  /** The gaps of a queue, at each replica. */
  gaps(topic: string, queueId: number): Gaps[] {
    return this.replicas.flatMap(({ handle }) => handle?.state()?.topics.named(topic)?.queues[queueId]?.gaps ?? []);
  }

  /** First retained offset: the highest that any replica reports. */
  minOffset(topic: string, queueId: number): number {
    return Math.max(...this.replicas.map(({ handle }) => handle?.minOffset(topic, queueId) ?? 0));
  }

  /** Describes why the replicas have not converged yet; null when they have. */
  notConverged(): string | null {
    const unsettled = this.operator.unfinished();
    if (unsettled !== null) return unsettled;
    const views = this.members.map(({ handle }) => handle?.status());
    const [first] = views;
    if (first === undefined || first === null || views.some((view) => view === undefined || view === null))
      return `a replica of ${this.brokerName} is not running`;
    const same = views.every(
      // Includes the durable index: a replica with a stalled disk has not written its last entries yet, so its file
      // can't be compared.
      (view) =>
        view?.appliedIndex === first.appliedIndex &&
        view.commitIndex === first.appliedIndex &&
        view.lastIndex === first.lastIndex &&
        view.durableIndex === first.lastIndex,
    );
    return same && first.lastIndex === first.appliedIndex ? null : `replicas of ${this.brokerName} are not equally far`;
  }

  /** Checks, after convergence, that all replicas have the same state and the same bytes on disk. */
  checkEqual(verdict: Verdict): void {
    const digests = new Set(this.members.map(({ handle }) => handle?.status()?.stateDigest));
    if (digests.size > 1)
      throw new Violation('state differs', `${this.brokerName}: digests ${[...digests].join(' ')} at the end`);
    this.topics();
    this.quotas();
    this.users();
    verdict.stored(
      this.members.map(({ id, process }) => ({
        replicaId: id,
        ...committedBytes(process.disk, `${DATA_DIR}/commitlog`),
      })),
    );
  }

  /** User topics after convergence. Throws a Violation if the replicas disagree. */
  topics(): readonly TopicDescription[] {
    return this.#same('topics', (handle) => handle.topics());
  }

  quotas(): readonly Quota[] {
    return this.#same('quotas', (handle) => handle.quotas());
  }

  users(): readonly UserRecord[] {
    return this.#same('users', (handle) => handle.users());
  }

  drops(group: string, topic: string): FinalDrops {
    const { config, handle } = this.members[0] as SimReplica;
    const state = handle?.state();
    return {
      deleted: state?.topics.named(topic)?.queues.reduce((sum, { minOffset }) => sum + minOffset, 0) ?? 0,
      reported: state?.drops.of(group)?.get(topic)?.messages ?? 0,
      mayDrop: config.backlogPolicy === 'drop' || config.retentionBytes > 0,
    };
  }

  #same<T>(what: string, ask: (handle: BrokerHandle) => readonly T[]): readonly T[] {
    const [first, ...others] = this.members.map(({ id, handle }) => ({
      id,
      found: handle === null ? [] : ask(handle),
    }));
    const said = JSON.stringify(first?.found);
    for (const { id, found } of others) {
      const other = JSON.stringify(found);
      if (other !== said)
        throw new Violation(
          'state differs',
          `${this.brokerName}: ${what} are ${said} at replica ${first?.id}, ${other} at ${id}`,
        );
    }
    return first?.found ?? [];
  }

  // ---- configuration ------------------------------------------------------------------------------------------------

  /**
   * Smaller sizes than users may set, so that snapshots, new segments and retention occur within seconds. A batch still
   * fits.
   */
  #drawSizes(): Partial<BrokerConfig> {
    const prng = this.#prng;
    const small = prng.chance(0.3);
    return {
      ...(prng.chance(0.25) && YOUNG_LOG),
      backlogPolicy: prng.pick(['keep', 'keep', 'keep', 'drop'] as const),
      ...(small
        ? { segmentBytes: prng.pick([320, 512]) * KIB, retentionBytes: prng.pick([0, 512 * KIB, MIB, 4 * MIB]) }
        : {}),
      snapshotIntervalBytes: prng.pick([64 * KIB, 512 * KIB, 16 * MIB]),
    };
  }

  #add(address: ReplicaAddress, replicas: readonly ReplicaAddress[]): SimReplica {
    const process = this.#ports.makeProcess(address.host);
    const config = this.#configOf(address, replicas);
    const replica: SimReplica = {
      id: address.replicaId,
      process,
      config,
      handle: null,
      joining: false,
      leaving: false,
      retired: false,
    };
    this.replicas.push(replica);
    this.referee.watch(address.replicaId, process);
    return replica;
  }

  #configOf(address: ReplicaAddress, replicas: readonly ReplicaAddress[]): BrokerConfig {
    const resolved = resolveConfig({
      flags: {
        ...address,
        brokerName: this.brokerName,
        replicas,
        dataDir: DATA_DIR,
        seeds: this.#ports.seeds,
        segmentBytes: 16 * MIB,
        snapshotIntervalBytes: 16 * MIB,
        hotTailBytes: 16 * MIB,
        logLevel: 'silent',
      },
    });
    // A run is too short for a day's pass of the scrub.
    return { ...resolved, scrubHours: 10 / 3_600, ...this.#sizes };
  }
}

const causedByDisk = (error: unknown): boolean => causedBy(error, (cause) => cause instanceof DiskError);

function causedBy(error: unknown, is: (cause: unknown) => boolean): boolean {
  for (let cause = error; cause instanceof Error; cause = cause.cause) if (is(cause)) return true;
  return false;
}
