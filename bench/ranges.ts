/** A figure over several rounds. */
export interface Range {
  readonly median: number;
  readonly min: number;
  readonly max: number;
}

export function median(values: readonly number[]): number {
  const sorted = values.toSorted((left, right) => left - right);
  const middle = Math.floor(sorted.length / 2);
  return sorted.length % 2 === 1
    ? (sorted[middle] as number)
    : ((sorted[middle - 1] as number) + (sorted[middle] as number)) / 2;
}

export const rangeOf = (values: readonly number[]): Range => ({
  median: median(values),
  min: Math.min(...values),
  max: Math.max(...values),
});

/** Two digits: the machine's noise is larger than a third. */
export const figure = (value: number): string => value.toLocaleString('en', { maximumSignificantDigits: 2 });

/** Like `3.1 (2.9–3.6)`. */
export function rangeText({ median: middle, min, max }: Range): string {
  return figure(min) === figure(max) ? figure(middle) : `${figure(middle)} (${figure(min)}–${figure(max)})`;
}

/** @param values one for each round that has not failed */
export const cell = (values: readonly number[]): string => (values.length === 0 ? '–' : rangeText(rangeOf(values)));

export const markdownTable = (head: readonly string[], rows: readonly (readonly string[])[]): string =>
  [head, head.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
