/**
 * Offers one broker a rising load of jobs, and prints what it completes as JSON:
 * `node peak.ts BROKER ADDRESS 'SERVER_PID…'`
 *
 * Each server gets a small share of a core. Otherwise no client on the same machine could offer five times its capacity.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { median } from '../../ranges.ts';
import { WARMUP_JOBS } from '../../warm-up.ts';
import { limitProcessor } from './processor-limit.ts';
import { clientOf, HANDLERS } from './queue.ts';

/** The second half of the time at one load. Rates are jobs a second. */
export interface Stage {
  /** As a multiple of the capacity. */
  readonly load: number;
  readonly offered: number;
  readonly confirmed: number;
  readonly worked: number;
  /** Failed adds that may have been stored. */
  readonly unknown: number;
  /** The median time of a confirmed add. */
  readonly waitMs: number;
}

export interface Peak {
  /** Confirmed jobs a second, when each caller awaits its add. */
  readonly capacity: number;
  readonly stages: readonly Stage[];
}

const SHARE = 0.1;
const LOADS = [0.5, 1, 2, 3, 5];
const STAGE_MS = 3_000 * Number(process.env['SECONDS_EACH']);
const CALLERS = 2_048;
const TICK_MS = 2;
const JOB = { text: 'a'.repeat(190) };
/** LedgerMQ's codes for a send that is not stored. The rivals' clients have none. */
const REFUSALS: ReadonlySet<unknown> = new Set(['BUSY', 'RETRIES_EXHAUSTED']);

const [broker = '', address = '', servers = ''] = process.argv.slice(2);
const openQueue = await clientOf(broker);
const adder = await openQueue<typeof JOB>(address, 'peak');
const worker = await openQueue<typeof JOB>(address, 'peak');

const newCounts = () => ({ sinceMs: performance.now(), offered: 0, worked: 0, unknown: 0, waitsMs: [] as number[] });
let counts = newCounts();
/** Confirmed jobs that the worker has not had yet. */
let backlog = 0;

async function add(): Promise<void> {
  const calledMs = performance.now();
  counts.offered++;
  try {
    await adder.add(JOB);
    counts.waitsMs.push(performance.now() - calledMs);
    backlog++;
  } catch (error) {
    if (!REFUSALS.has((error as { code?: unknown }).code)) counts.unknown++;
  }
}

/** Ends a measurement. */
function takeRates(): Omit<Stage, 'load'> {
  const { sinceMs, offered, worked, unknown, waitsMs } = counts;
  const seconds = (performance.now() - sinceMs) / 1_000;
  counts = newCounts();
  return {
    offered: offered / seconds,
    confirmed: waitsMs.length / seconds,
    worked: worked / seconds,
    unknown: unknown / seconds,
    waitMs: median(waitsMs) || 0,
  };
}

/** @returns the rate of callers that each await their add. The worker has caught up afterwards */
async function addInTurn(goesOn: () => boolean): Promise<number> {
  const call = async (): Promise<void> => {
    while (goesOn()) await add();
  };
  counts = newCounts();
  await Promise.all(Array.from({ length: CALLERS }, call));
  const { confirmed } = takeRates();
  while (backlog > 0) await sleep(TICK_MS);
  return confirmed;
}

/** Adds jobs at a steady rate, whatever their answers take. */
async function offer(rate: number, forMs: number): Promise<Omit<Stage, 'load'>> {
  counts = newCounts();
  for (let passedMs = 0; passedMs < forMs; passedMs = performance.now() - counts.sinceMs) {
    while (counts.offered < (rate * passedMs) / 1_000) void add();
    await sleep(TICK_MS);
  }
  return takeRates();
}

async function measure(): Promise<Peak> {
  await worker.work(() => {
    counts.worked++;
    backlog--;
  }, HANDLERS);
  await addInTurn(() => counts.offered < WARMUP_JOBS);

  using limits = new DisposableStack();
  for (const pid of servers.split(' ')) limits.use(limitProcessor(pid, SHARE));
  process.on('SIGTERM', () => process.exit(143)).on('exit', () => limits.dispose());
  const capacity = await addInTurn(() => performance.now() - counts.sinceMs < STAGE_MS / 3);

  const stages: Stage[] = [];
  for (const load of LOADS) {
    await offer(load * capacity, STAGE_MS / 2);
    stages.push({ load, ...(await offer(load * capacity, STAGE_MS / 2)) });
  }
  return { capacity, stages };
}

console.log(JSON.stringify(await measure()));
process.exit();
