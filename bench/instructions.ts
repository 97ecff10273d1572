/**
 * Counts what one job of a lone client costs, in simulated time. The counts repeat closely, so they show gains that
 * real time hides in its noise. README.md says what they include.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { globSync, mkdtempDisposableSync, realpathSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command, InvalidArgumentError } from 'commander';
import { PARTIES, readSourceMaps, writeBundles } from './instructions/bundles.ts';
import { readCallgrind } from './instructions/callgrind.ts';
import type { Counts } from './instructions/probe.ts';
import { type Bill, billOf, type Payer, type Sample } from './instructions/stacks.ts';
import { markdownTable } from './ranges.ts';

interface Options {
  readonly checkout: string;
  readonly quick?: boolean;
  readonly warmUp: number;
  readonly jobs: number;
  readonly top: number;
}

const NODE_FLAGS = [
  // One thread and fixed seeds make every run do the same.
  '--predictable',
  '--random-seed=1',
  '--hash-seed=1',
  // No full collection falls into a measurement, and no code moves.
  '--initial-old-space-size=1024',
  '--min-semi-space-size=4',
  '--max-semi-space-size=4',
  // TurboFan would need many minutes under Valgrind to compile the path of a job. Maglev does it, and early.
  '--no-turbofan',
  '--invocation-count-for-maglev=20',
  '--minimum-invocations-after-ic-update=10',
];
const CALLGRIND_FLAGS = [
  '--quiet',
  '--tool=callgrind',
  '--instr-atstart=no',
  // Enough frames to get from nearly all native code to the JavaScript that has called it.
  '--separate-callers=20',
  '--separate-recs=1',
  '--compress-mangled=yes',
  '--callgrind-out-file=callgrind.out',
];
/** V8 lists the code that it generates, and calls its built-in functions at the addresses that have symbols. */
const NAMING_FLAGS = ['--perf-basic-prof', '--perf-basic-prof-path=.', '--no-short-builtin-calls'];

function probe(command: readonly string[], mode: string, directory: string, options: Options): string {
  const [program = '', ...flags] = command;
  const args = ['probe.mjs', mode, directory, options.warmUp, options.jobs];
  const settings = { cwd: directory, encoding: 'utf8', maxBuffer: 1 << 28 } as const;
  return execFileSync(program, [...flags, ...NODE_FLAGS, ...args.map(String)], settings);
}

function countInstructions(directory: string, options: Options): Sample[] {
  const command = ['valgrind', ...CALLGRIND_FLAGS, process.execPath, ...NAMING_FLAGS];
  probe(command, 'instructions', directory, options);
  const [perfMap = ''] = globSync('perf-*.map', { cwd: directory });
  return readCallgrind(join(directory, 'callgrind.out'), join(directory, perfMap), options.jobs);
}

const format = (value = 0, digits = 0): string =>
  value.toLocaleString('en', { minimumFractionDigits: digits, maximumFractionDigits: digits });

function rowOf(label: string, byPayer: Partial<Record<Payer, number>>, digits: number): string[] {
  const amounts = PARTIES.map((party) => byPayer[party] ?? 0);
  const total = amounts.reduce((sum, amount) => sum + amount);
  return [label, ...[total, ...amounts].map((amount) => format(amount, digits))];
}

function printDetails(unit: string, { byPayer, byFunction }: Bill, top: number): void {
  const others = Object.entries(byPayer).filter(([payer]) => !PARTIES.some((party) => party === payer));
  console.log(`\nLeft out of the ${unit}: ${others.map(([payer, amount]) => `${payer} ${format(amount)}`).join('; ')}`);
  console.log(`\nThe functions with the most ${unit} for one job:`);
  const largest = [...byFunction].sort(([, left], [, right]) => right - left).slice(0, top);
  for (const [label, amount] of largest) console.log(`${format(amount).padStart(8)}  ${label}`);
}

function wholeNumber(text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new InvalidArgumentError('Use a whole number from 1.');
  return Number(text);
}

const command = new Command('node bench/instructions.ts')
  .option('--checkout <path>', 'the checkout to measure, with its node_modules', join(import.meta.dirname, '..'))
  .option('--quick', 'leaves out the instructions, and needs no Valgrind')
  .option('--warm-up <jobs>', 'jobs before the measurement', wholeNumber, 1_000)
  .option('--jobs <jobs>', 'jobs of the measurement', wholeNumber, 600)
  .option('--top <functions>', 'length of the lists of functions', wholeNumber, 25);
const options = command.parse().opts<Options>();
if (!options.quick && spawnSync('valgrind', ['--version']).status !== 0)
  command.error('error: Valgrind is not installed; install it, or use --quick');

using directory = mkdtempDisposableSync(join(tmpdir(), 'ledgermq-instructions-'));
await writeBundles(realpathSync(options.checkout), directory.path);
const sourceOf = readSourceMaps(directory.path);

const counted = probe([process.execPath], 'counts', directory.path, options);
const { jobsPerRound, counts, allocations } = JSON.parse(counted) as Counts;
const bills = Object.entries({
  ...(options.quick ? {} : { instructions: billOf(countInstructions(directory.path, options), sourceOf) }),
  'allocated bytes': billOf(allocations, sourceOf),
});

const rows = [
  ...bills.map(([unit, { byPayer }]) => rowOf(unit, byPayer, 0)),
  ...Object.entries(counts).map(([label, byParty]) => rowOf(label, byParty, 2)),
];
console.log(`${markdownTable(['for one job', 'all', ...PARTIES], rows)}\n\nJobs per round: ${format(jobsPerRound, 1)}`);
for (const [unit, bill] of bills) printDetails(unit, bill, options.top);
