/**
 * Measures one row through a rival's Node client, and prints the JSON line of `ledgermq bench`. The rival's script
 * calls this.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { BATCH_MESSAGES, Measurement } from '../../../src/cli/bench/load.ts';
import { SETTLE_S, WARMUP_RATE } from '../../warm-up.ts';
import { clientOf, drain, HANDLERS } from './queue.ts';

const BODY_BYTES = Number(process.env['BODY_BYTES']);
/** Calls in flight in the row `dedup`, as in bench/jobs.ts. */
const KEYED_SENDS = 1024;
/**
 * Unconfirmed sends in the rows `e2e-N`, as in `ledgermq bench e2e`. Without a limit, a rate that is too high exhausts
 * the heap.
 */
const PACED_SENDS = 16_384;
/** Handlers that run at the same time, as in LedgerMQ's rows of these names. */
const DRAINS: Readonly<Record<string, number>> = {
  consume: HANDLERS,
  pop: HANDLERS,
  pop256: 256,
  priorities: HANDLERS,
};
/** The jobs of the row `priorities` have these many in turn. BullMQ counts them from 1. */
const PRIORITIES = 8;
/** Jobs of one call while a backlog is written. */
const FILL_JOBS = 1000;
const JOB = { data: 'a'.repeat(BODY_BYTES) };
/** With the other field, a paced job has about BODY_BYTES of JSON. */
const PACED_TEXT = JOB.data.slice(40);

interface PacedJob {
  readonly addedMs: number;
  readonly text: string;
}

const text = { type: 'string', default: '' } as const;
const { values } = parseArgs({
  options: {
    broker: text,
    address: text,
    peer: text,
    row: text,
    warmup: text,
    seconds: text,
    jobs: text,
    backlog: text,
  },
});
const openQueue = await clientOf(values.broker);
const queue = await openQueue<string | PacedJob>(values.address, values.row);
const addAll: NonNullable<typeof queue.addBulk> =
  queue.addBulk ?? ((jobs) => Promise.all(jobs.map(({ data }) => queue.add(data))));
let measurement = new Measurement();
/** Paced jobs that have neither failed nor reached the handler. */
let underWay = 0;

/** Waits for the warm-up, and records for the given time. @returns the measured seconds */
async function measure(warmupS = Number(values.warmup), seconds = Number(values.seconds)): Promise<number> {
  await sleep(warmupS * 1000);
  measurement.recording = true;
  const startMs = performance.now();
  await sleep(seconds * 1000);
  measurement.recording = false;
  return (performance.now() - startMs) / 1000;
}

/** Keeps `calls` calls in flight, each with `jobs` jobs. @returns the measured seconds */
async function send(calls: number, jobs: number): Promise<number> {
  const batch = Array.from({ length: jobs }, () => JOB);
  let isStopped = false;
  let added = 0;
  const loop = async (): Promise<void> => {
    while (!isStopped) {
      const startMs = performance.now();
      await (jobs === 1 ? queue.add(JOB.data, kind === 'dedup' ? `job-${added++}` : undefined) : addAll(batch));
      measurement.done(startMs, jobs);
    }
  };
  const loops = Promise.all(Array.from({ length: calls }, loop));
  const seconds = await measure();
  isStopped = true;
  await loops;
  return seconds;
}

/** Latency is from the call of add() to the handler. */
async function startWorker(): Promise<void> {
  const worker = await openQueue<PacedJob>(values.address, values.row);
  await worker.work(({ addedMs }) => {
    underWay--;
    measurement.done(addedMs, 1);
  }, HANDLERS);
}

/** Adds jobs at a fixed rate while `during` runs. @returns its result */
async function pace(perSecond: number, during: () => Promise<number>): Promise<number> {
  const failed = (error: unknown): void => {
    underWay--;
    measurement.failed(1, error);
  };
  const startMs = performance.now();
  let sent = 0;
  let settled = 0;
  const settle = (): void => void settled++;
  const ticker = setInterval(() => {
    // A late tick catches up, so that a stall shows as latency and not as a lower rate.
    const owed = Math.min(((performance.now() - startMs) / 1000) * perSecond, settled + PACED_SENDS);
    for (; sent < owed; sent++, underWay++)
      void queue.add({ addedMs: performance.now(), text: PACED_TEXT }).catch(failed).then(settle);
  }, 1);
  const seconds = await during();
  clearInterval(ticker);
  return seconds;
}

async function measureCurve(rates: readonly string[]): Promise<void> {
  await startWorker();
  await pace(WARMUP_RATE, () => measure(0, Number(process.env['PACED_WARMUP'])));

  for (const rate of rates) {
    while (underWay > 0) await sleep(10);
    measurement = new Measurement();
    print(`e2e-rate-${rate}`, await pace(Number(rate), () => measure(SETTLE_S)));
  }
}

function print(mode: string, seconds: number): void {
  console.log(JSON.stringify({ ...measurement.result(mode, BODY_BYTES, seconds), peer: values.peer }));
}

const jobAt = (i: number) => (values.row === 'priorities' ? { ...JOB, priority: 1 + (i % PRIORITIES) } : JOB);

/** Writes a backlog and processes it. Latency is the time between two jobs. @returns seconds from the worker's start */
async function fillAndDrain(jobs: number, concurrency: number): Promise<number> {
  for (let added = 0; added < jobs; added += FILL_JOBS)
    await addAll(Array.from({ length: Math.min(FILL_JOBS, jobs - added) }, (_, i) => jobAt(i)));
  let lastMs = performance.now();
  measurement.recording = true;
  return drain(queue, jobs, concurrency, () => {
    measurement.done(lastMs, 1);
    lastMs = performance.now();
  });
}

function run(): Promise<number> {
  const handlers = DRAINS[values.row];
  if (handlers !== undefined) return fillAndDrain(Number(kind === 'consume' ? values.backlog : values.jobs), handlers);
  if (kind === 'e2e') return startWorker().then(() => pace(Number(count), measure));
  return send(Number(count), kind === 'batch' ? BATCH_MESSAGES : 1);
}

const [kind, count = KEYED_SENDS] = values.row.split('-');
if (kind === 'curve') await measureCurve(process.env['RATES']?.split(' ') ?? []);
else print(kind === 'e2e' ? `e2e-rate-${count}` : values.row, await run());
process.exit();
