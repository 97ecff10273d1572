/**
 * Measures batches on a log that has reached its retention, and prints the JSON line of `ledgermq bench`. ledgermq.sh
 * calls this.
 */
import { parseArgs } from 'node:util';
import { benchProduce } from '../../../src/cli/bench/load.ts';
import { Scratch } from '../../../src/cli/bench/scratch.ts';
import { ensureTopic } from '../../../src/cli/connection/client.ts';
import type { LocalCluster } from '../../../src/cli/local/local-cluster.ts';
import { httpGet } from '../../../src/cli/local/local-ports.ts';

const MIB = 2 ** 20;
/** The default size of a segment is too large for a retention that a short run can reach. */
const SEGMENTS = 8;
const MIN_SEGMENT_MIB = 16;
const QUEUES = 8;
const FILL_STEP_S = 1;
const MAX_FILL_S = 600;
const METRICS_TIMEOUT_MS = 10_000;

const text = { type: 'string', default: '' } as const;
const { values } = parseArgs({
  options: { dir: text, batches: text, 'retention-mib': text, warmup: text, seconds: text },
});
const retentionMib = Number(values['retention-mib']);
const settings = {
  retentionBytes: retentionMib * MIB,
  segmentBytes: Math.max(MIN_SEGMENT_MIB, Math.floor(retentionMib / SEGMENTS)) * MIB,
};
const onProgress = (line: string): void => console.error(line);

/** The lowest start of the replicas' logs. */
async function startOf(cluster: LocalCluster): Promise<number> {
  const answers = await Promise.all(cluster.admin.map((url) => httpGet(`${url}/metrics`, METRICS_TIMEOUT_MS)));
  return Math.min(
    ...answers.map((answer) =>
      Number(/^ledgermq_log_start_position_bytes\S* (\d+)/m.exec(answer?.text ?? '')?.[1] ?? 0),
    ),
  );
}

using scratch = new Scratch(values.dir, 1);
const result = await scratch.withCluster(settings, onProgress, async (cluster) => {
  const { brokers } = cluster;
  const load = {
    brokers,
    topic: 'bench',
    mode: 'batch',
    concurrency: Number(values.batches),
    producers: 1,
    sizeBytes: 1024,
  } as const;
  await ensureTopic(brokers, load.topic, QUEUES);
  onProgress(`sending until every replica deletes segments, above ${retentionMib} MiB`);
  // Only the second cut deletes as much as the log writes until the next one, as all later cuts do.
  for (let sentS = 0, cuts = 0, start = await startOf(cluster); cuts < 2; sentS += FILL_STEP_S) {
    if (sentS >= MAX_FILL_S)
      throw new Error(`the log has not reached its retention after ${MAX_FILL_S} s; lower RETENTION_MIB`);
    await benchProduce({ ...load, warmupS: 0, seconds: FILL_STEP_S, onProgress: () => undefined });
    const before = start;
    start = await startOf(cluster);
    if (start > before) cuts++;
  }
  return benchProduce({ ...load, warmupS: Number(values.warmup), seconds: Number(values.seconds), onProgress });
});
console.log(JSON.stringify({ ...result, mode: `${result.mode}-retention` }));
