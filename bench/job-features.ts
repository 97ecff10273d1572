/**
 * Measures what fairness, results and HTTP cost, and prints a table of medians and ranges. Each round has a new cluster of three replicas.
 *
 *   node bench/job-features.ts [--rounds 3] [--flood 1000000]
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { LocalCluster } from '../src/cli/local/local-cluster.ts';
import { type JobQueue, LedgerClient } from '../src/index.ts';
import { markdownTable, rangeOf, rangeText } from './ranges.ts';

const BODY = 'a'.repeat(200);
const QUIET_TENANTS = 40;
const SENDERS = 64;
const SEND_MS = 4_000;
const HANDLER_MS = 10;

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '3' }, flood: { type: 'string', default: '1000000' } } });
const [rounds, floodJobs] = [Number(values.rounds), Number(values.flood)];
if (![rounds, floodJobs].every((count) => Number.isInteger(count) && count > 0)) throw new Error('use whole numbers above 0');

const figures = new Map<string, number[]>();
const record = (name: string, value: number): void => void figures.set(name, [...(figures.get(name) ?? []), value]);
const times = <T>(length: number, make: (at: number) => T): T[] => Array.from({ length }, (_, at) => make(at));

async function msOf(action: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await action();
  return performance.now() - startMs;
}

/** Runs a load without and with its feature, both twice. The first pair only warms up. */
async function compare(name: string, rateOf: (hasFeature: boolean) => Promise<number>): Promise<void> {
  await rateOf(false);
  await rateOf(true);
  const [plain, featured] = [await rateOf(false), await rateOf(true)];
  record(`${name}: jobs a second without it`, plain);
  record(`${name}: jobs a second`, featured);
  record(`${name}: ratio`, featured / plain);
}

/** @returns jobs a second, from the worker's start until all are acknowledged */
async function drain(queue: JobQueue, jobs: number, concurrency: number, handle: () => Promise<unknown>): Promise<number> {
  const { promise: handled, resolve } = Promise.withResolvers<void>();
  let left = jobs;
  const handler = (): Promise<unknown> => {
    if (--left === 0) resolve();
    return handle();
  };
  const ms = await msOf(async () => {
    const worker = await queue.work(handler, { concurrency });
    await handled;
    await worker.close();
  });
  return (1000 * jobs) / ms;
}

/** @returns jobs a second of senders that wait for each answer */
async function sendRate(add: () => Promise<unknown>): Promise<number> {
  const endMs = performance.now() + SEND_MS;
  let jobs = 0;
  const sender = async (): Promise<void> => {
    for (; performance.now() < endMs; jobs++) await add();
  };
  const ms = await msOf(() => Promise.all(times(SENDERS, sender)));
  return (1000 * jobs) / ms;
}

function post(url: string, agent: Agent): Promise<void> {
  return new Promise((resolve, reject) => {
    const sent = request(url, { method: 'POST', agent }, (answer) => {
      if (answer.statusCode === 201) answer.resume().on('end', resolve);
      else reject(new Error(`${url} answered ${answer.statusCode}`));
    });
    sent.on('error', reject).end(BODY);
  });
}

async function measureRates(cluster: LocalCluster, newQueue: () => JobQueue): Promise<void> {
  await compare('keepResult', async (keepResult) => {
    const [queue, jobs] = [newQueue(), 40_000];
    await queue.addMany(times(jobs, () => ({ body: BODY, keepResult })));
    return drain(queue, jobs, 20, async () => ({ isDone: true }));
  });
  for (const handlers of [20, 200]) {
    await compare(`fairness with ${handlers} handlers`, async (isFair) => {
      const [queue, jobs] = [newQueue(), 150 * handlers];
      if (isFair) await queue.fair();
      await queue.addMany(times(jobs, (at) => ({ body: BODY, orderingKey: `tenant-${at % 200}` })));
      return drain(queue, jobs, handlers, () => sleep(HANDLER_MS));
    });
  }
  const [queue, agent] = [newQueue(), new Agent({ keepAlive: true })];
  const url = `${cluster.replica(await cluster.waitLeader()).endpoint.replace('ws', 'http')}/v1/queues/${queue.name}/jobs`;
  await compare('HTTP', (isHttp) => sendRate(() => (isHttp ? post(url, agent) : queue.add(BODY))));
  agent.destroy();
}

/** Measures how long the jobs of quiet tenants wait behind those of one that floods the queue. */
async function measureFlood(cluster: LocalCluster, queue: JobQueue): Promise<void> {
  const starts = new Map<string, () => void>();
  const addQuiet = (): Promise<unknown> =>
    Promise.all(
      times(QUIET_TENANTS, (at) => {
        const body = String(starts.size);
        return Promise.all([new Promise<void>((resolve) => starts.set(body, resolve)), queue.add(body, { orderingKey: `tenant-${at}` })]);
      }),
    );
  await queue.addMany(times(floodJobs, () => ({ body: BODY, orderingKey: 'flood' })));
  await queue.fair();
  const work = (): Promise<unknown> =>
    queue.work((job) => {
      starts.get(job.text())?.();
      return sleep(HANDLER_MS);
    });
  record('flood: ms from the start of the worker', await msOf(() => Promise.all([addQuiet(), work()])));
  record('flood: ms once the keys are read', await msOf(addQuiet));
  const leader = await cluster.waitLeader();
  record('flood: ms from kill -9 of the leader', await msOf(() => cluster.kill(leader).then(addQuiet)));
}

for (let round = 1; round <= rounds; round++) {
  const dir = mkdtempSync(join(tmpdir(), 'ledgermq-job-features-'));
  const cluster = await LocalCluster.start({ dir, basePort: 0, settings: { autoCreateTopics: 'on' } });
  try {
    await using client = new LedgerClient({ endpoints: cluster.endpoints });
    let queues = 0;
    await measureRates(cluster, () => client.jobs(`queue-${queues++}`));
    await measureFlood(cluster, client.jobs('flood'));
  } finally {
    await cluster.kill();
    rmSync(dir, { recursive: true, force: true });
  }
}
const rows = [...figures].map(([name, measured]) => [name, rangeText(rangeOf(measured))]);
console.log(markdownTable(['figure', 'median and range'], rows));
