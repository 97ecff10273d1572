/**
 * The disks of the seeds are nearly empty. Here they are always 80 % full, so the leader deletes every segment that
 * counts as consumed.
 */

import { expect, test } from 'vitest';
import { type BrokerMetrics, NO_METRICS } from '../../../src/broker/ports.ts';
import { LedgerClient } from '../../../src/client/ledger-client.ts';
import { type BrokerConfig, resolveConfig } from '../../../src/config.ts';
import type { Disk } from '../../../src/io/disk.ts';
import type { Io } from '../../../src/io/io.ts';
import type { BrokerHandle } from '../../sim/broker-hook.ts';
import { startWith } from '../../sim/broker-process.ts';
import { SimDisk } from '../../sim/disk.ts';
import { SimNet } from '../../sim/net.ts';
import { SimProcess } from '../../sim/process.ts';
import { SimScheduler } from '../../sim/scheduler.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

const TOPIC = 'orders';
const KIB = 1024;
const FILL = 'x'.repeat(12 * KIB);
const SPACE = { freeBytes: 2e11, totalBytes: 1e12 };
const ADDRESSES = [1, 2, 3].map((replicaId) => ({ replicaId, host: `a${replicaId}`, port: 7460 }));

const sleep = (io: Io, ms: number): Promise<void> => new Promise((resolve) => io.clock.setTimer(ms, resolve));

const crowded = (disk: Disk): Disk =>
  new Proxy(disk, {
    get(target, name) {
      const member = Reflect.get(target, name) as unknown;
      if (name === 'space') return () => target.space('/').then(() => SPACE);
      return typeof member === 'function' ? member.bind(target) : member;
    },
  });

/** Three replicas and their clients. Each client is a process of its own. */
class Group {
  readonly #scheduler: SimScheduler;
  readonly #net: SimNet;
  readonly #handles = new Map<SimProcess, BrokerHandle>();
  readonly #configs = new Map<SimProcess, BrokerConfig>();
  #processes = 0;
  carriedBytes = 0;

  constructor(seed: number) {
    this.#scheduler = new SimScheduler(seed);
    this.#net = new SimNet(this.#scheduler);
    for (const address of ADDRESSES) {
      const process = this.#process(address.host);
      const config = resolveConfig({
        flags: { ...address, replicas: ADDRESSES, dataDir: '/data', logLevel: 'silent' },
      });
      this.#configs.set(process, { ...config, segmentBytes: 320 * KIB, snapshotIntervalBytes: 512 * KIB });
      this.#start(process);
    }
  }

  #process(name: string): SimProcess {
    const scheduler = this.#scheduler;
    return new SimProcess(++this.#processes, name, scheduler, this.#net, new SimDisk(name, scheduler), (_, error) =>
      scheduler.fail(error),
    );
  }

  #start(process: SimProcess): void {
    const fail = (error: unknown): void => this.#scheduler.fail(error);
    const event: BrokerMetrics['event'] = (name, fields) => {
      if (name === 'log cut') this.carriedBytes = Math.max(this.carriedBytes, Number(fields['carriedBytes']));
    };
    process.start((io) => {
      const config = this.#configs.get(process) as BrokerConfig;
      const started = startWith(
        { metrics: { ...NO_METRICS, event } },
        { ...io, disk: crowded(io.disk) },
        config,
        fail,
        () => {},
      );
      started.then((handle) => this.#handles.set(process, handle), fail);
    });
  }

  get firstOffset(): number {
    return Math.max(...[...this.#handles.values()].map((handle) => handle.minOffset(TOPIC, 0)));
  }

  restartLeader(): void {
    const leader = [...this.#handles].find(([, handle]) => handle.status()?.role === 'leader')?.[0];
    if (leader === undefined) return;
    this.#handles.delete(leader);
    leader.kill('kill');
    this.#start(leader);
  }

  client(act: (client: LedgerClient, io: Io) => Promise<unknown>): void {
    this.#process(`client${this.#processes}`).start((io) => {
      const client = new LedgerClient({
        endpoints: ADDRESSES.map(({ host, port }) => `ws://${host}:${port}`),
        logger: false,
        io,
      });
      act(client, io).catch((error: unknown) => this.#scheduler.fail(error));
    });
  }

  async runFor(ms: number, isDone?: () => boolean): Promise<void> {
    await this.#scheduler.run(this.#scheduler.nowUs + ms * 1000, isDone);
  }
}

test.each(seedsOr([1, 2, 3]))(
  'seed %i: groups get every message, also delayed ones, while consumed segments are deleted and leaders crash',
  async (seed) => {
    const group = new Group(seed);
    const acked: string[] = [];
    const handled = { steady: new Set<string>(), late: new Set<string>() };
    const consume = (name: keyof typeof handled): void =>
      group.client((client) => {
        const handler = (message: { text(): string }): void =>
          void handled[name].add(message.text().split(' ')[0] as string);
        return client.consumer({ group: name, topics: [TOPIC], consumeFromWhere: 'first', handler }).start();
      });
    let isSending = true;
    let isCreated = false;
    group.client(async (client, io) => {
      await client.admin().createTopic(TOPIC, { queues: 2 });
      // The late group has an offset in one queue only, as if the other had been added since.
      await client.admin().resetOffset('late', { topic: TOPIC, brokerName: 'a', queueId: 1 }, 0);
      isCreated = true;
      const producer = client.producer({ compressType: 'none', messageQueueSelector: (queues) => queues[0] });
      for (let i = 0; isSending; i++) {
        const delay = i % 10 === 0 ? { delayMs: 12_000 } : {};
        await producer.send({ topic: TOPIC, body: `m${i} ${FILL}`, ...delay });
        acked.push(`m${i}`);
        await sleep(io, 40);
      }
    });
    await group.runFor(10_000, () => isCreated);
    consume('steady');
    await group.runFor(8_000);
    consume('late');
    for (let crash = 0; crash < 2; crash++) {
      await group.runFor(4_000 + 337 * (seed % 4));
      group.restartLeader();
    }
    isSending = false;
    await group.runFor(18_000);
    for (const got of Object.values(handled)) expect(acked.filter((name) => !got.has(name))).toEqual([]);
    expect(acked.length).toBeGreaterThan(200);
    expect(group.firstOffset).toBeGreaterThan(acked.length / 2);
    expect(group.carriedBytes).toBeGreaterThan(0);
  },
);
