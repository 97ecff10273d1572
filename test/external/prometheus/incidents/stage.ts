import { LedgerClient } from '../../../../src/client/ledger-client.ts';
import { type BrokerConfig, resolveConfig } from '../../../../src/config.ts';
import { answerPage } from '../../../../src/dashboard/answers/dispatch.ts';
import type { PageName, Pages } from '../../../../src/dashboard/api/pages.ts';
import { connect } from '../../../../src/dashboard/connected.ts';
import { Query } from '../../../../src/dashboard/rows.ts';
import type { Io } from '../../../../src/io/io.ts';
import { LARGEST_GROUP_BYTES } from '../../../../src/log/group-codec.ts';
import { RecentHistory } from '../../../../src/server/monitoring/recent-history.ts';
import { ServerMetrics } from '../../../../src/server/monitoring/server-metrics.ts';
import { Server } from '../../../../src/server.ts';
import { SimDisk } from '../../../sim/disk.ts';
import { SimNet } from '../../../sim/net.ts';
import { withPooledPages } from '../../../sim/page-pool.ts';
import { SimProcess } from '../../../sim/process.ts';
import { SimScheduler } from '../../../sim/scheduler.ts';
import { sleep } from '../../../sim/workloads/workload.ts';
import { Recording, SCRAPE_MS } from './recording.ts';

const PORT = 7460;
const FORMING_MS = 5_000;
export const MINUTE = 60_000;

export interface Setting {
  readonly minutes: number;
  readonly replicas?: number;
  readonly config?: Partial<BrokerConfig>;
}

/** What an incident can use. */
export interface Stage {
  readonly client: LedgerClient;
  /** In the order of the replicas' ids. */
  readonly disks: readonly SimDisk[];
  sleep(ms: number): Promise<void>;
  /** Repeats an act until the run ends. Its error fails the run. */
  every(ms: number, act: (count: number) => Promise<unknown>): void;
  /** A page of a dashboard that was just opened, which is also what `cluster check` and `group explain` print. */
  page<P extends PageName>(name: P, query?: Record<string, string>): Promise<Pages[P]>;
}

function stageOf(io: Io, endpoints: string[], disks: SimDisk[], fail: (error: unknown) => void): Stage {
  return {
    client: new LedgerClient({ endpoints, logger: false, io }),
    disks,
    sleep: (ms) => sleep(io, ms),
    every(ms, act) {
      const repeat = async (): Promise<void> => {
        for (let count = 0; ; count++) await act(count).then(() => sleep(io, ms));
      };
      repeat().catch(fail);
    },
    async page<P extends PageName>(name: P, query = {}) {
      const { sources, close } = connect({ endpoints, io });
      return (await answerPage(sources, name, new Query(new URLSearchParams(query))).finally(close)) as Pages[P];
    },
  };
}

function startReplica(io: Io, config: BrokerConfig, fail: (error: unknown) => void): ServerMetrics {
  const metrics = new ServerMetrics(config, io, () => {});
  const history = new RecentHistory(io, metrics.broker);
  const server = new Server(config, io, {
    metrics: metrics.broker,
    history,
    hotTail: { chunkBytes: LARGEST_GROUP_BYTES, maxChunks: 4 },
    indexFileSizes: { slots: 1024, capacity: 16_384 },
  });
  metrics.watch(server);
  history.start(server);
  void server.ended.then(fail);
  server.start().catch(fail);
  return metrics;
}

/** Runs one broker group in simulated time, and scrapes it between `begin` and `end`. */
export async function record(
  setting: Setting,
  begin: (stage: Stage) => Promise<void>,
  end: (stage: Stage) => Promise<void>,
): Promise<Recording> {
  const scheduler = new SimScheduler(1);
  const net = new SimNet(scheduler);
  const fail = (error: unknown): void => scheduler.fail(error);
  const machine = (id: number, host: string, main: (io: Io) => void): SimDisk => {
    const disk = new SimDisk(host, scheduler);
    new SimProcess(id, host, scheduler, net, disk, (_, error) => fail(error)).start(main);
    return disk;
  };

  const replicas = Array.from({ length: setting.replicas ?? 1 }, (_, at) => ({ replicaId: at + 1, host: `r${at + 1}`, port: PORT }));
  const targets: ServerMetrics[] = [];
  const disks = replicas.map((replica) => {
    const flags = { ...replica, replicas, clusterId: 'ledgermq', brokerName: 'a', dataDir: '/data', segmentBytes: '16MiB' };
    const config = { ...resolveConfig({ flags }), ...setting.config };
    return machine(replica.replicaId, replica.host, (io) => void targets.push(startReplica(io, config, fail)));
  });

  const recording = new Recording();
  let hasEnded = false;
  const run = async (io: Io): Promise<void> => {
    await sleep(io, FORMING_MS);
    const stage = stageOf(
      io,
      replicas.map(({ host }) => `ws://${host}:${PORT}`),
      disks,
      fail,
    );
    await begin(stage);
    for (let atMs = 0; atMs <= setting.minutes * MINUTE; atMs += SCRAPE_MS) {
      const [pages] = await Promise.all([Promise.all(targets.map((target) => target.scrape())), sleep(io, SCRAPE_MS)]);
      recording.add(Buffer.concat(pages.flat()).toString());
    }
    await end(stage);
    hasEnded = true;
  };
  machine(replicas.length + 1, 'application', (io) => void run(io).catch(fail));

  const limitUs = 3 * setting.minutes * MINUTE * 1_000;
  await withPooledPages(async () => {
    while (!hasEnded && scheduler.nowUs < limitUs) await scheduler.run(scheduler.nowUs + 1e6);
  });
  if (!hasEnded) throw new Error('the run has not ended');
  return recording;
}
