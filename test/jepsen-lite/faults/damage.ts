import {
  closeSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { basename, join, relative } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readGroupHeader } from '../../../src/log/group-codec.ts';
import { BLOCK_BYTES } from '../../../src/log/layout.ts';
import { RING_BYTES, RING_NAME, ringRecords } from '../../../src/log/recovery/ring.ts';
import { COMPRESSED, segmentBase } from '../../../src/log/segments/segment.ts';
import type { Prng } from '../../sim/prng.ts';
import { type ChaosCluster, MEMBERS } from '../cluster/chaos-cluster.ts';
import type { ChaosReplica } from '../cluster/replica.ts';
import { type FaultStage, first, type StartFault } from './fault.ts';

const COPIES_TIMEOUT_MS = 30_000;
const POLL_MS = 100;
/** Subdirectories of the data directory, with the probability that the damage hits them. */
const SHARES: readonly (readonly [directory: string, share: number])[] = [
  ['commitlog', 0.6],
  ['consumequeue', 0.15],
  ['index', 0.03],
  ['journal', 0.02],
  ['snapshot', 0.1],
  ['raft', 0.1],
];
const MAX_FLIPS = 4;
/** Maximum number of bytes that a log loses at its end. The ring can restore only a part of that. */
const MAX_LOST_BYTES = 2 * RING_BYTES;
/** Maximum number of records that a ring loses. */
const MAX_LOST_RECORDS = 20;
/** How long the replica with the truncated log runs only with the outdated one: long enough to elect a leader. */
const ALONE_MS = 4_000;
/**
 * Directory for damaged files that a replica has replaced. It keeps at most two sets, which an operator must remove.
 */
const SET_ASIDE = 'set-aside';

/**
 * Stops a replica and waits until the others have everything that it may have acknowledged. Its files may then be
 * damaged in any way, because two good copies exist.
 * @returns copies: false when the others did not catch up in time
 */
async function stopWithCopies({
  cluster,
  order,
  prng,
}: FaultStage): Promise<{ replica: ChaosReplica; copies: boolean }> {
  const replica = first(order);
  await replica.end(prng.chance(0.5) ? 'SIGKILL' : 'SIGTERM');
  return { replica, copies: await othersHaveAll(cluster, replica) };
}

/**
 * An entry that the stopped replica acknowledged is committed or on one of the others, so both have it once they have
 * the same log.
 */
async function othersHaveAll(cluster: ChaosCluster, stopped: ChaosReplica): Promise<boolean> {
  const deadlineMs = performance.now() + COPIES_TIMEOUT_MS;
  let wanted: number | null = null;
  for (;;) {
    const statuses = (
      await Promise.all(cluster.members.filter((each) => each !== stopped).map((each) => cluster.status(each)))
    ).filter((status) => status !== null);
    const leads = statuses.some(({ role }) => role === 'leader');
    if (statuses.length === 2 && leads) {
      wanted ??= Math.max(...statuses.map(({ lastIndex }) => lastIndex));
      if (statuses.every(({ durableIndex, commitIndex }) => Math.min(durableIndex, commitIndex) >= (wanted as number)))
        return true;
    }
    if (performance.now() > deadlineMs) return false;
    await sleep(POLL_MS);
  }
}

function filesBelow(directory: string): string[] {
  try {
    return readdirSync(directory, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name))
      .filter((path) => statSync(path).size > 0)
      .sort();
  } catch {
    return [];
  }
}

/** Picks a non-empty file of the replica, usually one of the log. */
function pickFile(replica: ChaosReplica, prng: Prng): string {
  const found = SHARES.map(([directory, share]) => ({
    files: filesBelow(join(replica.dataDir, directory)),
    share,
  })).filter(({ files }) => files.length > 0);
  let at = prng.unit() * found.reduce((sum, { share }) => sum + share, 0);
  for (const { files, share } of found) {
    at -= share;
    if (at <= 0) return prng.pick(files);
  }
  throw new Error(`${replica.dataDir} holds no files`);
}

function flip(path: string, prng: Prng): string {
  const file = openSync(path, 'r+');
  const byte = Buffer.alloc(1);
  const done: string[] = [];
  try {
    const size = statSync(path).size;
    for (let flips = prng.between(1, MAX_FLIPS); flips > 0; flips--) {
      const position = prng.between(0, size - 1);
      readSync(file, byte, 0, 1, position);
      const before = byte[0] as number;
      byte[0] = before ^ (1 << prng.between(0, 7));
      writeSync(file, byte, 0, 1, position);
      done.push(`${position}: ${before} → ${byte[0]}`);
    }
  } finally {
    closeSync(file);
  }
  return done.join(', ');
}

