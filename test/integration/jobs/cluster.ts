import { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { ClientOptions } from '../../../src/client/options.ts';
import { resolveConfig } from '../../../src/config.ts';
import type { Io } from '../../../src/io/io.ts';
import type { ServerOptions } from '../../../src/server/server-options.ts';
import { startWith } from '../../sim/broker-process.ts';
import { SimDisk } from '../../sim/disk.ts';
import { SimNet } from '../../sim/net.ts';
import { withPooledPages } from '../../sim/page-pool.ts';
import { SimProcess } from '../../sim/process.ts';
import { SimScheduler } from '../../sim/scheduler.ts';
import { sleep } from '../../sim/workloads/workload.ts';

const PORT = 7460;
const SIZE_BYTES = 16 * 1024 * 1024;
const FORMING_MS = 3_000;
const LONGEST_US = 2 * 3_600e6;

/** What an application sees of a simulated cluster. */
export interface Cluster {
  /** Each has its own connections. */
  client(): LedgerClient;
  /** Those of client(), for other users of the client's core. */
  readonly options: ClientOptions & { readonly io: Io };
  readonly warnings: readonly string[];
  nowMs(): number;
  sleep(ms: number): Promise<void>;
  /** Runs a program in a process of its own, which `kill` ends at once. */
  spawn(name: string, program: (client: LedgerClient, kill: () => void) => Promise<void>): void;
  start(brokerName: string): void;
  /** @param how `power`: its connections fall silent instead of closing */
  kill(brokerName: string, how?: 'kill' | 'power'): void;
  /** Gives a broker that is down an empty disk. */
  empty(brokerName: string): void;
  /** Between the machines, which are named after their broker groups. */
  readonly links: SimNet['links'];
  setClockAhead(brokerName: string, aheadMs: number): void;
  /** Between the application and a broker. */
  setRoundTrip(brokerName: string, roundTripMs: number): void;
}

/** The machine of a replica. The first one has the name of its broker group. */
export const hostOf = (brokerName: string, replicaId: number): string =>
  replicaId === 1 ? brokerName : `${brokerName}-${replicaId}`;

/**
 * Runs an application against real brokers in simulated time, without faults.
 * @param replicaIds of each broker group. With several, the methods of `Cluster` take a `hostOf()` for a broker's name.
 */
export async function simulate<T>(
  seed: number,
  brokerNames: readonly string[],
  application: (cluster: Cluster) => Promise<T>,
  settings: object = {},
  replicaIds: readonly number[] = [1],
  serverOptions: ServerOptions = {},
): Promise<T> {
  const scheduler = new SimScheduler(seed);
  const net = new SimNet(scheduler);
  const fail = (error: unknown): void => scheduler.fail(error);
  const machines = new Map(
    brokerNames.flatMap((brokerName) => {
      const replicas = replicaIds.map((replicaId) => ({ replicaId, host: hostOf(brokerName, replicaId), port: PORT }));
      return replicas.map((address) => [address.host, { ...address, brokerName, replicas }] as const);
    }),
  );
  const hosts = [...machines.keys()];
  const processes = new Map(
    [...hosts, 'application'].map((name, i) => [
      name,
      new SimProcess(i + 1, name, scheduler, net, new SimDisk(name, scheduler), (_, error) => fail(error)),
    ]),
  );
  const addresses = hosts.map((host) => `${host}:${PORT}`);
  const start = (host: string): void => {
    const sizes = { segmentBytes: SIZE_BYTES, snapshotIntervalBytes: SIZE_BYTES, hotTailBytes: SIZE_BYTES };
    const flags = {
      ...machines.get(host),
      ...sizes,
      ...settings,
      seeds: addresses.join(),
      dataDir: '/data',
      logLevel: 'silent',
    };
    processes
      .get(host)
      ?.start((io) => void startWith(serverOptions, io, resolveConfig({ flags }), fail, () => {}).catch(fail));
  };
  const results: T[] = [];
  const run = async (io: Io): Promise<void> => {
    const warnings: string[] = [];
    const logger = { warn: (text: string) => void warnings.push(text) };
    await sleep(io, FORMING_MS);
    const options = { endpoints: addresses.map((address) => `ws://${address}`), logger, io };
    const cluster: Cluster = {
      client: () => new LedgerClient(options),
      options,
      warnings,
      nowMs: () => scheduler.nowUs / 1_000,
      sleep: (ms) => sleep(io, ms),
      spawn(name, program) {
        const disk = new SimDisk(name, scheduler);
        const spawned = new SimProcess(processes.size + 1, name, scheduler, net, disk, (_, error) => fail(error));
        processes.set(name, spawned);
        spawned.start((io) => {
          const own = { ...options, io };
          program(new LedgerClient(own), () => spawned.kill('kill')).catch(fail);
        });
      },
      start,
      empty: (brokerName) => processes.get(brokerName)?.replaceDisk(new SimDisk(brokerName, scheduler)),
      links: net.links,
      kill: (brokerName, how = 'kill') => processes.get(brokerName)?.kill(how),
      setClockAhead: (brokerName, aheadMs) => processes.get(brokerName)?.clock?.jump(aheadMs),
      setRoundTrip: (brokerName, roundTripMs) => {
        net.links.set('application', brokerName, { distanceMs: roundTripMs / 2 });
        net.links.set(brokerName, 'application', { distanceMs: roundTripMs / 2 });
      },
    };
    results.push(await application(cluster));
  };
  for (const host of hosts) start(host);
  processes.get('application')?.start((io) => void run(io).catch(fail));
  await withPooledPages(async () => {
    while (results.length === 0 && scheduler.nowUs < LONGEST_US) await scheduler.run(scheduler.nowUs + 1e6);
  });
  if (results.length === 0) throw new Error('the application has not ended');
  return results[0] as T;
}
