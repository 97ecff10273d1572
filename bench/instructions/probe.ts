/**
 * Runs the load in a process with the meter's flags, and prints the counts as JSON. Callgrind writes its own file:
 * `node probe.ts counts|instructions DIRECTORY WARM_UP_JOBS JOBS`
 */
import { execFile } from 'node:child_process';
import type { HeapProfiler } from 'node:inspector';
import { Session } from 'node:inspector/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { promiseHooks } from 'node:v8';
import { EventKind } from '../../test/sim/scheduler.ts';
import type { Party } from './bundles.ts';
import { Load } from './load.ts';
import type { Frame, Sample } from './stacks.ts';

export type Counted = 'socket writes' | 'socket reads' | 'disk calls' | 'timers' | 'deferred calls' | 'promises';

/** All figures are for one job. */
export interface Counts {
  readonly jobsPerRound: number;
  readonly counts: Record<Counted, Partial<Record<Party, number>>>;
  readonly allocations: Sample[];
}

const SAMPLED_BYTES = 512;

const [mode, directory = '', warmUpJobs, jobsText] = process.argv.slice(2);
const JOBS = Number(jobsText);
const load = new Load(directory, await import(join(directory, 'simulator.mjs')));

async function sampleAllocations(): Promise<Sample[]> {
  const session = new Session();
  const garbage = { includeObjectsCollectedByMajorGC: true, includeObjectsCollectedByMinorGC: true };
  session.connect();
  await session.post('HeapProfiler.startSampling', { samplingInterval: SAMPLED_BYTES, ...garbage });
  await load.run(JOBS);
  const { profile } = await session.post('HeapProfiler.stopSampling');

  const samplesOf = (node: HeapProfiler.SamplingHeapProfileNode, callers: readonly Frame[]): Sample[] => {
    const { functionName, url, lineNumber } = node.callFrame;
    const stack = [{ name: functionName, file: url, line: lineNumber + 1 }, ...callers];
    const below = node.children.flatMap((child) => samplesOf(child, stack));
    return node.selfSize > 0 ? [{ stack, amount: node.selfSize / JOBS }, ...below] : below;
  };
  return samplesOf(profile.head, []);
}

/** Its hooks stay, so no other measurement may follow. */
async function countCalls(): Promise<Counts['counts']> {
  const { scheduler, net } = load.world;
  const counts: Counts['counts'] = {
    'socket writes': {},
    'socket reads': {},
    'disk calls': {},
    timers: {},
    'deferred calls': {},
    promises: {},
  };
  const count = (what: Counted, owner: { readonly name: string } | null, amount = 1): void => {
    const party = load.parties.get(owner?.name ?? '');
    if (party !== undefined) counts[what][party] = (counts[what][party] ?? 0) + amount / JOBS;
  };

  // Real sockets are corked, so all that one event writes to a connection is one system call. The peer needs one read.
  const written = new Set<number>();
  net.watcher = {
    written(connection, from, to) {
      if (written.has(connection)) return;
      written.add(connection);
      count('socket writes', from);
      count('socket reads', to);
    },
  };

  const schedule = scheduler.schedule.bind(scheduler);
  scheduler.schedule = (owner, delayUs, kind, run) => {
    if (kind === EventKind.disk) count('disk calls', owner);
    if (kind === EventKind.timer) count('timers', owner);
    if (kind === EventKind.defer) count('deferred calls', owner);
    return schedule(owner, delayUs, kind, run);
  };

  let promises = 0;
  promiseHooks.onInit(() => promises++);
  scheduler.afterEvent = (owner) => {
    count('promises', owner, promises);
    promises = 0;
    written.clear();
  };

  await load.run(JOBS);
  return counts;
}

/** Tells the Callgrind that runs this process to count or not. It looks for commands only while the process works. */
async function switchCallgrind(state: 'on' | 'off'): Promise<void> {
  const working = setInterval(() => {}, 1);
  await promisify(execFile)('vgdb', [`--pid=${process.pid}`, '--max-invoke-ms=0', 'instrumentation', state]);
  clearInterval(working);
}

await load.start();
await load.run(Number(warmUpJobs));
if (mode === 'instructions') {
  await switchCallgrind('on');
  await load.run(JOBS);
  await switchCallgrind('off');
} else {
  // Callgrind counts these first jobs too, in the same rounds.
  const { rounds } = load;
  const allocations = await sampleAllocations();
  const jobsPerRound = JOBS / (load.rounds - rounds);
  console.log(JSON.stringify({ jobsPerRound, allocations, counts: await countCalls() } satisfies Counts));
}
