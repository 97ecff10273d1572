/**
 * Measures one column of the table of jobs, and prints its figures as JSON: `node measure.ts ROW 'SERVER_PID…' APPLICATION…`
 *
 * The application is a process that reads steps and answers with outcomes, each a line of JSON. So all brokers and languages go through
 * the same steps, and are judged by the same code.
 */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { readProc } from '../../../src/cli/bench/machine.ts';
import { cpuMsIn } from '../../../src/cli/bench/usage.ts';
import { WARMUP_RATE } from '../../warm-up.ts';
import { highestRate } from './highest-rate.ts';

export type Step =
  /** Adds jobs to the queue `live` at random times, and waits until its worker has them. At most half a second's jobs are under way. */
  | { readonly kind: 'pace'; readonly rate: number; readonly seconds: number }
  /** Each sender has its own connection, and waits for each answer. */
  | { readonly kind: 'fill'; readonly queue: string; readonly jobs: number; readonly senders: number }
  | { readonly kind: 'drain'; readonly queue: string; readonly jobs: number };

export interface Outcome {
  readonly jobs: number;
  readonly seconds: number;
  /** Of `pace`: from add() to the handler. */
  readonly latenciesMs?: readonly number[];
}

export interface Paced {
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** For one job, in the servers and the application. */
  readonly cpuMs: number;
  readonly holds: boolean;
}

export interface Figures {
  readonly highestRate: number;
  readonly at200: Paced;
  readonly at2000: Paced;
  readonly backlogRate: number;
  /** For one job of the backlog, from files and sockets. It shows whether the servers had the jobs in their own memory. */
  readonly backlogReadBytes: number;
}

const SECONDS = Number(process.env['SECONDS_EACH']);
const WARMUP_S = Number(process.env['WARMUP']);
const OLD_JOBS = Number(process.env['OLD_JOBS']);
/** LedgerMQ has three write groups in flight, so the jobs of three senders rarely share one. */
const SENDERS = 3;
const HELD_P99_MS = 250;
const HELD_SHARE = 0.9;

const [row, servers = '', program = '', ...args] = process.argv.slice(2);
const application = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
const answers = createInterface({ input: application.stdout })[Symbol.asyncIterator]();
process.on('exit', () => application.kill());
process.on('SIGTERM', () => process.exit(143));

const usedCpuMs = (): number =>
  [...servers.split(' '), String(application.pid)].reduce((sum, pid) => sum + cpuMsIn(readProc(`${pid}/stat`)), 0);

const readBytes = (): number =>
  servers.split(' ').reduce((sum, pid) => sum + Number(/^rchar: (\d+)/m.exec(readProc(`${pid}/io`) ?? '')?.[1]), 0);

async function run(step: Step): Promise<Outcome> {
  application.stdin.write(`${JSON.stringify(step)}\n`);
  const { done, value } = await answers.next();
  if (done) throw new Error(`the application ended during ${JSON.stringify(step)}`);
  const outcome = JSON.parse(value) as Outcome;
  console.error(`  ${Object.values(step).join(' ')}: ${outcome.jobs} jobs in ${outcome.seconds.toFixed(2)} s`);
  return outcome;
}

async function pace(rate: number, seconds: number): Promise<Paced> {
  const beforeMs = usedCpuMs();
  const outcome = await run({ kind: 'pace', rate, seconds });
  const cpuMs = (usedCpuMs() - beforeMs) / outcome.jobs;
  const sorted = Float64Array.from(outcome.latenciesMs ?? []).sort();
  const [p50Ms = Number.NaN, p99Ms = Number.NaN] = [0.5, 0.99].map((part) => sorted[Math.floor(sorted.length * part)]);
  console.error(`    p50 ${p50Ms.toFixed(0)} ms, p99 ${p99Ms.toFixed(0)} ms, ${(cpuMs * 1000).toFixed(0)} µs for a job`);
  return { p50Ms, p99Ms, cpuMs, holds: p99Ms <= HELD_P99_MS && outcome.jobs / outcome.seconds >= HELD_SHARE * rate };
}

async function measureNear(): Promise<Figures> {
  // The rehearsal's single jobs push the old ones out of the brokers' memory, however little the other steps write. Its drain warms up the
  // code, and fills the caches for reads with other jobs. Each backlog is read only once.
  const old = { queue: 'old', jobs: OLD_JOBS };
  const rehearsal = { queue: 'rehearsal', jobs: 2 * OLD_JOBS };
  for (const backlog of [old, rehearsal]) await run({ kind: 'fill', ...backlog, senders: SENDERS });
  await pace(WARMUP_RATE, WARMUP_S);
  const at2000 = await pace(2000, SECONDS);
  const at200 = await pace(200, SECONDS);
  const highest = await highestRate(async (rate) => (await pace(rate, SECONDS / 2)).holds);
  await run({ kind: 'drain', ...rehearsal });
  const beforeBytes = readBytes();
  const { jobs, seconds } = await run({ kind: 'drain', ...old });
  return { highestRate: highest, at200, at2000, backlogRate: jobs / seconds, backlogReadBytes: (readBytes() - beforeBytes) / jobs };
}

async function measureDistant(): Promise<Paced> {
  await pace(WARMUP_RATE / 2, 2 * WARMUP_S);
  return pace(200, SECONDS);
}

console.log(JSON.stringify(await (row === 'jobs' ? measureNear() : measureDistant())));
application.stdin.end();
