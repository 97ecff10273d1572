import { cpSync, readdirSync, readlinkSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { LocalCluster } from '../../src/cli/local/local-cluster.ts';
import { LedgerClient } from '../../src/index.ts';
import { segmentName } from '../../src/log/segments/segment.ts';
import { appendBacklog, BACKLOG, beginBacklog } from './backlog.ts';
import { compressedCount, print, steadyJobs, until } from './support.ts';

/** This time at the start of the compression is left out, because the processes are new. */
const WARMUP_MS = 20_000;
const AFTERWARDS_MS = 60_000;

/**
 * Measures 200 jobs a second while three replicas compress a segment and free its file, and afterwards. Then drains the
 * backlog in it.
 */
export async function measureSpeed(dir: string, segmentBytes: number): Promise<void> {
  await using cluster = await LocalCluster.start({ dir, settings: { segmentBytes } });
  await beginBacklog(cluster.endpoints);
  const leader = cluster.replica(await cluster.waitLeader());
  const followers = cluster.replicas.filter((replica) => replica !== leader);
  // The leader is last, so that its log is the longest.
  for (const { replicaId } of [...followers, leader]) await cluster.stopReplica(replicaId);
  const { dataDir } = leader;
  const backlog = await appendBacklog(dataDir, segmentBytes, 1, false);
  for (const other of followers) {
    cpSync(join(dataDir, 'commitlog'), join(other.dataDir, 'commitlog'), { recursive: true });
    // Otherwise the copy would go to the disk during the measurement.
    await using copy = await open(join(other.dataDir, 'commitlog', segmentName(0)));
    await copy.sync();
  }
  await cluster.restartGroup('a', 300_000);
  await using client = new LedgerClient({ endpoints: cluster.endpoints });
  await measureLatency(cluster, client);
  for (const way of ['push', 'pop']) {
    const { promise: all, resolve } = Promise.withResolvers<void>();
    let left = backlog;
    const options = {
      group: way,
      consumeFromWhere: 'first',
      handler: () => (--left === 0 ? resolve() : undefined),
    } as const;
    const consumer =
      way === 'pop'
        ? client.popConsumer({ ...options, topic: BACKLOG })
        : client.consumer({ ...options, topics: [BACKLOG] });
    const startMs = performance.now();
    await consumer.start();
    await all;
    await consumer.close();
    print({
      mode: `drain-${way}`,
      messages: backlog,
      msgs_per_s: Math.round((1000 * backlog) / (performance.now() - startMs)),
    });
  }
}

async function measureLatency({ replicas }: LocalCluster, client: LedgerClient): Promise<void> {
  const samples: number[] = [];
  await using _ = await steadyJobs(client, { rate: 200, size: 200 }, (ms) => void samples.push(ms));
  const report = (mode: string): void => {
    const sorted = samples.toSorted((a, b) => a - b);
    const at = (share: number): number => Number(sorted[Math.floor(share * sorted.length)]?.toFixed(2));
    print({ mode, jobs: sorted.length, p50_ms: at(0.5), p99_ms: at(0.99), max_ms: at(1 - 0.5 / sorted.length) });
    samples.length = 0;
  };
  await sleep(WARMUP_MS);
  samples.length = 0;
  await until('the compression', () => replicas.every(({ dataDir }) => compressedCount(dataDir) > 0), 500);
  report('while-compressing');
  do await sleep(1000);
  while (replicas.some(({ pid }) => pid !== null && hasDeletedSegment(pid)));
  report('while-freeing');
  await sleep(AFTERWARDS_MS);
  report('afterwards');
}

/** Whether a process has a deleted segment open. Needs Linux's /proc. */
function hasDeletedSegment(pid: number): boolean {
  return readdirSync(`/proc/${pid}/fd`).some((fd) => {
    try {
      return readlinkSync(`/proc/${pid}/fd/${fd}`).endsWith(`${segmentName(0)} (deleted)`);
    } catch {
      // The descriptor was closed meanwhile.
      return false;
    }
  });
}
