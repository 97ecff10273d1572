import { Registry } from 'prom-client';
import { assert } from '../base/assert.ts';
import { atOnce, type Budget, NO_LIMIT, type Task } from '../base/task.ts';
import type { Io } from '../io/io.ts';
import type { BucketCounts } from './bucket-counts.ts';
import { METRIC_NAMES, type MetricName, metricOf } from './definitions.ts';
import { ProcessMetrics } from './process-metrics.ts';
import { type Counts, SeriesList } from './series-list.ts';
import { labelText, metricText } from './text-format.ts';

/** Reports one series: its value and its label values in the order of the definition. */
export type EmitValue = (value: number, ...labels: readonly string[]) => void;
export type EmitHistogram = (counts: Omit<BucketCounts, 'observe'>, ...labels: readonly string[]) => void;
/**
 * Reports the series of a metric. A source with thousands of them is a generator that yields after each, so that a
 * scrape can pause.
 */
export type Source<Emit> = ((emit: Emit) => void) | ((emit: Emit) => Task);

export interface MetricsIdentity {
  readonly cluster: string;
  readonly brokerName: string;
  readonly replicaId: number;
}

/** Maximum number of series per metric. Further ones are left out, so that the size of a scrape is bounded. */
export const MAX_SERIES_PER_METRIC = 20_000;
const LEFT_OUT = 'ledgermq_metrics_left_out_series';

const ignore = (): void => undefined;

/** The series of one metric, and the number of further ones that are left out. */
interface Reading {
  readonly series: SeriesList;
  readonly leftOut: number;
}

/**
 * Metrics that are read at each scrape.
 *
 * The registry counts nothing itself. Components keep plain numbers, and register with source() how to read them. So a
 * hot path only pays for an addition, and the series of a deleted topic disappear as soon as its source stops reporting
 * them.
 */
export class MetricsRegistry {
  readonly #ofProcess: ProcessMetrics | null;
  readonly #commonLabels: string;
  readonly #sources = new Map<MetricName, Source<EmitValue>[]>();
  readonly #process: Pick<Io, 'scheduler'> | null;
  readonly #histogramSources = new Map<MetricName, Source<EmitHistogram>[]>();
  /** The page for which no value has been read yet. */
  #nextPage: Promise<Uint8Array[]> | null = null;
  /** Resolves when all pages so far are built or have failed. */
  #idle: Promise<void> = Promise.resolve();

  /**
   * @param process I/O of a real process, which adds process_* and nodejs_* (memory, event loop); null: without them
   */
  constructor(identity: MetricsIdentity, process: Pick<Io, 'scheduler'> | null = null) {
    const { cluster, brokerName, replicaId } = identity;
    const common = { node_type: 'broker', cluster, node_id: brokerName, replica_id: String(replicaId) };
    this.#commonLabels = Object.entries(common)
      .map(([name, value]) => labelText(name, value))
      .join(',');
    this.#process = process;
    this.#ofProcess = process === null ? null : new ProcessMetrics(common);
  }

  close(): void {
    this.#ofProcess?.close();
  }

  /** Registers a source of a counter or gauge. Several sources of one metric must report different series. */
  source(name: MetricName, read: Source<EmitValue>): void {
    assert(metricOf(name).type !== 'histogram', 'a histogram has a histogram source');
    this.#sources.getOrInsert(name, []).push(read);
  }

  /** Registers the source of a counter or gauge without labels. */
  value(name: MetricName, read: () => number): void {
    assert(metricOf(name).labels.length === 0, 'a metric with labels needs a source');
    this.source(name, (emit) => emit(read()));
  }

  histogram(name: MetricName, read: Source<EmitHistogram>): void {
    assert(metricOf(name).type === 'histogram', 'only a histogram has buckets');
    this.#histogramSources.getOrInsert(name, []).push(read);
  }

  /** Defined metrics that have no source. */
  withoutSource(): MetricName[] {
    return METRIC_NAMES.filter(
      (name) => name !== LEFT_OUT && !this.#sources.has(name) && !this.#histogramSources.has(name),
    );
  }

  readonly contentType = Registry.PROMETHEUS_CONTENT_TYPE;

  /**
   * Returns all metrics in Prometheus' text format, as parts of UTF-8. Many series take several turns of the event
   * loop.
   *
   * One page is built at a time. All calls before its start share it, and later ones share the next: no caller gets a
   * value that was read before its call.
   */
  scrape(): Promise<readonly Uint8Array[]> {
    if (this.#nextPage === null) {
      this.#nextPage = this.#idle.then(() => this.#build());
      // Resolves to nothing, so that it does not keep the page in memory.
      this.#idle = this.#nextPage.then(ignore, ignore);
    }
    return this.#nextPage;
  }

  async #build(): Promise<Uint8Array[]> {
    this.#nextPage = null;
    const ofProcess = this.#ofProcess?.text() ?? '';
    const scheduler = this.#process?.scheduler;
    const text =
      scheduler === undefined
        ? atOnce(this.#text(NO_LIMIT))
        : await scheduler.run(this.#text(scheduler), { priority: 'monitoring' });
    return [...text, Buffer.from(await ofProcess)];
  }

  *#text(budget: Budget): Task<Uint8Array[]> {
    // Metrics without labels are read in one turn. Alerts combine them, for example a digest and its index.
    const plain = METRIC_NAMES.filter((name) => metricOf(name).labels.length === 0);
    const readings = new Map(plain.map((name) => [name, atOnce(this.#read(name, NO_LIMIT))]));
    const texts: Uint8Array[][] = [];
    let leftOut = 0;
    for (const name of METRIC_NAMES) {
      if (name === LEFT_OUT) continue;
      const reading = readings.get(name) ?? (yield* this.#read(name, budget));
      leftOut += reading.leftOut;
      texts.push(yield* this.#textOf(name, reading.series, budget));
    }
    const total = new SeriesList(0);
    total.add(leftOut, []);
    texts.push(yield* this.#textOf(LEFT_OUT, total, budget));
    return texts.flat();
  }

  #textOf(name: MetricName, series: SeriesList, budget: Budget): Task<Uint8Array[]> {
    return metricText(name, metricOf(name), series, this.#commonLabels, budget);
  }

  *#read(name: MetricName, budget: Budget): Task<Reading> {
    const series = new SeriesList(metricOf(name).labels.length);
    let leftOut = 0;
    const add = (value: number | Counts, ...labels: readonly string[]): void => {
      if (series.size < MAX_SERIES_PER_METRIC) series.add(value, labels);
      else leftOut++;
    };
    for (const read of this.#sources.get(name) ?? this.#histogramSources.get(name) ?? []) {
      const steps = read(add) as Task | undefined;
      while (steps?.next?.().done === false) if (budget.shouldYield(1)) yield;
      if (budget.shouldYield()) yield;
    }
    return { series, leftOut };
  }
}
