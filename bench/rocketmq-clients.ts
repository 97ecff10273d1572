/**
 * Measures RocketMQ's official client for Node.js beside the native one, on the same three replicas: one send at a
 * time, 64 at a time through one client, and 64 clients that each wait for their answer. Clients and brokers share the
 * processors of the machine.
 * `node bench/rocketmq-clients.ts [--seconds 10] [--rounds 3] [--warm-up 20]` alternates between the ways and prints a
 * JSON line for each run. Started by `bench/rivals/rocketmq-server.sh`, it also measures the official client with
 * RocketMQ's own server.
 */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Producer } from 'rocketmq-client-nodejs';
import { LocalCluster } from '../src/cli/local/local-cluster.ts';
import { PORT_STRIDE } from '../src/cli/local/local-ports.ts';
import { LedgerClient } from '../src/index.ts';

const TOPIC = 'bench';
/** Random and different, so that batches do not compress. */
const BODIES = Array.from({ length: 1_024 }, () => randomBytes(1_024));
/** Time between the start of a run and its measured part. */
const SETTLE_MS = 1_000;
/** Port for RocketMQ's clients, counted from the broker's client port. */
const ROCKETMQ_PORT = 4;
/** CPU time in /proc counts in these units. */
const CPU_TICK_US = 10_000;
/** The first call starts the gateway, or loads classes. */
const REQUEST_MS = 20_000;
const SILENT = { debug: () => undefined, info: () => undefined, warn: () => undefined, error: () => undefined };

interface Load {
  readonly clients: number;
  /** Sends in progress, of all clients together. */
  readonly sends: number;
}
const MANY_SENDS: Load = { clients: 1, sends: 64 };
const LOADS: readonly Load[] = [{ clients: 1, sends: 1 }, MANY_SENDS, { clients: 64, sends: 64 }];

interface Sender {
  send(body: Buffer): Promise<unknown>;
  close(): Promise<void>;
}

interface Way {
  readonly name: string;
  /** Processes of the server. */
  readonly pids: readonly number[];
  /** @param at number of the client */
  start(at: number): Promise<Sender>;
}

async function official(endpoints: string): Promise<Sender> {
  const producer = new Producer({
    endpoints,
    namespace: '',
    topics: [TOPIC],
    logger: SILENT,
    requestTimeout: REQUEST_MS,
  });
  await producer.startup();
  return { send: (body) => producer.send({ topic: TOPIC, body }), close: () => producer.shutdown() };
}

async function native(cluster: LocalCluster): Promise<Sender> {
  const client = new LedgerClient({ endpoints: cluster.endpoints });
  const producer = client.producer();
  return { send: (body) => producer.send({ topic: TOPIC, body }), close: () => client.close() };
}

function waysOf(cluster: LocalCluster): Way[] {
  const pids = cluster.pids.filter((pid) => typeof pid === 'number');
  const portOf = (at: number): number =>
    cluster.basePort + PORT_STRIDE * (at % cluster.replicas.length) + ROCKETMQ_PORT;
  const ways: Way[] = [
    { name: 'native', pids, start: () => native(cluster) },
    { name: 'official', pids, start: (at) => official(`127.0.0.1:${portOf(at)}`) },
  ];
  const { ROCKETMQ_ENDPOINT: endpoint, ROCKETMQ_PIDS: theirs = '' } = process.env;
  if (endpoint === undefined) return ways;
  return [
    ...ways,
    { name: 'rocketmq', pids: theirs.split(' ').filter(Boolean).map(Number), start: () => official(endpoint) },
  ];
}

function cpuUsOf(pids: readonly number[]): number {
  return pids.reduce((sum, pid) => {
    const fields = readFileSync(`/proc/${pid}/stat`, 'latin1').split(') ')[1]?.split(' ') ?? [];
    return sum + (Number(fields[11]) + Number(fields[12])) * CPU_TICK_US;
  }, 0);
}

async function measure(way: Way, { clients, sends }: Load, seconds: number): Promise<object> {
  const senders = await Promise.all(Array.from({ length: clients }, (_, at) => way.start(at)));
  let waits: number[] = [];
  let count = 0;
  let isOver = false;
  const loop = async (sender: Sender): Promise<void> => {
    while (!isOver) {
      const sentMs = performance.now();
      await sender.send(BODIES[count++ % BODIES.length] as Buffer);
      waits.push(performance.now() - sentMs);
    }
  };
  const loops = Promise.all(Array.from({ length: sends }, (_, at) => loop(senders[at % clients] as Sender)));
  const now = () => ({ ms: performance.now(), clientUs: cpuUsOf([process.pid]), serverUs: cpuUsOf(way.pids) });
  await sleep(SETTLE_MS);
  waits = [];
  const begin = now();
  await sleep(seconds * 1_000);
  const end = now();
  const sorted = waits.toSorted((a, b) => a - b);
  isOver = true;
  await loops;
  await Promise.all(senders.map((sender) => sender.close()));
  const at = (share: number): number => Math.round((sorted[Math.floor(sorted.length * share)] ?? 0) * 10) / 10;
  return {
    messagesPerS: Math.round((sorted.length * 1_000) / (end.ms - begin.ms)),
    p50Ms: at(0.5),
    p99Ms: at(0.99),
    clientCpuUs: Math.round((end.clientUs - begin.clientUs) / sorted.length),
    serverCpuUs: Math.round((end.serverUs - begin.serverUs) / sorted.length),
  };
}

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '10' },
    rounds: { type: 'string', default: '3' },
    'warm-up': { type: 'string', default: '20' },
  },
});
const dir = mkdtempSync(join(tmpdir(), 'ledgermq-rocketmq-'));
const cluster = await LocalCluster.start({ dir });
try {
  await using admin = new LedgerClient({ endpoints: cluster.endpoints });
  await admin.admin().createTopic(TOPIC, { queues: 8 });
  const ways = waysOf(cluster);
  // One client for each broker, so that all gateways are compiled. A JVM needs the longest time for that.
  for (const way of ways)
    await measure(way, { ...MANY_SENDS, clients: 3 }, way.name === 'native' ? 1 : Number(values['warm-up']));
  for (let round = 0; round < Number(values.rounds); round++)
    for (const load of LOADS)
      for (const way of ways)
        console.log(JSON.stringify({ way: way.name, ...load, ...(await measure(way, load, Number(values.seconds))) }));
} finally {
  await cluster.stop();
  rmSync(dir, { recursive: true, force: true });
}
process.exit(0);
