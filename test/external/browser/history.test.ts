import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { JobEvent, JobHistory } from '../../../src/client/admin/job-history.ts';
import { ANSWERS, HISTORY } from './answers.ts';
import { type CannedHost, startCannedHost } from './canned-host.ts';
import { launchChromium, takePictures, troubleOf, violations } from './chromium.ts';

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

/** Opens a job that has become a dead letter. */
async function open(page: Page, history?: JobHistory): Promise<Locator> {
  host.answers.message = { ...ANSWERS.message, job: { group: 'billing', ...(history && { history }) } };
  await page.goto(`${host.url}#/job?id=0A1B2C3D4E5F60718293A4B5C6D7E8F9`);
  await page.getByRole('region', { name: 'Body' }).waitFor();
  return page.getByRole('region', { name: 'History' });
}

test.each([1_280, 390])('%i wide: stacks are folded, markup stays text, nothing hangs out', async (width) => {
  await using page = await browser.newPage({ viewport: { width, height: 800 } });
  const trouble = troubleOf(page);
  const timeline = await open(page, HISTORY);

  const folded = await timeline.innerText();
  expect(folded).toMatch(/charging order 4711.*Attempt 1 failed after 0\.4 s, on web-1@7, retry at.*status 503/s);
  expect(folded).toMatch(/by ann.*Attempt 2 lost.*after less than 0\.1 s/s);
  expect(folded).not.toMatch(/priceOf|\u202e/);
  expect(await page.getByRole('region', { name: 'Last error' }).count()).toBe(0);

  await timeline.getByText('Stack').first().click();
  expect(await timeline.innerText()).toContain('at priceOf');
  expect(await page.locator('main img').count()).toBe(0);
  expect(await page.evaluate('document.documentElement.scrollWidth - window.innerWidth')).toBe(0);
  expect({ trouble, violations: await violations(page) }).toEqual({ trouble: [], violations: [] });
  await takePictures(page, `history-${width}`);
});

test('a long history begins with its end, and says that it is incomplete', async () => {
  await using page = await browser.newPage();
  const events = Array.from({ length: 1_000 }, (_, n): JobEvent => ({ type: 'log', timeMs: n, text: `line ${n}` }));
  const timeline = await open(page, { events, isComplete: false });
  expect(await timeline.getByRole('listitem').count()).toBe(20);
  expect(await timeline.getByRole('listitem').last().innerText()).toContain('line 999');

  await timeline.getByRole('button', { name: 'Show all 1,000 events' }).click();
  await timeline.getByText('Earlier events are missing').waitFor();
  expect(await timeline.getByRole('listitem').count()).toBe(1_000);
});

test('a job without a history still shows its last error', async () => {
  await using page = await browser.newPage();
  expect(await (await open(page)).count()).toBe(0);
  expect(await page.getByRole('region', { name: 'Last error' }).innerText()).toContain('gnp.exe');
});
