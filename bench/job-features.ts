/**
 * Measures what fairness, results and HTTP cost, and prints a table of medians and ranges. Each round has a new cluster
 * of three replicas.
 *
 *   node bench/job-features.ts [--rounds 3] [--flood 1000000] [--only results,fairness,http,flood]
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { LocalCluster } from '../src/cli/local/local-cluster.ts';
import { type JobQueue, LedgerClient } from '../src/index.ts';
import { markdownTable, rangeOf, rangeText } from './ranges.ts';
import { WARMUP_JOBS } from './warm-up.ts';
import { needWrk, postRate } from './wrk.ts';

const BODY = 'a'.repeat(200);
const QUIET_TENANTS = 40;
const SENDERS = 64;
const SEND_S = 4;
const HANDLER_MS = 10;
const PARTS = ['results', 'fairness', 'http', 'flood'];

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    flood: { type: 'string', default: '1000000' },
    only: { type: 'string' },
  },
});
const [rounds, floodJobs] = [Number(values.rounds), Number(values.flood)];
if (![rounds, floodJobs].every((count) => Number.isInteger(count) && count > 0))
  throw new Error('use whole numbers above 0');
const parts = values.only?.split(',') ?? PARTS;
if (!parts.every((part) => PARTS.includes(part)))
  throw new Error(`--only ${values.only}: use some of ${PARTS.join(',')}`);
if (parts.includes('http')) needWrk();

const figures = new Map<string, number[]>();
const record = (name: string, value: number): void => void figures.set(name, [...(figures.get(name) ?? []), value]);
const times = <T>(length: number, make: (at: number) => T): T[] => Array.from({ length }, (_, at) => make(at));

async function msOf(action: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await action();
  return performance.now() - startMs;
}

/**
 * Runs a load without and with its feature, after a warm-up of both.
 * @param jobsOf the jobs of one run that had this rate
 */
async function compare(
  name: string,
  jobsOf: (rate: number) => number,
  rateOf: (hasFeature: boolean) => Promise<number>,
): Promise<void> {
  for (const hasFeature of [false, true])
    for (let jobs = 0; jobs < WARMUP_JOBS; ) jobs += jobsOf(await rateOf(hasFeature));

  const [plain, featured] = [await rateOf(false), await rateOf(true)];
  record(`${name}: jobs a second without it`, plain);
  record(`${name}: jobs a second`, featured);
  record(`${name}: ratio`, featured / plain);
}

/** @returns jobs a second, from the worker's start until all are acknowledged */
async function drain(
  queue: JobQueue,
  jobs: number,
  concurrency: number,
  handle: () => Promise<unknown>,
): Promise<number> {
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
  const endMs = performance.now() + 1000 * SEND_S;
  let jobs = 0;
  const sender = async (): Promise<void> => {
    for (; performance.now() < endMs; jobs++) await add();
  };
  const ms = await msOf(() => Promise.all(times(SENDERS, sender)));
  return (1000 * jobs) / ms;
}

function measureResults(newQueue: () => JobQueue): Promise<void> {
  const jobs = 40_000;
  const rateOf = async (keepResult: boolean): Promise<number> => {
    const queue = newQueue();
    await queue.addMany(times(jobs, () => ({ body: BODY, keepResult })));
    return drain(queue, jobs, 20, async () => ({ isDone: true }));
  };
  return compare('keepResult', () => jobs, rateOf);
}

function measureFairness(newQueue: () => JobQueue, handlers: number): Promise<void> {
  const jobs = 150 * handlers;
  const rateOf = async (isFair: boolean): Promise<number> => {
    const queue = newQueue();
    if (isFair) await queue.fair();
    await queue.addMany(times(jobs, (at) => ({ body: BODY, orderingKey: `tenant-${at % 200}` })));
    return drain(queue, jobs, handlers, () => sleep(HANDLER_MS));
  };
  return compare(`fairness with ${handlers} handlers`, () => jobs, rateOf);
}

async function measureHttp(cluster: LocalCluster, queue: JobQueue): Promise<void> {
  const url = `${cluster.replica(await cluster.waitLeader()).endpoint.replace('ws', 'http')}/v1/queues/${queue.name}/jobs`;
  const rateOf = (isHttp: boolean): Promise<number> =>
    isHttp ? postRate(url, BODY, SENDERS, SEND_S) : sendRate(() => queue.add(BODY));
  await compare('HTTP', (rate) => rate * SEND_S, rateOf);
}

/** Measures how long the jobs of quiet tenants wait behind those of one that floods the queue. */
async function measureFlood(cluster: LocalCluster, queue: JobQueue): Promise<void> {
  const starts = new Map<string, () => void>();
  const addQuiet = (): Promise<unknown> =>
    Promise.all(
      times(QUIET_TENANTS, (at) => {
        const body = String(starts.size);
        return Promise.all([
          new Promise<void>((resolve) => starts.set(body, resolve)),
          queue.add(body, { orderingKey: `tenant-${at}` }),
        ]);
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
    const newQueue = (): JobQueue => client.jobs(`queue-${queues++}`);
    if (parts.includes('results')) await measureResults(newQueue);
    if (parts.includes('fairness')) for (const handlers of [20, 200]) await measureFairness(newQueue, handlers);
    if (parts.includes('http')) await measureHttp(cluster, newQueue());
    if (parts.includes('flood')) await measureFlood(cluster, client.jobs('flood'));
  } finally {
    await cluster.kill();
    rmSync(dir, { recursive: true, force: true });
  }
}
const rows = [...figures].map(([name, measured]) => [name, rangeText(rangeOf(measured))]);
console.log(markdownTable(['figure', 'median and range'], rows));
