/** A list or a count is complete, or says that it is not. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { openDashboard } from '../../../src/cli/commands/open-dashboard.ts';
import { NonRetryableError } from '../../../src/index.ts';
import { takePicture } from './chromium.ts';
import { PATIENT, type Site, START_MS, startSite } from './site.ts';

const HOUR_MS = 3_600_000;
/** Of Asia/Tokyo, which has no summer time. */
const ZONE_MS = 9 * HOUR_MS;
const LONG = { timeout: 3 * PATIENT.timeout };

let site: Site;

beforeAll(async () => {
  site = await startSite({ isProxied: true, timezoneId: 'Asia/Tokyo' });
}, START_MS);
afterAll(() => site?.[Symbol.asyncDispose]());

const mainText = (): Promise<string> => site.page.locator('main').innerText();
const minuteOf = (ms: number): string => new Date(ms).toISOString().slice(0, 16);

async function tile(title: string): Promise<string> {
  return site.page
    .locator('.tile')
    .filter({ has: site.page.getByText(title, { exact: true }) })
    .locator('dd')
    .innerText();
}

test('"Show messages" has the messages of all queues', LONG, async () => {
  const { client, page } = site;
  await client.admin().createTopic('wide', { queues: 600 });
  const producer = client.producer();
  const keys = Array.from({ length: 120 }, (_, at) => `key-${at}`);
  const sent = await Promise.all(keys.map((key) => producer.send({ topic: 'wide', body: key, orderingKey: key })));
  expect(sent.filter(({ queueId }) => queueId >= 64).length).toBeGreaterThan(60);

  await expect.poll(() => site.open('topics/wide').then(mainText), PATIENT).toContain('Show messages');
  await page.getByRole('link', { name: 'Show messages' }).click();
  const seen: string[] = [];
  for (const length of [50, 50, 20]) {
    const fresh = async (): Promise<string[]> =>
      [...new Set((await mainText()).match(/key-\d+/g))].filter((key) => !seen.includes(key));
    await expect.poll(fresh, PATIENT).toHaveLength(length);
    seen.push(...(await fresh()));
    if (length === 50) await page.getByRole('link', { name: 'Older messages' }).click();
  }
  expect(new Set(seen)).toEqual(new Set(keys));
  expect(await mainText()).toContain('These are the oldest.');
  await takePicture(page, 'all-queues');
});

test('a search includes its last minute, and keeps its moments when the page switches to UTC', LONG, async () => {
  const { client, page } = site;
  await client.admin().createTopic('timed', { queues: 1 });
  const { msgId } = await client.producer().send({ topic: 'timed', body: 'in that minute' });
  const { storeTimeMs } = await client.admin().message(msgId);
  await expect.poll(() => site.open('topics/timed').then(mainText), PATIENT).toContain('Show messages');
  expect(await tile('Stored')).toBe('1 message');

  await site.open('messages');
  await page.getByLabel('Topic (optional)').fill('timed');
  const fields = [page.getByLabel('Stored from'), page.getByLabel('Stored until')];
  const typed = (): Promise<string[]> => Promise.all(fields.map((field) => field.inputValue()));
  for (const field of fields) await field.fill(minuteOf(storeTimeMs + ZONE_MS));
  await page.getByLabel('Times').selectOption('utc');
  await expect.poll(typed).toEqual(fields.map(() => minuteOf(storeTimeMs)));
  await site.press('Find');
  await page.getByText('in that minute').waitFor();
  await takePicture(page, 'one-minute');

  await page.getByLabel('Times').selectOption('local');
  await expect.poll(typed).toEqual(fields.map(() => minuteOf(storeTimeMs + ZONE_MS)));
  for (const field of fields) await field.fill(minuteOf(storeTimeMs + ZONE_MS - 60_000));
  await site.press('Find');
  await page.getByText('No message in the queues').waitFor();
});

test('removing a delayed job on its own page shows only the success', LONG, async () => {
  const { client, page } = site;
  const queue = client.jobs('reminders');
  const { msgId } = await queue.add('later', { delayMs: HOUR_MS });
  await expect.poll(() => site.open(`job?id=${msgId}`).then(mainText), PATIENT).toContain('Remove…');
  await site.press('Remove…');
  await site.press('Remove 1 job');

  await page.getByRole('heading', { name: 'Jobs / reminders' }).waitFor();
  await takePicture(page, 'delayed-job-removed');
  expect(await page.locator('.notices').innerText()).toMatch(/removed/i);
  expect(await page.getByRole('alert').count()).toBe(0);
  expect(await mainText()).not.toContain(msgId);
  expect(await queue.counts()).toMatchObject({ delayed: 0 });
});

