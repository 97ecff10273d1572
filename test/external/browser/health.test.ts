/** Alerts, pages and commands judge the same incidents. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { cli } from '../../tools/support/cli/run.ts';
import { RULES_FILE } from '../../tools/support/k8s/rule-files.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';
import { PrometheusServer } from '../prometheus/prometheus-server.ts';
import { launchChromium, takePictures, violations } from './chromium.ts';
import { HEALTHY, INCIDENTS, openShop } from './shop.ts';

const HAS_REAL_WAITS = process.env['LEDGERMQ_TEST_REAL_WAITS'] === '1';
const PATIENT = { timeout: HAS_REAL_WAITS ? 900_000 : 120_000, interval: 1_000 };
const WIDE = { width: 1_280, height: 760 };
const PASSWORD = 'the first password';
const SICK = Object.keys(INCIDENTS).sort((a, b) => (a < b ? -1 : 1));

const stack = new AsyncDisposableStack();
let broker: OneBroker;
let prometheus: PrometheusServer;
let page: Page;

/** The alerts about consumers wait for ten minutes. The tests of the rules check that in simulated time. */
const hastened = (rules: string): string =>
  rules.replace(/alert: LedgerMQConsumer.*?labels:/gs, (rule) =>
    rule.replaceAll('> 300', '> 15').replace(/for: \w+/, 'for: 0s'),
  );

beforeAll(async () => {
  broker = stack.use(
    await OneBroker.start((directory) => {
      writeFileSync(join(directory, 'password'), PASSWORD);
      return { autoCreateTopics: 'on', clientAccess: 'enforce', adminPasswordFile: join(directory, 'password') };
    }),
  );
  await openShop({ endpoints: broker.endpoint, credentials: { user: 'admin', password: PASSWORD } }, stack);
  const rules = join(broker.directory, 'rules.yaml');
  writeFileSync(rules, hastened(readFileSync(RULES_FILE, 'utf8')));
  prometheus = stack.adopt(
    await PrometheusServer.start([`127.0.0.1:${broker.port + 2}`], HAS_REAL_WAITS ? RULES_FILE : rules),
    (server) => server.stop(),
  );
  page = await stack.adopt(await launchChromium(), (browser) => browser.close()).newPage({ viewport: WIDE });
  page.setDefaultTimeout(60_000);
  await open('jobs');
  await page.getByLabel('User').fill('admin');
  await page.getByLabel('Password').fill(PASSWORD);
  await page.getByRole('button', { name: 'Log in' }).click();
}, PATIENT.timeout);
afterAll(() => stack.disposeAsync(), PATIENT.timeout);

const open = (address: string): Promise<unknown> => page.goto(`http://127.0.0.1:${broker.port + 2}/#/${address}`);
const textsOf = async (selector: string): Promise<string[]> => (await page.locator(selector).allInnerTexts()).sort();

async function json<T>(...args: string[]): Promise<T> {
  const login = { LEDGERMQ_USER: 'admin', LEDGERMQ_PASSWORD_FILE: join(broker.directory, 'password') };
  return JSON.parse((await cli([...args, '--json', '--endpoint', broker.endpoint], login)).stdout);
}

async function look(name: string): Promise<void> {
  expect(await violations(page)).toEqual([]);
  await page.mouse.move(0, 0);
  await takePictures(page, `health-${name}`, false);
  await page.setViewportSize({ width: 390, height: 1_200 });
  await expect.poll(() => page.evaluate('document.documentElement.scrollWidth'), PATIENT).toBe(390);
  await takePictures(page, `health-${name}-narrow`, false);
  await page.setViewportSize(WIDE);
}

test('each incident raises an alert, and no healthy queue ever does', PATIENT, async () => {
  const groupsOf = async (alerts: string): Promise<unknown[]> =>
    (await prometheus.query(`count by (consumer_group) (${alerts})`))
      .map(({ metric }) => metric['consumer_group'])
      .sort();
  await expect.poll(() => groupsOf('ALERTS{alertstate="firing",consumer_group!=""}'), PATIENT).toEqual(SICK);
  expect(await groupsOf('max_over_time(ALERTS{kind="jobs"}[1h])')).toEqual(SICK);
});

test('cluster check lists the incidents, and group explain names their causes', PATIENT, async () => {
  const check = await json<{ groupsBehind: { group: string }[]; groupsBehindCount: number }>('cluster', 'check');
  const groups = check.groupsBehind.map(({ group }) => group);
  expect([groups[0], new Set(groups), check.groupsBehindCount]).toEqual(['payouts', new Set(SICK), SICK.length]);
  for (const [group, { cause }] of Object.entries(INCIDENTS))
    await expect
      .poll(() => json('group', 'explain', group), PATIENT)
      .toMatchObject({ cause: expect.stringMatching(cause) });
  for (const group of Object.keys(HEALTHY))
    expect(await json('group', 'explain', group)).toMatchObject({ group, trouble: null });
  await expect
    .poll(() => json('group', 'explain', 'albums'), PATIENT)
    .toMatchObject({ cause: '8 jobs wait for other jobs.' });
});

test('the overview and the page of jobs begin with the incidents', PATIENT, async () => {
  await open('');
  await expect
    .poll(() => textsOf('.problems a[href^="#/jobs/"], .problems a[href^="#/groups/"]'), PATIENT)
    .toEqual(SICK);
  await look('overview');
  await open('jobs');
  await page.getByText('30 queues, 10 in trouble').waitFor();
  expect(await textsOf('tbody tr:nth-child(-n + 10) th')).toEqual(SICK);
  for (const [group, { title }] of Object.entries(INCIDENTS))
    await page.getByRole('row', { name: `${group} ${title}` }).waitFor();
  await look('jobs');
});

test('a finished job has its errors, its progress and its result', PATIENT, async () => {
  await open('jobs/reports?state=finished');
  await page.getByRole('cell', { name: '{"pages":12}' }).waitFor();
  await page.getByRole('table', { name: 'Times by tag' }).waitFor();
  await look('finished');
  await page.getByRole('link', { name: 'march' }).click();
  await page.getByRole('heading', { name: 'reports / Job' }).waitFor();
  expect(await page.innerText('main')).toMatch(/finished.*"pages": 12.*"percent": 100.*timeout 1.*timeout 2/s);
  await look('job');
});

test('a flood has the button that ends it, and its page speaks of jobs and workers', PATIENT, async () => {
  await open('jobs/index');
  await page.getByText('"megashop" floods').waitFor();
  await page.getByRole('table', { name: 'Waiting' }).waitFor();
  expect(await page.innerText('main')).not.toMatch(/member|consumer|offset|ledgermq/i);
  await look('flood');
  await page.getByRole('button', { name: 'Make it fair…' }).click();
  await page.getByRole('button', { name: 'Save fairness' }).click();
  await page.getByText('other keys do not wait for it').waitFor();
});
