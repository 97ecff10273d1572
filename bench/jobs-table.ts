/**
 * Measures jobs as applications make them, on LedgerMQ and its rivals, and prints the table. README.md describes the
 * variables.
 */
import { measure, prepare, printTable, TITLES } from './contenders.ts';
import { cell, markdownTable } from './ranges.ts';
import type { Figures, LiveFigures, Paced } from './rivals/jobs/measure.ts';

/** The lists have an element for each round that has not failed. */
export interface Column {
  readonly title: string;
  readonly near: (LiveFigures & Partial<Figures>)[];
  readonly distant: Paced[];
}

function latency(rounds: readonly Paced[]): string {
  if (rounds.length === 0) return cell([]);
  const missed = rounds.filter(({ holds }) => !holds).length;
  const remark = missed === 0 ? '' : `; not held in ${missed} of ${rounds.length}`;
  return `${cell(rounds.map(({ p50Ms }) => p50Ms))}; ${cell(rounds.map(({ p99Ms }) => p99Ms))}${remark}`;
}

const ROWS: Readonly<Record<string, (column: Column) => string>> = {
  'highest rate that holds, jobs a second': ({ near }) => cell(near.flatMap(({ highestRate }) => highestRate ?? [])),
  'at 200 a second: p50; p99 in ms': ({ near }) => latency(near.map(({ at200 }) => at200)),
  'at 200 a second: processor time for a job in ms': ({ near }) => cell(near.map(({ at200 }) => at200.cpuMs)),
  'at 2,000 a second: p50; p99 in ms': ({ near }) => latency(near.map(({ at2000 }) => at2000)),
  'at 2,000 a second: processor time for a job in ms': ({ near }) => cell(near.map(({ at2000 }) => at2000.cpuMs)),
  '32 clients that each await their add, jobs a second': ({ near }) =>
    cell(near.map(({ smallClients }) => smallClients.rate)),
  '32 such clients: processor time for a job in ms': ({ near }) =>
    cell(near.map(({ smallClients }) => smallClients.cpuMs)),
  'an old backlog, jobs a second': ({ near }) => cell(near.flatMap(({ backlogRate }) => backlogRate ?? [])),
  'at 200 a second, with 1 ms between replicas and for each sync: p50; p99 in ms': ({ distant }) => latency(distant),
};

export function jobsTable(columns: readonly Column[]): string {
  const rows = Object.entries(ROWS).map(([label, cellOf]) => [label, ...columns.map(cellOf)]);
  return markdownTable(['jobs of 200 bytes', ...columns.map(({ title }) => title)], rows);
}

/** The contenders take turns, so that a slow phase of the machine meets all of them. */
function measureAll(scripts: readonly string[], rounds: number): Column[] {
  const columns = new Map(
    scripts.map((script): [string, Column] => [script, { title: TITLES[script] as string, near: [], distant: [] }]),
  );
  for (let round = 1; round <= rounds; round++) {
    for (const [script, { near, distant }] of columns) {
      console.error(`round ${round} of ${rounds}: ${script}`);
      near.push(...measure<LiveFigures>(script, 'jobs'));
      distant.push(...measure<Paced>(script, 'jobs-distant'));
    }
  }
  return [...columns.values()];
}

if (import.meta.main) {
  const { scripts, rounds } = prepare('nats bullmq nats-go floor');
  printTable(jobsTable(measureAll(scripts, rounds)), rounds);
}
