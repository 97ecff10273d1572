import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { ACTION_ANSWERS, ANSWERS, BODY, HOSTILE } from './answers.ts';
import { type CannedHost, startCannedHost } from './canned-host.ts';
import { launchChromium, takePicture } from './chromium.ts';

const TOKEN = 'abcdefghijklmnop1234';
const REFRESH_MS = 5_000;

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
  host.failure = null;
  host.queries.length = 0;
  host.actions.length = 0;
  host.logins.length = 0;
  page = await (await browser.newContext({ timezoneId: 'Asia/Tokyo' })).newPage();
});
afterEach(() => page.context().close());

async function open(address: string): Promise<void> {
  await page.goto(`${host.url}#/${address}`);
  await page.locator('main[aria-busy=false]').waitFor();
}

/** Waits for the answer to the next refresh, without waiting for the time to pass. */
async function refresh(): Promise<void> {
  const answered = page.waitForResponse(/ui\/api/);
  await page.clock.runFor(REFRESH_MS);
  await (await answered).finished();
}

test('a JSON body is indented for reading, but not in the editor or on request', async () => {
  await open('dead-letters/billing/a/101');
  const body = page.getByRole('group', { name: 'Body' });
  expect(await body.textContent()).toContain('{\n  "id": 9007199254740993,\n');
  await page.getByRole('button', { name: 'Edit and replay…' }).click();
  expect(await page.getByRole('dialog').getByLabel('Body').inputValue()).toBe(BODY);
  await page.keyboard.press('Escape');
  await page.getByLabel('Exactly as sent').check();
  await expect.poll(() => body.textContent()).toBe(BODY);
});

test("a group's controls are shown, and its dialogs begin with them and send what was typed", async () => {
  const limits = [{ topic: 'orders', messages: 100, perMs: 60_000, inProgress: 2, reached: 'rate' }] as const;
  const settings = { maxAttempts: 5, retryDelaysMs: [1_000, 60_000] };
  const pause = { leftMs: null, isBackOff: false };
  host.answers.group = { ...ANSWERS.group, controls: { group: 'billing', settings, pause, limits, isUneven: false } };
  await open('groups/billing');
  await page.getByRole('cell', { name: '100/m; 2 in progress, rate reached' }).waitFor();
  const dialog = page.getByRole('dialog');
  const confirm = async (name: string): Promise<void> => {
    await dialog.getByRole('button', { name }).click();
    await dialog.waitFor({ state: 'detached' });
  };
  await page.getByRole('button', { name: 'Settings…' }).click();
  await dialog.getByLabel('Attempts').fill('');
  await dialog.getByLabel('Order').selectOption('queue');
  await confirm('Save settings');
  await page.getByRole('button', { name: 'Limit…' }).click();
  await dialog.getByLabel('Jobs running').fill('many');
  await dialog.getByText('Use a whole number from 1 to 100,000.').waitFor();
  expect(await dialog.getByRole('button', { name: 'Save limit' }).isDisabled()).toBe(true);
  await dialog.getByLabel('Jobs running').fill('4');
  await confirm('Save limit');
  await page.getByRole('button', { name: 'Resume…' }).click();
  await confirm('Resume group');
  expect(host.actions).toEqual([
    { act: 'setGroupSettings', group: 'billing', settings: { retryDelaysMs: [1_000, 60_000], order: 'queue' } },
    { act: 'limitGroup', group: 'billing', topic: 'orders', limit: { messages: 100, perMs: 60_000, concurrency: 4 } },
    { act: 'resumeGroup', group: 'billing' },
  ]);
});

test('a schedule is paused and run from its row', async () => {
  await open('schedules');
  const dialog = page.getByRole('dialog');
  for (const verb of ['Pause', 'Run']) {
    await page
      .getByRole('row', { name: 'nightly' })
      .getByRole('button', { name: `${verb}…` })
      .click();
    await dialog.getByRole('button', { name: `${verb} schedule` }).click();
    await dialog.waitFor({ state: 'detached' });
  }
  expect(host.actions).toEqual(
    ['pause', 'run'].map((change) => ({
      act: 'changeSchedule',
      topic: 'orders',
      name: 'nightly',
      change,
      times: '0 5 * * * (Europe/Berlin)',
    })),
  );
});

test('a plot names the value under the pointer', async () => {
  await open('groups/billing');
  await page.locator('.u-over').first().hover();
  await page.getByText(/^lag at .*\d: 3,\d{3}$/).waitFor();
  await page.getByRole('heading', { level: 1 }).hover();
  await page.getByText('lag: 12,300').waitFor();
});

