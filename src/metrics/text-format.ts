import type { Budget, Task } from '../base/task.ts';
import type { MetricDefinition } from './definitions.ts';
import type { Counts, SeriesList } from './series-list.ts';

/** Lines are encoded in groups, so that they die young and no step encodes a whole page. */
const LINES_AT_ONCE = 256;

const escaped = (text: string): string =>
  /[\\\n]/.test(text) ? text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n') : text;

const labelValue = (text: string): string => (/[\\\n"]/.test(text) ? escaped(text).replaceAll('"', '\\"') : text);

export const labelText = (name: string, value: string): string => `${name}="${labelValue(value)}"`;

function numberText(value: number): string {
  if (value === Number.POSITIVE_INFINITY) return '+Inf';
  if (value === Number.NEGATIVE_INFINITY) return '-Inf';
  return `${value}`;
}

/**
 * Writes one metric in Prometheus' text format, and an empty line. A series may appear only once: counters with the
 * same labels are added, and of other metrics the last one counts.
 * @param common the labels that all series have, as text
 * @returns the text in parts, as UTF-8
 */
export function* metricText(
  name: string,
  { type, help, labels: names }: MetricDefinition,
  series: SeriesList,
  common: string,
  budget: Budget,
): Task<Uint8Array[]> {
  const byLabels = yield* distinctSeries(type, names, series, budget);
  const lines = new Lines(name, common);
  const parts: Uint8Array[] = [];
  let text = `# HELP ${name} ${escaped(help)}\n# TYPE ${name} ${type}\n`;
  let unencodedLines = 0;
  for (const [own, value] of byLabels) {
    const histogram = type === 'histogram' ? series.histogram(value) : null;
    const lineCount = histogram === null ? 1 : histogram.bounds.length + 3;
    text += histogram === null ? lines.ofValue(own, value) : lines.ofHistogram(own, histogram);
    unencodedLines += lineCount;

    if (unencodedLines >= LINES_AT_ONCE) {
      parts.push(Buffer.from(text));
      text = '';
      unencodedLines = 0;
    }
    if (budget.shouldYield(lineCount)) yield;
  }
  return [...parts, Buffer.from(`${text}\n`)];
}

/** @returns by the text of its labels, the value of each series, or for a histogram its index */
function* distinctSeries(
  type: MetricDefinition['type'],
  names: readonly string[],
  series: SeriesList,
  budget: Budget,
): Task<Map<string, number>> {
  const byLabels = new Map<string, number>();
  for (let index = 0; index < series.size; index++) {
    let own = '';
    for (let at = 0; at < names.length; at++) own += `${labelText(names[at] as string, series.label(index, at))},`;
    const earlier = type === 'counter' ? (byLabels.get(own) ?? 0) : 0;
    byLabels.set(own, type === 'histogram' ? index : earlier + series.value(index));
    if (budget.shouldYield(1)) yield;
  }
  return byLabels;
}

/** Writes the lines of one metric. What they have in common is joined once, because a page can have 100,000 lines. */
class Lines {
  readonly #name: string;
  /** From the common labels up to the value. */
  readonly #end: string;
  #bounds: readonly number[] = [];
  /** For each of #bounds, from the label `le` up to the value. */
  #bucketEnds: string[] = [];

  constructor(name: string, common: string) {
    this.#name = name;
    this.#end = `${common}} `;
  }

  ofValue(own: string, value: number, suffix = ''): string {
    return `${this.#name}${suffix}{${own}${this.#end}${numberText(value)}\n`;
  }

  ofHistogram(own: string, { bounds, counts, sum, count }: Counts): string {
    if (bounds !== this.#bounds) {
      this.#bounds = bounds;
      this.#bucketEnds = bounds.map((bound) => `le="${bound}",${this.#end}`);
    }

    const start = `${this.#name}_bucket{${own}`;
    let text = '';
    let cumulative = 0;
    for (let at = 0; at < bounds.length; at++) {
      cumulative += counts[at] as number;
      text += `${start}${this.#bucketEnds[at]}${cumulative}\n`;
    }
    text += `${start}le="+Inf",${this.#end}${count}\n`;
    return text + this.ofValue(own, sum, '_sum') + this.ofValue(own, count, '_count');
  }
}
