/** Measures jobs as applications make them, on LedgerMQ and its rivals, and prints the table. `--write` also puts it into results.md. */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Figures, Paced } from './rivals/jobs/measure.ts';

export interface Column extends Figures {
  readonly title: string;
  readonly distant: Paced;
}

const HEADING = '## Jobs as applications make them';
/** By the name of their script in rivals/. */
const CONTENDERS = { ledgermq: 'LedgerMQ', nats: 'NATS', bullmq: 'BullMQ, no replicas', 'nats-go': 'NATS, Go client' };

const figure = (value: number): string => value.toLocaleString('en', { maximumSignificantDigits: 2 });
const latency = ({ p50Ms, p99Ms, holds }: Paced): string => `${figure(p50Ms)}, ${figure(p99Ms)}${holds ? '' : ' (not held)'}`;

const ROWS: Readonly<Record<string, (column: Column) => string>> = {
  'highest rate that holds, jobs a second': ({ highestRate }) => figure(highestRate),
  'at 200 a second: p50, p99 in ms': ({ at200 }) => latency(at200),
  'at 200 a second: processor time for a job in ms': ({ at200 }) => figure(at200.cpuMs),
  'at 2,000 a second: p50, p99 in ms': ({ at2000 }) => latency(at2000),
  'at 2,000 a second: processor time for a job in ms': ({ at2000 }) => figure(at2000.cpuMs),
  'an old backlog, jobs a second': ({ backlogRate }) => figure(backlogRate),
  'at 200 a second, with 1 ms between replicas and for each sync: p50, p99 in ms': ({ distant }) => latency(distant),
};

export function jobsTable(columns: readonly Column[]): string {
  const head = ['jobs of 200 bytes', ...columns.map(({ title }) => title)];
  const rows = Object.entries(ROWS).map(([label, cellOf]) => [label, ...columns.map(cellOf)]);
  return [head, head.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

/** Makes the text the first section of the page, in place of that of an earlier run. */
export function withJobsSection(page: string, text: string): string {
  const [introduction, ...sections] = page.split(/^(?=## )/m).filter((section) => !section.startsWith(HEADING));
  return [introduction, `${HEADING}\n\n${text}\n\n`, ...sections].join('');
}

function measure<Result>(script: string, row: string): Result {
  console.error(`${script}: ${row}`);
  const env = { SECONDS_EACH: '5', ...process.env, SYNCED: 'yes' };
  const program = join(import.meta.dirname, 'rivals', `${script}.sh`);
  const line = execFileSync(program, [row], { env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] });
  console.error(line);
  return JSON.parse(line) as Result;
}

if (import.meta.main) {
  const { values } = parseArgs({ options: { write: { type: 'boolean' } } });
  const columns = Object.entries(CONTENDERS).map(
    ([script, title]): Column => ({ title, ...measure<Figures>(script, 'jobs'), distant: measure<Paced>(script, 'jobs-distant') }),
  );
  const machine = `${availableParallelism()} cores (${cpus()[0]?.model.trim()}), with Node ${process.versions.node}`;
  const text = `One run of [\`npx node bench/jobs-table.ts\`](README.md#the-table-of-jobs) on ${machine}.\n\n${jobsTable(columns)}`;
  console.log(text);
  const page = join(import.meta.dirname, 'results.md');
  if (values.write) writeFileSync(page, withJobsSection(readFileSync(page, 'utf8'), text));
}