describe('refresh', () => {
  test('keeps focus, text, filter, selection and scroll position, and shows new figures', async () => {
    await page.clock.install();
    await page.setViewportSize({ width: 1_000, height: 300 });
    await open('dead-letters/billing');
    await page.getByLabel(`Select ${ANSWERS.deadLetters.rows[4]?.msgId}`).check();
    await page.getByLabel('Find a topic, group').fill('half a wo');
    await page.evaluate('scrollTo(0, 90)');
    host.answers.deadLetters = {
      ...ANSWERS.deadLetters,
      rows: ANSWERS.deadLetters.rows.map((row) => ({ ...row, attempts: 4_321 })),
    };
    await refresh();
    await page.getByText('4,321').first().waitFor();
    expect(await page.evaluate('[document.activeElement.type, document.activeElement.value, scrollY]')).toEqual([
      'search',
      'half a wo',
      90,
    ]);
    expect(await page.getByRole('button', { name: 'Replay 1…' }).isEnabled()).toBe(true);
  });

  test('keeps the old answer when a request fails, and says so', async () => {
    await page.clock.install();
    await open('groups');
    host.failure = { code: 'UNREACHABLE', message: 'No broker answers.', tried: ['ws://10.0.0.1:7460'] };
    await refresh();
    await page.getByText('This page shows old data').waitFor();
    expect(await page.getByText('ws://10.0.0.1:7460').isVisible()).toBe(true);
    expect(await page.getByRole('link', { name: 'billing' }).isVisible()).toBe(true);
  });
});

describe('what the address holds', () => {
  test('filter and sorting: they are asked from the server, and survive a reload', async () => {
    await open('groups');
    await page.getByRole('button', { name: 'Lag' }).click();
    await page.getByLabel('Filter by name').fill('bil');
    await page.waitForURL(/filter=bil/);
    await page.reload();
    await page.getByRole('link', { name: 'billing' }).waitFor();
    expect(await page.getByLabel('Filter by name').inputValue()).toBe('bil');
    expect(host.queries.at(-1)).toMatchObject({ page: 'groups', query: { sort: 'lag', filter: 'bil' } });
  });

  test('the token is sent, and no longer in the address', async () => {
    await page.goto(`${host.url}#token=${TOKEN}`);
    await page.locator('main[aria-busy=false]').waitFor();
    expect(host.queries[0]?.authorization).toBe(`Bearer ${TOKEN}`);
    expect(page.url()).not.toContain(TOKEN);
  });

  test('the address of a restarted server works in the same tab', async () => {
    await open('groups');
    await page.evaluate(`location.hash = 'token=${TOKEN}'`);
    await expect.poll(() => host.queries.at(-1)).toMatchObject({ page: 'overview', authorization: `Bearer ${TOKEN}` });
    // page.url() learns of a change only some time later.
    expect(await page.evaluate('location.href')).not.toContain(TOKEN);
  });

  test('names with any character lead to their own page', async () => {
    await open('groups');
    await page.locator('tbody a').nth(2).click();
    await page.waitForURL(/groups\/%3Cimg/);
    await expect.poll(() => host.queries.at(-1)).toMatchObject({ page: 'group', query: { group: HOSTILE } });
  });
});

describe('a search', () => {
  test('keeps text that is typed before its answer comes', async () => {
    const typed = Promise.withResolvers<void>();
    await page.route(/ui\/api\/messages/, async (route) => {
      await typed.promise;
      await route.continue();
    });
    await page.goto(`${host.url}#/messages?topic=orders`);
    const field = page.getByRole('textbox', { name: 'Message id, or key' });
    await field.fill('o-47');
    typed.resolve();
    await page.getByRole('table', { name: 'Messages', exact: true }).waitFor();
    expect(await field.inputValue()).toBe('o-47');
  });

  test('is made again by a second click on Find', async () => {
    await open('messages?topic=orders&key=o-4711');
    expect(host.queries.length).toBe(1);
    await page.getByRole('button', { name: 'Find' }).click();
    await expect.poll(() => host.queries.length).toBe(2);
  });
});

describe('failures', () => {
  test('a page without data shows the code, and Retry loads it', async () => {
    host.failure = { code: 'UNREACHABLE', message: 'No broker answers.' };
    await page.goto(`${host.url}#/topics`);
    await page.getByRole('alert').getByText('UNREACHABLE').waitFor();
    host.failure = null;
    await page.getByRole('button', { name: 'Retry' }).click();
    await page.getByRole('link', { name: 'orders' }).waitFor();
    expect(await page.getByRole('alert').count()).toBe(0);
  });

  test('a search that is refused can be corrected', async () => {
    await open('messages?topic=orders');
    host.failure = { code: 'BAD_REQUEST', message: '"00" is not a message id.' };
    await page.getByRole('textbox', { name: 'Message id, or key' }).fill('00');
    await page.getByRole('textbox', { name: 'Topic' }).fill('');
    await page.keyboard.press('Enter');
    await page.getByRole('alert').getByText('BAD_REQUEST').waitFor();
    expect(await page.getByRole('table').count()).toBe(0);
    expect(await page.getByRole('textbox', { name: 'Message id, or key' }).inputValue()).toBe('00');
  });

  test('a broker group that does not answer is named, and the rest stays', async () => {
    host.answers.topics = {
      ...ANSWERS.topics,
      failed: [{ brokerName: 'b', code: 'NO_LEADER', message: 'b has no leader' }],
    };
    await open('topics');
    expect(await page.getByRole('alert').textContent()).toContain('b (NO_LEADER)');
    expect(await page.getByRole('link', { name: 'orders' }).isVisible()).toBe(true);
  });

  test('unknown values are not shown as 0', async () => {
    await open('topics');
    expect(await page.locator('tbody tr').nth(2).locator('td').allTextContents()).toEqual([
      '–',
      '0',
      '–',
      '–',
      '8',
      'ab',
      'read, write',
    ]);
  });
});

