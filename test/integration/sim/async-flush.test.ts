import { describe, expect, test } from 'vitest';
import { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { Replication } from '../../../src/client/types.ts';
import { type BrokerConfig, resolveConfig } from '../../../src/config.ts';
import type { Disk, DiskFile } from '../../../src/io/disk.ts';
import type { Io } from '../../../src/io/io.ts';
import { writeRecoverNote } from '../../../src/replica/membership/forced-recovery.ts';
import { startWith } from '../../sim/broker-process.ts';
import { SimDisk } from '../../sim/disk.ts';
import { SimNet } from '../../sim/net.ts';
import { type Death, SimProcess } from '../../sim/process.ts';
import { onlyInRing } from '../../sim/ring-rot.ts';
import { SimScheduler } from '../../sim/scheduler.ts';

const DATA_DIR = '/data';
const TOPIC = 'orders';
const MIB = 1024 * 1024;
const ASYNC_FLUSH_MS = 50;
/** A slow disk, so that the duration of one flush is visible in the results. */
const SYNC_LATENCY_MS = 8;

interface Acked {
  readonly body: string;
  readonly atMs: number;
}
interface Replica {
  readonly process: SimProcess;
  readonly config: BrokerConfig;
  running: boolean;
}

/** Three replicas, each on its own machine, and a client that sends messages continuously. */
class Group {
  readonly scheduler: SimScheduler;
  readonly replicas: readonly Replica[];
  readonly acked: Acked[] = [];
  /** Duration of the longest sync of the CommitLog on any replica. */
  longestSyncMs = 0;
  leader: Replica | null = null;
  readonly #client: SimProcess;

  constructor(seed: number, flush: 'sync' | 'async') {
    const scheduler = new SimScheduler(seed);
    const net = new SimNet(scheduler);
    this.scheduler = scheduler;
    const addresses = [1, 2, 3].map((replicaId) => ({ replicaId, host: `a${replicaId}`, port: 7460 }));
    let number = 1;
    const processOf = (name: string): SimProcess =>
      new SimProcess(number++, name, scheduler, net, new SimDisk(name, scheduler), (_, error) => scheduler.fail(error));
    this.replicas = addresses.map((address) => ({
      process: processOf(address.host),
      running: false,
      config: {
        ...resolveConfig({
          flags: {
            ...address,
            replicas: addresses,
            dataDir: DATA_DIR,
            flush,
            asyncFlushMs: ASYNC_FLUSH_MS,
            segmentBytes: 16 * MIB,
            snapshotIntervalBytes: 16 * MIB,
            hotTailBytes: 16 * MIB,
            logLevel: 'silent',
          },
        }),
        // Frequent snapshots, so that one may be newer than the durable part of the log.
        snapshotIntervalBytes: 64 * 1024,
      },
    }));
    for (const { process } of this.replicas) process.disk.faults.latencyMs = SYNC_LATENCY_MS;
    this.#client = processOf('client');
  }

  get running(): readonly Replica[] {
    return this.replicas.filter(({ running }) => running);
  }

  get nowMs(): number {
    return this.scheduler.nowUs / 1000;
  }

  start(replicas = this.replicas): void {
    for (const replica of replicas) {
      const { process, config } = replica;
      replica.running = false;
      process.start((io) => {
        const timed: Io = { ...io, disk: this.#timed(io.disk) };
        startWith(
          {},
          timed,
          config,
          () => {},
          () => {},
        ).then(
          (handle) => {
            replica.running = true;
            const look = (): void => {
              if (handle.status()?.role === 'leader') this.leader = replica;
              io.clock.setTimer(5, look);
            };
            look();
          },
          (error: unknown) => this.scheduler.fail(error),
        );
      });
    }
  }

  /** Measures the syncs of the CommitLog: the bound on lost data includes the duration of one. */
  #timed(disk: Disk): Disk {
    const group = this;
    return new Proxy(disk, {
      get(target, name) {
        const member = Reflect.get(target, name) as unknown;
        if (name !== 'open') return typeof member === 'function' ? member.bind(target) : member;
        return async (path: string, options: never): Promise<DiskFile> => {
          const file = await target.open(path, options);
          if (!path.includes('/commitlog/')) return file;
          const sync = file.sync.bind(file);
          file.sync = async () => {
            const startMs = group.nowMs;
            await sync();
            group.longestSyncMs = Math.max(group.longestSyncMs, group.nowMs - startMs);
          };
          return file;
        };
      },
    });
  }

  /** Sends until the end of the run. An acknowledgement counts from the time when the client receives it. */
  produce(replication: Replication = 'quorum'): void {
    this.#client.start((io) => {
      const client = new LedgerClient({
        endpoints: this.replicas.map(({ process }) => `ws://${process.name}:7460`),
        logger: false,
        io,
      });
      const loop = async (): Promise<void> => {
        await client.admin().createTopic(TOPIC, { queues: 1, replication });
        const producer = client.producer({ replication });
        for (let i = 0; ; i++) {
          // Several large messages are in flight, so that the log grows faster than it is flushed.
          await Promise.all(
            [0, 1, 2, 3].map(async (part) => {
              const body = `m${i}.${part} ${'x'.repeat(2_000)}`;
              await producer.send({ topic: TOPIC, body });
              this.acked.push({ body: body.split(' ')[0] as string, atMs: this.nowMs });
            }),
          );
        }
      };
      loop().catch(() => {});
    });
  }

  crash(death: Death): void {
    for (const { process } of this.replicas) process.kill(death);
    this.#client.kill('kill');
  }

  crashClient(): void {
    this.#client.kill('kill');
  }

  async runFor(ms: number): Promise<void> {
    await this.scheduler.run(this.scheduler.nowUs + ms * 1000);
  }

  /** Reads all messages that these replicas have. */
  async readAll(from: readonly Replica[]): Promise<Set<string>> {
    const found = new Set<string>();
    let done = false;
    this.#client.start((io) => {
      const client = new LedgerClient({
        endpoints: from.map(({ process }) => `ws://${process.name}:7460`),
        logger: false,
        io,
      });
      const read = async (): Promise<void> => {
        // A new leader returns only entries that it knows are committed. These are all after it has committed an entry
        // of its own term.
        await client.producer().send({ topic: TOPIC, body: 'after' });
        const puller = client.pullConsumer();
        const queue = { topic: TOPIC, brokerName: 'a', queueId: 0 };
        for (let offset = 0; ;) {
          const { messages, nextOffset, maxOffset } = await puller.pull(queue, offset, {});
          for (const message of messages) found.add(message.text().split(' ')[0] as string);
          offset = nextOffset;
          if (offset >= maxOffset) break;
        }
        done = true;
      };
      read().catch((error: unknown) => this.scheduler.fail(error));
    });
    for (let i = 0; i < 200 && !done; i++) await this.runFor(100);
    expect(done).toBe(true);
    return found;
  }
}

