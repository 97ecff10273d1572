import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LocalCluster } from '../../../src/cli/local/local-cluster.ts';
import { LedgerClient } from '../../../src/index.ts';
import { until } from '../../integration/e2e/test-cluster.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { allQueries, filledIn } from '../../tools/support/k8s/dashboard-files.ts';
import { alerts, readRules } from '../../tools/support/k8s/rule-files.ts';
import { PrometheusServer } from './prometheus-server.ts';

/**
 * Two sites of one replica change their roles, seen by the expressions of all alerts. Each test continues where the
 * previous one ended.
 */
const PATIENCE_MS = 60_000;
const OTHER = { east: 'west', west: 'east' } as const;
type SiteName = keyof typeof OTHER;

const root = mkdtempSync(join(tmpdir(), 'ledgermq-sites-'));
const archive = { archiveUrl: mkdtempSync(join(root, 'archive-')), archiveKeyFile: 'none', archiveIntervalMs: 200 };
const sites: LocalCluster[] = [];
let prometheus: PrometheusServer;

function start(clusterId: SiteName, settings: object): Promise<LocalCluster> {
  return LocalCluster.start({
    dir: join(root, clusterId),
    clusterId,
    replicas: 1,
    settings: { ...archive, ...settings },
  });
}

function standby(command: string, site: SiteName) {
  return cli([
    'standby',
    command,
    '--cluster-id',
    site,
    '--standby-of',
    OTHER[site],
    '--archive-url',
    archive.archiveUrl,
    '--archive-key-file',
    'none',
  ]);
}

beforeAll(async () => {
  // With `standbyOf`, an empty replica creates no cluster.
  await (await start('east', {})).stop();
  sites.push(await start('east', { standbyOf: 'west' }));
  sites.push(await start('west', { standbyOf: 'east' }));
  prometheus = await PrometheusServer.start(sites.flatMap(({ admin }) => admin.map((url) => new URL(url).host)));
}, 120_000);
afterAll(async () => {
  await Promise.all([prometheus.stop(), ...sites.map((site) => site.stop())]);
  rmSync(root, { recursive: true, force: true });
});

/** These depend on the machine that runs the test. */
const OF_THE_MACHINE = [
  'LedgerMQEventLoopStalls',
  'LedgerMQSendSlow',
  ...(readRules().groups.find(({ name }) => name === 'ledgermq-disks')?.rules ?? []).map(({ alert }) => alert),
];
/** Thresholds that the test cannot wait for. */
const SOONER: Readonly<Record<string, string>> = {
  LedgerMQConsumerLag: '> 300',
  LedgerMQTransactionsUnanswered: '> 180',
};

async function holdingAt(site: SiteName): Promise<string[]> {
  const holding: string[] = [];
  for (const { alert, expr } of alerts().filter(({ alert }) => !OF_THE_MACHINE.includes(alert))) {
    const threshold = SOONER[alert];
    const samples = await prometheus.query(threshold === undefined ? expr : expr.replaceAll(threshold, '> 0'));
    if (samples.some(({ metric }) => metric['cluster'] === site)) holding.push(alert);
  }
  return holding;
}

async function expectAlerts(site: SiteName, expected: readonly string[]): Promise<void> {
  await expect.poll(() => holdingAt(site), { timeout: PATIENCE_MS, interval: 250 }).toEqual(expected);
}

const seen = (expr: string): Promise<void> =>
  until(expr, async () => (await prometheus.query(expr)).length > 0, PATIENCE_MS);

test('a site that serves and its standby raise no alert, and the panels show the standby', async () => {
  await seen('ledgermq_standby_state{cluster="west",state="following"} == 1');
  await seen('group:majority:max{cluster="east"}');
  await expectAlerts('east', []);
  await expectAlerts('west', []);
  const panels = allQueries().filter(({ expr }) => expr.includes('ledgermq_standby_'));
  expect(panels).not.toEqual([]);
  for (const { expr } of panels) await seen(filledIn(expr, 'west'));
  const behind = alerts().find(({ alert }) => alert === 'LedgerMQStandbyBehind')?.expr ?? '';
  await seen(behind.replace('> 120', '> 0'));
  await seen(behind.replace('(ledgermq_standby_followed_groups)', '(ledgermq_standby_followed_groups + 1)'));
}, 120_000);

test('a replaced site raises only its own alert: those about its messages move to the other site', async () => {
  await using client = new LedgerClient({ endpoints: sites[0]?.endpoints ?? [] });
  await client.admin().createTopic('orders', { queues: 1 });
  await client.producer().send({ topic: 'orders', body: 'handled' });
  const consumer = client.consumer({ group: 'billing', topics: ['orders'], consumeFromWhere: 'first' });
  for await (const _ of consumer) break;
  await consumer.close();
  await client.producer().send({ topic: 'orders', body: 'waits' });
  const producer = client.transactionProducer({ group: 'payers', checkLocalTransaction: async () => 'unknown' });
  await producer.begin({ topic: 'orders', body: 'open' });
  await client.close();
  const ofMessages = expect.arrayContaining(['LedgerMQConsumerLag', 'LedgerMQTransactionsUnanswered']);
  await expectAlerts('east', ofMessages);

  await until('a promotion is possible', async () => (await standby('status', 'west')).exit === 0, PATIENCE_MS);
  expect(await standby('promote', 'west')).toMatchObject({ exit: 0 });
  await expectAlerts('west', ofMessages);
  await expectAlerts('east', ['LedgerMQSuperseded']);
}, 120_000);

test('after it has rejoined, it raises none, although it had a majority earlier that day', async () => {
  expect(await standby('rejoin', 'east')).toMatchObject({ exit: 0 });
  await seen('ledgermq_standby_state{cluster="east",state="following"} == 1');
  await expectAlerts('east', []);
}, 120_000);