describe('logins', () => {
  test('a page that needs a login asks for it, then shows its data and who is logged in', async () => {
    host.failure = { code: 'UNAUTHORIZED', message: 'Log in to see the cluster.', login: 'password' };
    await open('topics');
    await page.getByLabel('User').fill('ann');
    await page.getByLabel('Password').fill('secret');
    host.failure = null;
    host.answers.topics = { ...ANSWERS.topics, user: 'ann' };
    await page.getByRole('button', { name: 'Log in' }).click();
    await page.getByText('ann', { exact: true }).waitFor();
    expect(host.logins).toEqual([{ user: 'ann', password: 'secret' }]);
    // Chromium can hang when a page is closed in the middle of its reload.
    await Promise.all([page.waitForEvent('load'), page.getByRole('button', { name: 'Log out' }).click()]);
    expect(host.logins).toEqual([{ user: 'ann', password: 'secret' }, {}]);
  });

  test('a port with a token asks for it', async () => {
    host.failure = { code: 'UNAUTHORIZED', message: 'needs the token', login: 'token' };
    await open('topics');
    await page.getByLabel('Token').fill(`${TOKEN}\n`);
    host.failure = null;
    await page.getByRole('button', { name: 'Continue' }).click();
    await page.getByRole('link', { name: 'orders' }).waitFor();
    expect(host.queries.at(-1)?.authorization).toBe(`Bearer ${TOKEN}`);
  });
});

describe('settings', () => {
  test('times and colours are remembered', async () => {
    await open('dead-letters/billing');
    expect(await page.locator('tbody a').first().textContent()).toBe('11:58:07');
    await page.getByLabel('Times').selectOption('UTC');
    await page.getByLabel('Colours').selectOption('Dark');
    await page.reload();
    await page.getByText('Died (UTC)').waitFor();
    expect(await page.locator('tbody a').first().textContent()).toBe('02:58:07');
    expect(await page.evaluate('getComputedStyle(document.body).backgroundColor')).toBe('rgb(18, 22, 28)');
  });
});

