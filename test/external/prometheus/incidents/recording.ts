import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { RULES_FILE } from '../../../unit/k8s/monitoring/rule-files.ts';
import { promtool } from '../promtool.ts';

export const SCRAPE_MS = 30_000;

export interface Sample {
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

/** The brokers' metrics over time, as Prometheus would have stored them. */
export class Recording {
  readonly #series = new Map<string, string[]>();
  #scrapes = 0;

  /** @param text the pages of all replicas */
  add(text: string): void {
    for (const [, series = '', value = ''] of text.matchAll(/^(\w.*) (\S+)$/gm)) {
      const values = this.#series.get(series) ?? [];
      values[this.#scrapes] = value;
      this.#series.set(series, values);
    }
    this.#scrapes++;
  }

  /** Evaluates the shipped rules up to the last scrape, and then the expression. */
  async query(expr: string): Promise<Sample[]> {
    const interval = `${SCRAPE_MS}ms`;
    // promtool prints a result only if it is unexpected.
    const question = { expr, eval_time: `${(this.#scrapes - 1) * SCRAPE_MS}ms`, exp_samples: [] };
    const tests = [{ interval, input_series: this.#namedIn(expr + readFileSync(RULES_FILE, 'utf8')), promql_expr_test: [question] }];
    const scratch = mkdtempSync(join(tmpdir(), 'ledgermq-incidents-'));
    const file = join(scratch, 'test.json');
    writeFileSync(file, JSON.stringify({ rule_files: [RULES_FILE], evaluation_interval: interval, tests }));
    const { exit, output } = await promtool(['test', 'rules', file]).finally(() => rmSync(scratch, { recursive: true }));
    if (exit === 0) return [];

    const samples = [...(output.split('got:')[1] ?? '').matchAll(/\{(.*?)\} ([\d.E+-]+)/g)];
    if (samples.length === 0) throw new Error(output);
    return samples.map(([, labels = '', value]) => ({
      labels: Object.fromEntries([...labels.matchAll(/(\w+)="(.*?)"/g)].map(([, name, text]) => [name, text])),
      value: Number(value),
    }));
  }

  #namedIn(text: string): { series: string; values: string }[] {
    const words = new Set(text.match(/\w+/g));
    return [...this.#series]
      .filter(([series]) => words.has(series.slice(0, series.indexOf('{'))))
      .map(([series, values]) => ({
        series: series.replace('{', '{job="ledgermq",namespace="ledgermq",'),
        values: Array.from({ length: this.#scrapes }, (_, at) => values[at] ?? (values[at - 1] === undefined ? '_' : 'stale')).join(' '),
      }));
  }
}
