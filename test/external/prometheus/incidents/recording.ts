import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { WALL_EPOCH_MS } from '../../../sim/process.ts';
import { RULES_FILE } from '../../../tools/support/k8s/rule-files.ts';
import { promtool } from '../promtool.ts';

export const SCRAPE_MS = 30_000;
/** The alerts that have fired at some time of a recording. */
export const EVER_FIRING = 'max_over_time(ALERTS{alertstate="firing"}[1d])';

export interface Sample {
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

/** On servers, a replica is always the same target. On Kubernetes, each of its pods is another one. */
export type Platform = 'servers' | 'kubernetes';

interface Scrape {
  readonly round: number;
  readonly host: string;
  readonly pod: number;
  /** By series. */
  readonly values: ReadonlyMap<string, string>;
}

/** The brokers' metrics over time, as Prometheus would have stored them. */
export class Recording {
  readonly #scrapes: Scrape[] = [];
  #rounds = 0;

  /** @param page null: the scrape has failed */
  add(host: string, pod: number, page: string | null): void {
    const lines = `up{} ${Number(page !== null)}\n${page ?? ''}`.matchAll(/^(\w.*) (\S+)$/gm);
    const values = new Map([...lines].map(([, series = '', value = '']) => [series, value]));
    this.#scrapes.push({ round: this.#rounds, host, pod, values });
  }

  endRound(): void {
    this.#rounds++;
  }

  /** All alerts that have fired at some time, without their prefix. */
  async fired(platform: Platform): Promise<Set<string>> {
    const samples = await this.query(`group by (alertname) (${EVER_FIRING})`, platform);
    return new Set(samples.map(({ labels }) => String(labels['alertname']).replace('LedgerMQ', '')));
  }

  /** The values of a metric in the last round. */
  last(metric: string): string[] {
    return this.#scrapes
      .filter(({ round }) => round === this.#rounds - 1)
      .flatMap(({ values }) => [...values].filter(([series]) => nameOf(series) === metric))
      .map((sample) => sample.join(' '));
  }

  /** Evaluates the shipped rules up to the last scrape, and then the expression. */
  async query(expr: string, platform: Platform = 'servers'): Promise<Sample[]> {
    const interval = `${SCRAPE_MS}ms`;
    // promtool prints a result only if it is unexpected.
    const question = { expr, eval_time: `${(this.#rounds - 1) * SCRAPE_MS}ms`, exp_samples: [] };
    const series = this.#namedIn(expr + readFileSync(RULES_FILE, 'utf8'), platform);
    const tests = [{ interval, input_series: series, promql_expr_test: [question] }];
    const scratch = mkdtempSync(join(tmpdir(), 'ledgermq-incidents-'));
    const file = join(scratch, 'test.json');
    writeFileSync(file, JSON.stringify({ rule_files: [RULES_FILE], evaluation_interval: interval, tests }));
    const { exit, output } = await promtool(['test', 'rules', file]).finally(() =>
      rmSync(scratch, { recursive: true }),
    );
    if (exit === 0) return [];

    const samples = [...(output.split('got:')[1] ?? '').matchAll(/\{(.*?)\} ([\d.E+-]+)/g)];
    if (samples.length === 0) throw new Error(output);
    return samples.map(([, labels = '', value]) => ({
      labels: Object.fromEntries([...labels.matchAll(/(\w+)="(.*?)"/g)].map(([, name, text]) => [name, text])),
      value: Number(value),
    }));
  }

  #namedIn(text: string, platform: Platform): { series: string; values: string }[] {
    const words = new Set(text.match(/\w+/g));
    const stored = new Map<string, string[]>();
    for (const { round, host, pod, values } of this.#scrapes) {
      const target = platform === 'servers' ? `instance="${host}"` : `instance="${host}-${pod}",pod="${host}"`;
      for (const [series, value] of values) {
        if (!words.has(nameOf(series))) continue;
        const labelled = series.replace('{', `{job="ledgermq",namespace="ledgermq",${target},`);
        const known = stored.get(labelled) ?? [];
        // promtool's clock begins at 0.
        known[round] = nameOf(series).endsWith('_timestamp_seconds')
          ? String(Number(value) - WALL_EPOCH_MS / 1_000)
          : value;
        stored.set(labelled, known);
      }
    }

    return [...stored].map(([series, values]) => ({
      series,
      values: Array.from(
        { length: this.#rounds },
        (_, at) => values[at] ?? (values[at - 1] === undefined ? '_' : 'stale'),
      ).join(' '),
    }));
  }
}

const nameOf = (series: string): string => series.slice(0, series.indexOf('{'));
