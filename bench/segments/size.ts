import { join } from 'node:path';
import { LocalCluster } from '../../src/cli/local/local-cluster.ts';
import { LedgerClient } from '../../src/index.ts';
import { COMPRESSED, segmentName } from '../../src/log/segments/segment.ts';
import { MIB, print, steadyJobs, until, usedBytes } from './support.ts';

const SEGMENT_BYTES = 16 * MIB;

/** Runs jobs on three replicas until a segment is closed, and divides the files of one replica by the jobs. */
export async function measureSize(dir: string, load: { readonly rate: number; readonly size: number }): Promise<void> {
  await using cluster = await LocalCluster.start({ dir, settings: { segmentBytes: SEGMENT_BYTES } });
  await using client = new LedgerClient({ endpoints: cluster.endpoints });
  const replica = cluster.replica(1);
  const endPosition = async (): Promise<number> => Number((await replica.status(10_000))?.['endPosition']);
  let jobs = 0;
  {
    await using _ = await steadyJobs(client, load, () => void jobs++);
    await until('a closed segment', async () => (await endPosition()) > SEGMENT_BYTES + MIB / 8, 250);
  }
  const logBytes = (await endPosition()) / jobs;
  const metrics = async (): Promise<string> => (await fetch(`${replica.adminUrl}/metrics`)).text();
  await until(
    'its compression',
    async () => /^ledgermq_log_compression_waiting_segments\S* 0$/m.test(await metrics()),
    500,
  );
  await cluster.stop();
  const used = (...names: string[]): number => usedBytes(...names.map((name) => join(replica.dataDir, name)));
  const first = `commitlog/${segmentName(0)}`;
  const segmentBytes = (used(first, first + COMPRESSED, 'snapshot', 'outline') * logBytes) / SEGMENT_BYTES;
  const indexBytes = used('consumequeue', 'index', 'keyindex', 'journal') / jobs;
  print({
    peer: 'ledgermq',
    mode: `size-${load.rate}`,
    msg_bytes: load.size,
    jobs,
    log_bytes_per_job: Math.round(logBytes),
    segment_bytes_per_job: Math.round(segmentBytes),
    index_bytes_per_job: Math.round(indexBytes),
    disk_bytes_per_job: Math.round(segmentBytes + indexBytes),
  });
}