const damage =
  (harm: (path: string, prng: Prng) => string): StartFault =>
  async (stage) => {
    const { replica, copies } = await stopWithCopies(stage);
    let text = 'the others did not have all of it in time: left alone';
    if (copies) {
      const path = pickFile(replica, stage.prng);
      text = `${relative(replica.dataDir, path)} of ${replica.name}: ${harm(path, stage.prng)}`;
    }
    return {
      targets: [replica.name],
      end: async () => {
        rmSync(join(replica.dataDir, SET_ASIDE), { recursive: true, force: true });
        replica.start(MEMBERS);
        return { fired: copies, text };
      },
    };
  };

/**
 * One replica is down while the others continue; then all stop. One of the two others loses the end of its log and
 * restarts together with the outdated replica. They are a majority, but lack acknowledged messages.
 */
const loseEnd: StartFault = async ({ order, prng }) => {
  const [victim, behind, other] = order as readonly [ChaosReplica, ChaosReplica, ChaosReplica];
  await behind.end('SIGKILL');
  await sleep(prng.between(500, 2_000));
  await Promise.all([victim, other].map((replica) => replica.end('SIGKILL')));
  const losses = prng.pick([[cutLog], [zeroRecords], [cutLog, zeroRecords]]).map((lose) => lose(victim.dataDir, prng));
  for (const replica of [victim, behind]) replica.start(MEMBERS);
  await sleep(ALONE_MS);
  return {
    targets: order.map(({ name }) => name),
    end: async () => {
      other.start(MEMBERS);
      return { fired: true, text: `${losses.join(' and ')} of ${victim.name}, all stopped` };
    },
  };
};

function cutLog(dataDir: string, prng: Prng): string {
  const path = filesBelow(join(dataDir, 'commitlog')).findLast((each) => usedBytes(each) > BLOCK_BYTES) as string;
  const used = usedBytes(path);
  const cut = prng.between(1, Math.min(MAX_LOST_BYTES, used - BLOCK_BYTES));
  truncateSync(path, used - cut);
  return `the last ${cut} bytes of ${relative(dataDir, path)}`;
}

/** After a kill, the newest writes are only in the ring. */
function zeroRecords(dataDir: string, prng: Prng): string {
  const path = join(dataDir, 'raft', RING_NAME);
  // A replica that has just rejoined may have no ring yet, or only a part of it.
  if (statSync(path, { throwIfNoEntry: false })?.size !== RING_BYTES) return cutLog(dataDir, prng);
  const bytes = readFileSync(path);
  const lost = ringRecords(bytes).slice(-prng.between(1, MAX_LOST_RECORDS));
  for (const { offset, sizeBytes } of lost) bytes.fill(0, offset, offset + sizeBytes);
  writeFileSync(path, bytes);
  return `the last ${lost.length} records of the ring`;
}

/**
 * @returns size of a segment up to the last byte of its last group; a reused file has old groups behind it. 0 for other
 * files
 */
function usedBytes(path: string): number {
  const base = segmentBase(basename(path));
  if (base === null) return 0;
  const bytes = readFileSync(path);
  for (let at = bytes.length - (bytes.length % BLOCK_BYTES) - BLOCK_BYTES; at > 0; at -= BLOCK_BYTES) {
    const header = readGroupHeader(bytes, at);
    if (typeof header !== 'string' && header.position === base + at)
      return Math.min(bytes.length, at + header.dataBytes);
  }
  return 0;
}

function truncate(path: string, prng: Prng): string {
  if (path.endsWith(COMPRESSED) && prng.chance(0.3)) {
    rmSync(path);
    return 'deleted';
  }
  const before = statSync(path).size;
  truncateSync(path, prng.between(0, before - 1));
  return `${before} → ${statSync(path).size} bytes`;
}

export const DAMAGE_FAULTS: Readonly<Record<string, StartFault>> = {
  'bit-flip': damage(flip),
  truncate: (stage) => (stage.prng.chance(0.5) ? damage(truncate) : loseEnd)(stage),
};
