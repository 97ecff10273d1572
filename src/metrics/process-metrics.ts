import type { Histogram } from 'node:perf_hooks';
import { collectDefaultMetrics, Gauge, Registry } from 'prom-client';
import { LoopDelay } from '../io/node/loop-delay.ts';

/**
 * Gauges that prom-client names like counters. They are removed, because its series by type contain the same numbers.
 */
const MISNAMED = ['nodejs_active_handles_total', 'nodejs_active_requests_total', 'nodejs_active_resources_total'];
/** prom-client's own sampler of the event loop cannot be switched off, only slowed down. LoopDelay takes its place. */
const UNUSED_SAMPLER_INTERVAL_MS = 3_600_000;

/** The gauges `nodejs_eventloop_lag_…_seconds`. */
const LAG_STATISTICS: Readonly<Record<string, (delays: Histogram) => number>> = {
  min: (delays) => delays.min,
  max: (delays) => delays.max,
  mean: (delays) => delays.mean,
  stddev: (delays) => delays.stddev,
  p50: (delays) => delays.percentile(50),
  p90: (delays) => delays.percentile(90),
  p99: (delays) => delays.percentile(99),
};

/**
 * `process_*` and `nodejs_*`. Only these go through prom-client, which writes all series in one turn of the event loop,
 * 10 µs for each.
 */
export class ProcessMetrics {
  readonly #registry: Registry = new Registry();
  readonly #loopDelay: LoopDelay = new LoopDelay();
  readonly #lagGauges: Map<Gauge, (delays: Histogram) => number> = new Map();

  constructor(labels: Readonly<Record<string, string>>) {
    const registry = this.#registry;
    registry.setDefaultLabels(labels);
    collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: UNUSED_SAMPLER_INTERVAL_MS });
    for (const name of MISNAMED) registry.removeSingleMetric(name);
    for (const [statistic, read] of Object.entries(LAG_STATISTICS)) {
      const name = `nodejs_eventloop_lag_${statistic}_seconds`;
      const help = `Delay of the event loop since the last scrape: ${statistic}.`;
      registry.removeSingleMetric(name);
      this.#lagGauges.set(new Gauge({ name, help, registers: [registry] }), read);
    }
  }

  /** Returns the metrics in Prometheus' text format, and resets the delays of the event loop. */
  text(): Promise<string> {
    this.#loopDelay.drain((delaysNs) => {
      for (const [gauge, read] of this.#lagGauges) gauge.set(read(delaysNs) / 1e9);
    });
    return this.#registry.metrics();
  }

  close(): void {
    this.#loopDelay.close();
  }
}
