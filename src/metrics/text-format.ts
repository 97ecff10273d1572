import type { Effort, InPieces } from '../base/in-pieces.ts';
import type { BucketCounts } from './bucket-counts.ts';
import type { MetricDefinition } from './definitions.ts';

export type Counts = Pick<BucketCounts, 'bounds' | 'counts' | 'sum' | 'count'>;

/** One series as its source reported it, with the label values in the order of the definition. */
export interface Series {
  readonly labels: readonly string[];
  readonly value: number | Counts;
}

const US_PER_LABEL = 0.4;
const US_PER_LINE = 1;
/** Lines are encoded in groups, so that they die young and no step encodes a whole page. */
const LINES_AT_ONCE = 512;

const escaped = (text: string): string => (/[\\\n]/.test(text) ? text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n') : text);

export const labelText = (name: string, value: string): string => `${name}="${escaped(value).replaceAll('"', '\\"')}"`;

const numberText = (value: number): string => (Math.abs(value) === Number.POSITIVE_INFINITY ? (value > 0 ? '+Inf' : '-Inf') : `${value}`);

/**
 * Writes one metric in Prometheus' text format, and an empty line. A series may appear only once: counters with the same labels are added,
 * and of other metrics the last one counts.
 * @param common the labels that all series have, as text
 * @returns the text in parts, as UTF-8
 */
export function* metricText(
  name: string,
  { type, help, labels: names }: MetricDefinition,
  series: readonly Series[],
  common: string,
  effort: Effort,
): InPieces<Uint8Array[]> {
  const byLabels = new Map<string, Series['value']>();
  for (const { labels, value } of series) {
    const own = names.map((label, at) => `${labelText(label, labels[at] as string)},`).join('');
    byLabels.set(own, type === 'counter' ? (value as number) + ((byLabels.get(own) as number | undefined) ?? 0) : value);
    if (effort.spend(US_PER_LABEL * (1 + names.length))) yield;
  }
  const parts: Uint8Array[] = [];
  let lines = [`# HELP ${name} ${escaped(help)}\n# TYPE ${name} ${type}\n`];
  for (const [own, value] of byLabels) {
    const before = lines.length;
    if (typeof value === 'number') lines.push(`${name}{${own}${common}} ${numberText(value)}\n`);
    else addHistogram(lines, name, own, common, value);
    if (effort.spend(US_PER_LINE * (lines.length - before))) yield;
    if (lines.length < LINES_AT_ONCE) continue;
    parts.push(Buffer.from(lines.join('')));
    lines = [];
  }
  return [...parts, Buffer.from(`${lines.join('')}\n`)];
}

function addHistogram(lines: string[], name: string, own: string, common: string, { bounds, counts, sum, count }: Counts): void {
  let cumulative = 0;
  bounds.forEach((bound, at) => {
    cumulative += counts[at] as number;
    lines.push(`${name}_bucket{${own}le="${bound}",${common}} ${cumulative}\n`);
  });
  lines.push(
    `${name}_bucket{${own}le="+Inf",${common}} ${count}\n`,
    `${name}_sum{${own}${common}} ${numberText(sum)}\n`,
    `${name}_count{${own}${common}} ${count}\n`,
  );
}
