/** Pages and dialogs admit what they do not know. */
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import { ACTION_ANSWERS, ANSWERS } from './answers.ts';
import { type CannedHost, startCannedHost } from './canned-host.ts';
import { launchChromium, takePicture } from './chromium.ts';

const SILENT = [{ brokerName: 'b', code: 'NO_ROUTE', message: 'broker group b has no leader' }];
const NO_ROWS = { rows: [], matching: 0, total: 0 };
const TABLE_OVERHANG =
  '(({ scrollWidth, clientWidth }) => scrollWidth - clientWidth)(document.querySelector(".scroll"))';

let host: CannedHost;
let browser: Browser;
let page: Page;
beforeAll(async () => {
  host = await startCannedHost();
  browser = await launchChromium();
});
afterAll(async () => {
  await browser.close();
  await host[Symbol.asyncDispose]();
});
beforeEach(async () => {
  Object.assign(host.answers, ANSWERS);
  Object.assign(host.actionAnswers, ACTION_ANSWERS);
  host.actions.length = 0;
  host.queries.length = 0;
  page = await browser.newPage({ viewport: { width: 1_280, height: 720 } });
});
afterEach(() => page.close());

async function open(address: string, button?: string): Promise<void> {
  await page.goto(`${host.url}#/${address}`);
  await page.locator('main[aria-busy=false]').waitFor();
  if (button !== undefined) await page.getByRole('button', { name: button, exact: true }).click();
}

async function expectText(text: string, picture: string): Promise<void> {
  await page.getByText(text).first().scrollIntoViewIfNeeded();
  await takePicture(page, `truthful-${picture}`, false);
}

test('the skip of one message says that nothing is repeated, and asks for no consent to that', async () => {
  await open('groups/billing', 'Skip this message…');
  await expectText('No finished message runs again.', 'skip');
  await page.getByRole('button', { name: 'Skip 1 message' }).click();

  await expectText('is skipped', 'skipped');
  expect(host.actions.at(-1)).not.toHaveProperty('acceptsRepeats');
});

test('for a consumer that cannot skip one message, the dialog says what may come again', async () => {
  host.actionAnswers.previewSkip = { hasOwner: true, mayRepeat: 30 };
  await open('groups/billing', 'Skip this message…');
  await expectText('It gets up to 30 later messages again.', 'skip-old');
  await page.getByRole('button', { name: 'Skip 1 message' }).click();

  await page.getByText('is skipped').waitFor();
  expect(host.actions.at(-1)).toMatchObject({ act: 'skipMessage', acceptsRepeats: true });
});

test('a message that the group has passed cannot be skipped', async () => {
  const json = { code: 'CHANGED', message: 'Nothing was skipped: the message is not the next one.' };
  await page.route('**/ui/api/act', (route) => route.fulfill({ status: 409, json }));
  await open('groups/billing', 'Skip this message…');

  await page.getByText(json.message).waitFor();
  expect(await page.getByRole('button', { name: 'Skip 1 message' }).isDisabled()).toBe(true);
});

test('a reset of a running stream says “up to”', async () => {
  const move = { brokerName: 'a', queueId: 0, from: 0, to: 21, repeats: 10, skips: 21, isUpperBound: true } as const;
  host.actionAnswers.previewReset = { ...ACTION_ANSWERS.previewReset, queues: [move], repeats: 10, skips: 21 };
  await open('groups/billing', 'Reset offsets…');

  await expectText('will skip up to 21 messages and will get up to 10 messages again', 'reset');
  await page.getByRole('cell', { name: 'up to 10' }).waitFor();
});

test("while a broker group is down, the lag of a topic's readers is a lower bound", async () => {
  const groups = [12, 0].map((lag) => ({ group: `lag-${lag}`, lag, oldestMs: 1_000, members: 1 }));
  host.answers.topic = { ...ANSWERS.topic, failed: SILENT, isPartial: true, groups };
  await open('topics/orders');
  await expectText('lag-0', 'readers');

  const lags = page.getByRole('table', { name: 'Consumer groups' }).locator('tbody tr > :nth-child(2)');
  expect(await lags.allTextContents()).toEqual(['12+', '–']);
});

test.each(['topics', 'groups', 'queues'] as const)(
  'without a leader, %s gives no advice on the first one',
  async (name) => {
    Object.assign(host.answers, { [name]: { ...ANSWERS[name], ...NO_ROWS, failed: SILENT } });
    await open(name === 'queues' ? 'jobs' : name);

    await expectText('None is known', `no-${name}`);
    expect(await page.locator('.empty').textContent()).not.toContain('ledgermq');
  },
);

test('a broadcasting group is not said to have read nothing', async () => {
  const queues = { ...ANSWERS.group.queues, ...NO_ROWS };
  const calm = { lag: 0, cause: null, blockedAt: null, topics: [] };
  host.answers.group = { ...ANSWERS.group, ...calm, strategy: 'broadcasting', queues };
  await open('groups/billing');

  await page.getByText('each member has its own').waitFor();
  await expectText('This group broadcasts', 'broadcasting');
  expect(await page.getByRole('table', { name: 'Members' }).textContent()).not.toContain('Lag');
});

test.each([
  ['jobs', 'queues', 'in trouble for'],
  ['', 'overview', 'oldest message'],
])('the time beside a trouble does not read as its own age: /%s', async (address, name, label) => {
  await open(address);
  await expectText(label, name);
  expect(await page.evaluate(TABLE_OVERHANG)).toBe(0);

  await page.setViewportSize({ width: 390, height: 720 });
  await expectText(label, `${name}-narrow`);
  await expect.poll(() => page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(390);
});

test('a user who may only send stays on the page of the topic', async () => {
  host.actionAnswers.sendMessage = { ...ACTION_ANSWERS.sendMessage, isReadable: false };
  await open('topics/orders', 'Send a test message…');
  await page.getByRole('button', { name: 'Send message' }).click();

  await expectText('is stored in orders', 'sent');
  expect(page.url()).toMatch(/#\/topics\/orders$/);
});

test('a pause of 0 is refused beside its field', async () => {
  await open('groups/billing', 'Pause…');
  await page.getByLabel('For how long').fill('0');

  await expectText('above 0 and up to 365d', 'pause');
  expect(await page.getByRole('button', { name: 'Pause group' }).isDisabled()).toBe(true);
});

test.each([12, 5_000])('the most frequent errors of %i jobs are read again soon after an action', async (retrying) => {
  const { jobs } = ANSWERS;
  host.answers.jobs = { ...jobs, counts: jobs.counts && { ...jobs.counts, retrying } };
  const readings = (): number => host.queries.filter((each) => each.page === 'failures').length;
  await page.clock.install();
  await open('groups/billing?state=retrying');
  await page.getByRole('button', { name: 'Run now…' }).first().click();
  await page.locator('dialog .buttons > button:last-child').click();
  await page.getByRole('dialog').waitFor({ state: 'detached' });

  const before = readings();
  const afterRefresh = (): Promise<number> => page.clock.runFor(5_000).then(readings);
  for (let refresh = 0; refresh < 8 && (await afterRefresh()) < before + 3; refresh++)
    await page.waitForResponse(/ui\/api/, { timeout: 500 }).catch(() => undefined);
  expect(readings()).toBeGreaterThanOrEqual(before + 3);
});
