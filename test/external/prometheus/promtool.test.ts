import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { parse, stringify } from 'yaml';
import { ROOT, RULES_FILE, RULES_TEST_FILE } from '../../tools/support/k8s/rule-files.ts';
import { promtool } from './promtool.ts';

const scratch = mkdtempSync(join(tmpdir(), 'ledgermq-promtool-'));
afterAll(() => rmSync(scratch, { recursive: true, force: true }));

describe('promtool', () => {
  test('the rules load, for Prometheus and as the tests have them', async () => {
    expect(await promtool(['check', 'rules', RULES_FILE])).toMatchObject({
      exit: 0,
      output: expect.stringContaining('SUCCESS'),
    });
    expect(
      (await promtool(['check', 'rules'], readFileSync(RULES_FILE, 'utf8').replace('max by (', 'max by ((')))?.exit,
    ).not.toBe(0);
  });

  test('every alert fires, and does not', async () => {
    const { exit, output } = await promtool(['test', 'rules', RULES_TEST_FILE]);
    expect(output).toContain('SUCCESS');
    expect(exit).toBe(0);
  });

  test('the query for KEDA counts each broker group of its namespace once, also while two of its replicas report a backlog, and only jobs that could run', async () => {
    const example = parse(readFileSync(join(ROOT, 'k8s', 'examples', 'keda-workers.yaml'), 'utf8')) as {
      spec: { triggers: [{ metadata: { query: string } }] };
    };
    const lag = (labels: string, values: number, namespace = 'ledgermq', part = 'lag') => ({
      series: `rocketmq_consumer_${part}_messages{namespace="${namespace}",cluster="ledgermq",is_retry="false",${labels}}`,
      values: `${values}`,
    });
    const input_series = [
      lag('node_id="a",replica_id="1",consumer_group="billing",topic="orders"', 300),
      lag('node_id="a",replica_id="2",consumer_group="billing",topic="orders"', 280),
      lag('node_id="b",replica_id="1",consumer_group="billing",topic="orders"', 40),
      lag('node_id="b",replica_id="1",consumer_group="audit",topic="orders"', 9000),
      lag('node_id="a",replica_id="1",consumer_group="billing",topic="orders"', 7000, 'staging'),
      ...Object.entries({ lag: 5000, ready: 4000, inflight: 2 }).map(([part, messages]) =>
        lag('node_id="c",replica_id="1",consumer_group="billing",topic="orders"', messages, 'ledgermq', part),
      ),
      {
        series:
          'ledgermq_job_queue_runnable_jobs{namespace="ledgermq",cluster="ledgermq",node_id="c",replica_id="1",consumer_group="billing",topic="orders"}',
        values: '5',
      },
    ];
    const query = {
      expr: example.spec.triggers[0].metadata.query,
      eval_time: '0m',
      exp_samples: [{ labels: '{}', value: 347 }],
    };
    const file = join(scratch, 'keda.test.yaml');
    // A target's label `cluster` replaces that of the brokers, which Prometheus then renames.
    const relabelled = input_series.map(({ series, values }) => ({
      series: series.replace('cluster=', 'cluster="eks-prod",exported_cluster='),
      values,
    }));
    const tests = [input_series, relabelled].map((input) => ({
      interval: '1m',
      input_series: input,
      promql_expr_test: [query],
    }));
    writeFileSync(file, stringify({ tests }));
    expect((await promtool(['test', 'rules', file])).output).toContain('SUCCESS');
  });
});
