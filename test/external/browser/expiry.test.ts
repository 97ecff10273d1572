/** A session that expires, on three replicas and over TLS behind a proxy. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { NonRetryableError } from '../../../src/index.ts';
import { takePicture } from './chromium.ts';
import { PATIENT, type Site, START_MS, startSite } from './site.ts';

const ENDED = 'Your session has ended.';
const INTERRUPTED = /a part may be left to do/;
const LETTERS = 3_000;

let site: Site;

beforeAll(async () => {
  site = await startSite({ isProxied: true });
}, START_MS);
afterAll(() => site?.[Symbol.asyncDispose]());

/** The broker forgets the session, as it does after its lifetime. The page is not told, and keeps its cookie. */
async function expire(): Promise<void> {
  const context = site.page.context();
  const cookies = await context.cookies();
  await context.request.post(`${site.url}ui/api/logout`, { data: {} });
  await context.addCookies(cookies);
}

async function loginText(): Promise<string> {
  await site.page.getByText(ENDED).waitFor();
  return site.page.locator('body').innerText();
}

test('the cookie is sent only over TLS, and only to the path of the page', async () => {
  expect(await site.page.context().cookies()).toMatchObject([{ secure: true, path: '/ledgermq/ui/api' }]);
});

test('a page whose cookie has expired drops its data, and returns after the login', PATIENT, async () => {
  await site.client.jobs('payroll').add('x', { keys: ['salary-1'] });
  await site.open('jobs/payroll?state=waiting');
  await site.page.getByText('salary-1').waitFor();

  await site.page.context().clearCookies();
  const text = await loginText();
  expect(text).not.toContain('salary-1');
  expect(text).not.toMatch(INTERRUPTED);

  await site.logIn();
  await site.page.getByText('salary-1').waitFor();
  await site.press('Log out');
  await site.page.getByLabel('Password').waitFor();
  expect(await site.page.getByText(ENDED).count()).toBe(0);
  await site.logIn();
});

test('an open dialog does nothing after the end of its session', PATIENT, async () => {
  const queue = site.client.jobs('mails');
  await queue.add('x');
  await site.open('jobs/mails?state=waiting');
  await site.press('Remove all…');
  await site.page.route('**/ui/api/act', async (route) => {
    if (!route.request().postDataJSON().act.startsWith('preview')) await expire();
    await route.continue();
  });
  await site.press('Remove 1 job');

  expect(await loginText()).toMatch(INTERRUPTED);
  await site.page.unrouteAll({ behavior: 'wait' });
  await site.logIn();
  expect(await site.page.getByRole('dialog').count()).toBe(0);
  expect(await queue.counts()).toMatchObject({ waiting: 1 });
});

test('a bulk stops with its session, says so, and can be completed', { timeout: 3 * PATIENT.timeout }, async () => {
  const queue = site.client.jobs('clicks');
  const deadLetters = async (): Promise<number> => (await queue.counts()).deadLetter;
  await queue.addMany(Array.from({ length: LETTERS }, () => ({ body: 'x' })));
  const worker = await queue.work(() => Promise.reject(new NonRetryableError('gone')), {
    concurrency: 200,
    onError: () => undefined,
  });
  await expect.poll(deadLetters, PATIENT).toBe(LETTERS);
  await worker.close();

  await site.open('dead-letters/clicks');
  await site.press('Remove all…');
  let steps = 0;
  await site.page.route('**/ui/api/act', async (route) => {
    if (!route.request().postDataJSON().act.startsWith('preview') && ++steps === 2) await expire();
    await route.continue();
  });
  await site.press('Remove 3,000 dead letters');
  expect(await loginText()).toMatch(INTERRUPTED);
  await takePicture(site.page, 'session-expired-in-bulk');
  await site.page.unrouteAll({ behavior: 'wait' });

  await site.logIn();
  const left = await deadLetters();
  expect(left).toBeGreaterThan(0);
  expect(left).toBeLessThan(LETTERS);
  await site.press('Remove all…');
  await site.press(`Remove ${left.toLocaleString('en-US')} dead letters`);
  await expect.poll(deadLetters, PATIENT).toBe(0);
});
