import { grouped } from '../output/output.ts';
import type { BenchResult } from './load.ts';

export type Point = Pick<BenchResult, 'msgs_per_s' | 'p50_ms' | 'p99_ms'>;

const COLUMNS = 60;
/** The values of the lines within a power of ten. They are about equally far apart on a logarithmic scale. */
const STEPS = [1, 2, 5];
const LABEL_WIDTH = 10;

/** The latency of a line; line 0 is 1 ms. */
function latencyOf(line: number): number {
  const decade = Math.floor(line / STEPS.length);
  return Number(`${STEPS[line - decade * STEPS.length]}e${decade}`);
}

function lineOf(latencyMs: number): number {
  return Math.round(Math.log10(latencyMs) * STEPS.length);
}

/** Draws p50 (o) and p99 (x) against throughput, and * where both meet. Latency has a logarithmic scale. */
export function plot(points: readonly Point[]): string {
  const shown = points.filter((point) => point.msgs_per_s > 0);
  if (shown.length === 0) return 'No message arrived, so there is nothing to plot.\n';
  const maxRate = Math.max(...shown.map((point) => point.msgs_per_s));
  const marks = shown.flatMap((point) => {
    const column = Math.round((point.msgs_per_s / maxRate) * (COLUMNS - 1));
    return [
      { column, line: lineOf(point.p50_ms), sign: 'o' },
      { column, line: lineOf(point.p99_ms), sign: 'x' },
    ];
  });
  const lowest = Math.min(...marks.map(({ line }) => line));
  const lines: string[] = [];
  for (let line = Math.max(...marks.map((mark) => mark.line)); line >= lowest; line--) {
    const cells = Array.from({ length: COLUMNS }, () => ' ');
    for (const { column, sign } of marks.filter((mark) => mark.line === line))
      cells[column] = cells[column] === ' ' || cells[column] === sign ? sign : '*';
    lines.push(`${`${latencyOf(line)} ms`.padStart(LABEL_WIDTH)} |${cells.join('')}`.trimEnd());
  }
  const margin = ' '.repeat(LABEL_WIDTH + 1);
  const scale = `0${grouped(maxRate / 2).padStart(COLUMNS / 2 + 2)}`;
  lines.push(
    `${margin}+${'-'.repeat(COLUMNS)}`,
    `${margin}${scale}${grouped(maxRate).padStart(COLUMNS + 1 - scale.length)} messages/s`,
  );
  return `${lines.join('\n')}\n`;
}
