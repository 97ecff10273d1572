/**
 * Measures repair from peers. Zeroes a range in the first segment of each replica in turn, and finds it with the
 * request that `verify` uses. Prints the speed of the repair and the latency of a producer during it.
 *
 *   node bench/repair.ts [--mib 110]
 */
import { closeSync, mkdtempSync, openSync, readdirSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { LocalCluster } from '../src/cli/local/local-cluster.ts';
import { httpGet } from '../src/cli/local/local-ports.ts';
import { LedgerClient } from '../src/index.ts';

const MIB = 1024 * 1024;
const SEGMENT_BYTES = 128 * MIB;
const SEGMENT_HEADER_BYTES = 4096;
const BODY_BYTES = 128 * 1024;
const QUIET_MS = 5_000;
const TOPIC = 'repair';

const { values } = parseArgs({ options: { mib: { type: 'string', default: '110' } } });
const damagedBytes = Number(values.mib) * MIB;
if (!(damagedBytes >= MIB && damagedBytes <= SEGMENT_BYTES - 8 * MIB)) throw new Error('--mib: 1…120');

const dir = mkdtempSync(join(tmpdir(), 'ledgermq-repair-'));
const settings = {
  segmentBytes: SEGMENT_BYTES,
  hotTailBytes: 8 * MIB,
  scrubBytesPerSecond: 0,
  catchUpBytesPerSecond: 4096 * MIB,
};
const cluster = await LocalCluster.start({ dir, basePort: 0, settings });
const client = new LedgerClient({ endpoints: cluster.endpoints });

async function metric(replicaId: number, name: string): Promise<number> {
  const page = await httpGet(`${cluster.replica(replicaId).adminUrl}/metrics`, 5_000);
  const line = page?.text.split('\n').find((text) => text.startsWith(`${name}{`));
  return line === undefined ? Number.NaN : Number(line.slice(line.lastIndexOf(' ') + 1));
}

/** Sends small messages, each after the previous acknowledgement, until `work` is done. @returns the p99 latency, ms */
async function p99Beside(work: Promise<unknown>): Promise<number> {
  const producer = client.producer({ compressType: 'none' });
  const times: number[] = [];
  let running = true;
  const ended = work.finally(() => {
    running = false;
  });
  while (running) {
    const startedMs = performance.now();
    await producer.send({ topic: TOPIC, body: 'x' });
    times.push(performance.now() - startedMs);
  }
  await ended;
  await producer.close();
  return times.sort((a, b) => a - b)[Math.floor(times.length * 0.99)] ?? 0;
}

try {
  await client.admin().createTopic(TOPIC, { queues: 1 });
  const producer = client.producer({ compressType: 'none' });
  const body = 'v'.repeat(BODY_BYTES);
  for (let filledBytes = 0; filledBytes < 2 * SEGMENT_BYTES; filledBytes += 128 * BODY_BYTES)
    await Promise.all(Array.from({ length: 128 }, () => producer.send({ topic: TOPIC, body })));
  const quietMs = await p99Beside(new Promise((resolve) => setTimeout(resolve, QUIET_MS)));
  console.log(`producer's p99 without repair: ${quietMs.toFixed(1)} ms`);
  for (const replicaId of [1, 2, 3]) {
    const commitlog = join(cluster.replica(replicaId).dataDir, 'commitlog');
    const file = openSync(join(commitlog, readdirSync(commitlog).sort()[0] as string), 'r+');
    writeSync(file, new Uint8Array(damagedBytes), 0, damagedBytes, SEGMENT_HEADER_BYTES);
    closeSync(file);
    const [status] = await client.admin().raftStatus();
    const besideMs = await p99Beside(client.admin().verifyChain('a', 1, status?.commitIndex ?? 1));
    const bytes = await metric(replicaId, 'ledgermq_log_repaired_bytes_total');
    const seconds = await metric(replicaId, 'ledgermq_log_repair_seconds_total');
    const speed = (bytes / 1e6 / seconds).toFixed(0);
    console.log(
      `replica ${replicaId}: ${(bytes / MIB).toFixed(0)} MiB at ${speed} MB/s; producer's p99 beside it ${besideMs.toFixed(1)} ms`,
    );
  }
} finally {
  await client.close();
  await cluster.stop();
  rmSync(dir, { recursive: true, force: true });
}
