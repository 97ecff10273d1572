/**
 * Measures the ways of consuming jobs, all with default options and an empty handler: `push` and `pop` drain a backlog,
 * `pop256` runs 256 handlers at the same time, `retried` throws once for each message, `declined` returns
 * 'RECONSUME_LATER' instead, and `transactions` sends messages in 256 transactions at a time. `bykey` pops with
 * `ordered: 'key'` over 1,000 random keys, of which one fails for ever. `priorities` pops a backlog whose messages have
 * 8 priorities in turn, and `singles` one that was sent a job at a time.
 * `node bench/jobs.ts [--messages 100000] [--ways push,pop,…] [--endpoint
 * ws://…]` prints one JSON line for each. Without endpoints it starts its own three replicas, and also counts their CPU
 * time and log entries for each message.
 */
import { randomInt } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { LocalCluster } from '../src/cli/local/local-cluster.ts';
import { LedgerClient } from '../src/index.ts';

const BODY_BYTES = 1_024;
const QUEUES = 8;
/** Delay of the retries. Only its part in which the consumer has nothing to do is left out of the measured time. */
const RETRY_MS = 1_000;
const TRANSACTIONS = 256;
/** Sends of `dedup` in flight. Each has a deduplication key of its own. */
const KEYED_SENDS = 1_024;
const MANY_HANDLERS = 256;
const KEYS = 1_000;
const FAILING_KEY = 'fails';
/** Sends that wait for their acknowledgement while the backlog is written. */
const SENDS = 10_000;
/** CPU time in /proc counts in these units. */
const CPU_TICK_MS = 10;

type Way = (client: LedgerClient, topic: string, messages: number) => Promise<number>;

const WAYS: Readonly<Record<string, Way>> = {
  push: (client, topic, messages) =>
    drained(messages, (handled) => client.consumer({ group: `of-${topic}`, topics: [topic], handler: handled })),
  pop: (client, topic, messages) =>
    drained(messages, (handled) => client.popConsumer({ group: `of-${topic}`, topic, handler: handled })),
  pop256: (client, topic, messages) =>
    drained(messages, (handled) =>
      client.popConsumer({ group: `of-${topic}`, topic, concurrency: MANY_HANDLERS, handler: handled }),
    ),
  singles: (client, topic, messages) =>
    drained(messages, (handled) => client.popConsumer({ group: `of-${topic}`, topic, handler: handled })),
  priorities: (client, topic, messages) =>
    drained(messages, (handled) => client.popConsumer({ group: `of-${topic}`, topic, handler: handled })),
  bykey: (client, topic, messages) =>
    drained(messages, (handled) =>
      client.popConsumer({
        group: `of-${topic}`,
        topic,
        ordered: 'key',
        maxAttempts: 0xffff,
        retryBackoffCapMs: RETRY_MS,
        onError: () => {},
        handler: ({ orderingKey }) => (orderingKey === FAILING_KEY ? 'RECONSUME_LATER' : handled()),
      }),
    ),
  retried: retriedOnce((failures) => {
    throw new Error(`not yet: ${failures}`);
  }),
  declined: retriedOnce(() => 'RECONSUME_LATER'),
  dedup: async (client, topic, messages) => {
    const producer = client.producer({ compressType: 'none' });
    const body = new Uint8Array(BODY_BYTES);
    const startMs = performance.now();
    let left = messages;
    const sender = async (): Promise<void> => {
      while (left-- > 0) await producer.send({ topic, body, dedupKey: `job-${left}` });
    };
    await Promise.all(Array.from({ length: KEYED_SENDS }, sender));
    return performance.now() - startMs;
  },
  transactions: async (client, topic, messages) => {
    const producer = client.transactionProducer({ group: `of-${topic}`, checkLocalTransaction: async () => 'unknown' });
    const body = new Uint8Array(BODY_BYTES);
    const startMs = performance.now();
    let left = messages;
    const worker = async (): Promise<void> => {
      while (left-- > 0) await producer.sendInTransaction({ topic, body }, async () => 'commit');
    };
    await Promise.all(Array.from({ length: TRANSACTIONS }, worker));
    return performance.now() - startMs;
  },
};

/** @param fail what the handler does at a message's first attempt */
function retriedOnce(fail: (failures: number) => 'RECONSUME_LATER'): Way {
  return async (client, topic, messages) => {
    let failures = 0;
    let allFailedMs: number | undefined;
    let idleMs: number | undefined;
    const tookMs = await drained(messages, (handled) =>
      client.consumer({
        group: `of-${topic}`,
        topics: [topic],
        reconsumeBackoff: 'exponential',
        reconsumeBackoffBaseMs: RETRY_MS,
        onError: () => {},
        handler: ({ reconsumeTimes }) => {
          if (reconsumeTimes === 0) {
            if (++failures === messages) allFailedMs = performance.now();
            return fail(failures);
          }
          idleMs ??= allFailedMs === undefined ? 0 : performance.now() - allFailedMs;
          return handled();
        },
      }),
    );
    return tookMs - (idleMs ?? 0);
  };
}