test(
  'a queue whose jobs have all died is not healthy, also for a leader that has not seen them die',
  LONG,
  async () => {
    const queue = site.client.jobs('invoices');
    // A later test counts the problems.
    onTestFinished(async () => void (await site.client.admin().purgeDeadLetters('invoices')));
    await queue.addMany(Array.from({ length: 155 }, () => ({ body: 'x' })));
    await using _worker = await queue.work(() => Promise.reject(new NonRetryableError('gone')), { onError: () => {} });
    await expect.poll(() => queue.counts(), PATIENT).toMatchObject({ deadLetter: 155 });
    await site.lead(3);

    await site.open('jobs');
    const row = site.page.getByRole('row', { name: 'invoices' });
    await expect.poll(() => row.innerText(), LONG).toContain('Has dead letters');
    await takePicture(site.page, 'all-died');
  },
);

test('lists that have a limit say that there is more', LONG, async () => {
  const { client, page } = site;
  const admin = client.admin();
  await admin.createTopic('ranked', { priorities: 2 });
  await client.producer().send({ topic: 'ranked', body: 'x' });
  const groups = Array.from({ length: 53 }, (_, at) => `team-${at}`);
  const fail = (): Promise<never> => Promise.reject(new NonRetryableError('gone'));
  for (const group of groups) {
    const queue = client.jobs('ranked', { group, consumeFromWhere: 'first' });
    await using _worker = await queue.work(fail, { onError: () => {} });
    await expect.poll(() => queue.counts(), PATIENT).toMatchObject({ deadLetter: 1 });
  }
  const textOf = (address: string) => () => site.open(address).then(mainText);

  await expect.poll(textOf(''), PATIENT).toMatch(/50 problems.*\n3 more:/s);
  await takePicture(page, 'more-problems');
  expect((await site.cli('cluster', 'check')).stdout).toContain('and 3 more problems of these kinds');
  await expect.poll(textOf('topics/ranked'), PATIENT).toContain('Only the 10 groups with the largest lag');
  await takePicture(page, 'more-groups');
  await expect.poll(textOf('search?text=team'), PATIENT).toContain('Further names match');
  await takePicture(page, 'more-names');
});

describe('without a leader', LONG, () => {
  test('a job queue keeps its page, and the overview has no count', async () => {
    const { client, cluster, page } = site;
    await client.jobs('mails').add('x', { keys: ['mail-1'] });
    await site.open('jobs/mails?state=waiting');
    await page.getByText('mail-1').waitFor();
    for (const replicaId of [2, 3]) await cluster.kill(replicaId);

    await page.getByText(/This page shows old data. The state of mails is not known/).waitFor();
    await takePicture(page, 'queue-without-leader');
    expect(await mainText()).toMatch(/Jobs \/ mails/);
    await site.open('jobs/mails');
    expect(await mainText()).toContain('The state of mails is not known');
    expect(await mainText()).not.toMatch(/Members|Reset offsets/);

    await site.open('');
    await expect.poll(() => tile('Topics'), PATIENT).toBe('–');
    for (const title of ['Consumer groups', 'Dead letters']) expect(await tile(title)).toBe('–');
    await takePicture(page, 'overview-without-leader');
  });

  test('the dashboard of the command lists all replicas when the last one is down', async () => {
    const { cluster, page } = site;
    await cluster.restart(2);
    await cluster.waitLeader();
    const dashboard = await openDashboard(cluster.brokers, 0);
    onTestFinished(() => dashboard.close());
    await page.goto(dashboard.url);
    await page.getByText('2 of 3', { exact: true }).waitFor();

    await cluster.killGroup('a');
    await page.getByText('No replica answers.').waitFor();
    await takePicture(page, 'overview-all-down');
    expect(await mainText()).not.toMatch(/0 of \d/);
    await page.getByRole('navigation').getByRole('link', { name: 'Brokers' }).click();
    await expect.poll(() => page.getByRole('row', { name: /^a-\d down/ }).count(), PATIENT).toBe(3);
  });
});