describe('actions', () => {
  test.each([
    ['groups/billing', 'Reset offsets…'],
    ['groups/billing', 'Skip all messages…'],
    ['groups/billing', 'Skip this message…'],
    ['topics/orders', 'Delete topic…'],
    ['dead-letters/billing/a/101', 'Replay…'],
    ['dead-letters/billing/a/101', 'Edit and replay…'],
    ['brokers', 'Make leader…'],
    ['message?id=1', 'Cancel message…'],
  ])('%s, %s: a stray Enter changes nothing', async (address, button) => {
    host.answers.message = {
      ...ANSWERS.message,
      message: { ...ANSWERS.message.message, dueMs: ANSWERS.message.nowMs + 60_000 },
    };
    await open(address);
    await page.getByRole('button', { name: button, exact: true }).focus();
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').waitFor();
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    expect(host.actions.filter(({ act }) => !act.startsWith('preview'))).toEqual([]);
    expect(await page.evaluate('document.activeElement.textContent')).toBe(button);
  });

  test('skip moves the offsets that were shown, and Restore shows what the previous ones repeat by now', async () => {
    await open('groups/billing');
    await page.getByRole('button', { name: 'Skip all messages…' }).click();
    await page.getByRole('button', { name: 'Skip 12,400 messages' }).click();
    await expect.poll(() => page.evaluate('document.activeElement.className')).toBe('strip good');
    await page.keyboard.press('Tab');
    await page.keyboard.press('Enter');
    await page.getByText('will get 12,288 messages again').waitFor();
    await page.getByRole('button', { name: 'Restore 1 queue' }).click();
    await page.getByText('2 queues restored').waitFor();
    expect(host.actions).toEqual([
      { act: 'previewReset', group: 'billing', topic: 'orders', to: 'last' },
      { act: 'reset', group: 'billing', topic: 'orders', queues: ACTION_ANSWERS.previewReset.queues },
      { act: 'previewRestore', group: 'billing', topic: 'orders', queues: ACTION_ANSWERS.reset.restore },
      { act: 'reset', group: 'billing', topic: 'orders', queues: ACTION_ANSWERS.previewRestore.queues },
    ]);
  });

  test('the page of a message skips it, only for a group whose next message it is', async () => {
    const move = { brokerName: 'a', queueId: 3, from: 812, to: 813 };
    host.actionAnswers.previewReset = { ...ACTION_ANSWERS.previewReset, queues: [{ ...move, repeats: 0, skips: 1 }] };
    await open('message?topic=orders&brokerName=a&queueId=3&offset=812');
    expect(await page.locator('nav [aria-current]').textContent()).toBe('Messages');
    await page.getByRole('button', { name: 'Skip this message…' }).click();
    await page.getByRole('button', { name: 'Skip 1 message' }).click();
    await page.getByRole('button', { name: 'Restore the previous offsets' }).waitFor();
    expect(host.actions.at(-1)).toEqual({
      act: 'skipMessage',
      group: 'audit',
      topic: 'orders',
      brokerName: 'a',
      queueId: 3,
      offset: 812,
    });
  });

  test('a reset of one queue does not become one of all queues when a refresh lacks the queue', async () => {
    await page.clock.install();
    await open('groups/billing');
    await page.getByRole('button', { name: 'Reset offsets…' }).click();
    const dialog = page.getByRole('dialog');
    await dialog.getByRole('combobox', { name: 'Queue' }).selectOption('a/3');
    host.answers.group = { ...ANSWERS.group, lag: 77_777, queues: { ...ANSWERS.group.queues, rows: [] } };
    await refresh();
    await page.getByText('77,777').waitFor();
    await dialog.getByRole('button', { name: 'Reset 2 queues' }).click();
    await dialog.waitFor({ state: 'detached' });
    const previews = host.actions.filter(({ act }) => act === 'previewReset');
    expect(previews.map((preview) => ('queue' in preview ? preview.queue : 'all'))).toEqual([
      'all',
      { brokerName: 'a', queueId: 3 },
    ]);
  });

  test('a reset offers all queues of the topic, also those that the page does not show', async () => {
    host.answers.group = {
      ...ANSWERS.group,
      topics: ['mails', 'orders'],
      queues: { ...ANSWERS.group.queues, rows: [] },
    };
    await open('groups/billing');
    await page.getByRole('button', { name: 'Reset offsets…' }).click();
    const dialog = page.getByRole('dialog');
    const queues = dialog.getByRole('combobox', { name: 'Queue' }).locator('option');
    await queues.nth(2).waitFor({ state: 'attached' });
    expect(await queues.allTextContents()).toEqual(['all', 'a/3', 'a/1']);
    // An offset is a place in one queue, so there is nothing to preview yet.
    await dialog.getByRole('combobox', { name: 'Continue at' }).selectOption('an offset');
    host.actionAnswers.previewReset = {
      ...ACTION_ANSWERS.previewReset,
      queues: ACTION_ANSWERS.previewReset.queues.slice(0, 1),
    };
    await dialog.getByRole('combobox', { name: 'Topic' }).selectOption('orders');
    await expect.poll(() => queues.allTextContents()).toEqual(['all', 'a/3']);
    expect(await dialog.getByRole('button', { name: 'Reset', exact: true }).isDisabled()).toBe(true);
  });

  test('offsets that could not be restored are offered again', async () => {
    await open('groups/billing');
    await page.getByRole('button', { name: 'Skip all messages…' }).click();
    await page.getByRole('button', { name: 'Skip 12,400 messages' }).click();
    const restore = page.getByRole('button', { name: 'Restore the previous offsets' });
    await restore.waitFor();
    host.actionAnswers.reset = {
      moved: 0,
      restore: [],
      kept: [],
      failed: [{ brokerName: 'a', code: 'NO_ROUTE', message: 'a has no leader' }],
    };
    const confirm = page.getByRole('button', { name: 'Restore 1 queue' });
    await restore.click();
    await confirm.click();
    await page.getByText('0 queues restored. No answer from a.').waitFor();
    host.actionAnswers.reset = {
      moved: 0,
      restore: [],
      kept: [{ brokerName: 'a', queueId: 3, reason: 'it has moved' }],
      failed: [],
    };
    await restore.click();
    await confirm.click();
    await page.getByText('0 queues restored. 1 queue stayed').waitFor();
    host.actionAnswers.reset = ACTION_ANSWERS.reset;
    await restore.click();
    await confirm.click();
    await page.getByText('2 queues restored').waitFor();
    expect(host.actions.at(-1)).toEqual(host.actions.at(-3));
    expect(await restore.count()).toBe(0);
  });

  test('the outcome of an action is gone on the next page, its way back is not', async () => {
    await open('brokers');
    await page.getByRole('button', { name: 'Make leader…' }).click();
    await page.getByRole('button', { name: 'Transfer leadership' }).click();
    await page.getByText('Replica 2 leads a.').waitFor();
    await page.getByRole('link', { name: 'Groups' }).click();
    await page.getByRole('link', { name: 'billing' }).click();
    await page.getByRole('button', { name: 'Skip all messages…' }).click();
    expect(await page.getByText('Replica 2 leads a.').count()).toBe(0);
    await page.getByRole('button', { name: 'Skip 12,400 messages' }).click();
    await page.getByText('2 queues moved').waitFor();
    await page.getByRole('link', { name: 'Topics' }).click();
    await page.getByRole('heading', { name: 'Topics' }).waitFor();
    expect(await page.getByRole('button', { name: 'Restore the previous offsets' }).isVisible()).toBe(true);
  });

  test('a topic is deleted only when its name is typed', async () => {
    await open('topics/orders');
    await page.getByRole('button', { name: 'Delete topic…' }).click();
    const dialog = page.getByRole('dialog');
    await dialog.getByText('5,310,022 messages will be lost').waitFor();
    await dialog.getByRole('textbox').fill('order');
    expect(await dialog.getByRole('button', { name: 'Delete topic' }).isDisabled()).toBe(true);
    await dialog.getByRole('textbox').fill('orders');
    await dialog.getByRole('button', { name: 'Delete topic' }).click();
    await page.waitForURL(/#\/topics$/);
    await page.getByRole('status').getByText('Deleted orders.').waitFor();
    expect(host.actions.at(-1)).toEqual({
      act: 'deleteTopic',
      topic: 'orders',
      typed: 'orders',
      readers: ['billing'],
      stamp: 'counted',
    });
  });

  test('a cancelled message is gone: its topic is shown instead', async () => {
    host.answers.message = {
      ...ANSWERS.message,
      message: { ...ANSWERS.message.message, dueMs: ANSWERS.message.nowMs + 60_000 },
    };
    await open('message?id=1');
    await page.getByRole('button', { name: 'Cancel message…' }).click();
    await page.getByRole('button', { name: 'Cancel message', exact: true }).click();
    await page.waitForURL(/#\/topics\/orders$/);
    await page.getByRole('status').getByText('will not be delivered').waitFor();
    expect(host.actions).toEqual([{ act: 'cancelDelayed', msgId: ANSWERS.message.message.msgId, topic: 'orders' }]);
  });

  test('a corrected dead letter sends only what was changed', async () => {
    await open('dead-letters/billing/a/101');
    await page.getByRole('button', { name: 'Edit and replay…' }).click();
    await page.getByRole('textbox', { name: 'Body' }).fill('{"price":1}');
    await page.getByRole('button', { name: 'Continue' }).click();
    await page.getByRole('button', { name: 'Replay 2 dead letters' }).click();
    await page.getByText('1 dead letter replayed').waitFor();
    expect(host.actions.at(-1)).toEqual({
      act: 'replay',
      group: 'billing',
      letters: [{ brokerName: 'a', offset: 101, replays: 0 }],
      changes: { body: '{"price":1}' },
      ownGroupOnly: true,
    });
  });

  test.each([
    ['orders ', true],
    ['refunds', false],
  ])('a dead letter of orders that is sent to "%s" is for its own group alone: %s', async (topic, isForOwnGroup) => {
    await open('dead-letters/billing/a/101');
    await page.getByRole('button', { name: 'Edit and replay…' }).click();
    await page.getByRole('textbox', { name: 'Topic' }).fill(topic);
    await page.getByRole('button', { name: 'Continue' }).click();
    expect(await page.getByLabel('Only for this group').isChecked()).toBe(isForOwnGroup);
  });

  test('a correction that is refused comes back with its text and the reason', async () => {
    host.actionAnswers.replay = {
      replayed: [],
      refused: [{ brokerName: 'a', offset: 101, code: 'BAD_NAME', message: 'key "a b"' }],
    };
    await open('dead-letters/billing/a/101');
    await page.getByRole('button', { name: 'Edit and replay…' }).click();
    const body = page.getByRole('textbox', { name: 'Body' });
    await body.fill('{"price":1}');
    await page.getByRole('textbox', { name: 'Keys' }).fill('a b');
    await page.getByRole('button', { name: 'Continue' }).click();
    await page.getByRole('button', { name: 'Back' }).click();
    expect(await body.inputValue()).toBe('{"price":1}');
    await page.getByRole('button', { name: 'Continue' }).click();
    await page.getByRole('button', { name: 'Replay 2 dead letters' }).click();
    await page.getByRole('alert').getByText('BAD_NAME').waitFor();
    expect(await body.inputValue()).toBe('{"price":1}');
  });

  test('a correction survives Escape and a refresh', async () => {
    await page.clock.install();
    await open('dead-letters/billing/a/101');
    await page.getByRole('button', { name: 'Edit and replay…' }).click();
    const body = page.getByRole('textbox', { name: 'Body' });
    await body.fill('{"price":1}');
    await page.keyboard.press('Escape');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    await page.getByRole('button', { name: 'Resume editing…' }).click();
    expect(await body.inputValue()).toBe('{"price":1}');
    await page.getByRole('button', { name: 'Undo all changes' }).click();
    expect(await body.inputValue()).toBe(BODY);
    await page.getByRole('button', { name: 'Close' }).click();
    expect(await page.getByRole('button', { name: 'Edit and replay…' }).isVisible()).toBe(true);
  });

  test('all dead letters that match a filter are replayed', async () => {
    const letters = [{ brokerName: 'a', offset: 104, replays: 0 }];
    host.actionAnswers.previewReplay = { ...ACTION_ANSWERS.previewReplay, count: 1, letters };
    await open('dead-letters/billing');
    await page.getByLabel('Error contains').fill('price');
    await page.waitForURL(/error=price/);
    await page.getByRole('button', { name: 'Replay all that match…' }).click();
    await page.getByRole('button', { name: 'Replay 1 dead letter' }).click();
    await page.getByText('1 dead letter replayed').waitFor();
    expect(host.actions).toEqual([
      { act: 'previewReplay', group: 'billing', filter: { error: 'price', notReplayed: true }, retry: true },
      { act: 'replay', group: 'billing', letters, ownGroupOnly: true, retry: true },
    ]);
    expect(host.queries.at(-1)?.query).toEqual({ group: 'billing', error: 'price', notReplayed: 'true' });
  });

  test.each([
    [
      'stops if a broker group does not answer',
      { isInterrupted: true },
      'stopped before the 2,000 newest. 1 refused',
      1,
    ],
    ['passes the refused keys to its next piece', {}, '3 refused', 3],
  ] as const)('a replay %s', async (_, end, notice, pieces) => {
    const letters = Array.from({ length: 3_000 }, (_, offset) => ({ brokerName: 'a', offset, replays: 0 }));
    const refused = [{ brokerName: 'a', offset: 7, code: 'DISK_FULL', message: 'the disks are full' }];
    const held = ['hash'];
    host.actionAnswers.previewReplay = { ...ACTION_ANSWERS.previewReplay, count: letters.length, letters };
    host.actionAnswers.replay = { ...ACTION_ANSWERS.replay, refused, held, ...end };
    await open('dead-letters/billing');
    await page.getByRole('button', { name: 'Replay all…' }).click();
    await page.getByLabel('Type 3000 to replay so many').fill('3000');
    await page.getByRole('button', { name: 'Replay 3,000 dead letters' }).click();
    await page.getByText(`${notice}: DISK_FULL`).waitFor();
    const sent = [{ letters: letters.slice(0, 1_000) }, { held }, { held }];
    expect(host.actions.slice(1)).toMatchObject(sent.slice(0, pieces));
  });

  test('a list of dead letters searches on until it has a row', async () => {
    host.answers.deadLetters = { ...ANSWERS.deadLetters, rows: [], next: 'a:800' };
    await open('dead-letters/billing?error=503');
    await page.getByText('Searching …').waitFor();
    await expect.poll(() => host.queries.at(-1)?.query).toMatchObject({ error: '503', cursor: 'a:800' });
  });

  test('viewers without the permission get the command', async () => {
    host.answers.group = { ...ANSWERS.group, allowed: [] };
    await open('groups/billing');
    await page.getByRole('button', { name: 'Skip all messages…' }).click();
    expect(await page.getByRole('dialog').locator('code').textContent()).toBe(
      'ledgermq group skip billing --topic orders --dry-run',
    );
    expect(host.actions).toEqual([]);
  });
});

test('a viewer without the action gets the command that ends a running job', async () => {
  const pop = { waiting: 0, inProgress: 1, retrying: 0, consumers: [], consumerCount: 0, messages: [] };
  host.answers.group = { ...ANSWERS.group, pop };
  host.answers.jobs = { ...ANSWERS.jobs, state: 'inProgress', allowed: [] };
  await open('jobs/billing');
  await page.getByRole('button', { name: 'End…' }).first().click();
  const command = `ledgermq message remove ${ANSWERS.jobs.rows[0]?.msgId} --topic orders --group billing --force`;
  expect(await page.getByRole('dialog').locator('code').textContent()).toBe(command);
});

test.each(['Remove…', 'Remove all…'])('the command of “%s” works for delayed jobs of a shared topic', async (name) => {
  const pop = { waiting: 0, inProgress: 0, retrying: 0, consumers: [], consumerCount: 0, messages: [] };
  host.answers.group = { ...ANSWERS.group, pop };
  host.answers.jobs = { ...ANSWERS.jobs, state: 'delayed', allowed: [] };
  await open('jobs/billing?state=delayed');
  await page.getByRole('button', { name }).first().click();
  expect(await page.getByRole('dialog').locator('code').textContent()).toMatch(/ --cancel-delayed$/);
});

test('a group that pops shows its jobs first, then its workers and blocked keys, and its queues on request', async () => {
  const counts = { inProgress: 1, delivered: 9, acknowledged: 0, expired: 8 };
  const consumers = [
    { consumer: HOSTILE, address: '10.0.0.7:4', kind: 'push', topics: ['orders'], idleMs: 2_000, ...counts },
  ] as const;
  const place = { topic: 'orders', brokerName: 'a', queueId: 3, offset: 812 };
  const messages = [{ ...place, consumer: HOSTILE, ageMs: 45_000, attempt: 9, visibleInMs: 15_000 }];
  const pop = { waiting: 12_345, inProgress: 1, retrying: 54, consumers, consumerCount: 1, messages };
  const blockedKeys = {
    keys: 1,
    messages: 70,
    fullQueues: 0,
    longest: [{ ...place, key: HOSTILE, attempts: 9, behind: 70 }],
  };
  host.answers.group = { ...ANSWERS.group, members: [], memberCount: 0, pop, blockedKeys };
  await open('groups/billing');
  expect(await page.getByRole('table', { name: 'Blocked keys' }).textContent()).toMatch(
    /<img src=x.*orders a\/3 at 812970/,
  );
  expect(await page.getByRole('table', { name: 'Workers' }).textContent()).toMatch(/<img src=x.*gRPC push/);
  expect(await page.getByRole('navigation', { name: 'States' }).textContent()).toMatch(
    /Waiting 12,345.*Retrying 54Delayed 40,200\+/,
  );
  expect(await page.locator('section h2').first().textContent()).toBe('Jobs');
  expect(await page.getByRole('table', { name: 'Queues' }).count()).toBe(0);
  await page.getByRole('button', { name: 'Where the jobs are stored' }).click();
  await page.getByRole('table', { name: 'Queues' }).waitFor();
});

test('matching retries are run in pieces, and a piece that fails is sent again without those before it', async () => {
  let pieces = 0;
  await page.route(/ui\/api\/act/, (route) =>
    route.request().postDataJSON().act === 'runRetries' && ++pieces === 2 ? route.abort() : route.continue(),
  );
  await open('groups/billing?state=retrying&worker=web-2');
  await page.getByRole('button', { name: 'Run all that match…' }).click();
  await page.getByRole('button', { name: 'Run 2,250 jobs' }).click();
  await page.getByRole('dialog').getByRole('alert').waitFor();
  await page.getByRole('button', { name: 'Run 1,250 jobs' }).click();
  await page.getByText('162 jobs can run now.').waitFor();
  expect(host.actions[0]).toEqual({
    act: 'previewRun',
    group: 'billing',
    topic: 'orders',
    narrowing: { worker: 'web-2' },
  });
  expect(host.actions.flatMap((act) => (act.act === 'runRetries' ? act.only : []))).toEqual(
    ACTION_ANSWERS.previewRun.places,
  );
});

test('the jobs of a narrowed list are counted, and then removed in pieces', async () => {
  let pieces = 0;
  await page.route(/ui\/api\/act/, (route) =>
    route.request().postDataJSON().act === 'removeJobs' && ++pieces === 1
      ? route.fulfill({ json: { removed: 1_000, failed: [] } })
      : route.continue(),
  );
  const pop = { waiting: 12_345, inProgress: 0, retrying: 54, consumers: [], consumerCount: 0, messages: [] };
  host.answers.group = { ...ANSWERS.group, members: [], memberCount: 0, pop };
  await open('groups/billing?state=retrying&orderingKey=acme');
  await page.getByRole('button', { name: 'Remove all that match…' }).click();
  const remove = page.getByRole('button', { name: 'Remove 1,200 jobs' });
  await remove.waitFor();
  await takePicture(page, 'dialog-remove-all', false);
  await remove.click();
  await page.getByText('Removed 1,190 jobs. 10 had changed since the count.').waitFor();
  const request = { group: 'billing', topic: 'orders', state: 'retrying' };
  expect(host.actions).toEqual([
    { act: 'previewRemove', ...request, narrowing: { orderingKey: 'acme' } },
    { act: 'removeJobs', ...request, jobs: ACTION_ANSWERS.previewRemove.jobs.slice(1_000) },
  ]);
});

test('the dialog that removes matching jobs can also end the running ones', async () => {
  const pop = { waiting: 12_345, inProgress: 3, retrying: 54, consumers: [], consumerCount: 0, messages: [] };
  host.answers.group = { ...ANSWERS.group, members: [], memberCount: 0, pop };
  await open('groups/billing?state=retrying&key=document-7');
  await page.getByRole('button', { name: 'Remove all that match…' }).click();
  await page.getByLabel('Also end running jobs').click();
  await page.getByText('Matching now: 1,250 jobs, 3 running.').waitFor();
  await takePicture(page, 'dialog-end-all', false);
  await page.getByRole('dialog').getByRole('button', { name: 'Remove all that match' }).click();
  await page.getByText('Removed 1,251 jobs. No matching job is left.').waitFor();
  const request = { group: 'billing', topic: 'orders', narrowing: { key: 'document-7' } };
  expect(host.actions.at(-1)).toEqual({ act: 'endJobs', ...request });
});

test('a fair group shows its five busiest keys as text, and the others on request', async () => {
  await open('groups/billing');
  const table = page.getByRole('table', { name: 'Busiest keys in orders' });
  expect(await table.textContent()).toMatch(/<img src=x.*1,2005045 sconcurrency/);
  expect(await table.textContent()).not.toContain('a key in queue');
  await page.getByRole('button', { name: 'Show 6' }).click();
  await table.getByText('(a key in queue a/3)').waitFor();
});

test('fairness is set apart from the limit, and an emptied field removes that limit of the keys', async () => {
  const limits = [
    {
      topic: 'orders',
      messages: 9,
      fair: true,
      perKey: { messages: 100, perMs: 60_000 },
      inProgress: 2,
      reached: null,
    },
  ];
  host.answers.group = {
    ...ANSWERS.group,
    controls: { group: 'billing', settings: {}, pause: null, limits, isUneven: false },
  };
  await open('groups/billing');
  await page.getByRole('button', { name: 'Fairness…' }).click();
  await page.getByLabel('Rate of each key').fill('');
  await page.getByLabel('Jobs of each key at once').fill('5');
  await page.getByRole('button', { name: 'Save fairness' }).click();
  await expect
    .poll(() => host.actions)
    .toEqual([{ act: 'setFairness', group: 'billing', topic: 'orders', fairness: { messages: 0, concurrency: 5 } }]);
});

test('the dialog for one key ignores blanks around it, shows what that key has, and resumes it', async () => {
  const orderingKey = '<b>müller</b>';
  const keys = [{ orderingKey, concurrency: 0, messages: 5, perMs: 60_000, isPaused: true }];
  const limits = [{ topic: 'orders', fair: true, keys, inProgress: 2, reached: null }];
  host.answers.group = {
    ...ANSWERS.group,
    controls: { group: 'billing', settings: {}, pause: null, limits, isUneven: false },
  };
  await open('groups/billing');
  await page.getByText('paused, 5/m, any number at once').waitFor();
  await takePicture(page, 'group-one-key', true);
  await page.getByRole('button', { name: 'One key…' }).click();
  await page.getByRole('dialog').getByLabel('Ordering key').fill(` ${orderingKey} `);
  await page.getByRole('dialog').getByLabel('Paused').uncheck();
  await takePicture(page, 'dialog-one-key', false);
  await page.getByRole('button', { name: 'Save key' }).click();
  await expect
    .poll(() => host.actions)
    .toEqual([{ act: 'setKeyControls', group: 'billing', topic: 'orders', ...keys[0], isPaused: false }]);
});

test('the page of a job names the pause of its key', async () => {
  host.answers.message = {
    ...ANSWERS.message,
    jobs: { groups: [{ group: 'billing', state: 'waiting' }], hasMore: false },
    job: { group: 'billing', pausedBy: 'key' },
  };
  await open(`message?id=${ANSWERS.message.message.msgId}`);
  await page.getByText('Its ordering key is paused').waitFor();
  await takePicture(page, 'job-of-paused-key', false);
  expect(await page.getByRole('link', { name: 'Show the queue' }).getAttribute('href')).toContain('jobs/billing');
});

test('a change of the limit keeps the limits of the keys', async () => {
  const limit = { fair: true, perKey: { messages: 100, perMs: 60_000, concurrency: 5 } };
  const limits = [{ topic: 'orders', ...limit, inProgress: 2, reached: null }];
  host.answers.group = {
    ...ANSWERS.group,
    controls: { group: 'billing', settings: {}, pause: null, limits, isUneven: false },
  };
  await open('groups/billing');
  await page.getByRole('button', { name: 'Limit…' }).click();
  await page.getByLabel('Jobs running at once').fill('40');
  await page.getByRole('button', { name: 'Save limit' }).click();
  await expect
    .poll(() => host.actions)
    .toEqual([{ act: 'limitGroup', group: 'billing', topic: 'orders', limit: { ...limit, concurrency: 40 } }]);
});