interface Consuming {
  start(): Promise<void>;
  close(): Promise<void>;
}

/** @returns ms from the start of the consumer until it has closed, with everything acknowledged */
async function drained(messages: number, consuming: (handled: () => void) => Consuming): Promise<number> {
  const { promise: all, resolve } = Promise.withResolvers<void>();
  let left = messages;
  const consumer = consuming(() => {
    if (--left === 0) resolve();
  });
  const startMs = performance.now();
  await consumer.start();
  await all;
  await consumer.close();
  return performance.now() - startMs;
}

async function fill(client: LedgerClient, topic: string, messages: number, way: string): Promise<void> {
  const producer = client.producer({ compressType: 'none', ...(way === 'singles' && { maxBatchMessages: 1 }) });
  const hasPriorities = way === 'priorities';
  const body = new Uint8Array(BODY_BYTES);
  const send = (_: unknown, i: number): Promise<unknown> =>
    producer.send({ topic, body, ...(hasPriorities && { priority: i % QUEUES }) });
  for (let sent = 0; sent < messages; sent += SENDS)
    await Promise.all(Array.from({ length: Math.min(SENDS, messages - sent) }, send));
}

/** The messages of the failing key come in addition, and begin with the first. */
async function fillByKey(client: LedgerClient, topic: string, messages: number): Promise<void> {
  const producer = client.producer({ compressType: 'none' });
  const body = new Uint8Array(BODY_BYTES);
  for (let sent = 0; sent < messages; sent += SENDS) {
    const keys = Array.from({ length: Math.min(SENDS, messages - sent) }, (_, i) => {
      const key = `key-${randomInt(KEYS - 1)}`;
      return i % KEYS === 0 ? [FAILING_KEY, key] : [key];
    });
    await Promise.all(keys.flat().map((orderingKey) => producer.send({ topic, body, orderingKey })));
  }
}

/** CPU time of the replicas, and the last entry that their leader has applied. */
async function useOf(cluster: LocalCluster): Promise<{ cpuMs: number; index: number }> {
  const cpuMs = cluster.pids.reduce<number>((sum, pid) => sum + cpuMsOf(pid ?? 0), 0);
  const statuses = await Promise.all(cluster.replicas.map((replica) => replica.status()));
  return { cpuMs, index: Math.max(...statuses.map((status) => Number(status?.['appliedIndex'] ?? 0))) };
}

function cpuMsOf(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'latin1').split(') ')[1]?.split(' ') ?? [];
  return (Number(fields[11]) + Number(fields[12])) * CPU_TICK_MS;
}

const rounded = (value: number): number => Number(value.toPrecision(3));

const { values } = parseArgs({
  options: {
    messages: { type: 'string', default: '100000' },
    ways: { type: 'string', default: Object.keys(WAYS).join(',') },
    endpoint: { type: 'string' },
  },
});
const messages = Number(values.messages);
if (!(Number.isInteger(messages) && messages > 0))
  throw new Error(`--messages ${values.messages}: a whole number above 0`);
const ways = values.ways.split(',').map((name) => {
  const way = WAYS[name];
  if (way === undefined) throw new Error(`--ways ${name}: one of ${Object.keys(WAYS).join(', ')}`);
  return { name, way };
});
const dir = mkdtempSync(join(tmpdir(), 'ledgermq-jobs-'));
const cluster = values.endpoint === undefined ? await LocalCluster.start({ dir }) : null;
try {
  const endpoints = values.endpoint?.split(',') ?? (cluster as LocalCluster).endpoints;
  for (const { name, way } of ways) {
    await using client = new LedgerClient({ endpoints });
    const topic = `${name}-${Date.now().toString(36)}`;
    await client.admin().createTopic(topic, name === 'priorities' ? { priorities: QUEUES } : { queues: QUEUES });
    if (name !== 'transactions' && name !== 'dedup')
      await (name === 'bykey' ? fillByKey : fill)(client, topic, messages, name);
    const before = cluster === null ? null : await useOf(cluster);
    const cpu = process.cpuUsage();
    const tookMs = await way(client, topic, messages);
    const { user, system } = process.cpuUsage(cpu);
    const after = cluster === null ? null : await useOf(cluster);
    const line = {
      way: name,
      msgs_per_s: Math.round((messages * 1_000) / tookMs),
      client_cpu_us: rounded((user + system) / messages),
      ...(before !== null &&
        after !== null && {
          replicas_cpu_us: rounded(((after.cpuMs - before.cpuMs) * 1_000) / messages),
          entries_per_message: rounded((after.index - before.index) / messages),
        }),
    };
    process.stdout.write(`${JSON.stringify(line)}\n`);
  }
} finally {
  await cluster?.stop();
  rmSync(dir, { recursive: true, force: true });
}
