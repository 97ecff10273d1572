/**
 * Measures a restart with many queues. Three replicas get 2,000 topics with 8 queues and a few messages in each queue.
 * Then all are killed with kill -9 and started again. Prints a JSON line with the time until a new client's send is
 * acknowledged.
 *
 * Without `--snapshot` the log is too short for a snapshot, and the replicas rebuild the queues' files from it. With
 * it, a snapshot lies before the last message of each queue, so the replicas read and truncate every file.
 *
 *   node bench/restart.ts [--topics 2000] [--queues 8] [--messages 3] [--snapshot] [--restarts 1]
 */
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { LocalCluster } from '../src/cli/local/local-cluster.ts';
import { LedgerClient, type Producer } from '../src/index.ts';
import { CONSUME_QUEUE_UNIT_BYTES } from '../src/log/indexes/consume-queue-types.ts';

const MIB = 1024 * 1024;
const SNAPSHOT_INTERVAL_BYTES = 32 * MIB;
/** So large that neither the size of the log nor the time of applying it causes a snapshot. */
const UNREACHED_INTERVAL_BYTES = 16_384 * MIB;
const TOPICS_AT_ONCE = 50;
const PATIENCE_MS = 300_000;
const FILLER = 'filler';

const { values } = parseArgs({
  options: {
    topics: { type: 'string', default: '2000' },
    queues: { type: 'string', default: '8' },
    messages: { type: 'string', default: '3' },
    restarts: { type: 'string', default: '1' },
    snapshot: { type: 'boolean', default: false },
  },
});

function countOf(name: 'topics' | 'queues' | 'messages' | 'restarts'): number {
  const count = Number(values[name]);
  if (!Number.isInteger(count) || count < 1)
    throw new Error(`--${name}: ${values[name]} is not a whole number above 0`);
  return count;
}

const topics = Array.from({ length: countOf('topics') }, (_, i) => `topic-${i}`);
const queueIds = Array.from({ length: countOf('queues') }, (_, queueId) => queueId);
const messages = countOf('messages');
const restarts = countOf('restarts');
const dir = mkdtempSync(join(tmpdir(), 'ledgermq-restart-'));
const snapshotIntervalBytes = values.snapshot ? SNAPSHOT_INTERVAL_BYTES : UNREACHED_INTERVAL_BYTES;
const cluster = await LocalCluster.start({ dir, basePort: 0, settings: { snapshotIntervalBytes } });

async function forTopics(work: (topic: string) => Promise<unknown>): Promise<void> {
  for (let at = 0; at < topics.length; at += TOPICS_AT_ONCE)
    await Promise.all(topics.slice(at, at + TOPICS_AT_ONCE).map(work));
}

async function until(what: string, isDone: () => boolean): Promise<void> {
  const deadlineMs = performance.now() + PATIENCE_MS;
  while (!isDone()) {
    if (performance.now() > deadlineMs) throw new Error(`waited ${PATIENCE_MS} ms for ${what}`);
    await sleep(100);
  }
}

/**
 * Replicas write the queues' files behind the log. A kill before that would leave the next start with nothing to read.
 */
async function untilFilesWritten(sinceMs: number): Promise<void> {
  for (const { dataDir } of cluster.replicas) {
    for (const topic of topics) {
      for (const queueId of queueIds) {
        const path = join(dataDir, 'consumequeue', topic, String(queueId), '0'.repeat(20));
        await until(path, () => {
          const file = statSync(path, { throwIfNoEntry: false });
          return (
            file !== undefined && file.mtimeMs >= sinceMs && file.size >= (1 + messages) * CONSUME_QUEUE_UNIT_BYTES
          );
        });
      }
    }
  }
}

async function fillUpToSnapshot(producer: Producer): Promise<void> {
  const body = new Uint8Array(MIB);
  for (let bytes = 0; bytes < SNAPSHOT_INTERVAL_BYTES; bytes += MIB) await producer.send({ topic: FILLER, body }, 0);
  // A name begins with the position. Creating the topics may have caused an earlier snapshot.
  const isWanted = (name: string): boolean => Number.parseInt(name, 10) >= SNAPSHOT_INTERVAL_BYTES;
  for (const { dataDir } of cluster.replicas) {
    await until(`a snapshot in ${dataDir}`, () => readdirSync(join(dataDir, 'snapshot')).some(isWanted));
  }
}

/** The argument of send() is the id of the queue. */
const producerOf = (client: LedgerClient): Producer =>
  client.producer({
    compressType: 'none',
    deliveryTimeoutMs: PATIENCE_MS,
    messageQueueSelector: (queues, _, at) => queues[at as number],
  });

async function fill(): Promise<void> {
  await using client = new LedgerClient({ endpoints: cluster.endpoints });
  const admin = client.admin();
  await admin.createTopic(FILLER, { queues: 1 });
  await forTopics((topic) => admin.createTopic(topic, { queues: queueIds.length }));
  const producer = producerOf(client);
  for (let round = 1; round <= messages; round++) {
    if (values.snapshot && round === messages) await fillUpToSnapshot(producer);
    await forTopics((topic) => Promise.all(queueIds.map((queueId) => producer.send({ topic, body: 'x' }, queueId))));
  }
}

/**
 * Processor time of the replicas since their start; null without Linux's /proc, which counts in hundredths of a second.
 */
function replicasCpuSeconds(): number | null {
  let ticks = 0;
  for (const pid of cluster.pids) {
    if (!existsSync(`/proc/${pid}/stat`)) return null;
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    ticks += Number(fields[11]) + Number(fields[12]);
  }
  return ticks / 100;
}

async function restart(): Promise<void> {
  await cluster.killGroup('a');
  const startedMs = performance.now();
  await cluster.restartGroup('a', PATIENCE_MS);
  const readyMs = performance.now() - startedMs;
  await using client = new LedgerClient({ endpoints: cluster.endpoints });
  await producerOf(client).send({ topic: topics.at(-1) as string, body: 'x' }, 0);
  const line = {
    mode: 'restart',
    topics: topics.length,
    queues: queueIds.length,
    snapshot: values.snapshot,
    ready_ms: Math.round(readyMs),
    acknowledged_ms: Math.round(performance.now() - startedMs),
    replicas_cpu_s: replicasCpuSeconds(),
  };
  console.log(JSON.stringify(line));
}

try {
  let sinceMs = 0;
  await fill();
  for (let run = 0; run < restarts; run++) {
    await untilFilesWritten(sinceMs);
    sinceMs = Date.now();
    await restart();
  }
} finally {
  await cluster.kill();
  rmSync(dir, { recursive: true, force: true });
}
