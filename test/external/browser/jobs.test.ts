import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { LedgerClient, NonRetryableError, type ReceivedMessage } from '../../../src/index.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';
import { launchChromium, takePictures, troubleOf, violations } from './chromium.ts';

const PASSWORD = 'the first password';
const HOUR_MS = 3_600_000;
const RETRIES = 10_000;
/** Each of the other jobs fails at a host of its own. */
const AT_ACME = 1_000;
const PATIENT = { timeout: 120_000 };
const WIDE = { width: 1_280, height: 940 };
const EVENTS = ['order.paid', 'order.shipped', 'refund.issued'];

const stack = new AsyncDisposableStack();
let browser: Browser;
let client: LedgerClient;
let page: Page;
let origin: string;
let isAcmeUp = false;
/** The keys of the jobs that have succeeded. */
const delivered: string[] = [];

function deliver(job: ReceivedMessage): void {
  const { host, order } = JSON.parse(job.text());
  if (host === 'gone.example') throw new NonRetryableError('410 Gone');
  if (host !== 'hooks.acme.example')
    throw new Error(order % 20 === 0 ? `${host} did not answer in 10 s` : `POST https://${host}/orders/${order}: 503`);
  if (!isAcmeUp) throw new Error(`connect ECONNREFUSED ${host}:443`);
  delivered.push(job.keys.join());
}

function hook(order: number, host: string): { topic: string; keys: string[]; tag: string; body: string } {
  return {
    topic: 'hooks',
    keys: [`order-${order}`],
    tag: EVENTS[order % 3] as string,
    body: JSON.stringify({ order, host }),
  };
}

const counts = (): Promise<object> => client.admin().countJobs('sender', 'hooks');

beforeAll(async () => {
  const broker = stack.use(
    await OneBroker.start((directory) => {
      writeFileSync(join(directory, 'password'), PASSWORD);
      return { clientAccess: 'enforce', adminPasswordFile: join(directory, 'password') };
    }),
  );
  origin = `http://127.0.0.1:${broker.port + 2}`;
  const login = {
    endpoints: broker.endpoint,
    credentials: { user: 'admin', password: PASSWORD },
    logger: false,
  } as const;
  client = stack.use(new LedgerClient(login));
  await client.admin().createTopic('hooks', { queues: 4 });
  const retries = {
    retryBackoffBaseMs: HOUR_MS,
    retryBackoffCapMs: HOUR_MS,
    retryJitter: false,
    onError: () => undefined,
  };
  for (const clientId of ['web-1', 'web-2']) {
    const worker = stack.use(new LedgerClient({ ...login, clientId }));
    await worker
      .popConsumer({ group: 'sender', topic: 'hooks', concurrency: 256, handler: deliver, ...retries })
      .start();
  }
  const producer = client.producer();
  const hooks = Array.from({ length: RETRIES }, (_, i) =>
    hook(4_000 + i, i % 10 === 1 ? 'hooks.acme.example' : `shop${i}.example`),
  );
  await Promise.all([...hooks, hook(1, 'gone.example')].map((message) => producer.send(message)));
  for (const order of [2, 3, 4])
    await producer.send({ ...hook(order, 'hooks.acme.example'), delayMs: order * HOUR_MS });
  await vi.waitFor(
    async () => expect(await counts()).toMatchObject({ retrying: RETRIES, delayed: 3, deadLetter: 1 }),
    PATIENT,
  );
  browser = stack.adopt(await launchChromium(), (started) => started.close());
  page = await browser.newPage({ viewport: WIDE });
  page.setDefaultTimeout(PATIENT.timeout);
  await page.goto(origin);
  await page.getByLabel('User').fill('admin');
  await page.getByLabel('Password').fill(PASSWORD);
  await press('Log in');
}, 2 * PATIENT.timeout);
afterAll(() => stack.disposeAsync());

const press = (name: string | RegExp, within: Page | Locator = page): Promise<void> =>
  within.getByRole('button', { name, exact: true }).first().click();
const tab = (name: string): Locator => page.getByRole('navigation', { name: 'States' }).getByRole('link', { name });
const row = (key: string): Locator =>
  page.getByRole('row').filter({ has: page.getByRole('link', { name: key, exact: true }) });
const jobKeys = (): Promise<string[]> => page.locator('.jobs tbody th').allInnerTexts();

