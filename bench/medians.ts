import { readFileSync } from 'node:fs';
import { grouped } from '../src/cli/output/output.ts';
import { type Latency, latencyCurve } from './latency-curve.ts';

/**
 * Prints medians of JSON lines by peer, mode and size as a Markdown table, with the ratio of our rate to the other's in the same mode. Where
 * the load fixes the rate, the ratio is that of the median latencies. Several such rates also make a curve.
 */
interface Line {
  readonly peer: string;
  readonly mode: string;
  readonly msg_bytes: number;
  readonly msgs_per_s: number;
  /** Missing in the lines of bench/jobs.ts. */
  readonly p50_ms?: number;
  readonly p99_ms?: number;
  readonly errors?: number;
}

const OURS = 'ledgermq';
const PACED = 'e2e-rate-';

export function median(values: readonly number[]): number {
  const sorted = values.toSorted((left, right) => left - right);
  const middle = Math.floor(sorted.length / 2);
  return sorted.length % 2 === 1 ? (sorted[middle] as number) : ((sorted[middle - 1] as number) + (sorted[middle] as number)) / 2;
}

function ratioOf(ours: readonly Line[], theirs: readonly Line[]): string {
  const isPaced = ours[0]?.mode.startsWith(PACED) === true;
  const figure = (lines: readonly Line[]): number => median(lines.map((line) => (isPaced ? (line.p50_ms ?? 0) : line.msgs_per_s)));
  return figure(theirs) === 0 ? '' : `${(figure(ours) / figure(theirs)).toFixed(2)}${isPaced ? ' (p50, lower is better)' : ''}`;
}

/** @param lines of one peer in one mode */
function latencyOf(lines: readonly Line[]): Latency[] {
  const { peer, mode } = lines[0] as Line;
  const of = (field: 'p50_ms' | 'p99_ms'): number => median(lines.map((line) => line[field] ?? 0));
  return mode.startsWith(PACED) ? [{ peer, rate: Number(mode.slice(PACED.length)), p50Ms: of('p50_ms'), p99Ms: of('p99_ms') }] : [];
}

export function mediansTable(text: string): string {
  const groups = new Map<string, Line[]>();
  for (const raw of text.split('\n')) {
    if (!raw.startsWith('{')) continue;
    const line = JSON.parse(raw) as Partial<Line>;
    // Skips lines without a rate, such as those on memory and set-up.
    if (line.peer === undefined || line.mode === undefined || typeof line.msgs_per_s !== 'number') continue;
    const key = `${line.mode}\t${line.peer}\t${line.msg_bytes}`;
    groups.set(key, [...(groups.get(key) ?? []), line as Line]);
  }
  const rows = [...groups.keys()].toSorted(new Intl.Collator('en', { numeric: true }).compare).map((key) => {
    const lines = groups.get(key) as Line[];
    const [mode, peer, bytes] = key.split('\t') as [string, string, string];
    const ours = groups.get(`${mode}\t${OURS}\t${bytes}`);
    const ratio = peer === OURS || ours === undefined ? '' : ratioOf(ours, lines);
    const of = (field: 'p50_ms' | 'p99_ms'): string => {
      const values = lines.flatMap((line) => line[field] ?? []);
      return values.length === 0 ? '–' : median(values).toFixed(2);
    };
    const each = lines.map((line) => line.msgs_per_s);
    const range = `${grouped(Math.min(...each))}–${grouped(Math.max(...each))}`;
    const errors = lines.reduce((sum, line) => sum + (line.errors ?? 0), 0);
    return `| ${mode} | ${peer} | ${bytes} | ${grouped(median(each))} | ${of('p50_ms')} | ${of('p99_ms')} | ${lines.length} | ${ratio} | ${range} | ${errors} |`;
  });
  return [
    '| mode | peer | bytes | msgs/s | p50 ms | p99 ms | runs | LedgerMQ ÷ peer | msgs/s, range | errors |',
    '| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |',
    ...rows,
    latencyCurve([...groups.values()].flatMap(latencyOf)),
  ].join('\n');
}

if (import.meta.main) process.stdout.write(mediansTable(readFileSync(process.argv[2] as string, 'utf8')));