async function loaded(seed: number, flush: 'sync' | 'async', replication: Replication = 'quorum'): Promise<Group> {
  const group = new Group(seed, flush);
  group.start();
  group.produce(replication);
  // The crash hits a different time within the flush interval for each seed.
  await group.runFor(2_000 + 37 * seed);
  expect(group.acked.length).toBeGreaterThan(100);
  return group;
}

const SEEDS = [1, 2, 3];

describe('flush modes and faults of all replicas at once', () => {
  test('asynchronous flush, power loss of all: all wait; recovered by an operator, at most the window and one flush is lost', async () => {
    const lostMs: number[] = [];
    let lostMessages = 0;
    for (const seed of SEEDS) {
      const group = await loaded(seed, 'async');
      const leader = group.leader as Replica;
      const crashMs = group.nowMs;
      group.crash('power');
      group.start();
      await group.runFor(200);
      // No replica knows which entries it has lost, so all wait for a majority that does.
      expect(group.running).toEqual([]);
      // The operator recovers the group from the former leader.
      group.crash('kill');
      await new Promise<void>((resolve, reject) => {
        leader.process.start(
          (io) => void writeRecoverNote(io.disk, DATA_DIR, { reason: 'power loss' }).then(resolve, reject),
        );
        void group.runFor(500);
      });
      leader.process.kill('kill');
      group.start();
      const found = await group.readAll(group.replicas);
      const lost = group.acked.filter(({ body }) => !found.has(body));
      lostMessages += lost.length;
      const oldestMs = crashMs - Math.min(crashMs, ...lost.map(({ atMs }) => atMs));
      lostMs.push(Math.round(oldestMs));
      expect(oldestMs).toBeLessThanOrEqual(ASYNC_FLUSH_MS + group.longestSyncMs);
    }
    console.log(
      `power loss of all three, asyncFlushMs=${ASYNC_FLUSH_MS}: lost acknowledgements of the last ${lostMs.join(', ')} ms, ${lostMessages} messages`,
    );
    // Otherwise the power loss has not hit any unflushed data, and the test proves nothing.
    expect(lostMessages).toBeGreaterThan(0);
  });

  test('asynchronous flush, kill -9 of all: nothing is lost', async () => {
    for (const seed of SEEDS.slice(0, 1)) {
      const group = await loaded(seed, 'async');
      group.crash('kill');
      group.start();
      const found = await group.readAll(group.replicas);
      expect(group.acked.filter(({ body }) => !found.has(body))).toEqual([]);
    }
  });

  test('synchronous flush, power loss of all: nothing is lost, and nobody has to decide anything', async () => {
    for (const seed of SEEDS.slice(0, 1)) {
      const group = await loaded(seed, 'sync');
      group.crash('power');
      expect(group.replicas.map(({ process }) => onlyInRing(process.disk))).not.toEqual([0, 0, 0]);
      group.start();
      const found = await group.readAll(group.replicas);
      expect(group.running).toHaveLength(3);
      expect(group.acked.filter(({ body }) => !found.has(body))).toEqual([]);
    }
  });

  test('leader-only acknowledgements, kill -9 of the leader: the newest alone are lost, those that no follower had synced', async () => {
    const lostMs: number[] = [];
    let lostMessages = 0;
    for (const seed of SEEDS.slice(0, 2)) {
      const group = await loaded(seed, 'sync', 'leader');
      const leader = group.leader as Replica;
      const others = group.replicas.filter((replica) => replica !== leader);
      const crashMs = group.nowMs;
      leader.process.kill('kill');
      const acked = group.acked.slice();
      group.crashClient();
      await group.runFor(3_000);
      const found = await group.readAll(others);
      const lost = acked.filter(({ body }) => !found.has(body));
      lostMessages += lost.length;
      const oldestMs = crashMs - Math.min(crashMs, ...lost.map(({ atMs }) => atMs));
      lostMs.push(Math.round(oldestMs));
      // Only the end of a queue may be lost, never messages in between.
      expect(acked.findLastIndex(({ body }) => found.has(body))).toBe(acked.length - lost.length - 1);
    }
    console.log(
      `kill -9 of the leader, leader-only: lost acknowledgements of the last ${lostMs.join(', ')} ms, ${lostMessages} messages`,
    );
    expect(lostMessages).toBeGreaterThan(0);
    // This mode guarantees no bound. But with healthy disks and links, a majority has all older messages.
    expect(Math.max(...lostMs)).toBeLessThan(1_000);
  });
});
