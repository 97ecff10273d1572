/**
 * Prints medians and ranges of JSON lines by peer, mode and size as a Markdown table:
 * `node medians.ts FILE [--svg PICTURE]`
 *
 * It has the ratio of our rate to the other's in the same mode. Where the load fixes the rate, the ratio is that of the
 * median latencies. Several such rates also make a curve.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { grouped } from '../src/cli/output/output.ts';
import { type Latency, latencyPicture, latencyTable } from './latency-curve.ts';
import { markdownTable, median, type Range, rangeOf, rangeText } from './ranges.ts';

interface ResultLine {
  readonly peer: string;
  readonly mode: string;
  readonly msg_bytes: number;
  readonly msgs_per_s: number;
  /** Missing in the lines of bench/jobs.ts. */
  readonly p50_ms?: number;
  readonly p99_ms?: number;
  readonly errors?: number;
}

const PACED = 'e2e-rate-';
/** A peer that delivers less of a fixed rate has no point in the curve: its latency only tells how long the run was. */
const HELD_SHARE = 0.9;

/** The worker of an earlier commit is compared with our worker, and all others with our stream. */
const counterpartOf = (peer: string): string => (peer === 'before-worker' ? 'ledgermq-worker' : 'ledgermq');

function ratioOf(ours: readonly ResultLine[], theirs: readonly ResultLine[]): string {
  const isPaced = ours[0]?.mode.startsWith(PACED) === true;
  const figure = (lines: readonly ResultLine[]): number =>
    median(lines.map((line) => (isPaced ? (line.p50_ms ?? 0) : line.msgs_per_s)));
  return figure(theirs) === 0
    ? ''
    : `${(figure(ours) / figure(theirs)).toFixed(2)}${isPaced ? ' (p50, lower is better)' : ''}`;
}

/** @returns null if no line has that latency. A run in which no message arrived has 0 */
function latencyIn(lines: readonly ResultLine[], field: 'p50_ms' | 'p99_ms'): Range | null {
  const values = lines.flatMap((line) => line[field] || []);
  return values.length === 0 ? null : rangeOf(values);
}

/** By mode, peer and size. */
function groupsIn(text: string): Map<string, ResultLine[]> {
  const lines = text
    .split('\n')
    .flatMap((raw) => (raw.startsWith('{') ? (JSON.parse(raw) as Partial<ResultLine>) : []));
  // Skips lines without a rate, such as those on memory and set-up.
  const rated = lines.filter(
    (line): line is ResultLine =>
      line.peer !== undefined && line.mode !== undefined && typeof line.msgs_per_s === 'number',
  );
  return Map.groupBy(rated, ({ mode, peer, msg_bytes }) => `${mode}\t${peer}\t${msg_bytes}`);
}

export function latenciesIn(text: string): Latency[] {
  return [...groupsIn(text).values()].flatMap((lines) => {
    const { peer, mode } = lines[0] as ResultLine;
    const [p50Ms, p99Ms] = [latencyIn(lines, 'p50_ms'), latencyIn(lines, 'p99_ms')];
    if (!mode.startsWith(PACED) || p50Ms === null || p99Ms === null) return [];
    const rate = Number(mode.slice(PACED.length));
    return median(lines.map((line) => line.msgs_per_s)) < HELD_SHARE * rate ? [] : { peer, rate, p50Ms, p99Ms };
  });
}

export function mediansTable(text: string): string {
  const groups = groupsIn(text);
  const rows = [...groups.keys()].toSorted(new Intl.Collator('en', { numeric: true }).compare).map((key) => {
    const lines = groups.get(key) as ResultLine[];
    const [mode, peer, bytes] = key.split('\t') as [string, string, string];
    const ours = groups.get(`${mode}\t${counterpartOf(peer)}\t${bytes}`);
    const ratio = ours === lines || ours === undefined ? '' : ratioOf(ours, lines);
    const latencies = [latencyIn(lines, 'p50_ms'), latencyIn(lines, 'p99_ms')].map((range) =>
      range === null ? '–' : rangeText(range),
    );
    const rate = rangeOf(lines.map((line) => line.msgs_per_s));
    const range = `${grouped(rate.min)}–${grouped(rate.max)}`;
    const errors = lines.reduce((sum, line) => sum + (line.errors ?? 0), 0);
    return [mode, peer, bytes, grouped(rate.median), ...latencies, String(lines.length), ratio, range, String(errors)];
  });
  const head = [
    'mode',
    'peer',
    'bytes',
    'msgs/s',
    'p50 ms',
    'p99 ms',
    'runs',
    'LedgerMQ ÷ peer',
    'msgs/s, range',
    'errors',
  ];
  return `${markdownTable(head, rows)}\n\n${latencyTable(latenciesIn(text))}`.trimEnd();
}

if (import.meta.main) {
  const { values, positionals } = parseArgs({ allowPositionals: true, options: { svg: { type: 'string' } } });
  if (positionals.length === 0) throw new Error('name a file with the JSON lines of compare.sh');
  const text = positionals.map((file) => readFileSync(file, 'utf8')).join('\n');
  console.log(mediansTable(text));
  if (values.svg !== undefined) writeFileSync(values.svg, latencyPicture(latenciesIn(text)));
}
