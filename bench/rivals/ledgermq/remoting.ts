/**
 * Runs RocketMQ's classic client for Java against three replicas with default settings. rocketmq-clients.sh calls this.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Scratch } from '../../../src/cli/bench/scratch.ts';
import { ensureTopic } from '../../../src/cli/connection/client.ts';
import type { LocalCluster } from '../../../src/cli/local/local-cluster.ts';
import { REMOTING_PORT_OFFSET } from '../../../src/config/rocketmq-port.ts';
import { LedgerClient } from '../../../src/index.ts';

const PEER = 'ledgermq-remoting';
const QUEUES = 8;
/** Sends before the kill, and again after it. */
const SENDS = 200;
const POLL_MS = 20;
const PATIENCE_MS = 120_000;

const { values, positionals: java } = parseArgs({
  options: { dir: { type: 'string' }, rows: { type: 'string' } },
  allowPositionals: true,
});
const rows = (values.rows ?? '').split(' ');
const portOf = ({ endpoint }: { readonly endpoint: string }): number =>
  Number(new URL(endpoint).port) + REMOTING_PORT_OFFSET;

function startJava(cluster: LocalCluster, args: readonly string[], output: 'inherit' | 'pipe'): ChildProcess {
  const env = {
    ...process.env,
    NAMESRV_ADDR: cluster.replicas.map((replica) => `127.0.0.1:${portOf(replica)}`).join(';'),
  };
  return spawn('java', [...java, ...args], { env, stdio: ['ignore', output, 'inherit'] });
}

async function measureRates(cluster: LocalCluster, names: readonly string[]): Promise<void> {
  for (const topic of ['warm-up', ...names]) await ensureTopic(cluster.brokers, topic, QUEUES);
  const load = startJava(cluster, ['RocketmqLoad', PEER, ...names], 'inherit');
  process.once('exit', () => load.kill());
  const [code] = await once(load, 'exit');
  if (code !== 0) throw new Error(`the load ended with exit code ${code}`);
}

/**
 * The longest time without an acknowledgement around a kill of the leader. With `gap-broker`, the client is connected
 * to the leader.
 */
async function measureGap(cluster: LocalCluster, row: string): Promise<void> {
  await ensureTopic(cluster.brokers, row, QUEUES);
  const sender = startJava(cluster, ['RocketmqGap', row], 'pipe');
  const acknowledged: number[][] = [];
  createInterface({ input: sender.stdout as NodeJS.ReadableStream }).on('line', (line) =>
    acknowledged.push(line.split(' ').map(Number)),
  );
  const untilMore = async (): Promise<void> => {
    for (
      const wanted = acknowledged.length + SENDS, endMs = Date.now() + PATIENCE_MS;
      acknowledged.length < wanted;
      await sleep(POLL_MS)
    )
      if (Date.now() > endMs || sender.exitCode !== null)
        throw new Error(`${row}: the client's sends are not acknowledged`);
  };
  try {
    await untilMore();
    const victim = cluster.replicas.find(
      (replica) => (portOf(replica) === acknowledged.at(-1)?.[1]) === (row === 'gap-broker'),
    );
    if (victim === undefined) throw new Error('the ids of the messages name no replica');
    await using client = new LedgerClient({ endpoints: cluster.endpoints });
    await client.admin().transferLeadership(victim.brokerName, victim.replicaId);
    await untilMore();
    const first = acknowledged.length - 1;
    await cluster.kill(victim.replicaId);
    await untilMore();
    const timesMs = acknowledged.slice(first).map(([timeMs = 0]) => timeMs);
    const gapMs = Math.max(...timesMs.map((timeMs, at) => timeMs - (timesMs[at - 1] ?? timeMs)));
    console.log(JSON.stringify({ peer: PEER, mode: row, gap_ms: gapMs }));
  } finally {
    sender.kill('SIGKILL');
  }
}

async function withCluster(run: (cluster: LocalCluster) => Promise<void>): Promise<void> {
  using scratch = new Scratch(values.dir ?? '', 1);
  await scratch.withCluster({}, (line) => console.error(line), run);
}

const { gaps = [], rates = [] } = Object.groupBy(rows, (row) => (row.startsWith('gap') ? 'gaps' : 'rates'));
if (rates.length > 0) await withCluster((cluster) => measureRates(cluster, rates));
for (const row of gaps) await withCluster((cluster) => measureGap(cluster, row));
