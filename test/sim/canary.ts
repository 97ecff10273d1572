import type { ChildProcess } from 'node:child_process';
import { parseArgs } from 'node:util';
import type { Canary } from './canaries/canary.ts';
import { CANARIES, MAX_SEEDS, SHORT_LIST } from './canaries.ts';
import type { CanarySearch } from './canary-worker.ts';
import { forkSimulation, WORKERS } from './seed-process.ts';

/**
 * npm run canary: plants bugs, one at a time in each process, and runs seeds until a checker finds each. This proves
 * that the checkers detect broken guarantees. Last line: `N of N planted bugs caught`; exit code 1 if one was not
 * caught.
 */
const USAGE = `npm run canary             plants each of ${CANARIES.length} bugs and runs the simulator until a checker finds it; takes minutes
npm run canary -- WORDS    only those in whose name or promise these words are

--short        only one bug of each family, ${SHORT_LIST.length} in all
--start SEED   searches from this seed on, instead of 1: shows whether a bug was found by luck

The last line is "N of N planted bugs caught"; exit code 1 when one was not.`;

function refuse(reason: string): never {
  console.error(`${reason}\n${USAGE}`);
  process.exit(2);
}

function readFlags() {
  const options = {
    help: { type: 'boolean', short: 'h' },
    short: { type: 'boolean' },
    start: { type: 'string', default: '1' },
  } as const;
  try {
    return parseArgs({ options, allowPositionals: true });
  } catch (error) {
    return refuse((error as Error).message);
  }
}

const { values, positionals } = readFlags();
if (values.help) {
  console.log(USAGE);
  process.exit(0);
}
if (!/^\d{1,9}$/.test(values.start)) refuse(`--start is a whole number of up to nine digits, not ${values.start}`);
const words = positionals.join(' ');
const wanted = (values.short ? SHORT_LIST : CANARIES).filter(({ name, breaks }) => `${name} ${breaks}`.includes(words));
if (wanted.length === 0) refuse(`${words}: no planted bug is of that name`);

const queue = [...wanted];
let caught = 0;

function report({ name, breaks, caughtBy }: Canary, { failure, seconds }: CanarySearch): void {
  const found = failure !== null && caughtBy.includes(failure.checker);
  if (found) caught++;
  const what =
    failure === null ? `not found in ${MAX_SEEDS} seeds` : `seed ${failure.seed}: ${failure.message.split('\n')[0]}`;
  console.log(`${found ? 'caught' : 'MISSED'}  ${name} (${breaks})\n        ${what} (${seconds.toFixed(1)} s)`);
}

function search(worker: ChildProcess, canary: Canary): Promise<CanarySearch> {
  return new Promise((resolve, reject) => {
    const ended = (code: number | null): void => reject(new Error(`${canary.name}: the process ended with ${code}`));
    worker.once('exit', ended);
    worker.once('message', (found) => {
      worker.off('exit', ended);
      resolve(found as CanarySearch);
    });
    worker.send(CANARIES.indexOf(canary));
  });
}

async function work(): Promise<void> {
  const worker = forkSimulation('canary-worker.ts', [values.start]);
  try {
    for (let canary = queue.shift(); canary !== undefined; canary = queue.shift())
      report(canary, await search(worker, canary));
  } finally {
    worker.kill();
  }
}

await Promise.all(Array.from({ length: Math.min(WORKERS, wanted.length) }, work));
console.log(`${caught} of ${wanted.length} planted bugs caught`);
process.exitCode = caught === wanted.length ? 0 : 1;
