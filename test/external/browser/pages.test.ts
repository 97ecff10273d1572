import type { Browser } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type CannedHost, startCannedHost } from './canned-host.ts';
import { launchChromium, takePicture, troubleOf, violations } from './chromium.ts';

/** Run in the page. */
const OVERHANG = 'document.documentElement.scrollWidth - window.innerWidth';
const ROOM_IN_SEARCH = `{
  const input = document.querySelector('header input');
  const { fontSize, fontFamily, paddingLeft } = getComputedStyle(input);
  const pen = Object.assign(document.createElement('canvas').getContext('2d'), { font: fontSize + ' ' + fontFamily });
  input.clientWidth - 2 * parseFloat(paddingLeft) - pen.measureText(input.placeholder).width;
}`;
const WIDE_TABLES =
  '[...document.querySelectorAll(".scroll")].filter((each) => each.scrollWidth > each.clientWidth).length';

/** The address of each page, and a figure or name that only its answer has. */
const PAGES = {
  overview: ['', 'Start the replicas that are down'],
  queues: ['jobs', 'A worker fails'],
  groups: ['groups', '12,400'],
  group: ['groups/billing', 'owned by web-2@1'],
  jobs: ['groups/billing?state=retrying', "(reading '…')"],
  topics: ['topics', '5,310,022'],
  topic: ['topics/orders', '12,902'],
  schedules: ['schedules', 'overdue by 6 min'],
  messages: ['messages?topic=orders&key=o-4711', 'dead letter'],
  message: ['message?id=0A1B2C3D4E5F60718293A4B5C6D7E8F9', '"id": 9007199254740993, "html": "<b>bold</b>"'],
  'dead-letters': ['dead-letters/billing', "(reading 'price')"],
  'dead-letter': ['dead-letters/billing/a/101', 'at priceOf (billing.js:12:7)'],
  brokers: ['brokers', '18,220 entries behind'],
  search: ['search?text=bill', 'consumer group'],
} as const;

/** A page, its button, and a text in the dialog. */
const DIALOGS = [
  ['groups/billing', 'Reset offsets…', '12,210'],
  ['groups/billing', 'Pause…', 'Running handlers finish'],
  ['schedules', 'Resume…', 'not made up for'],
  ['groups/billing', 'Settings…', 'the last one repeats'],
  ['groups/billing', 'Limit…', 'running at once'],
  ['groups/billing', 'Fairness…', 'keys take turns'],
  ['groups/billing?state=retrying', 'Run now…', 'still count'],
  ['groups/billing?state=retrying', 'Remove…', 'no way back'],
  ['topics', 'Create topic…', 'ordering key'],
  ['groups/billing', 'Skip this message…', 'offset 812'],
  ['topics/orders', 'Add queues…', 'cannot be removed'],
  ['topics/orders', 'Delete topic…', 'will be lost'],
  ['dead-letters/billing', 'Replay all…', 'The dead letters stay'],
  ['dead-letters/billing/a/101', 'Edit and replay…', 'Keys, one in a line'],
  ['brokers', 'Make leader…', 'no message is lost'],
] as const;

let host: CannedHost;
let browser: Browser;
beforeAll(async () => {
  host = await startCannedHost();
  browser = await launchChromium();
});
afterAll(async () => {
  await browser.close();
  await host[Symbol.asyncDispose]();
});

test('the document, its styles and its script have at most 250 KB', async () => {
  const files = await Promise.all(
    ['', 'page.css', 'page.js'].map(async (name) => (await fetch(`${host.url}${name}`)).text()),
  );
  expect(files.every((text) => text.length > 100)).toBe(true);
  expect(Buffer.byteLength(files.join(''))).toBeLessThanOrEqual(250_000);
});

test.each([
  [1_280, 'light'],
  [1_280, 'dark'],
  [390, 'light'],
  [390, 'dark'],
] as const)(
  '%i wide, %s: each page shows its data, markup stays text, nothing hangs out',
  async (width, colorScheme) => {
    const page = await browser.newPage({ viewport: { width, height: 800 }, colorScheme });
    const trouble = troubleOf(page);
    for (const [name, [address, content]] of Object.entries(PAGES)) {
      await page.goto(`${host.url}#/${address}`);
      await page.locator('main').getByText(content).first().waitFor();
      expect({ name, trouble, overhang: await page.evaluate<number>(OVERHANG) }).toEqual({
        name,
        trouble: [],
        overhang: 0,
      });
      expect({ name, wideTables: await page.evaluate<number>(WIDE_TABLES) }).toEqual({ name, wideTables: 0 });
      expect(await page.locator('main :is(img, b)').count()).toBe(0);
      expect({ name, violations: await violations(page) }).toEqual({ name, violations: [] });
      await takePicture(page, `${name}-${width}-${colorScheme}`);
    }
    await page.close();
  },
);

test('the overview shows its notes, and no age that only says when it was opened', async () => {
  const page = await browser.newPage();
  await page.goto(host.url);
  await page.locator('.notes').getByText('4 workers in a row').waitFor();

  expect(await page.locator('.problems li', { hasText: 'No leader' }).textContent()).toContain('for 2 min');
  expect(await page.locator('.problems li', { hasText: 'Disk nearly full' }).textContent()).toMatch(/Add space\.$/);
  await page.close();
});

test.each([null, 'an-operator-with-a-long-name@example.org'])(
  'user %s: the header is one row, and its search field is not clipped',
  async (user) => {
    const { messages } = host.answers;
    host.answers.messages = { ...messages, user, ageMs: 95_000 };
    const page = await browser.newPage({ viewport: { width: 1_200, height: 800 } });
    await page.goto(`${host.url}#/${PAGES.messages[0]}`);
    await page.getByRole('cell', { name: '{"order": 4711,↵' }).first().waitFor();
    await takePicture(page, `header-${user === null ? 'open' : 'user'}`);
    for (const width of [1_200, 1_280, 1_360, 1_440, 1_520]) {
      await page.setViewportSize({ width, height: 800 });
      expect((await page.locator('header').boundingBox())?.height).toBeLessThan(60);
      expect(await page.evaluate<number>(OVERHANG), `${width} wide`).toBe(0);
      expect(await page.evaluate<number>(ROOM_IN_SEARCH), `${width} wide`).toBeGreaterThanOrEqual(0);
    }
    host.answers.messages = messages;
    await page.close();
  },
);

test.each(['light', 'dark'] as const)('%s: dialogs and the login form are accessible', async (colorScheme) => {
  const page = await browser.newPage({ viewport: { width: 1_280, height: 800 }, colorScheme });
  const check = async (name: string): Promise<void> => {
    expect({ name, violations: await violations(page) }).toEqual({ name, violations: [] });
    await takePicture(page, `${name}-${colorScheme}`, false);
  };
  for (const [address, button, content] of DIALOGS) {
    await page.goto(`${host.url}#/${address}`);
    await page.getByRole('button', { name: button, exact: true }).first().click();
    await page.getByRole('dialog').getByText(content).first().waitFor();
    await check(`dialog-${button.replaceAll(/\W+/g, '-').toLowerCase()}`);
    await page.keyboard.press('Escape');
  }
  host.failure = { code: 'UNAUTHORIZED', message: 'Log in to see the cluster.', login: 'password' };
  await page.goto(host.url);
  await page.getByLabel('Password').waitFor();
  await check('login');
  host.failure = null;
  await page.close();
});
