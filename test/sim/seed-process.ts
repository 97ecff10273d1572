import { type ChildProcess, fork } from 'node:child_process';
import { join } from 'node:path';
import type { SeedOutcome } from './run-seeds.ts';

const MIB = 1024 * 1024;

/**
 * A single-threaded collector, since there is one process per core. The other flags limit V8 to about one full
 * collection per seed. By default it runs one for each 64 MiB allocated outside of the heap, where the data of
 * simulated disks is.
 */
export const COLLECTOR = [
  '--single-threaded-gc',
  '--max-semi-space-size=32',
  '--external-memory-accounted-in-global-limit',
  '--initial-heap-size=300',
];

/**
 * Settings of glibc's allocator; other C libraries ignore them. Simulated processes allocate and drop buffers of
 * megabytes. By default each is mapped anew and takes a page fault for every 4 KiB. These keep freed memory in the
 * process, in huge pages, and keep the small blocks that a collection frees by the thousand in lists by size, without
 * merging them.
 */
const ALLOCATOR = [
  'glibc.malloc.hugetlb=1',
  `glibc.malloc.mmap_threshold=${32 * MIB}`,
  `glibc.malloc.trim_threshold=${1024 * MIB}`,
  `glibc.malloc.top_pad=${16 * MIB}`,
  'glibc.malloc.tcache_count=20000',
];

/** Processes that run seeds side by side. */
export const WORKERS = 2;

/** Starts a script of this folder with V8 and the allocator set up for simulations. */
export function forkSimulation(script: string, args: readonly string[]): ChildProcess {
  const execArgv = [
    ...COLLECTOR,
    '--use-largepages=silent',
    '--import',
    new URL('compile-cache.ts', import.meta.url).href,
  ];
  const env = { GLIBC_TUNABLES: ALLOCATOR.join(':'), ...process.env };
  return fork(join(import.meta.dirname, script), args, { execArgv, env });
}

export interface SeedProcess {
  readonly child: ChildProcess;
  /** Resolves with the exit code, or null if a signal ended the process. */
  readonly ended: Promise<number | null>;
}

/**
 * Runs `start`, `start + step`, … below `start + count` in a separate process, which reports each outcome. Tests do
 * this too: within vitest, where calls into other modules go through a getter, a seed takes 1.5 times as long.
 * @param more flags of `npm run sim`
 */
export function forkSeeds(
  start: number,
  count: number,
  step: number,
  more: readonly string[],
  each: (outcome: SeedOutcome) => void,
): SeedProcess {
  const child = forkSimulation('main.ts', [
    '--start',
    String(start),
    '--seeds',
    String(count),
    '--worker',
    String(step),
    ...more,
  ]);
  child.on('message', (message) => each(message as SeedOutcome));
  return { child, ended: new Promise((resolve) => void child.on('exit', resolve)) };
}

/**
 * Runs seeds up to the first failure. Rejects if the process crashes.
 * @returns the failure, with the command to replay it
 */
export async function firstFailure(
  start: number,
  count: number,
  step: number,
  more: readonly string[],
  each: (outcome: SeedOutcome) => void = () => undefined,
): Promise<string | null> {
  let failed: string | null = null;
  let done = 0;
  const code = await forkSeeds(start, count, step, more, (outcome) => {
    done++;
    each(outcome);
    if (outcome.failure !== null)
      failed = `${outcome.failure.message}\nnpm run sim -- --seed ${outcome.failure.seed} --trace`;
  }).ended;
  if (code !== 0 || (failed === null && done !== Math.ceil(count / step)))
    throw new Error(`the seeds from ${start} ended with ${code} after ${done}`);
  return failed;
}
