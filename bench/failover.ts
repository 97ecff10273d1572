/**
 * Measures a failover with a large consumer group. Each member has its own client and one queue. The leader is killed
 * with kill -9, and a message is sent to each queue. Prints a JSON line for each kill: the time until the first send is
 * acknowledged and until every member has its message, the log entries that were not messages, and the new leader's
 * longest turn.
 *
 *   node bench/failover.ts [--members 1000] [--kills 3]
 */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { parseArgs } from 'node:util';
import { LocalCluster } from '../src/cli/local/local-cluster.ts';
import { LedgerClient, type Producer } from '../src/index.ts';
import type { Measure, Period } from './turn-probe.ts';

const TOPIC = 'work';
const JOINS_AT_ONCE = 250;
const PATIENCE_MS = 120_000;

const { values } = parseArgs({
  options: { members: { type: 'string', default: '1000' }, kills: { type: 'string', default: '3' } },
});

function countOf(name: 'members' | 'kills'): number {
  const count = Number(values[name]);
  if (!Number.isInteger(count) || count < 1)
    throw new Error(`--${name}: ${values[name]} is not a whole number above 0`);
  return count;
}

const members = countOf('members');
const kills = countOf('kills');
const dir = mkdtempSync(join(tmpdir(), 'ledgermq-failover-'));
process.env['PROBE_DIR'] = dir;
process.env['NODE_OPTIONS'] = `--import ${new URL('turn-probe.ts', import.meta.url)}`;
const cluster = await LocalCluster.start({ dir, basePort: 0 });
let onMessage = (_body: string, _queueId: number): void => {};

const newClient = (): LedgerClient => new LedgerClient({ endpoints: cluster.endpoints });

async function startMembers(): Promise<void> {
  const start = (): Promise<void> =>
    newClient()
      .consumer({
        group: 'workers',
        topics: [TOPIC],
        onError: () => {},
        handler: (message) => onMessage(message.text(), message.queueId),
      })
      .start();
  for (let at = 0; at < members; at += JOINS_AT_ONCE)
    await Promise.all(Array.from({ length: Math.min(JOINS_AT_ONCE, members - at) }, start));
}

/**
 * Sends `body` to each queue.
 * @returns when the first send was acknowledged and the last message handled, by performance.now()
 */
async function round(producer: Producer, body: string): Promise<{ acknowledgedAt: number; handledAt: number }> {
  const { promise: handled, resolve } = Promise.withResolvers<number>();
  const seen = new Set<number>();
  onMessage = (text, queueId) => {
    if (text === body && seen.add(queueId).size === members) resolve(performance.now());
  };
  await producer.send({ topic: TOPIC, body }, 0);
  const acknowledgedAt = performance.now();
  await Promise.all(Array.from({ length: members - 1 }, (_, i) => producer.send({ topic: TOPIC, body }, i + 1)));
  return { acknowledgedAt, handledAt: await handled };
}

/** @returns ends the measurement */
async function probe(replicaId: number): Promise<() => Promise<Period>> {
  const socket = connect(join(dir, String(cluster.pids[replicaId - 1])));
  await once(socket, 'connect');
  socket.write('turns' satisfies Measure);
  return () => json(socket.end()) as Promise<Period>;
}

const appliedIndexOf = async (replicaId: number): Promise<number> =>
  Number((await cluster.replica(replicaId).status())?.['appliedIndex']);

async function failover(producer: Producer, kill: number): Promise<void> {
  await round(producer, `before ${kill}`);
  const killed = await cluster.waitLeader();
  const survivors = [1, 2, 3].filter((replicaId) => replicaId !== killed);
  const probes = await Promise.all(survivors.map(probe));
  const indexBefore = await appliedIndexOf(killed);
  const killedAt = performance.now();
  await cluster.kill(killed);
  const { acknowledgedAt, handledAt } = await round(producer, `after ${kill}`);
  const periods = await Promise.all(probes.map((end) => end()));
  const line = {
    members,
    acknowledged_ms: Math.round(acknowledgedAt - killedAt),
    all_handled_ms: Math.round(handledAt - killedAt),
    other_entries: (await appliedIndexOf(await cluster.waitLeader())) - indexBefore - members,
    longest_turn_cpu_ms: Math.round(Math.max(...periods.map(({ longestCpuMs }) => longestCpuMs))),
  };
  console.log(JSON.stringify(line));
  await cluster.restart(killed);
}

try {
  const client = newClient();
  await client.admin().createTopic(TOPIC, { queues: members });
  await startMembers();
  // The argument of send() is the id of the queue.
  const producer = client.producer({
    deliveryTimeoutMs: PATIENCE_MS,
    messageQueueSelector: (queues, _, at) => queues[at as number],
  });
  for (let kill = 0; kill < kills; kill++) await failover(producer, kill);
} finally {
  await cluster.kill();
  rmSync(dir, { recursive: true, force: true });
}
// Closing the members one by one would take as long as starting them.
process.exit();
