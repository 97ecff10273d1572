/** What the page shows when a session ends or lacks a permission, on a broker with real users. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, BrowserContext, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { LedgerClient, NonRetryableError } from '../../../src/index.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';
import { launchChromium, takePicture } from './chromium.ts';

const PASSWORD = 'a password for all';
const SECRET = 'salary-4711';
const TIMEOUT_MS = 60_000;
/** Longer than any page waits between two requests. */
const REFRESH_MS = 30_000;

const stack = new AsyncDisposableStack();
let browser: Browser;
let context: BrowserContext;
let origin: string;
let msgId: string;
let user: (...args: string[]) => Promise<void>;
let users = 0;

beforeAll(async () => {
  const broker = stack.use(
    await OneBroker.start((directory) => {
      writeFileSync(join(directory, 'password'), PASSWORD);
      return { clientAccess: 'enforce', adminPasswordFile: join(directory, 'password') };
    }),
  );
  origin = `http://127.0.0.1:${broker.port + 2}`;
  const file = join(broker.directory, 'password');
  const env = { LEDGERMQ_ENDPOINT: broker.endpoint, LEDGERMQ_USER: 'admin', LEDGERMQ_PASSWORD_FILE: file };
  user = async (...args) => {
    const password = args[0] === 'create' ? ['--password-file', file] : [];
    expect(await cli(['user', ...args, ...password], env)).toMatchObject({ exit: 0 });
  };
  await user('create', 'blue', '--allow', 'Get Topic:other');

  const credentials = { user: 'admin', password: PASSWORD };
  const payroll = stack
    .use(new LedgerClient({ endpoints: broker.endpoint, credentials, logger: false }))
    .jobs('payroll');
  await payroll.create({ queues: 1 });
  await payroll.add(SECRET, { keys: [SECRET] });
  const worker = await payroll.work(() => Promise.reject(new NonRetryableError(SECRET)), { onError: () => undefined });
  await payroll.idle({ timeoutMs: TIMEOUT_MS });
  await worker.close();
  ({ msgId } = await payroll.add(SECRET, { keys: [SECRET] }));
  browser = stack.adopt(await launchChromium(), (each) => each.close());
}, 2 * TIMEOUT_MS);
afterAll(() => stack.disposeAsync());

beforeEach(async () => {
  context = await browser.newContext({ viewport: { width: 1_280, height: 560 } });
  context.setDefaultTimeout(TIMEOUT_MS / 2);
  await context.clock.install();
}, TIMEOUT_MS);
afterEach(() => context.close());

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });

async function newUser(...entries: string[]): Promise<string> {
  const name = `red${++users}`;
  await user('create', name, ...entries.flatMap((entry) => ['--allow', entry]));
  return name;
}

async function open(address: string): Promise<Page> {
  const page = await context.newPage();
  await page.goto(`${origin}/#/${address}`);
  return page;
}

async function logIn(page: Page, name: string): Promise<void> {
  await page.getByLabel('User').fill(name);
  await page.getByLabel('Password').fill(PASSWORD);
  await Promise.all([page.waitForEvent('load'), button(page, 'Log in').click()]);
  await page.locator('main[aria-busy=false]').waitFor();
}

/** Pages with a feed of their own, and with a part that has another one. */
async function tabsWithSecret(name: string): Promise<[Page, ...Page[]]> {
  const first = await open(`message?id=${msgId}`);
  await logIn(first, name);
  const others = [await open('dead-letters/payroll'), await open('jobs/payroll?topic=payroll&state=waiting')];
  for (const page of [first, ...others]) await page.getByText(SECRET).first().waitFor();
  return [first, ...others];
}

const expectNone = (page: Page, text: string): Promise<void> =>
  expect.poll(() => page.content().catch(() => text), { timeout: TIMEOUT_MS / 2 }).not.toContain(text);

describe('no tab shows the data of a session', { timeout: 2 * TIMEOUT_MS }, () => {
  const refreshAfter = async (...args: string[]): Promise<void> => {
    await user(...args);
    await context.clock.fastForward(REFRESH_MS);
  };

  test.each<[string, (name: string, page: Page) => Promise<void>]>([
    ['a logout', (_, page) => button(page, 'Log out').click()],
    ['a new password', (name) => refreshAfter('update', name, '--new-password')],
    ['--disable', (name) => refreshAfter('update', name, '--disable')],
  ])('after %s, or to the next user', async (_, end) => {
    const red = await newUser('Sub Topic:payroll', 'Sub Group:payroll');
    const tabs = await tabsWithSecret(red);
    await end(red, tabs[0]);
    for (const page of tabs) {
      await button(page, 'Log in').waitFor();
      for (const text of [SECRET, red]) await expectNone(page, text);
    }
    await takePicture(tabs[0], 'session-ended');

    await logIn(tabs[0], 'blue');
    for (const page of tabs) {
      await page.getByRole('alert').first().waitFor();
      for (const text of [SECRET, red]) await expectNone(page, text);
    }
    await takePicture(tabs[0], 'session-of-next-user');
  });

  test('after a permission is revoked', async () => {
    const red = await newUser('Sub Topic:payroll', 'Sub Group:payroll');
    const tabs = await tabsWithSecret(red);
    await refreshAfter('update', red, '--revoke', 'Topic:payroll', '--revoke', 'Group:payroll');
    for (const page of tabs) await expectNone(page, SECRET);
    await button(tabs[0], 'Log out').waitFor();
    for (const [at, page] of tabs.entries()) await takePicture(page, `session-revoked-${at}`);
  });

  test('after its cookie was replaced', async () => {
    const tabs = await tabsWithSecret(await newUser('Sub Topic:payroll', 'Sub Group:payroll'));
    await context.request.post(`${origin}/ui/api/login`, { data: { user: 'blue', password: PASSWORD } });
    await context.clock.fastForward(REFRESH_MS);
    for (const page of tabs) await expectNone(page, SECRET);
  });
});

test('a logout that fails says so', { timeout: TIMEOUT_MS }, async () => {
  const page = await open('topics');
  await logIn(page, 'blue');
  await page.route('**/logout', (route) => route.abort());
  await button(page, 'Log out').click();
  await page.getByText('The logout has failed, and you are still logged in').waitFor();
  await takePicture(page, 'session-failed-logout');
});

describe('a missing permission is named', { timeout: 2 * TIMEOUT_MS }, () => {
  test('on each page', async () => {
    const page = await open('brokers');
    await logIn(page, 'blue');
    const lists = ['', 'jobs', 'groups', 'topics', 'schedules', 'dead-letters'];
    for (const address of [...lists, 'jobs/payroll', 'groups/payroll', 'topics/payroll', 'dead-letters/payroll']) {
      await page.goto(`${origin}/#/${address}`);
      await page.reload();
      await page.locator('main[aria-busy=false]').waitFor();
      await takePicture(page, `denied-${address.replace('/', '-')}`);
      const text = await page.locator('main').innerText();
      expect.soft(text, address).toMatch(/permission|lacks Sub/);
      expect.soft(text, address).not.toMatch(/no answer|not answer/i);
      expect.soft(await button(page, 'Log out').count(), address).toBe(1);
    }
  });

  test('for an action', async () => {
    const page = await open('jobs/payroll');
    await logIn(page, await newUser('Sub Topic:payroll', 'Sub Group:payroll'));
    await button(page, 'Pause…').click();
    await page
      .getByRole('dialog')
      .getByRole('button', { name: /^Pause/ })
      .click();
    await page.getByText(/no permission Update on Group:payroll/).waitFor();
    await takePicture(page, 'denied-action');
  });
});
