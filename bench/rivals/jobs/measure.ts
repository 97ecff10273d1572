/**
 * Measures one column of the table of jobs, and prints its figures as JSON:
 * `node measure.ts ROW 'SERVER_PID…' APPLICATION…`
 *
 * The application reads steps and answers with outcomes, each a line of JSON. So all brokers and languages go through
 * the same steps, and are judged by the same code. It runs twice, to add and to work: at the highest rate, one process
 * would be the limit.
 */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { readProc } from '../../../src/cli/bench/machine.ts';
import { cpuMsIn } from '../../../src/cli/bench/usage.ts';
import { WARMUP_RATE } from '../../warm-up.ts';
import { highestRate } from './highest-rate.ts';

export type Step = {
  readonly queue: string;
} /** Adds jobs at random times, and waits until they are confirmed. At most half a second's jobs are unconfirmed. */ & (
  | { readonly kind: 'pace'; readonly rate: number; readonly seconds: number }
  /**
   * Each sender has its own connection, and waits for each answer. They stop after `jobs` or `seconds`, whichever comes
   * first.
   */
  | { readonly kind: 'send'; readonly senders: number; readonly jobs: number; readonly seconds: number }
  /** Starts a worker that stays. */
  | { readonly kind: 'work' }
  /** Waits until that worker has had so many further jobs. */
  | { readonly kind: 'collect'; readonly jobs: number }
  | { readonly kind: 'drain'; readonly jobs: number }
);

export interface Outcome {
  readonly jobs: number;
  readonly seconds: number;
  /** Of `collect`: from add() to the handler. */
  readonly latenciesMs?: readonly number[];
}

/** Jobs that were added and worked at once. */
export interface Worked {
  /** Jobs a second, until the worker had the last one. */
  readonly rate: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** For one job, in the servers and the application. */
  readonly cpuMs: number;
  /**
   * For one job, in the main thread of the first server. For LedgerMQ's row `jobs`, that is the leader's event loop.
   */
  readonly mainThreadMs: number;
}

export interface Paced extends Worked {
  readonly holds: boolean;
}

/** The figures that need only one queue whose worker keeps up. The floor has no others. */
export interface LiveFigures {
  readonly at200: Paced;
  readonly at2000: Paced;
  readonly smallClients: Worked;
}

export interface Figures extends LiveFigures {
  readonly highestRate: number;
  readonly backlogRate: number;
  /**
   * For one job of the backlog, from files and sockets. It shows whether the servers had the jobs in their own memory.
   */
  readonly backlogReadBytes: number;
}

interface Application {
  readonly pid: string;
  run(step: Step): Promise<Outcome>;
}

const SECONDS = Number(process.env['SECONDS_EACH']);
const WARMUP_S = Number(process.env['PACED_WARMUP']);
const OLD_JOBS = Number(process.env['OLD_JOBS']);
/** LedgerMQ has three write groups in flight, so the jobs of three senders rarely share one. */
const BACKLOG_SENDERS = 3;
const SMALL_CLIENTS = 32;
/** For a limit of a step that must not apply. JSON has no infinity. */
const UNLIMITED = 1e9;
const HELD_P99_MS = 250;
const HELD_SHARE = 0.9;
const LIVE = 'live';

const [row, serverList = '', program = '', ...args] = process.argv.slice(2);
const servers = serverList.split(' ');
const adder = startApplication();
const worker = startApplication();
process.on('SIGTERM', () => process.exit(143));

function startApplication(): Application {
  const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const answers = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  process.on('exit', () => child.kill());

  const run = async (step: Step): Promise<Outcome> => {
    child.stdin.write(`${JSON.stringify(step)}\n`);
    const { done, value } = await answers.next();
    if (done) throw new Error(`the application ended during ${JSON.stringify(step)}`);
    return JSON.parse(value) as Outcome;
  };
  return { pid: String(child.pid), run };
}

