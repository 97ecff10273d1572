/**
 * Measures three idle replicas with one topic and no client. Prints a JSON line with their CPU time together, as a
 * percentage of one core, and with the wake-ups of each in a second: the times that one of its threads went to sleep.
 * Needs Linux's /proc.
 *
 *   node bench/idle.ts [--settle 30] [--seconds 30]
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { LocalCluster } from '../src/cli/local/local-cluster.ts';
import { LedgerClient } from '../src/index.ts';

interface Usage {
  readonly cpuNs: number;
  readonly wakeUps: number;
}

const { values } = parseArgs({
  options: { settle: { type: 'string', default: '30' }, seconds: { type: 'string', default: '30' } },
});

function secondsOf(name: 'settle' | 'seconds'): number {
  const seconds = Number(values[name]);
  if (!Number.isInteger(seconds) || seconds < 1)
    throw new Error(`--${name}: ${values[name]} is not a whole number above 0`);
  return seconds;
}

/**
 * Sums the threads of a process. Unlike `stat`, which counts in hundredths of a second, `schedstat` has nanoseconds.
 */
function usageOf(pid: number | null): Usage {
  let cpuNs = 0;
  let wakeUps = 0;
  for (const thread of readdirSync(`/proc/${pid}/task`)) {
    const read = (file: string): string => readFileSync(`/proc/${pid}/task/${thread}/${file}`, 'latin1');
    cpuNs += Number.parseInt(read('schedstat'), 10);
    wakeUps += Number(/^voluntary_ctxt_switches:\s+(\d+)/m.exec(read('status'))?.[1]);
  }
  return { cpuNs, wakeUps };
}

async function sendOne(endpoints: string[]): Promise<void> {
  await using client = new LedgerClient({ endpoints });
  await client.admin().createTopic('idle');
  await client.producer().send({ topic: 'idle', body: 'x' });
}

const settleSeconds = secondsOf('settle');
const seconds = secondsOf('seconds');
const dir = mkdtempSync(join(tmpdir(), 'ledgermq-idle-'));
const cluster = await LocalCluster.start({ dir, basePort: 0 });
try {
  await sendOne(cluster.endpoints);
  const leader = await cluster.waitLeader();
  await sleep(settleSeconds * 1000);
  const before = cluster.pids.map(usageOf);
  await sleep(seconds * 1000);
  const after = cluster.pids.map(usageOf);
  const perSecond = (key: keyof Usage): number[] =>
    after.map((usage, at) => (usage[key] - (before[at] as Usage)[key]) / seconds);
  const cores = perSecond('cpuNs').reduce((sum, cpuNs) => sum + cpuNs) / 1e9;
  const wakeUps = perSecond('wakeUps').map(Math.round);
  console.log(
    JSON.stringify({ mode: 'idle', leader, core_percent: Number((100 * cores).toFixed(2)), wake_ups_per_s: wakeUps }),
  );
} finally {
  await cluster.kill();
  rmSync(dir, { recursive: true, force: true });
}