test('a group of workers opens with its retries, their errors and their workers', PATIENT, async () => {
  await page.getByRole('link', { name: 'sender', exact: true }).first().waitFor();
  const trouble = troubleOf(page);
  await page.goto(`${origin}/#/groups/sender`);
  await page.getByRole('heading', { name: 'Most frequent errors' }).waitFor();
  expect(await page.getByRole('navigation', { name: 'States' }).textContent()).toMatch(
    /^Waiting 0Running 0Retrying 10,000Delayed 3Dead letters 1Finished/,
  );
  expect(await page.locator('.jobs tbody tr').first().innerText()).toMatch(
    /order-\d+.*\{"order":.*Error: .*web-[12].*in \d+ (min|h)/s,
  );
  expect(await page.getByRole('table', { name: 'Queues' }).count()).toBe(0);
  expect({ trouble, violations: await violations(page) }).toEqual({ trouble: [], violations: [] });
  await page.mouse.move(0, 0);
  await takePictures(page, 'jobs', false);
  await takePictures(page, 'jobs-whole');
  await page.setViewportSize({ width: 390, height: 800 });
  const error = await page.locator('.cards .reason').first().boundingBox();
  expect((error?.x ?? Infinity) + (error?.width ?? 0)).toBeLessThan(390);
  await takePictures(page, 'jobs-narrow');
  await page.setViewportSize(WIDE);
  const first = await jobKeys();
  await page.getByRole('link', { name: 'Next' }).click();
  await expect
    .poll(async () => (await jobKeys()).filter((key) => !first.includes(key)).length, PATIENT)
    .toBe(first.length);
});

test('one retry is found by its key and removed, and no search finds it then', PATIENT, async () => {
  await page.getByRole('searchbox', { name: 'Key', exact: true }).fill('order-4000');
  await expect.poll(jobKeys, PATIENT).toEqual(['order-4000']);
  await press('Remove…', row('order-4000'));
  await press('Remove 1 job');
  await page.getByText(/No (further )?job matches/).waitFor();
  await page.getByLabel('Find a topic, group or message').fill('order-4000');
  await page.keyboard.press('Enter');
  await page.getByText('None was found with this key or id.').waitFor();
});

test('the failing host is found among 10,000 retries, and only its jobs are run, each once', PATIENT, async () => {
  isAcmeUp = true;
  await page.goto(`${origin}/#/groups/sender`);
  const namedHost = page.locator('.failures').getByRole('button', { name: '.example' });
  expect(await namedHost.innerText()).toContain('ECONNREFUSED hooks.acme.example');
  await namedHost.click();
  await press('Run all that match…');
  await press('Run 1,000 jobs');
  await page.getByText('1,000 jobs can run now.').waitFor();
  await expect.poll(counts, PATIENT).toMatchObject({ retrying: RETRIES - AT_ACME - 1, inProgress: 0 });
  expect([delivered.length, new Set(delivered).size]).toEqual([AT_ACME, AT_ACME]);
  // A job of another host would have failed a second time.
  await page.goto(`${origin}/#/messages?key=order-4005`);
  await page.getByRole('rowheader').getByRole('link').click();
  await page.getByText('after 1 attempt,').waitFor();
  const failure = page.getByRole('region', { name: 'History' }).getByRole('listitem').filter({ hasText: 'failed' });
  expect(await failure.innerText()).toMatch(/\d\d:\d\d:\d\d.*Attempt 1 failed.*on web-[12].*shop5\.example/s);
});

test('a delayed job is run early, and all other retries at once', PATIENT, async () => {
  await page.goto(`${origin}/#/groups/sender`);
  await tab('Delayed').click();
  await expect.poll(jobKeys, PATIENT).toEqual(['order-2', 'order-3', 'order-4']);
  await takePictures(page, 'jobs-delayed', false);
  await press('Run now…', row('order-3'));
  await press('Run 1 job');
  await expect.poll(() => delivered.at(-1), PATIENT).toBe('order-3');
  // Due retries then stay in the list.
  await client.admin().pauseGroup('sender');
  await tab('Retrying').click();
  await press('Run all now…');
  await press('Run 8,999 jobs');
  await page.getByText('8,999 jobs can run now.').waitFor();
  await page.getByRole('cell', { name: 'now', exact: true }).first().waitFor();
  await tab('Dead letters').click();
  await page.getByRole('button', { name: 'Replay all…' }).waitFor();
  await takePictures(page, 'jobs-dead', false);
  await page
    .getByRole('row', { name: /order-1 .*410 Gone/ })
    .getByRole('rowheader')
    .getByRole('link')
    .click();
  await page.getByRole('button', { name: 'Edit and replay…' }).waitFor();
  expect(await page.getByRole('region', { name: 'History' }).innerText()).toMatch(
    /Attempt 1 started.*failed for good.*on web-[12].*410 Gone/s,
  );
  // Of so many failures, only a dead letter is sure to have its stack.
  expect(await page.getByRole('region', { name: 'Last error' }).innerText()).toMatch(/at .*deliver .*jobs\.test\.ts/);
  await takePictures(page, 'jobs-dead-letter');
});

test('the finished jobs come newest first over all queues, and a dead letter is not among them', PATIENT, async () => {
  await page.goto(`${origin}/#/jobs/sender?state=finished`);
  await expect.poll(async () => (await jobKeys())[0], PATIENT).toBe('order-3');
  const first = await jobKeys();
  await page.getByRole('link', { name: 'Next' }).click();
  await expect.poll(async () => (await jobKeys()).filter((key) => !first.includes(key)).length, PATIENT).toBe(10);
  expect(delivered).toEqual(expect.arrayContaining([...first, ...(await jobKeys())]));
});

test('the latest events of a queue keep markup as text, and lead to their jobs', PATIENT, async () => {
  const reports = client.jobs('reports');
  await reports.create();
  const [, { msgId = '' } = {}] = await reports.addMany([
    { body: 'good', tag: 'monthly', keepResult: true },
    { body: 'bad', tag: 'yearly' },
  ]);
  const handler = (job: ReceivedMessage): object => {
    if (job.text() === 'bad') throw new NonRetryableError(`<b>no</b> ${'such template '.repeat(20)}`);
    return { pages: 12 };
  };
  await using _worker = await reports.work(handler, { onError: () => {} });
  await reports.idle();

  await page.getByRole('navigation').first().waitFor();
  await page.goto(`${origin}/#/jobs/reports`);
  await page.getByRole('button', { name: 'Latest events' }).click();
  const rows = page.getByRole('table', { name: 'Latest events' }).locator('tbody tr');
  await expect.poll(() => rows.count(), PATIENT).toBe(4);
  await takePictures(page, 'jobs-events');
  expect(await violations(page)).toEqual([]);
  await page.setViewportSize({ width: 390, height: 800 });
  await takePictures(page, 'jobs-events-narrow');
  await page.setViewportSize(WIDE);

  await rows.filter({ hasText: '<b>no</b>' }).getByRole('link').click();
  await page.getByRole('heading', { name: 'History' }).waitFor();
  expect(page.url()).toContain(msgId);
});

test('the times of a tag lead to its finished jobs, and one of those runs again', PATIENT, async () => {
  await page.goto(`${origin}/#/jobs/sender?state=finished`);
  const tag = page.getByRole('table', { name: 'Times by tag' }).getByRole('link', { name: 'order.paid' });
  await tag.waitFor();
  await takePictures(page, 'jobs-finished');
  expect(await violations(page)).toEqual([]);
  await page.setViewportSize({ width: 390, height: 800 });
  await takePictures(page, 'jobs-finished-narrow');
  await page.setViewportSize(WIDE);

  await tag.click();
  const rows = page.getByRole('table', { name: 'Finished' }).locator('tbody tr');
  await expect.poll(() => rows.filter({ hasText: 'order.paid' }).count(), PATIENT).toBe(10);
  const [key] = await jobKeys();
  await rows.first().getByRole('button', { name: 'Run again…' }).click();
  await takePictures(page, 'jobs-rerun', false);
  await page.getByRole('button', { name: 'Run 1 job again' }).click();
  await page.getByText('The job is added again').waitFor();
  // The queue is paused.
  await tab('Waiting').click();
  await expect.poll(jobKeys, PATIENT).toEqual([key]);
});

test(
  'the messages of a topic begin with its delayed ones, and a finished job is not called waiting',
  PATIENT,
  async () => {
    await page.goto(`${origin}/#/messages?topic=hooks`);
    const delayed = page.getByRole('table', { name: 'Delayed messages' }).getByRole('rowheader');
    await expect.poll(() => delayed.allInnerTexts(), PATIENT).toEqual(['order-2', 'order-4']);
    await takePictures(page, 'jobs-messages', false);
    // The group's offset is still far before it, at the first retry.
    await page.goto(`${origin}/#/messages?key=order-13991`);
    await page.getByRole('row', { name: /order-13991.*sender:.*finished/ }).waitFor();
  },
);