const usedCpuMs = (): number =>
  [...servers, adder.pid, worker.pid].reduce((sum, pid) => sum + cpuMsIn(readProc(`${pid}/stat`)), 0);
const usedMainThreadMs = (): number => cpuMsIn(readProc(`${servers[0]}/task/${servers[0]}/stat`));
const readBytes = (): number =>
  servers.reduce((sum, pid) => sum + Number(/^rchar: (\d+)/m.exec(readProc(`${pid}/io`) ?? '')?.[1]), 0);

async function addAndWork(step: Step): Promise<Worked> {
  const before = { cpuMs: usedCpuMs(), mainThreadMs: usedMainThreadMs() };
  const { jobs, seconds } = await adder.run(step);
  const collected = await worker.run({ kind: 'collect', queue: LIVE, jobs });
  const cpuMs = (usedCpuMs() - before.cpuMs) / jobs;
  const mainThreadMs = (usedMainThreadMs() - before.mainThreadMs) / jobs;

  const rate = jobs / (seconds + collected.seconds);
  const sorted = Float64Array.from(collected.latenciesMs ?? []).sort();
  const [p50Ms = Number.NaN, p99Ms = Number.NaN] = [0.5, 0.99].map((part) => sorted[Math.floor(sorted.length * part)]);
  console.error(`  ${step.kind}: ${rate.toFixed(0)} a second, p50 ${p50Ms.toFixed(1)} ms, p99 ${p99Ms.toFixed(1)} ms`);
  return { rate, p50Ms, p99Ms, cpuMs, mainThreadMs };
}

async function pace(rate: number, seconds: number): Promise<Paced> {
  const worked = await addAndWork({ kind: 'pace', queue: LIVE, rate, seconds });
  return { ...worked, holds: worked.p99Ms <= HELD_P99_MS && worked.rate >= HELD_SHARE * rate };
}

async function warmUp(): Promise<void> {
  await worker.run({ kind: 'work', queue: LIVE });
  await pace(WARMUP_RATE, WARMUP_S);
}

async function measureSmallClients(): Promise<Worked> {
  const step = { kind: 'send', queue: LIVE, senders: SMALL_CLIENTS, jobs: UNLIMITED } as const;
  await addAndWork({ ...step, seconds: SECONDS / 3 });
  return addAndWork({ ...step, seconds: SECONDS });
}

async function measureLive(): Promise<LiveFigures> {
  await warmUp();
  const at200 = await pace(200, SECONDS);
  const at2000 = await pace(2000, SECONDS);
  return { at200, at2000, smallClients: await measureSmallClients() };
}

async function measureNear(): Promise<Figures> {
  // The rehearsal's single jobs push the old ones out of the brokers' memory, however little the other steps write. Its
  // drain warms up the code, and fills the caches for reads with other jobs. Each backlog is read only once.
  const old = { queue: 'old', jobs: OLD_JOBS };
  const rehearsal = { queue: 'rehearsal', jobs: 2 * OLD_JOBS };
  for (const backlog of [old, rehearsal])
    await adder.run({ kind: 'send', ...backlog, senders: BACKLOG_SENDERS, seconds: UNLIMITED });

  const live = await measureLive();
  const highest = await highestRate(async (rate) => (await pace(rate, SECONDS / 6)).holds);

  await worker.run({ kind: 'drain', ...rehearsal });
  const beforeBytes = readBytes();
  const { jobs, seconds } = await worker.run({ kind: 'drain', ...old });
  const backlogReadBytes = (readBytes() - beforeBytes) / jobs;
  return { highestRate: highest, ...live, backlogRate: jobs / seconds, backlogReadBytes };
}

async function measureDistant(): Promise<Paced> {
  await warmUp();
  return pace(200, SECONDS);
}

const ROWS = { jobs: measureNear, 'jobs-live': measureLive, 'jobs-distant': measureDistant };
console.log(JSON.stringify(await ROWS[row as keyof typeof ROWS]()));
process.exit();
