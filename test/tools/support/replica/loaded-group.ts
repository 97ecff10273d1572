import { dirname } from 'node:path';
import { expect } from 'vitest';
import { readU32 } from '../../../../src/base/bytes.ts';
import { encodeCommand } from '../../../../src/broker/state/commands.ts';
import { type BrokerConfig, resolveConfig } from '../../../../src/config.ts';
import type { Disk } from '../../../../src/io/disk.ts';
import type { Io } from '../../../../src/io/io.ts';
import { EntryType } from '../../../../src/replica/types.ts';
import { Server } from '../../../../src/server.ts';
import type { SimDisk } from '../../../sim/disk.ts';
import type { Death, SimProcess } from '../../../sim/process.ts';
import { toyWorld } from '../../../sim/toy.ts';

const MIB = 1024 * 1024;
const PORT = 7460;
/**
 * Proposed values count up from here. They are retention settings, so large that the log is never truncated because of
 * them.
 */
export const FIRST_VALUE = 2 ** 50;

function configOf(replicaId: number, ids: readonly number[], more: Partial<BrokerConfig>): BrokerConfig {
  const resolved = resolveConfig({
    flags: {
      replicaId,
      host: `r${replicaId}`,
      port: PORT,
      replicas: ids.map((id) => ({ replicaId: id, host: `r${id}`, port: PORT })),
      dataDir: '/data',
      segmentBytes: 16 * MIB,
      hotTailBytes: 16 * MIB,
      // Tests plant damage and wait for the scrub to find it.
      scrubHours: 0,
      logLevel: 'silent',
    },
  });
  return { ...resolved, ...more };
}

