import { cpus } from 'node:os';
import { round } from './load.ts';
import { readProc } from './machine.ts';

/** CPU time in /proc counts in these units. */
const TICK_MS = 10;

/** Counters at one moment, times in ms. null: the system does not provide it. */
export interface Sample {
  readonly atMs: number;
  /** Summed over all cores. `busyMs` includes the time that a hypervisor gave to other machines. */
  readonly busyMs: number;
  readonly totalMs: number;
  readonly ioWaitMs: number | null;
  readonly stolenMs: number | null;
  /** CPU time of the load and the replicas, with all their threads. */
  readonly ownMs: number | null;
  /** CPU time of the event loop of the load, and of each replica. */
  readonly loopsMs: readonly number[] | null;
  /** Bytes that the replicas have sent to the disk. */
  readonly writtenBytes: number | null;
}

/** What a row used. Shares are 0 … 1; null: the system does not provide it. */
export interface Usage {
  /** Share of the time of all cores in which they worked, for any program. */
  readonly cpu: number | null;
  /** The part of `cpu` that went to other programs, interrupts and other virtual machines. */
  readonly cpu_others: number | null;
  /** The part of `cpu_others` in which a hypervisor withheld a core that had work. */
  readonly cpu_stolen: number | null;
  /** Share of the time of all cores in which they were idle while a thread waited for the disk. */
  readonly io_wait: number | null;
  /** The busiest event loop, and its share of one core. */
  readonly busiest_loop: { readonly of: 'load' | 'replica'; readonly cpu: number } | null;
  /** Bytes that one replica wrote to its disk, on average. */
  readonly written_bytes: number | null;
}

export function takeSample(replicaPids: readonly number[], read: (path: string) => string | null = readProc): Sample {
  const pids = [process.pid, ...replicaPids];
  const written = all(replicaPids.map((pid) => Number(/^write_bytes: (\d+)/m.exec(read(`${pid}/io`) ?? '')?.[1])));
  const own = all(pids.map((pid) => cpuMsIn(read(`${pid}/stat`))));
  return {
    atMs: performance.now(),
    ...machineTimes(read('stat')),
    ownMs: own === null ? null : sum(own),
    loopsMs: all(pids.map((pid) => cpuMsIn(read(`${pid}/task/${pid}/stat`)))),
    writtenBytes: written === null ? null : sum(written) / written.length,
  };
}

export function usageBetween(before: Sample, after: Sample): Usage {
  const grown = (counter: 'busyMs' | 'ioWaitMs' | 'stolenMs' | 'ownMs' | 'writtenBytes'): number | null =>
    before[counter] === null || after[counter] === null ? null : after[counter] - before[counter];
  const totalMs = after.totalMs - before.totalMs;
  const share = (ms: number | null): number | null => (ms === null || totalMs <= 0 ? null : shareOf(ms, totalMs));
  const ownMs = grown('ownMs');
  const busyMs = after.busyMs - before.busyMs;
  return {
    cpu: share(busyMs),
    cpu_others: share(ownMs === null ? null : busyMs - ownMs),
    cpu_stolen: share(grown('stolenMs')),
    io_wait: share(grown('ioWaitMs')),
    busiest_loop: busiestLoop(before, after),
    written_bytes: grown('writtenBytes'),
  };
}

function busiestLoop(before: Sample, after: Sample): Usage['busiest_loop'] {
  if (before.loopsMs === null || after.loopsMs === null) return null;
  const usedMs = after.loopsMs.map((ms, at) => ms - (before.loopsMs?.[at] ?? 0));
  const mostMs = Math.max(...usedMs);
  return { of: usedMs[0] === mostMs ? 'load' : 'replica', cpu: shareOf(mostMs, after.atMs - before.atMs) };
}

/** The counters advance in ticks, so a part may seem to be below nothing or above the whole. */
function shareOf(part: number, whole: number): number {
  return round(Math.min(1, Math.max(0, part / whole)), 3);
}

/** Without /proc/stat, Node knows how busy the cores are, but not whether idle ones wait for the disk. */
function machineTimes(stat: string | null): Pick<Sample, 'busyMs' | 'totalMs' | 'ioWaitMs' | 'stolenMs'> {
  // user, nice, system, idle, iowait, irq, softirq, steal
  const ticks = /^cpu +((?:\d+ ){7}\d+)/.exec(stat ?? '')?.[1];
  if (ticks === undefined) {
    const busyMs = sum(cpus().map(({ times }) => times.user + times.nice + times.sys + times.irq));
    return { busyMs, totalMs: busyMs + sum(cpus().map(({ times }) => times.idle)), ioWaitMs: null, stolenMs: null };
  }
  const timesMs = ticks.split(' ').map((count) => Number(count) * TICK_MS);
  const [, , , idleMs = 0, ioWaitMs = 0, , , stolenMs = 0] = timesMs;
  return { busyMs: sum(timesMs) - idleMs - ioWaitMs, totalMs: sum(timesMs), ioWaitMs, stolenMs };
}

/** User and system time from a `stat` file; NaN without one. The name in brackets may contain spaces and brackets. */
export function cpuMsIn(stat: string | null): number {
  const fields = stat?.slice(stat.lastIndexOf(')') + 2).split(' ') ?? [];
  return (Number(fields[11]) + Number(fields[12])) * TICK_MS;
}

function all(values: readonly number[]): readonly number[] | null {
  return values.some(Number.isNaN) ? null : values;
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
