/** Measures how long the jobs of quiet tenants wait behind those of one that floods a fair queue. */
import { setTimeout as sleep } from 'node:timers/promises';
import { markdownTable, rangeOf, rangeText } from '../ranges.ts';
import { Ours } from './ours.ts';
import type { Sized } from './row.ts';
import { msOf, times } from './work.ts';

export const FLOOD: Sized = { name: 'flood', size: 1_000_000 };
const QUIET_TENANTS = 40;
const HANDLER_MS = 10;
const MOMENTS = ['when the first worker starts', 'once the keys are read', 'right after kill -9 of the leader'];

/** @returns ms until all quiet jobs have started, for each of MOMENTS */
async function measureFlood(jobs: number): Promise<number[]> {
  await using ours = await Ours.start();
  const queue = await ours.filled(jobs, () => ({ orderingKey: 'flood' }));
  await queue.fair();

  const starts = new Map<string, () => void>();
  const addOne = (tenant: number): Promise<unknown> => {
    const body = `quiet ${starts.size}`;
    const started = new Promise<void>((resolve) => starts.set(body, resolve));
    return Promise.all([started, queue.add(body, { orderingKey: `tenant-${tenant}` })]);
  };
  const addQuiet = (): Promise<unknown> => Promise.all(times(QUIET_TENANTS, addOne));
  const work = (): Promise<unknown> =>
    queue.work((job) => {
      starts.get(job.text())?.();
      return sleep(HANDLER_MS);
    });

  const atStart = await msOf(() => Promise.all([addQuiet(), work()]));
  const later = await msOf(addQuiet);
  const leader = await ours.cluster.waitLeader();
  return [atStart, later, await msOf(() => ours.cluster.kill(leader).then(addQuiet))];
}

export async function floodTable(jobs: number, rounds: number): Promise<string> {
  const measured: number[][] = [];
  while (measured.length < rounds) measured.push(await measureFlood(jobs));

  const head = [`${QUIET_TENANTS} tenants add a job behind ${jobs.toLocaleString('en')}`, 'ms until all have started'];
  const rows = MOMENTS.map((moment, at) => [moment, rangeText(rangeOf(measured.map((each) => each[at] as number)))]);
  return markdownTable(head, rows);
}
