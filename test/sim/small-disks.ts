import type { BrokerStateMachine } from '../../src/broker/state/state-machine.ts';
import { LedgerClient } from '../../src/client/ledger-client.ts';
import { type BrokerConfig, resolveConfig } from '../../src/config.ts';
import type { Io } from '../../src/io/io.ts';
import { indexFileSizesFor } from '../../src/log/indexes/index-files.ts';
import type { BrokerHandle } from './broker-hook.ts';
import { startWith } from './broker-process.ts';
import { AccountChecker } from './checkers/account.ts';
import { Violation } from './checkers/violation.ts';
import { SimDisk } from './disk.ts';
import { SimNet } from './net.ts';
import { SimProcess } from './process.ts';
import { RING } from './ring-rot.ts';
import { EventKind, SimScheduler } from './scheduler.ts';

export const SEGMENT_BYTES = 512 * 1024;
const SMALLEST_REAL_SEGMENT_BYTES = 16 * 1024 * 1024;
const SCALE = SEGMENT_BYTES / SMALLEST_REAL_SEGMENT_BYTES;
const REAL_INDEX_SIZES = indexFileSizesFor(SMALLEST_REAL_SEGMENT_BYTES);
const INDEX_SIZES = { slots: SCALE * REAL_INDEX_SIZES.slots, capacity: SCALE * REAL_INDEX_SIZES.capacity };
const PORT = 7460;
const POLL_MS = 100;

interface Member {
  readonly process: SimProcess;
  readonly config: BrokerConfig;
  handle: BrokerHandle | null;
}

/** A broker group whose disks have room for a few segments. No replica may end, and every trim is checked against the account. */
export class SmallDisks {
  readonly #scheduler: SimScheduler;
  readonly #net: SimNet;
  readonly #members: readonly Member[];
  readonly #account: AccountChecker;
  /** By index: the number of gaps after that entry, at the replica that applied it first. */
  readonly #gaps: number[] = [];
  #processes = 0;

  /** @param volumes for each replica, in segments */
  constructor(seed: number, volumes: readonly number[]) {
    this.#scheduler = new SimScheduler(seed);
    this.#net = new SimNet(this.#scheduler);
    this.#account = new AccountChecker((violation) => this.#scheduler.fail(violation));
    const replicas = volumes.map((_, at) => ({ replicaId: at + 1, host: `a${at + 1}`, port: PORT }));
    this.#members = replicas.map((address, at) => {
      const config = resolveConfig({ flags: { ...address, replicas, dataDir: '/data', logLevel: 'silent' } });
      const process = this.#process(address.host, (volumes[at] as number) * SEGMENT_BYTES);
      // The ring cannot shrink with the segments. It would be as large as the reserve, of which it takes at most a 32nd on real disks.
      process.disk.takesNoSpace = (path) => path.startsWith(RING);
      return { process, config: { ...config, segmentBytes: SEGMENT_BYTES, snapshotIntervalBytes: SEGMENT_BYTES }, handle: null };
    });
    for (const member of this.#members) this.#start(member);
  }

  get #leader(): Member | undefined {
    return this.#members.find(({ handle }) => handle?.status()?.role === 'leader');
  }

  get leaderEndpoint(): string {
    return `ws://${this.#leader?.config.host}:${PORT}`;
  }

  /** Of the replica that has applied the most. */
  get state(): BrokerStateMachine {
    const states = this.#members.flatMap(({ handle }) => handle?.state() ?? []);
    return states.reduce((a, b) => (b.appliedIndex > a.appliedIndex ? b : a));
  }

  /** Far from the first trim. */
  get isRoomy(): boolean {
    return this.#members.every(({ process: { disk } }) => disk.usedBytes() < 0.75 * disk.capacityBytes - 4 * SEGMENT_BYTES);
  }

  /** Free segments of each disk, for a failure's message. */
  get space(): string {
    const free = this.#members.map(({ process: { disk } }) => ((disk.capacityBytes - disk.usedBytes()) / SEGMENT_BYTES).toFixed(2));
    return `free segments: ${free.join(', ')}`;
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
    for (let ms = 0; ms < limitMs && !isDone(); ms += POLL_MS) await this.#scheduler.run(this.#scheduler.nowUs + POLL_MS * 1000);
    if (!isDone()) throw new Violation('full for good', `${what}: not done after ${limitMs / 1000} s; ${this.space}`);
  }

  /** Waits until every replica has applied all that one of them has now. */
  allCatchUp(limitMs: number): Promise<void> {
    const { appliedIndex } = this.state;
    const isBack = ({ handle }: Member): boolean => (handle?.state()?.appliedIndex ?? 0) >= appliedIndex;
    return this.until('every replica returns', limitMs, () => this.#members.every(isBack));
  }

  /** Other files take all but so many segments of each disk. */
  leaveFree(segments: number): void {
    for (const { disk } of this.#members.map(({ process }) => process)) disk.capacityBytes = disk.usedBytes() + segments * SEGMENT_BYTES;
  }

  restartLeader(): void {
    const leader = this.#leader;
    if (leader === undefined) return;
    leader.handle = null;
    leader.process.kill('kill');
    this.#start(leader);
  }

  /** Runs outside all processes, after a random time. */
  soon(withinUs: number, run: () => void): void {
    this.#scheduler.schedule(null, this.#scheduler.prng.between(0, withinUs), EventKind.fault, run);
  }

  /** Both clocks of a suspended process advance, and its idle timers cost nothing. */
  async skip(ms: number): Promise<void> {
    for (const { process } of this.#members) process.pause();
    await this.#scheduler.run(this.#scheduler.nowUs + ms * 1000);
    for (const { process } of this.#members) process.resume();
  }

  #process(name: string, diskBytes?: number): SimProcess {
    const scheduler = this.#scheduler;
    const disk = new SimDisk(name, scheduler, diskBytes);
    return new SimProcess(++this.#processes, name, scheduler, this.#net, disk, (_, error) => scheduler.fail(error));
  }

  /** The next trim would make lost gaps again, and so hide that a restarted replica could not read its queues meanwhile. */
  #compareGaps(state: BrokerStateMachine): void {
    const apply = state.apply.bind(state);
    state.apply = (entry) => {
      const expected = this.#gaps[entry.index - 1] ?? state.gaps.size;
      if (state.gaps.size !== expected)
        this.#scheduler.fail(
          new Violation('gaps lost', `a replica has ${state.gaps.size} gaps before entry ${entry.index}, not ${expected}`),
        );
      apply(entry);
      this.#gaps[entry.index] ??= state.gaps.size;
    };
  }

  #start(member: Member): void {
    const fail = (error: unknown): void => this.#scheduler.fail(error);
    member.process.start((io) => {
      startWith({ fillScale: SCALE, indexFileSizes: INDEX_SIZES }, io, member.config, fail, () => {}).then((handle) => {
        member.handle = handle;
        const state = handle.state();
        if (state === null) return;
        this.#account.watch(state, member.config);
        this.#compareGaps(state);
      }, fail);
    });
  }
}
