import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { stringify } from 'yaml';
import { isAboutMessages } from '../../tools/support/k8s/alert-subjects.ts';
import { alerts, allRules, type Rule, readRuleTests } from '../../tools/support/k8s/rule-files.ts';
import { promtool } from './promtool.ts';

const scratch = mkdtempSync(join(tmpdir(), 'ledgermq-promtool-'));
afterAll(() => rmSync(scratch, { recursive: true, force: true }));

/** The tests of one alert alone, against rules of which only what it needs is left. @returns promtool's exit code */
async function testsOf(alert: string, expr: string): Promise<number> {
  const records = allRules().filter(({ record }) => record !== undefined);
  const rule = alerts().find((each) => each.alert === alert) as Rule;
  const rules = join(scratch, `${alert}.rules.yaml`);
  writeFileSync(rules, stringify({ groups: [{ name: 'one', rules: [...records, { ...rule, expr }] }] }));
  const tests = readRuleTests().tests.filter(({ alert_rule_test }) => alert_rule_test?.[0]?.alertname === alert);
  const file = join(scratch, `${alert}.test.yaml`);
  writeFileSync(file, stringify({ ...readRuleTests(), rule_files: [rules], tests }));
  return (await promtool(['test', 'rules', file])).exit;
}

test('the written series of every alert see it broken: one that never fires, one that always does', async () => {
  const unseen: string[] = [];
  for (const { alert, expr } of alerts().filter((rule) => !isAboutMessages(rule.alert))) {
    if ((await testsOf(alert, expr)) !== 0) unseen.push(`${alert} fails alone`);
    if ((await testsOf(alert, 'vector(0) > 1')) === 0) unseen.push(`${alert} never fires`);
    if ((await testsOf(alert, 'vector(1)')) === 0) unseen.push(`${alert} always fires`);
  }
  expect(unseen).toEqual([]);
});