/** Renames of meta.json take `delayMs`. */
function slowMetaDisk({ disk, clock }: Io, delayMs: number): Disk {
  const rename = async (from: string, to: string): Promise<void> => {
    if (to === '/data/meta.json') await new Promise<void>((resolve) => clock.setTimer(delayMs, resolve));
    await disk.rename(from, to);
  };
  return new Proxy(disk, {
    get(target, name) {
      if (name === 'rename') return rename;
      const value = Reflect.get(target, name);
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
}

/** A machine beside the group's own. It gets no load. */
export interface Outsider {
  readonly machine: SimProcess;
  /** Events of its current process. */
  readonly events: string[];
  server: Server | null;
  /** Why its start was refused. */
  refusal: string | null;
}

interface CopiedFile {
  readonly path: string;
  readonly bytes: Uint8Array;
}

/** Replicas as processes of one simulated world, and an application that proposes commands continuously. */
export class Group {
  readonly #world;
  readonly #machines = new Map<number, ReturnType<ReturnType<typeof toyWorld>['process']>>();
  readonly servers = new Map<number, Server>();
  readonly events = new Map<number, string[]>();
  readonly refused: string[] = [];
  #nowUs = 0;
  #counter = 0;
  /** Highest value that a leader has reported as committed. */
  acknowledged = 0;
  readonly #waiting: { index: number; term: number; server: Server; value: number }[] = [];

  readonly #config: Partial<BrokerConfig>;
  /** The setting that the application changes. */
  readonly #setting: 'retentionBytes' | 'retentionMs';

  /** @param config common settings of all replicas. They may be lower than users may set */
  constructor(seed: number, config: Partial<BrokerConfig> = {}) {
    this.#world = toyWorld(seed);
    this.#config = config;
    this.#setting = (config.retentionBytes ?? 0) > 0 ? 'retentionMs' : 'retentionBytes';
  }

  disk(id: number): SimDisk {
    return (this.#machines.get(id) as ReturnType<ReturnType<typeof toyWorld>['process']>).disk;
  }

  /**
   * @param own settings of this replica besides the common ones, the newest feature level of its release, and the
   * duration of each change of its meta.json
   */
  start(
    id: number,
    ids: readonly number[],
    own: { config?: Partial<BrokerConfig>; newestFeatureLevel?: number; metaDelayMs?: number } = {},
  ): void {
    const machine = this.#machines.get(id) ?? this.#world.process(`r${id}`);
    this.#machines.set(id, machine);
    const events: string[] = [];
    this.events.set(id, events);
    machine.start((machineIo) => {
      const io =
        own.metaDelayMs === undefined ? machineIo : { ...machineIo, disk: slowMetaDisk(machineIo, own.metaDelayMs) };
      const server = new Server(configOf(id, ids, { ...this.#config, ...own.config }), io, {
        hotTail: { chunkBytes: 8 * MIB, maxChunks: 3 },
        limits: { retentionCheckMs: 1_000 },
        reserveBytes: 2 * MIB,
        ...(own.newestFeatureLevel === undefined ? {} : { newestFeatureLevel: own.newestFeatureLevel }),
        onEvent: (name) => events.push(name),
      });
      this.servers.set(id, server);
      server.start().catch((error: unknown) => this.refused.push(`${id}: ${String(error)}`));
    });
  }

  /**
   * Adds a machine.
   * @param copyOf its data directory is a copy of this replica's, as a snapshot of the volume gives it
   */
  async outsider(host: string, copyOf?: number): Promise<Outsider> {
    const machine = this.#world.process(host);
    await this.#put(machine, copyOf === undefined ? [] : this.copyOf(copyOf));
    return { machine, events: [], server: null, refusal: null };
  }

  /** The files of a replica's data directory. */
  copyOf(id: number): CopiedFile[] {
    const disk = this.disk(id);
    return disk.paths('/data').map((path) => ({ path, bytes: disk.visibleBytes(path) as Uint8Array }));
  }

  /** Replaces the data directory of a replica that is down. */
  putBack(id: number, files: readonly CopiedFile[]): Promise<void> {
    return this.#put(this.#machines.get(id) as SimProcess, files);
  }

  #put(machine: SimProcess, files: readonly CopiedFile[]): Promise<void> {
    return this.act(machine, async (disk) => {
      await disk.remove('/data');
      await disk.syncDirectory('/');
      for (const { path, bytes } of files) {
        await disk.mkdir(dirname(path));
        const file = await disk.open(path, { access: 'readwrite', create: true });
        await file.write(bytes, 0);
        await file.sync();
        await file.close();
        await disk.syncDirectory(dirname(path));
      }
    });
  }

  /** @param hosts the setting replicas, as hosts by id */
  startOutsider(
    outsider: Outsider,
    id: number,
    hosts: Readonly<Record<number, string>>,
    more: Partial<BrokerConfig> = {},
  ): void {
    const replicas = Object.entries(hosts).map(([replicaId, host]) => ({
      replicaId: Number(replicaId),
      host,
      port: PORT,
    }));
    const own = { host: outsider.machine.name, advertisedHost: hosts[id] as string, replicas };
    outsider.events.length = 0;
    outsider.machine.start((io) => {
      outsider.server = new Server(configOf(id, [id], { ...this.#config, ...own, ...more }), io, {
        hotTail: { chunkBytes: 8 * MIB, maxChunks: 3 },
        reserveBytes: 2 * MIB,
        onEvent: (name) => outsider.events.push(name),
      });
      outsider.server.start().catch((error: unknown) => {
        outsider.refusal = String(error);
      });
    });
  }

  kill(id: number, death: Death = 'kill'): void {
    (this.#machines.get(id) as { kill(death: Death): void }).kill(death);
    this.servers.delete(id);
  }

  /** Cuts the links between two replicas. @param cut false: heals them */
  cut(one: number, other: number, cut = true): void {
    this.cutHosts(`r${one}`, `r${other}`, cut);
  }

  cutHosts(one: string, other: string, cut = true): void {
    this.#world.net.links.set(one, other, { cut });
    this.#world.net.links.set(other, one, { cut });
    this.#world.net.nudge();
  }

  /** Kills the replica and gives its machine an empty disk. */
  empty(id: number): void {
    this.kill(id);
    this.#machines.delete(id);
  }

  /** Changes a machine's disk while its replica is down. */
  decide(id: number, act: (disk: Disk) => Promise<void>): Promise<void> {
    return this.act(this.#machines.get(id) as SimProcess, act);
  }

  async act(machine: SimProcess, act: (disk: Disk) => Promise<void>): Promise<void> {
    let done = false;
    machine.start((io) => {
      void act(io.disk).then(() => {
        done = true;
      });
    });
    for (let waited = 0; waited < 50 && !done; waited++) await this.run(20);
    expect(done).toBe(true);
    machine.kill('kill');
  }

  get leader(): Server | null {
    const leaders = [...this.servers.values()].filter((server) => server.replica?.status().role === 'leader');
    return leaders.sort((a, b) => (b.replica?.status().term ?? 0) - (a.replica?.status().term ?? 0))[0] ?? null;
  }

  /** Advances time under load: one command every 20 ms. */
  async run(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += 20) {
      this.#nowUs += 20_000;
      await this.#world.scheduler.run(this.#nowUs);
      this.#settle();
      const replica = this.leader?.replica;
      if (replica === undefined || replica === null) continue;
      const body = encodeCommand({ type: 'setSetting', name: this.#setting, value: FIRST_VALUE + ++this.#counter });
      const index = replica.propose(EntryType.command, 0, 0, readU32(body, 0), body);
      if (typeof index === 'number') {
        this.#waiting.push({
          index,
          term: replica.status().term,
          server: this.leader as Server,
          value: FIRST_VALUE + this.#counter,
        });
      }
    }
  }

  /** Advances time without load. */
  async pass(ms: number): Promise<void> {
    this.#nowUs += ms * 1000;
    await this.#world.scheduler.run(this.#nowUs);
  }

  #settle(): void {
    for (const { index, term, server, value } of this.#waiting.splice(0)) {
      const status = server.replica?.status();
      if (status?.term === term && status.role === 'leader' && status.commitIndex >= index)
        this.acknowledged = Math.max(this.acknowledged, value);
    }
  }

  /** Runs under load, and retries the change until it is done. */
  async change(act: (server: Server) => Promise<void> | undefined): Promise<void> {
    for (let attempt = 0; attempt < 20; attempt++) {
      let outcome: 'done' | 'failed' | null = null;
      const leader = this.leader;
      if (leader !== null) {
        act(leader)?.then(
          () => {
            outcome = 'done';
          },
          () => {
            outcome = 'failed';
          },
        );
        for (let waited = 0; waited < 20_000 && outcome === null; waited += 200) await this.run(200);
        if (outcome === 'done') return;
      }
      await this.run(500);
    }
    throw new Error(
      `the change does not come about: ${JSON.stringify([...this.servers.values()].map((server) => server.replica?.status()))}`,
    );
  }

  add(id: number): Promise<void> {
    return this.change((server) => server.replica?.addReplica({ replicaId: id, host: `r${id}`, port: PORT }));
  }

  remove(id: number): Promise<void> {
    return this.change((server) => server.replica?.removeReplica(id));
  }

  voters(): readonly number[] {
    return this.leader?.replica?.membership().voters ?? [];
  }

  /** Expects all voters to have the same state, with every acknowledged value. */
  expectIdentical(): void {
    const states = this.voters().map((id) => {
      const server = this.servers.get(id) as Server;
      return {
        applied: server.replica?.appliedIndex(),
        digest: server.stateMachine?.digest(),
        membership: server.replica?.membershipIndex,
      };
    });
    expect(states.length).toBeGreaterThan(0);
    for (const state of states) expect(state).toEqual(states[0]);
    expect(this.leader?.stateMachine?.setting(this.#setting) ?? 0).toBeGreaterThanOrEqual(this.acknowledged);
  }

  /** Stops the load and lets all replicas catch up. */
  async rest(): Promise<void> {
    this.#nowUs += 3_000_000;
    await this.#world.scheduler.run(this.#nowUs);
    this.#settle();
  }
}
