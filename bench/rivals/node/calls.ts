/**
 * Measures callers that each add a job and await its result, and prints the JSON lines of `ledgermq bench`:
 * `node calls.ts ROW BROKER ADDRESS PEER`. The worker is a second process of this program.
 */
import { fork } from 'node:child_process';
import { Measurement } from '../../../src/cli/bench/load.ts';
import { WARMUP_JOBS } from '../../warm-up.ts';
import { HANDLERS, type OpenCalls } from './queue.ts';

const JOB_BYTES = 200;
const TEXT = 'a'.repeat(175);

const args = process.argv.slice(2);
const [row = '', broker, address = '', peer] = args;
const { openCalls } = (await import(`./${broker}.ts`)) as { openCalls: OpenCalls };
const calls = await openCalls<{ serial: number; text: string }, number>(address, row);
let added = 0;

async function callWhile(goesOn: () => boolean, measurement?: Measurement): Promise<void> {
  const caller = async (): Promise<void> => {
    while (goesOn()) {
      const serial = ++added;
      const startMs = performance.now();
      const result = await calls.call({ serial, text: TEXT });
      if (result !== serial) throw new Error(`job ${serial} has the result ${result}`);
      measurement?.done(startMs, 1);
    }
  };
  await Promise.all(Array.from({ length: Number(row.split('-')[1]) }, caller));
}

async function measure(mode: string): Promise<void> {
  const warm = added + WARMUP_JOBS;
  await callWhile(() => added < warm);

  const measurement = new Measurement();
  measurement.recording = true;
  const startMs = performance.now();
  const endMs = startMs + 1000 * Number(process.env['SECONDS_EACH']);
  await callWhile(() => performance.now() < endMs, measurement);
  console.log(JSON.stringify({ ...measurement.result(mode, JOB_BYTES, (performance.now() - startMs) / 1000), peer }));
}

async function measureNewAndAged(): Promise<void> {
  fork(import.meta.filename, args).on('exit', (code) => {
    throw new Error(`the worker has ended with code ${code}`);
  });
  await measure(row);

  const results = Number(process.env['AGED_RESULTS']);
  if (calls.age === undefined || results === 0) return;
  await calls.age(results);
  await measure(`${row}-aged`);
}

if (process.connected === undefined) {
  await measureNewAndAged();
  process.exit();
}
if (!process.connected) process.exit();
process.on('disconnect', () => process.exit());
await calls.serve(({ serial }) => serial, HANDLERS);
