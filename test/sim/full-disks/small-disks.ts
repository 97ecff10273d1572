import type { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import { LedgerClient } from '../../../src/client/ledger-client.ts';
import { type BrokerConfig, resolveConfig } from '../../../src/config.ts';
import type { Io } from '../../../src/io/io.ts';
import { AccountChecker } from '../checkers/account.ts';
import { Violation } from '../checkers/violation.ts';
import { SimDisk } from '../disk.ts';
import { SimNet } from '../net.ts';
import { SimProcess, WALL_EPOCH_MS } from '../process.ts';
import { EventKind, SimScheduler } from '../scheduler.ts';
import { SimStore } from '../store.ts';
import { SEGMENT_BYTES, SmallReplica } from './replica.ts';
import { SITES, Standby } from './standby.ts';

const PORT = 7460;
const POLL_MS = 100;
const STANDBY_MS = 300_000;
/** An ending is written, its snapshot saved, and its segment compressed within these times. */
const ENDING_US = [2_000, 10_000, 100_000];
/** A standby follows within this time. */
const STANDBY_ENDING_US = 2_000_000;
const REST_MS = 2_200;

/**
 * A broker group whose disks have room for a few segments. No replica may end, and every trim is checked against the
 * account.
 */
export class SmallDisks {
  readonly #scheduler: SimScheduler;
  readonly #net: SimNet;
  /** Of the site that serves. */
  #members: readonly SmallReplica[];
  #standby: Standby | null = null;
  readonly #account: AccountChecker;
  /** By index: the number of gaps after that entry, at the replica that applied it first. */
  readonly #gaps: number[] = [];
  readonly #settings: Partial<BrokerConfig>;
  #processes = 0;
  #crashesAtEnding = false;
  crashedEndings = 0;

  /**
   * @param volumes for each replica, in segments
   * @param hasStandby its replicas get the median volume, which retention goes by
   */
  constructor(seed: number, volumes: readonly number[], hasStandby = false, settings: Partial<BrokerConfig> = {}) {
    this.#settings = settings;
    this.#scheduler = new SimScheduler(seed);
    this.#net = new SimNet(this.#scheduler);
    this.#account = new AccountChecker((violation) => this.#scheduler.fail(violation));
    const store = hasStandby ? new SimStore(this.#scheduler.prng.fork()) : null;
    this.#members = this.#site(SITES.serving, volumes, store);
    for (const member of this.#members) this.#start(member);
    if (store === null) return;

    const median = volumes.toSorted((a, b) => a - b)[volumes.length >> 1] as number;
    const equal = volumes.map(() => median);
    this.#standby = new Standby(this.#site(SITES.standby, equal, store, { standbyOf: SITES.serving }), store);
  }

  #site(
    clusterId: string,
    volumes: readonly number[],
    store: SimStore | null,
    more: Partial<BrokerConfig> = {},
  ): SmallReplica[] {
    const replicas = volumes.map((_, at) => ({ replicaId: at + 1, host: `${clusterId}-a${at + 1}`, port: PORT }));
    return replicas.map((address, at) => {
      const config = resolveConfig({
        flags: { ...address, clusterId, replicas, dataDir: '/data', logLevel: 'silent' },
      });
      const process = this.#process(address.host, (volumes[at] as number) * SEGMENT_BYTES);
      return new SmallReplica(
        process,
        { ...config, archiveIntervalMs: 1_000, ...this.#settings, ...more },
        store,
        (error) => this.#scheduler.fail(error),
      );
    });
  }

  get #leader(): SmallReplica | undefined {
    return this.#members.find(({ isLeader }) => isLeader);
  }

  /** Of both sites. */
  get #replicas(): readonly SmallReplica[] {
    return [...this.#members, ...(this.#standby?.replicas ?? [])];
  }

  get hasStandby(): boolean {
    return this.#standby !== null;
  }

  get disks(): SimDisk[] {
    return this.#replicas.map(({ process }) => process.disk);
  }

  get wallMs(): number {
    return WALL_EPOCH_MS + this.#scheduler.nowUs / 1000;
  }

  get leaderEndpoint(): string {
    return `ws://${this.#leader?.config.host}:${PORT}`;
  }

  /** Of the replica that has applied the most. */
  get state(): BrokerStateMachine {
    const states = this.#members.flatMap(({ state }) => state ?? []);
    return states.reduce((a, b) => (b.appliedIndex > a.appliedIndex ? b : a));
  }

  /** Far from the first trim. */
  get isRoomy(): boolean {
    return this.#members.every(
      ({ process: { disk } }) => disk.usedBytes() < 0.75 * disk.capacityBytes - 4 * SEGMENT_BYTES,
    );
  }

  /** Free segments of each disk, for a failure's message. */
  get space(): string {
    return `free segments: ${this.#replicas.map(({ freeSegments }) => freeSegments.toFixed(2)).join(', ')}`;
  }

  /**
   * As the manual says, the serving site gets its setting once it has formed. The methods for the standby do nothing
   * without one.
   */
  async installStandby(): Promise<void> {
    if (this.#standby === null) return;
    await this.until('the group forms', STANDBY_MS, () => this.#leader !== undefined && this.state.featureLevel > 1);
    await this.allCatchUp(STANDBY_MS);
    for (const member of this.#members) {
      member.kill();
      member.config = { ...member.config, standbyOf: SITES.standby };
      this.#start(member);
    }
    await this.until('the group has a leader', STANDBY_MS, () => this.#leader !== undefined);
    await this.resumeStandby();
  }

  pauseStandby(): void {
    for (const replica of this.#standby?.replicas ?? []) replica.kill();
  }

  /** Waits until the standby has all that is applied now. */
  async resumeStandby(): Promise<void> {
    const standby = this.#standby;
    if (standby === null) return;
    for (const replica of standby.replicas) if (!replica.process.alive) this.#start(replica);
    await this.until('the group has a leader', STANDBY_MS, () => this.#leader !== undefined);
    const { appliedIndex } = this.state;
    await this.until('the standby catches up', STANDBY_MS, () => standby.has(appliedIndex));
  }

  /** The run goes on at the other site. @param isForced the serving site is lost, once the standby has caught up */
  async promoteStandby(isForced: boolean): Promise<void> {
    const standby = this.#standby;
    if (standby === null) return;
    await this.resumeStandby();
    if (isForced) {
      for (const member of this.#members) member.kill();
      // The indexes of the entries that are lost are used again.
      this.#gaps.length = 0;
    }
    await this.act('the promotion', STANDBY_MS, (_, io) => standby.promote(io, isForced));

    for (const member of this.#members) member.kill();
    this.#members = standby.replicas;
    this.#standby = null;
  }

  /** Runs an application in a process of its own, and kills that when it returns. */
  async act(what: string, limitMs: number, work: (client: LedgerClient, io: Io) => Promise<void>): Promise<void> {
    const process = this.#process(`client${this.#processes}`);
    let isDone = false;
    process.start((io) => {
      const endpoints = this.#members.map(({ config }) => `ws://${config.host}:${PORT}`);
      work(new LedgerClient({ endpoints, logger: false, io }), io).then(
        () => {
          isDone = true;
        },
        (error: unknown) => this.#scheduler.fail(error),
      );
    });
    await this.until(what, limitMs, () => isDone);
    process.kill('kill');
  }

  /** @throws Violation */
  async until(what: string, limitMs: number, isDone: () => boolean): Promise<void> {
    for (let ms = 0; ms < limitMs && !isDone(); ms += POLL_MS) {
      await this.#scheduler.run(this.#scheduler.nowUs + POLL_MS * 1000);
      this.#standby?.checkRoom();
    }
    if (!isDone()) throw new Violation('full for good', `${what}: not done after ${limitMs / 1000} s; ${this.space}`);
  }

  /** Waits until every replica has applied all that one of them has now. */
  allCatchUp(limitMs: number): Promise<void> {
    const { appliedIndex } = this.state;
    const isBack = ({ state }: SmallReplica): boolean => (state?.appliedIndex ?? 0) >= appliedIndex;
    return this.until('every replica returns', limitMs, () => this.#members.every(isBack));
  }

  /** Other files take all but so many segments of each disk. */
  leaveFree(segments: number): void {
    for (const { disk } of this.#members.map(({ process }) => process))
      disk.capacityBytes = disk.usedBytes() + segments * SEGMENT_BYTES;
  }

  restartLeader(): void {
    const leader = this.#leader;
    if (leader === undefined) return;
    leader.kill();
    this.#start(leader);
  }

  /** Runs outside all processes, after a random time. */
  soon(withinUs: number, run: () => void): void {
    this.#scheduler.schedule(null, this.#scheduler.prng.between(0, withinUs), EventKind.fault, run);
  }

  /** Both clocks of a suspended process advance, and its idle timers cost nothing. */
  async skip(ms: number): Promise<void> {
    for (const { process } of this.#replicas) process.pause();
    await this.runFor(ms);
    for (const { process } of this.#replicas) process.resume();
  }

  async runFor(ms: number): Promise<void> {
    await this.#scheduler.run(this.#scheduler.nowUs + ms * 1000);
  }

  /** Some replicas lose their power during their part of it, and start again. */
  crashAtNextEnding(): void {
    const { prng } = this.#scheduler;
    const crash = (replica: SmallReplica): void => {
      if (!replica.process.alive || replica.process.paused) return;
      replica.kill('power');
      this.#start(replica);
    };

    this.#crashesAtEnding = true;
    for (const member of this.#members) {
      member.onEnding(() => {
        if (!this.#crashesAtEnding) return;
        this.#crashesAtEnding = false;
        this.crashedEndings++;

        const victims = prng.shuffle([...this.#members]).slice(0, prng.between(1, this.#members.length));
        for (const victim of victims) this.soon(prng.pick(ENDING_US), () => crash(victim));
        for (const replica of this.#standby?.replicas ?? []) this.soon(STANDBY_ENDING_US, () => crash(replica));
      });
    }
  }

  /** Waits until a leader has served for two checks of retention, in which the log's segments have not changed. */
  untilRetentionRests(limitMs: number): Promise<void> {
    let last = { key: '', sinceUs: 0 };
    return this.until('retention rests', limitMs, () => {
      const { nowUs } = this.#scheduler;
      const state = this.#leader?.state;
      const key = state ? `${this.#leader?.term} ${state.startPosition()} ${state.segments.bases.length}` : '';
      if (key === '' || key !== last.key) last = { key, sinceUs: nowUs };
      return nowUs - last.sinceUs >= REST_MS * 1000;
    });
  }

  #process(name: string, diskBytes?: number): SimProcess {
    const scheduler = this.#scheduler;
    const disk = new SimDisk(name, scheduler, diskBytes);
    return new SimProcess(++this.#processes, name, scheduler, this.#net, disk, (_, error) => scheduler.fail(error));
  }

  /**
   * The next trim would make lost gaps again, and so hide that a restarted replica could not read its queues meanwhile.
   */
  #compareGaps(state: BrokerStateMachine): void {
    const apply = state.apply.bind(state);
    state.apply = (entry) => {
      const expected = this.#gaps[entry.index - 1] ?? state.gaps.size;
      if (state.gaps.size !== expected)
        this.#scheduler.fail(
          new Violation(
            'gaps lost',
            `a replica has ${state.gaps.size} gaps before entry ${entry.index}, not ${expected}`,
          ),
        );
      apply(entry);
      this.#gaps[entry.index] ??= state.gaps.size;
    };
  }

  #start(replica: SmallReplica): void {
    replica.start((state) => {
      this.#account.watch(state, replica.config);
      this.#compareGaps(state);
    });
  }
}
