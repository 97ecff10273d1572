import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { cli } from '../../tools/support/cli/run.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';
import { launchChromium, takePictures, troubleOf, violations } from './chromium.ts';
import { POISON, startTroubledCluster, type TroubledCluster } from './troubled-cluster.ts';

/** A queue counts as blocked after half a minute. */
const TIMEOUT = { timeout: 120_000 };

let browser: Browser;
let page: Page;
beforeAll(async () => {
  browser = await launchChromium();
});
afterAll(() => browser.close());
beforeEach(async () => {
  page = await browser.newPage({ viewport: { width: 1_280, height: 800 } });
});
afterEach(() => page.close());

const shown = (text: string | RegExp): Promise<void> => page.locator('main').getByText(text).first().waitFor(TIMEOUT);
const press = (name: string): Promise<void> => page.getByRole('button', { name, exact: true }).first().click();
const follow = (name: string | RegExp): Promise<void> =>
  page.locator('main').getByRole('link', { name, exact: true }).first().click();

async function downloaded(button: string): Promise<string> {
  const [download] = await Promise.all([page.waitForEvent('download'), press(button)]);
  return readFileSync(await download.path(), 'utf8');
}

// The tests mend the faults of one cluster, one after the other.
describe('a real cluster with faults', TIMEOUT, () => {
  let troubled: TroubledCluster;
  beforeAll(async () => {
    troubled = await startTroubledCluster();
  }, TIMEOUT.timeout);
  afterAll(() => troubled[Symbol.asyncDispose]());
  beforeEach(async () => {
    await page.goto(troubled.url);
    await page.locator('main[aria-busy=false]').waitFor();
  });
  const open = async (address: string): Promise<void> =>
    void (await page.goto(`${troubled.url.split('#')[0]}#/${address}`));

  test('the overview names each fault and its cause', async () => {
    await shown('Replica down');
    await shown('New dead letters');
    await shown('No consumer is connected');
    await shown('50 of its 50 newest messages have the ordering key "northpost"');
    await shown('The message at offset 1 blocks the queue payments');
  });

  test('each page shows its data, light and dark, and markup stays text', async () => {
    const trouble = troubleOf(page);
    const pages = {
      overview: ['', 'blocks the queue'],
      groups: ['groups', 'billing'],
      'group-blocked': ['groups/accounting', 'Skip this message…'],
      'group-hot': ['groups/tracking', 'northpost'],
      'group-stopped': ['groups/invoices', 'No consumer is connected'],
      topics: ['topics', 'signups'],
      topic: ['topics/shipments', 'tracking'],
      messages: ['messages?topic=payments', 'accounting: waiting'],
      'dead-letter-groups': ['dead-letters', 'mailer'],
      'dead-letters': ['dead-letters/mailer', 'no address in <img'],
      'dead-letter': ['dead-letters/mailer/a/0', 'Edit and replay…'],
      brokers: ['brokers', 'does not answer'],
      search: ['search?text=ing', 'consumer group'],
    } as const;
    for (const [name, [address, content]] of Object.entries(pages)) {
      await open(address);
      await shown(content);
      expect(await page.locator('main img').count()).toBe(0);
      expect({ name, trouble, violations: await violations(page) }).toEqual({ name, trouble: [], violations: [] });
      await takePictures(page, `cluster-${name}`);
    }
  });

  test('the command line finds the same', async () => {
    const endpoint = ['--endpoint', troubled.cluster.endpoints.join(',')];
    const [check, explained] = await Promise.all([
      cli(['cluster', 'check', ...endpoint]),
      cli(['group', 'explain', 'accounting', ...endpoint]),
    ]);
    expect(check).toMatchObject({
      exit: 1,
      stdout: expect.stringMatching(/Replica down: a-\d.*New dead letters: mailer.*northpost/s),
    });
    expect(explained).toMatchObject({
      exit: 0,
      stdout: expect.stringContaining('The message at offset 1 blocks the queue payments'),
    });
  });

  test('the message that blocks a queue is shown, downloaded and skipped, and no other one', async () => {
    await follow('accounting');
    await follow('Show the message');
    await shown('"amount": "12,50 EUR"');
    await takePictures(page, 'cluster-message');
    await page.getByLabel('Exactly as sent').check();
    await shown(POISON);
    expect(await downloaded('Download')).toBe(POISON);
    await press('Skip this message…');
    await page.getByRole('button', { name: 'Skip 1 message', disabled: false }).waitFor();
    expect(await violations(page)).toEqual([]);
    await takePictures(page, 'cluster-dialog-skip', false);
    await press('Skip 1 message');
    await page.getByText(/accounting, payments: the message at offset 1 of .* is skipped/).waitFor();
    await expect.poll(() => troubled.booked, TIMEOUT).toEqual(['{"amount":1}', '{"amount":3}']);
  });

  test('a backlog is skipped, restored, and reset to its start', async () => {
    const lag = async (): Promise<number> => (await troubled.client.admin().backlog('archive')).lag;
    await troubled.client.admin().resetOffsets('archive', 'shipments', 'first');
    await open('groups/archive');
    const skip = async (): Promise<void> => {
      await press('Skip all messages…');
      await press('Skip 900 messages');
      await expect.poll(lag, TIMEOUT).toBe(0);
    };
    await skip();
    await press('Restore the previous offsets…');
    await page.getByText('will get 900 messages again').waitFor();
    expect(await violations(page)).toEqual([]);
    await takePictures(page, 'cluster-dialog-restore', false);
    await press('Restore 1 queue');
    await expect.poll(lag, TIMEOUT).toBe(900);
    await skip();
    await press('Reset offsets…');
    await press('Reset 1 queue');
    await expect.poll(lag, TIMEOUT).toBe(900);
  });

  test('dead letters are exported, and replayed by selection, corrected and by filter', async () => {
    await open('dead-letters/mailer');
    expect((await downloaded('Export all')).trim().split('\n')).toHaveLength(3);
    await page.getByRole('row', { name: 'user-1' }).getByRole('checkbox').check();
    await press('Replay 1…');
    await press('Replay 1 dead letter');
    await expect.poll(() => troubled.mailed, TIMEOUT).toEqual(['user-1']);
    await page.getByRole('row', { name: '<img' }).getByRole('link').first().click();
    await press('Edit and replay…');
    await page.getByRole('dialog').getByLabel('Body').fill('corrected');
    await press('Continue');
    await press('Replay 1 dead letter');
    await expect.poll(() => troubled.mailed, TIMEOUT).toEqual(['user-1', 'corrected']);
    await open('dead-letters/mailer');
    await press('Replay all…');
    await press('Replay 1 dead letter');
    await expect.poll(() => troubled.mailed, TIMEOUT).toEqual(['user-1', 'corrected', 'user-2']);
  });

  test('a topic is created, a delayed message in it is cancelled, and the topic is deleted', async () => {
    await open('topics');
    await press('Create topic…');
    await page.getByRole('dialog').getByLabel('Name').fill('reminders');
    await page.getByRole('dialog').getByLabel('Priorities').fill('3');
    await press('Create topic');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    const { msgId } = await troubled.client
      .producer()
      .send({ topic: 'reminders', body: 'later', priority: 2, delayMs: 3_600_000 });
    await open(`message?id=${msgId}`);
    await press('Cancel message…');
    await press('Cancel message');
    await press('Delete topic…');
    expect((await troubled.client.admin().delayed())[0]?.cancelledMessages).toBe(1);
    await page.getByLabel('Type the name').fill('reminders');
    await press('Delete topic');
    await expect.poll(() => troubled.client.admin().topics(['reminders']), TIMEOUT).toEqual([]);
  });

  test('leadership goes to the follower that lives', async () => {
    const before = await troubled.cluster.waitLeader();
    await open('brokers');
    await press('Make leader…');
    await press('Transfer leadership');
    await expect.poll(() => troubled.cluster.leader(), TIMEOUT).toBe(((before + 1) % 3) + 1);
  });
});

test('on the admin port of a broker with users, the administrator logs in and runs an action', TIMEOUT, async () => {
  const password = 'the first password';
  await using broker = await OneBroker.start((directory) => {
    writeFileSync(join(directory, 'password'), password);
    return { clientAccess: 'enforce', adminPasswordFile: join(directory, 'password') };
  });
  await page.goto(`http://127.0.0.1:${broker.port + 2}/#/topics`);
  await page.getByLabel('User').fill('admin');
  await page.getByLabel('Password').fill(password);
  await press('Log in');
  await press('Create topic…');
  await page.getByRole('dialog').getByLabel('Name').fill('orders');
  await press('Create topic');
  await page.getByRole('row', { name: 'orders' }).waitFor();
});
