/**
 * Measures long turns of the event loop. Each case stands for the worst work of its kind, and runs at both sizes of
 * turns/sizes.ts, in one process and without a disk. The figures are processor time, including garbage collections, and
 * the median of several runs. The kernel may count a thread's time in steps of up to 4 ms.
 *
 * The two sizes among the flags are those of a replica. Without them, collections of the young generation take much
 * longer.
 *
 *   node --expose-gc --initial-old-space-size=128 --max-semi-space-size=2 bench/turns.ts [--only REGEXP] [--size NAME] [--runs 3] [--list]
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { median } from './ranges.ts';
import { BACKGROUND_CASES } from './turns/background-cases.ts';
import { CLIENT_CASES } from './turns/client-cases.ts';
import { JOB_CASES } from './turns/job-cases.ts';
import { type Case, SIZES, type Size } from './turns/sizes.ts';
import { STATE_CASES } from './turns/state-cases.ts';
import { paceByClock, Stopwatch, sum } from './turns/stopwatch.ts';

const { values } = parseArgs({
  options: {
    only: { type: 'string', default: '' },
    size: { type: 'string' },
    runs: { type: 'string', default: '3' },
    list: { type: 'boolean', default: false },
  },
});
const runs = Number(values.runs);
if (!Number.isInteger(runs) || runs < 1) throw new Error(`--runs: ${values.runs} is not a whole number above 0`);
const sizes = SIZES.filter(({ name }) => name === (values.size ?? name));
if (sizes.length === 0) throw new Error(`--size: ${values.size} is not ${SIZES.map(({ name }) => name).join(' or ')}`);
const cases = Object.entries({ ...STATE_CASES, ...CLIENT_CASES, ...BACKGROUND_CASES, ...JOB_CASES }).filter(([name]) =>
  new RegExp(values.only).test(name),
);
if (cases.length === 0) throw new Error(`--only ${values.only} matches no case; --list prints their names`);
paceByClock();

async function measure(build: Case, size: Size): Promise<Stopwatch> {
  if (globalThis.gc === undefined) throw new Error('start Node with --expose-gc');
  Object.assign(globalThis, { measuredWork: null });
  const work = await build(size);
  // V8 marks what only the stack refers to in the final pause of a collection, and everything else before it. A
  // replica's state is reachable from its timers and sockets, so this state must be reachable without the stack, too.
  Object.assign(globalThis, { measuredWork: work });
  // Otherwise the work would pay for the garbage of building its state in one turn. A replica builds it over many.
  globalThis.gc();
  await nextTurn();
  const watch = new Stopwatch();
  await work(watch);
  watch.end();
  return watch;
}

async function report(name: string, build: Case, size: Size): Promise<void> {
  const watches: Stopwatch[] = [];
  for (let run = 0; run < runs; run++) watches.push(await measure(build, size));
  const of = (figure: (watch: Stopwatch) => number): number => Math.round(median(watches.map(figure)));
  const line = {
    work: name,
    size: size.name,
    longest_ms: of(({ stepsMs }) => stepsMs.reduce((longest, ms) => Math.max(longest, ms))),
    entries_wait_ms: of(({ stepsMs, waitedFor }) => sum(stepsMs.slice(0, waitedFor))),
    total_ms: of(({ stepsMs }) => sum(stepsMs)),
    steps: of(({ stepsMs }) => stepsMs.length),
  };
  console.log(JSON.stringify(line));
}

if (values.list) for (const [name] of cases) console.log(name);
else for (const size of sizes) for (const [name, build] of cases) await report(name, build, size);
