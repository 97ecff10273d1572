import { assert } from '../base/assert.ts';
import type { BucketCounts } from './bucket-counts.ts';

export type Counts = Pick<BucketCounts, 'bounds' | 'sum' | 'count'> & { readonly counts: ArrayLike<number> };

/** A histogram has its sum, its count, and then the counts of its buckets. */
const FIRST_BUCKET = 2;

/**
 * A copy of the series of one metric, as its sources reported them. A source reports all its series in one step. With
 * objects for each, the collector would copy megabytes during that step, so they are stored in a few long arrays.
 */
export class SeriesList {
  readonly #labelCount: number;
  readonly #labels: string[] = [];
  /** For each series its value, or where its histogram starts in #numbers. */
  readonly #values: number[] = [];
  readonly #bounds: (readonly number[])[] = [];
  #numbers = new Float64Array(0);
  #numberCount = 0;

  constructor(labelCount: number) {
    this.#labelCount = labelCount;
  }

  get size(): number {
    return this.#values.length;
  }

  /** @param value numbers in all series of a list, or histograms in all */
  add(value: number | Counts, labels: readonly string[]): void {
    assert(labels.length === this.#labelCount, 'one value a label');
    for (let at = 0; at < labels.length; at++) this.#labels.push(labels[at] as string);
    this.#values.push(typeof value === 'number' ? value : this.#copy(value));
  }

  /** @param label index in the labels of the definition */
  label(series: number, label: number): string {
    return this.#labels[series * this.#labelCount + label] as string;
  }

  value(series: number): number {
    return this.#values[series] as number;
  }

  histogram(series: number): Counts {
    const at = this.value(series);
    const bounds = this.#bounds[series] as readonly number[];
    const counts = this.#numbers.subarray(at + FIRST_BUCKET, at + FIRST_BUCKET + bounds.length);
    return { bounds, counts, sum: this.#numbers[at] as number, count: this.#numbers[at + 1] as number };
  }

  #copy({ bounds, counts, sum, count }: Counts): number {
    const at = this.#numberCount;
    this.#numberCount += FIRST_BUCKET + bounds.length;
    if (this.#numberCount > this.#numbers.length) {
      const wider = new Float64Array(2 * this.#numberCount);
      wider.set(this.#numbers);
      this.#numbers = wider;
    }
    const numbers = this.#numbers;
    numbers[at] = sum;
    numbers[at + 1] = count;
    for (let bucket = 0; bucket < bounds.length; bucket++)
      numbers[at + FIRST_BUCKET + bucket] = counts[bucket] as number;
    this.#bounds.push(bounds);
    return at;
  }
}
