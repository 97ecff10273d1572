/**
 * Measures jobs as applications make them, on LedgerMQ and its rivals, and prints the table. README.md describes the
 * variables.
 */
import { spawnSync } from 'node:child_process';
import { availableParallelism, cpus } from 'node:os';
import { join } from 'node:path';
import { markdownTable, rangeOf, rangeText } from './ranges.ts';
import type { Figures, Paced } from './rivals/jobs/measure.ts';

/** The lists have an element for each round that has not failed. */
export interface Column {
  readonly title: string;
  readonly near: Figures[];
  readonly distant: Paced[];
}

/** By the name of their script in rivals/. */
const TITLES: Readonly<Record<string, string>> = {
  ledgermq: 'LedgerMQ',
  nats: 'NATS',
  bullmq: 'BullMQ, no replicas',
  'nats-go': 'NATS, Go client',
  before: `LedgerMQ at ${process.env['BEFORE']}`,
};

const cell = (values: readonly number[]): string => (values.length === 0 ? '–' : rangeText(rangeOf(values)));

function latency(rounds: readonly Paced[]): string {
  const missed = rounds.filter(({ holds }) => !holds).length;
  const remark = missed === 0 ? '' : `; not held in ${missed} of ${rounds.length}`;
  return `${cell(rounds.map(({ p50Ms }) => p50Ms))}; ${cell(rounds.map(({ p99Ms }) => p99Ms))}${remark}`;
}

const ROWS: Readonly<Record<string, (column: Column) => string>> = {
  'highest rate that holds, jobs a second': ({ near }) => cell(near.map(({ highestRate }) => highestRate)),
  'at 200 a second: p50; p99 in ms': ({ near }) => latency(near.map(({ at200 }) => at200)),
  'at 200 a second: processor time for a job in ms': ({ near }) => cell(near.map(({ at200 }) => at200.cpuMs)),
  'at 2,000 a second: p50; p99 in ms': ({ near }) => latency(near.map(({ at2000 }) => at2000)),
  'at 2,000 a second: processor time for a job in ms': ({ near }) => cell(near.map(({ at2000 }) => at2000.cpuMs)),
  '32 clients that each await their add, jobs a second': ({ near }) =>
    cell(near.map(({ smallClients }) => smallClients.rate)),
  '32 such clients: processor time for a job in ms': ({ near }) =>
    cell(near.map(({ smallClients }) => smallClients.cpuMs)),
  'an old backlog, jobs a second': ({ near }) => cell(near.map(({ backlogRate }) => backlogRate)),
  'at 200 a second, with 1 ms between replicas and for each sync: p50; p99 in ms': ({ distant }) => latency(distant),
};

export function jobsTable(columns: readonly Column[]): string {
  const rows = Object.entries(ROWS).map(([label, cellOf]) => [label, ...columns.map(cellOf)]);
  return markdownTable(['jobs of 200 bytes', ...columns.map(({ title }) => title)], rows);
}

/** Without a row, the script only installs. @returns its output; null if it has failed */
function run(script: string, ...row: string[]): string | null {
  const env = { ...process.env, SYNCED: 'yes' };
  const program = join(import.meta.dirname, 'rivals', `${script}.sh`);
  const { status, stdout } = spawnSync(program, row, { env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] });
  if (status === 0) return stdout;
  console.error(`jobs-table.ts: ${[script, ...row].join(' ')} failed`);
  process.exitCode = 1;
  return null;
}

function measure<Result>(script: string, row: string): Result[] {
  const line = run(script, row);
  if (line !== null) console.error(line);
  return line === null ? [] : [JSON.parse(line) as Result];
}

/** The contenders take turns, so that a slow phase of the machine meets all of them. */
function measureAll(scripts: readonly string[], rounds: number): Column[] {
  const columns = new Map(
    scripts.map((script): [string, Column] => [script, { title: TITLES[script] as string, near: [], distant: [] }]),
  );
  for (let round = 1; round <= rounds; round++) {
    for (const [script, { near, distant }] of columns) {
      console.error(`round ${round} of ${rounds}: ${script}`);
      near.push(...measure<Figures>(script, 'jobs'));
      distant.push(...measure<Paced>(script, 'jobs-distant'));
    }
  }
  return [...columns.values()];
}

function refuse(cause: string): never {
  console.error(`jobs-table.ts: ${cause}`);
  process.exit(2);
}

if (import.meta.main) {
  if (process.argv.length > 2) refuse('takes no arguments; bench/README.md describes its variables');
  const { ROUNDS = '3', RIVALS = 'nats bullmq nats-go' } = process.env;
  // All rivals sync here, so their names in compare.sh mean the same.
  const scripts = [...new Set(['ledgermq', ...(RIVALS.replaceAll('-synced', '').match(/\S+/g) ?? [])])];
  const unknown = scripts.find((script) => !Object.hasOwn(TITLES, script));
  if (unknown !== undefined) refuse(`RIVALS has ${unknown}; use some of: ${Object.keys(TITLES).slice(1).join(' ')}`);
  if (!/^[1-9]\d*$/.test(ROUNDS)) refuse(`ROUNDS=${ROUNDS}: use a whole number from 1`);
  if (!scripts.every((script) => run(script) !== null)) process.exit();
  const table = jobsTable(measureAll(scripts, Number(ROUNDS)));
  const machine = `${availableParallelism()} cores (${cpus()[0]?.model.trim()}), with Node ${process.versions.node}`;
  const rounds = ROUNDS === '1' ? 'One round' : `Medians and ranges of ${ROUNDS} rounds`;
  console.log(`${rounds} on ${machine}.\n\n${table}`);
}
