import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { freeBasePort, PORT_STRIDE } from '../../src/cli/local/local-ports.ts';
import { LocalReplica } from '../../src/cli/local/local-replica.ts';
import { appendBacklog, beginBacklog } from './backlog.ts';
import { compressedCount, MIB, print, until } from './support.ts';
import { createVolume } from './volume.ts';

const HOST = '127.0.0.1';
const PROGRAM = join(import.meta.dirname, '../../src/cli/main.ts');

const ledgermq = (...args: string[]): Promise<unknown> => promisify(execFile)(process.execPath, [PROGRAM, ...args]);

interface Sizes {
  readonly segmentBytes: number;
  readonly segments: number;
  /** Of each replica's volume. */
  readonly volumeBytes: number;
}

/** Starts, copies and restores a log of many compressed segments. Needs Linux and root. */
export async function measureLong(dir: string, { segmentBytes, segments, volumeBytes }: Sizes): Promise<void> {
  const basePort = await freeBasePort(HOST, 2);
  const portOf = (id: number): number => basePort + PORT_STRIDE * (id - 1);
  const addressOf = (id: number): string => `${id}@${HOST}:${portOf(id)}`;
  const flagsOf = (name: string, id: number, cluster = 'local'): string[] => [
    ...['--cluster-id', cluster, '--replica-id', `${id}`, '--port', `${portOf(id)}`, '--data-dir', join(dir, name)],
    ...['--segment-bytes', `${segmentBytes}`, '--replicas', [1, 2].slice(0, id).map(addressOf).join(',')],
  ];
  await using running = new AsyncDisposableStack();
  for (const name of ['source', 'copy', 'restored']) running.use(createVolume(join(dir, name), volumeBytes));
  const replicaOf = (name: string, replicaId: number, args = flagsOf(name, replicaId)): LocalReplica => {
    const replica = new LocalReplica({
      brokerName: 'a',
      replicaId,
      host: HOST,
      port: portOf(replicaId),
      dataDir: join(dir, name),
      args,
      env: {},
    });
    return running.adopt(replica, stop);
  };
  const source = replicaOf('source', 1);
  await start(source);
  await beginBacklog([source.endpoint]);
  await stop(source);
  await measure('start-empty', source, () => start(source));
  await stop(source);
  await appendBacklog(source.dataDir, segmentBytes, segments, true);
  // As after a restore, there are neither snapshots nor indexes yet.
  await measure('first-start', source, () => start(source));
  await until('the last compression', () => compressedCount(source.dataDir) === segments, 1000);
  await stop(source);
  await measure('start', source, () => start(source));
  await stop(source);

  const archive = join(dir, 'archive');
  mkdirSync(archive);
  const noKey = ['--archive-key-file', 'none'];
  const leader = replicaOf('source', 1, [
    ...flagsOf('source', 1),
    '--archive-url',
    archive,
    '--archive-bytes-per-second',
    '1GiB',
    ...noKey,
  ]);
  await start(leader);
  const copy = replicaOf('copy', 2);
  copy.spawn(() => {});
  await until('the new replica', async () => (await copy.status()) !== null);
  await measure('copy', copy, () =>
    ledgermq('raft', 'add', 'a', addressOf(2), '--endpoint', leader.endpoint, '--timeout', '3600'),
  );
  await ledgermq('archive', 'sync', '--endpoint', leader.endpoint, '--timeout', '3600');
  await Promise.all([leader, copy].map(stop));
  const restoring = ['archive', 'restore', '--from', archive, ...noKey, ...flagsOf('restored', 1, 'drill')];
  await measure('restore', { dataDir: join(dir, 'restored'), pid: null }, () => ledgermq(...restoring));
}

async function start(replica: LocalReplica): Promise<void> {
  replica.spawn(() => {});
  await until('a start', async () => {
    if (!replica.running) throw new Error(replica.logTail());
    const status = await replica.status();
    return status?.['role'] === 'leader' && status['appliedIndex'] === status['lastIndex'];
  });
}

const stop = async (replica: LocalReplica): Promise<void> => void (await replica.end('SIGTERM', 60_000));

/**
 * Prints the time of `work`, the peak use of the volume meanwhile, and the replica's processor time and peak memory.
 */
async function measure(
  mode: string,
  replica: Pick<LocalReplica, 'dataDir' | 'pid'>,
  work: () => Promise<unknown>,
): Promise<void> {
  let peakBytes = volumeUse(replica.dataDir);
  using _ = setInterval(() => {
    peakBytes = Math.max(peakBytes, volumeUse(replica.dataDir));
  }, 500);
  const startMs = performance.now();
  await work();
  const seconds = Math.round(performance.now() - startMs) / 1000;
  const disk = { peak_disk_mib: Math.round(peakBytes / MIB), compressed_segments: compressedCount(replica.dataDir) };
  print({ mode, seconds, ...disk, ...(replica.pid !== null && useOf(replica.pid)) });
}

/** Unlike the size of the directory, it includes a deleted file that is still being freed. */
function volumeUse(path: string): number {
  const { blocks, bfree, frsize } = statfsSync(path);
  return (blocks - bfree) * frsize;
}

function useOf(pid: number): { cpu_s: number; peak_rss_mib: number } {
  const ticks = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ') ?? [];
  const peakKib = Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);
  return { cpu_s: (Number(ticks[11]) + Number(ticks[12])) / 100, peak_rss_mib: Math.round(peakKib / 1024) };
}
