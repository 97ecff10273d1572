import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { openDashboard } from '../../../src/cli/commands/open-dashboard.ts';
import { LocalCluster } from '../../../src/cli/local/local-cluster.ts';
import { LedgerClient, NonRetryableError } from '../../../src/index.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { launchChromium, takePicture, violations } from './chromium.ts';

const stack = new AsyncDisposableStack();
let page: Page;
let client: LedgerClient;
let url: string;
let endpoint: string;

beforeAll(async () => {
  const dir = mkdtempSync(join(tmpdir(), 'ledgermq-search-'));
  stack.defer(() => rmSync(dir, { recursive: true, force: true }));
  const cluster = stack.use(await LocalCluster.start({ dir, replicas: 1, settings: { segmentBytes: '16MiB' } }));
  endpoint = cluster.endpoints.join();
  client = stack.use(new LedgerClient({ endpoints: cluster.endpoints, logger: false }));
  for (const topic of ['mails', 'orders']) await client.admin().createTopic(topic, { queues: 1 });
  await client.jobs('hooks').create();
  const handler = (): Promise<void> => Promise.reject(new NonRetryableError('no address'));
  await client.popConsumer({ group: 'mailer', topic: 'mails', handler, onError: () => undefined }).start();
  ({ url } = stack.adopt(await openDashboard(cluster.brokers, 0), (dashboard) => dashboard.close()));
  page = await stack
    .adopt(await launchChromium(), (browser) => browser.close())
    .newPage({ viewport: { width: 1_280, height: 500 } });
  await page.goto(url);
  await page.locator('main[aria-busy=false]').waitFor();
});
afterAll(() => stack.disposeAsync());

/** @returns the text of the result */
async function find(wanted: string, topic: string): Promise<string> {
  await page.goto(`${url.split('#')[0]}#/messages`);
  await page.getByText('Which message?').waitFor();
  await page.getByRole('textbox', { name: 'Message id, or key' }).fill(wanted);
  await page.getByRole('textbox', { name: 'Topic (optional)' }).fill(topic);
  await page.getByRole('button', { name: 'Find', exact: true }).click();
  await page
    .getByRole('table')
    .or(page.getByText('No such message found'))
    .or(page.getByRole('alert'))
    .first()
    .waitFor();
  return page.locator('main').innerText();
}

test('the list shows the state of a job, and leads to its dead letter', async () => {
  const { msgId } = await client.producer().send({ topic: 'mails', body: 'to nobody' });
  await expect.poll(async () => (await client.admin().jobState('mailer', 'mails', msgId))?.state).toBe('deadLetter');
  expect(await find(msgId, '')).toMatch(/mailer:.*dead letter/s);
  expect(await violations(page)).toEqual([]);
  await page.getByRole('link', { name: 'dead letter', exact: true }).click();
  await page.getByRole('button', { name: 'Edit and replay…' }).waitFor();
  expect(await find(msgId, 'mails')).toContain('to nobody');
  await takePicture(page, 'search-by-id');
  expect(await find('unused', '%DLQ%mailer')).toContain('No such message found');
});

test('the page of a job has a tick only if a handler has finished it, and a removal leaves it', async () => {
  const queue = client.jobs('hooks');
  const open = async (msgId: string): Promise<void> => {
    await page.goto(`${url.split('#')[0]}#/job?id=${msgId}`);
    await page.getByText(msgId).first().waitFor();
  };
  const expired = await queue.add('too late', { expiresAt: Date.now() - 60_000 });
  const finished = await queue.add('in time');
  const worker = await queue.work(() => undefined);
  await queue.idle();
  await worker.close();
  await using reader = client.consumer({
    group: 'audit',
    topic: 'hooks',
    consumeFromWhere: 'first',
    handler: () => {},
  });
  await reader.start();
  await expect
    .poll(async () => (await client.admin().jobState('audit', 'hooks', finished.msgId))?.isPassed, { timeout: 20_000 })
    .toBe(true);

  for (const [name, { msgId }] of Object.entries({ expired, finished })) {
    await open(msgId);
    await takePicture(page, `job-${name}`);
    expect(await page.getByRole('table', { name: 'Consumer groups' }).innerText()).toMatch(
      new RegExp(`audit\\s+passed.*hooks\\s.*${name}`, 's'),
    );
    // The job's state, the end of its history, and the row of its group.
    expect(await page.locator('main .good').count()).toBe(name === 'finished' ? 3 : 0);
  }

  await open((await queue.add('unwanted')).msgId);
  await page.getByRole('button', { name: 'Remove…' }).click();
  await page.getByRole('button', { name: 'Remove 1 job' }).click();
  await page.waitForURL(/#\/jobs\/hooks/);
  await page
    .locator('.notices')
    .getByText(/removed/i)
    .waitFor();
  await takePicture(page, 'job-removed');
}, 60_000);

test('an id is found with its topic, and not with another', async () => {
  const { msgId } = await client.producer().send({ topic: 'orders', body: 'by id', delayMs: 3_600_000 });
  expect(await find(` ${msgId.toLowerCase()}`, 'orders')).toContain('by id');
  expect(await find(msgId, 'mails')).toContain('No such message found');
});

test('a dedupKey is found, once, beside messages that have it as a key', async () => {
  const producer = client.producer();
  await producer.send({ topic: 'orders', body: 'only key', keys: ['o-1'] });
  await producer.send({ topic: 'orders', body: 'only dedup', dedupKey: 'o-1' });
  await producer.send({ topic: 'orders', body: 'has both', dedupKey: 'o-2', keys: ['o-2'] });
  await producer.send({ topic: 'orders', body: 'with space', dedupKey: 'order 3' });
  expect(await find('o-1', 'orders')).toMatch(/only dedup.*only key/s);
  await takePicture(page, 'search-by-dedup-key');
  expect((await find('o-2', 'orders')).match(/has both/g)).toHaveLength(1);
  expect(await find('order 3', 'orders')).toContain('with space');
  expect(await find('order 3', '')).toContain('with space');
  expect(await find('order 4', 'orders')).toContain('No such message found');
});

test('a key is found without its topic, also while its message is delayed, on the page and by the command', async () => {
  await client.producer().send({ topic: 'orders', body: 'placed', keys: ['o-4711'] });
  await client.producer().send({ topic: 'mails', body: 'please pay', keys: ['o-4711'], delayMs: 3_600_000 });
  expect(await find(' o-4711 ', '')).toMatch(/mails.*please pay.*orders.*placed/s);
  await takePicture(page, 'search-by-key');
  const { stdout } = await cli(['message', 'query', '--key', 'o-4711', '--endpoint', endpoint]);
  expect(stdout).toMatch(/mails .* due \d{4}-.*please pay\n.*orders .*placed/);
});

test('a search for the id of a duplicate names that cause and the remedy', async () => {
  const message = { topic: 'orders', body: 'twice', dedupKey: 'o-5' };
  await client.producer().send(message);
  const { msgId } = await client.producer().send(message);
  for (const topic of ['', 'orders']) expect(await find(msgId, topic)).toMatch(/duplicate.*dedupKey/);
  for (const flags of [[], ['--topic', 'orders']])
    expect((await cli(['message', 'status', msgId, ...flags, '--endpoint', endpoint])).stderr).toMatch(
      /duplicate.*--dedup-key/,
    );
});
