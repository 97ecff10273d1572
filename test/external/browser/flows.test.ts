import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { openDashboard } from '../../../src/cli/commands/open-dashboard.ts';
import { LocalCluster } from '../../../src/cli/local/local-cluster.ts';
import { LedgerClient, NonRetryableError, type PoppedMessage } from '../../../src/index.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { launchChromium, takePictures, violations } from './chromium.ts';

const HOUR_MS = 3_600_000;
const PATIENT = { timeout: 120_000 };
const WORKER = {
  retryBackoffBaseMs: HOUR_MS,
  retryBackoffCapMs: HOUR_MS,
  retryJitter: false,
  concurrency: 4,
  onError: () => {},
};

const stack = new AsyncDisposableStack();
const aborted = Promise.withResolvers<void>();
let cluster: LocalCluster;
let page: Page;
let origin: string;
let mailId: string;

async function report(job: PoppedMessage, { signal }: { readonly signal: AbortSignal }): Promise<void> {
  const { customer } = JSON.parse(job.text());
  if (customer === 31) throw new NonRetryableError('customer 31 has no <b>address</b>');
  if (customer === 24) throw new Error('connect ECONNREFUSED pdf.example:443');
  if (customer !== 7) return;
  await job.setProgress({ done: 1_250, total: 4_000, step: 'invoices' });
  await once(signal, 'abort');
  aborted.resolve();
}

const run = async (command: string): Promise<string> =>
  (await cli([...command.split(' '), '--endpoint', cluster.endpoints.join()])).stdout;
const row = (name: string): Locator =>
  page.getByRole('row').filter({ has: page.getByRole('link', { name, exact: true }) });

beforeAll(async () => {
  const dir = mkdtempSync(join(tmpdir(), 'ledgermq-flows-'));
  stack.defer(() => rmSync(dir, { recursive: true, force: true }));
  cluster = stack.use(await LocalCluster.start({ dir, groups: 2, replicas: 1, settings: { segmentBytes: '16MiB' } }));
  const client = stack.use(new LedgerClient({ endpoints: cluster.endpoints, clientId: 'web-1', logger: false }));
  await run('topic create reports --workers --spread');
  await run('topic create mails --workers --group a');

  const reports = Array.from({ length: 40 }, (_, at) => ({
    body: { customer: at + 1 },
    keys: [`report-${at + 1}`],
    keepResult: true,
  }));
  const after = await client.jobs('reports').addMany(reports);
  mailId = (await client.jobs('mails').add({ to: 'ann@example.com' }, { after, dedupKey: 'digest-may' })).msgId;
  await client.jobs('reports').work(report, WORKER);
  await client.jobs('mails').work(() => {});
  const settled = { waiting: 0, inProgress: 1, retrying: 1, deadLetter: 1 };
  await vi.waitFor(
    async () => expect(await client.admin().countJobs('reports', 'reports')).toMatchObject(settled),
    PATIENT,
  );
  await run('cluster drain b');

  const { url } = stack.adopt(await openDashboard(cluster.brokers, 0), (dashboard) => dashboard.close());
  origin = new URL(url).origin;
  page = await stack.adopt(await launchChromium(), (browser) => browser.close()).newPage();
  page.setDefaultTimeout(PATIENT.timeout);
  await page.goto(url);
}, 2 * PATIENT.timeout);
afterAll(() => stack.disposeAsync());

async function look(name: string): Promise<void> {
  for (const width of [390, 1_360]) {
    await page.setViewportSize({ width, height: 500 });
    await expect.poll(() => page.evaluate('document.documentElement.scrollWidth'), PATIENT).toBe(width);
    await takePictures(page, `flow-${name}-${width}`);
  }
  expect(await violations(page)).toEqual([]);
}

test('lists and pages name the broker groups, and mark the closed one', PATIENT, async () => {
  for (const command of ['topic list --wide', 'group list --wide'])
    expect(await run(command)).toMatch(/^mails .* a\nreports .* a, b \(closed\)$/m);
  for (const list of ['jobs', 'topics']) {
    await page.goto(`${origin}/#/${list}`);
    await row('reports').getByText('b closed').waitFor();
    await look(list);
    await page.getByLabel('Filter by name or broker group').fill('b');
    await row('mails').waitFor({ state: 'detached' });
    await page.getByRole('link', { name: 'reports' }).click();
    await page.locator('.head').getByText('b closed').waitFor();
  }
  await look('topic');
});

test('a waiting job shows its key, and its parts with the failed ones first', PATIENT, async () => {
  await page.goto(`${origin}/#/job?id=${mailId}`);
  await page.getByText('38 of 40 ended').waitFor();
  await row('report-7').getByText('1,250 of 4,000').waitFor();
  expect((await page.locator('tbody').allInnerTexts()).join()).toMatch(
    /^report-31.*dead letter.*<b>address.*report-24.*ECONNREFUSED.*report-7/s,
  );
  expect(await page.locator('.facts').textContent()).toMatch(/Broker groupa.*Deduplication keydigest-may/);
  await look('waiting');

  await page.getByRole('button', { name: 'Next' }).click();
  await page.getByText('Page 2 of 4').waitFor();
  expect(await row('report-31').count()).toBe(0);
});

test('a hanging job has a bar, and a button that ends it', PATIENT, async () => {
  await page.goto(`${origin}/#/jobs/reports?state=inProgress`);
  await row('report-7').getByRole('button', { name: 'End…' }).waitFor();
  expect(await page.locator('.tile dt').allInnerTexts()).toEqual([
    'Arrived',
    'Oldest job',
    'A job waits',
    'A job takes',
    'Backlog gone',
  ]);
  await look('queue');

  await page.getByRole('link', { name: 'report-7' }).click();
  await page.getByText('"step": "invoices"').waitFor();
  expect(await page.getByRole('progressbar').getAttribute('aria-valuenow')).toBe('31');
  await look('running');

  await page.getByRole('button', { name: 'End…' }).click();
  await look('end');
  await page.getByRole('button', { name: 'End 1 job' }).click();
  await aborted.promise;
  await page.goto(`${origin}/#/job?id=${mailId}`);
  const removed = page.getByRole('row').filter({ hasText: 'it was removed' });
  await removed.getByText('skipped', { exact: true }).waitFor();
  expect(await removed.getByRole('cell').first().innerText()).toBe('7');
  // Its key and its body went with it.
  expect(await removed.innerText()).not.toMatch(/report-7|customer/);
});
