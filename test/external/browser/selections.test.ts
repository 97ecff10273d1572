/** One selection gives the list, the count and the action: on three replicas, with a login, and behind a proxy. */
import type { Locator } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { NonRetryableError } from '../../../src/index.ts';
import { takePicture, violations } from './chromium.ts';
import { PATIENT, type Site, START_MS, startSite } from './site.ts';

const HOUR_MS = 3_600_000;
const SLOW = { timeout: 2 * PATIENT.timeout };

/** Its body is the text of its error. */
interface Job {
  readonly body: string;
  readonly keys?: string[];
  readonly tag?: string;
  readonly dedupKey?: string;
  readonly orderingKey?: string;
}

let site: Site;

beforeAll(async () => {
  site = await startSite({ isProxied: true });
}, START_MS);
afterEach(() => site.page.unrouteAll({ behavior: 'ignoreErrors' }));
afterAll(() => site?.[Symbol.asyncDispose]());

const times = (count: number, body: (i: number) => string): Job[] =>
  Array.from({ length: count }, (_, i) => ({ body: body(i) }));
const rows = (): Locator => site.page.locator(':is(.jobs, .letters) tbody tr');
const dialog = (): Locator => site.page.getByRole('dialog');
const expectRows = (count: number): Promise<void> => expect.poll(() => rows().count(), PATIENT).toBe(count);
const shown = (text: string | RegExp): Promise<void> => site.page.getByText(text).first().waitFor();
const ready = (name: string): Promise<void> =>
  dialog().getByRole('button', { name, exact: true, disabled: false }).waitFor();

async function fail(topic: string, state: 'deadLetter' | 'retrying', jobs: readonly Job[]): Promise<void> {
  const queue = site.client.jobs(topic);
  const before = await queue.counts().then(
    (counts) => counts[state],
    () => 0,
  );
  await queue.addMany(jobs.map((job) => ({ ...job, ...(job.dedupKey && { dedupUntil: 'finished' as const }) })));
  const worker = await queue.work(
    (job) => {
      throw Object.assign(new (state === 'deadLetter' ? NonRetryableError : Error)(job.text()), { name: 'Error' });
    },
    {
      retryBackoffBaseMs: HOUR_MS,
      retryBackoffCapMs: HOUR_MS,
      retryJitter: false,
      concurrency: 200,
      onError: () => undefined,
    },
  );
  await expect.poll(async () => (await queue.counts())[state], PATIENT).toBe(before + jobs.length);
  await worker.close();
}

test('the most frequent errors add up, with a line for the others', SLOW, async () => {
  const errors = ['a', 'b', 'c', 'd', 'e', 'f'].flatMap((text, at) => times(8 - at, () => text));
  await fail('varied', 'retrying', errors);
  await site.open('jobs/varied?state=retrying');
  await site.page.locator('.failures .others').waitFor();
  const counts = await site.page.locator('.failures > :first-child li strong').allInnerTexts();
  expect(counts).toEqual(['8', '7', '6', '5', '7']);
  expect(await violations(site.page)).toEqual([]);
  await takePicture(site.page, 'other-errors');
});

test('a replay renews the frequent errors, and the next one says what it leaves out', SLOW, async () => {
  await fail(
    'twice',
    'deadLetter',
    times(33, () => 'timeout'),
  );
  const ticks = (): Locator => rows().getByRole('checkbox');
  const replay = (): Promise<void> => site.page.getByRole('button', { name: /^Replay (?!all)/ }).click();
  await site.open('jobs/twice?state=deadLetter');
  await site.page.getByRole('button', { name: '33 Error: timeout' }).waitFor();
  await ticks().first().check();
  await replay();
  await shown('1 to the topic twice, read by twice');
  await site.press('Replay 1 dead letter');
  // The periodic refresh comes only after a minute.
  await site.page.getByRole('button', { name: '32 Error: timeout' }).waitFor({ timeout: PATIENT.timeout / 2 });

  await site.open('dead-letters/twice?replayed=true');
  for (const at of [0, 1]) await ticks().nth(at).check();
  await replay();
  await ready('Replay 1 dead letter');
  await shown('Left out: 1 selected dead letter that was replayed before.');
  await takePicture(site.page, 'replay-left-out', false);
});

test('a user with a login is not told that no group reads a topic', SLOW, async () => {
  await site.client.admin().createTopic('lonely');
  await expect
    .poll(() => site.open('topics/lonely').then(() => site.page.locator('main').innerText()), PATIENT)
    .toContain('User admin sees no consumer groups that read this topic');
});

const REQUESTS = [
  ...times(12, () => 'Request failed'),
  ...times(7, () => 'Request failed with status code 400'),
  ...times(5, () => 'timeout'),
];

test.each([
  ['deadLetter', 'Remove 5 dead letters'],
  ['retrying', 'Remove 5 jobs'],
] as const)('in %s, the entry of the rare errors removes only those', SLOW, async (state, confirm) => {
  const topic = `rare-${state}`;
  await fail(topic, state, [...times(21, () => 'timeout'), ...times(5, (i) => `e${i} f${i}`)]);
  await site.open(`jobs/${topic}?state=${state}`);
  await site.press('5 Error: …');
  await expectRows(5);
  await takePicture(site.page, `selection-${state}`);
  expect(await violations(site.page)).toEqual([]);

  await site.press('Remove all that match…');
  await ready(confirm);
  await takePicture(site.page, `selection-${state}-dialog`, false);
  await site.press(confirm);
  await shown(/^Removed 5 /);
  const { jobs } = await site.client.jobs(topic).list({ state });
  expect(jobs.map(({ reason }) => reason?.split('\n')[0])).toEqual(Array(21).fill('Error: timeout'));
});

test('a replay of an entry leaves out longer errors, and the tab then counts what the list has', SLOW, async () => {
  await fail('replays', 'deadLetter', REQUESTS.slice(1));
  await site.open('jobs/replays?state=deadLetter');
  await site.press('11 Error: Request failed');
  await site.press('Replay all that match…');
  await site.press('Replay 11 dead letters');
  await shown('11 dead letters replayed.');
  expect(await site.client.jobs('replays').counts()).toMatchObject({ waiting: 11, deadLetter: 12 });

  await site.page.getByRole('button', { name: 'Only: Error: Request failed' }).click();
  await site.page.getByRole('link', { name: 'Dead letters 12' }).waitFor();
  await shown('12 dead letters, newest first');
  await expectRows(12);
  await site.page.getByLabel('Also replayed ones').check();
  await expectRows(23);
});

test('a run of an entry leaves out longer errors', SLOW, async () => {
  await fail('runs', 'retrying', REQUESTS);
  await site.open('jobs/runs?state=retrying');
  await site.press('12 Error: Request failed');
  await site.press('Run all that match…');
  await site.press('Run 12 jobs');
  await shown('12 jobs can run now.');

  const { jobs } = await site.client.jobs('runs').list({ state: 'retrying' });
  const due = jobs.filter(({ dueAtMs = 0, sinceMs }) => dueAtMs < sinceMs + HOUR_MS / 2);
  expect(due.map(({ reason }) => reason?.split('\n')[0])).toEqual(Array(12).fill('Error: Request failed'));
});

test('ticks end when another error is chosen', SLOW, async () => {
  await fail('ticks', 'deadLetter', REQUESTS);
  await site.open('jobs/ticks?state=deadLetter');
  await site.press('12 Error: Request failed');
  await expectRows(12);
  await site.page.getByLabel('Select all on this page').check();
  await site.press('Remove 12…');
  await ready('Remove 12 dead letters');
  await takePicture(site.page, 'selection-ticked-dialog', false);
  await site.press('Cancel');

  await site.press('5 Error: timeout');
  await expectRows(5);
  await site.press('Remove all that match…');
  await site.press('Remove 5 dead letters');
  await shown('Removed 5 dead letters.');
  expect(await site.client.jobs('ticks').counts()).toMatchObject({ deadLetter: 19 });
});

test('a tab offers nothing before its answer, and a job that comes after the count stays', SLOW, async () => {
  const queue = site.client.jobs('tabs');
  await queue.addMany([...times(3, () => 'x'), { body: 'x', delayMs: HOUR_MS }]);
  await site.open('jobs/tabs?state=waiting');
  await expectRows(3);
  await site.page.getByRole('searchbox', { name: 'Ordering key' }).waitFor();
  const answer = Promise.withResolvers<void>();
  await site.page.route(/ui\/api\/.*state=delayed/, (route) => answer.promise.then(() => route.continue()));

  await site.page.getByRole('link', { name: /^Delayed/ }).click();
  await site.page.locator('.tabs [aria-current]').getByText('Delayed').waitFor();
  expect(await site.page.getByRole('button', { name: /^Remove/ }).count()).toBe(0);

  answer.resolve();
  await site.press('Remove all…');
  await ready('Remove 1 job');
  await queue.add('later', { delayMs: HOUR_MS });
  await site.press('Remove 1 job');
  await shown('Removed 1 job.');
  expect(await queue.counts()).toMatchObject({ waiting: 3, delayed: 1 });
});

test('a bulk acts once across a lost answer and a change of leader', SLOW, async () => {
  const queue = site.client.jobs('bulk');
  await queue.addMany(times(1_500, () => 'x'));
  await site.open('jobs/bulk?state=waiting');
  await site.press('Remove all…');
  await ready('Remove 1,500 jobs');
  await queue.addMany(times(7, () => 'later'));
  const loseAnswer: Parameters<Site['page']['route']>[1] = async (route) => {
    await route.fetch();
    await site.lead(3);
    await route.abort();
  };
  await site.page.route('**/ui/api/act', loseAnswer, { times: 1 });

  await site.press('Remove 1,500 jobs');
  await dialog().getByRole('alert').waitFor();
  await site.press('Remove 1,500 jobs');
  await shown('Removed 1,500 jobs.');
  expect(await queue.counts()).toMatchObject({ waiting: 7 });
});

test('a dialog stays open when its row leaves the list, and its action is then refused', SLOW, async () => {
  await fail(
    'leaves',
    'retrying',
    times(1, () => 'timeout'),
  );
  await site.open('jobs/leaves?state=retrying');
  await site.press('Remove…');
  const queue = site.client.jobs('leaves');
  await queue.runRetries();
  const worker = await queue.work(() => undefined);
  await queue.idle();
  await worker.close();
  await expectRows(0);

  await site.press('Remove 1 job');
  await dialog().getByText('The job has ended meanwhile.').waitFor();
});

test('errors that begin with a line break show their text', SLOW, async () => {
  const prisma = (cause: string) => () => `\nInvalid \`prisma.user.create()\` invocation:\n\n${cause}`;
  await fail('prisma', 'retrying', [
    ...times(14, prisma('Unique constraint failed')),
    ...times(8, prisma('Timed out')),
  ]);
  await site.open('jobs/prisma?state=retrying');
  await site.press('8 Error: Invalid `prisma.user.create()` invocation: Timed out');
  await expectRows(8);
  expect(await rows().first().innerText()).toContain('invocation: Timed out');
  await takePicture(site.page, 'selection-prisma');
});

test('dead letters whose errors differ in the second line are two entries', SLOW, async () => {
  const failed = (cause: string) => (i: number) => `Command failed: convert ${cause[0]}${i}.png\n${cause}`;
  await fail('images', 'deadLetter', [...times(12, failed('no space left')), ...times(6, failed('corrupt image'))]);
  await site.open('jobs/images?state=deadLetter');
  await site.press('12 Error: Command failed: convert … no space left');
  await expectRows(12);
  await takePicture(site.page, 'selection-second-line');
  await site.press('Replay all that match…');
  await ready('Replay 12 dead letters');
});

test('a dead letter is found by its keys, and its original is the unedited one', SLOW, async () => {
  await fail('invoices', 'deadLetter', [
    { body: 'no address', dedupKey: 'invoice-7', orderingKey: 'customer-3' },
    { body: 'no price', dedupKey: 'invoice-70', orderingKey: 'customer-4' },
  ]);
  expect((await site.cli('message', 'status', '--dedup-key', 'invoice-7', '--topic', 'invoices')).stdout).toMatch(
    /dead letter.*no address/,
  );
  await site.open('search?text=invoice-7');
  await shown('no address');
  expect(await site.page.getByText('no price').count()).toBe(0);
  await takePicture(site.page, 'letter-search');

  // The search leads here once retention has deleted the original.
  await site.open('message?topic=%25DLQ%25invoices&brokerName=a&queueId=0&offset=0');
  expect(await site.page.locator('main').innerText()).toMatch(/Topic\s+invoices\s/);
  await takePicture(site.page, 'letter-as-job');

  await site.open('dead-letters/invoices?key=invoice-70');
  await expectRows(1);
  await site.open('dead-letters/invoices?orderingKey=customer-3');
  await expectRows(1);
  await rows().getByRole('link').first().click();
  await site.page.getByText('Deduplication key').waitFor();
  expect(await site.page.locator('main').innerText()).toMatch(
    /Deduplication key\s+invoice-7\s+Ordering key\s+customer-3/,
  );
  await takePicture(site.page, 'letter-keys');

  await site.press('Edit and replay…');
  await site.page.getByRole('textbox', { name: 'Body' }).fill('edited');
  await site.press('Continue');
  await shown('The copy has no deduplication key');
  await site.press('Replay 1 dead letter');
  await shown('1 dead letter replayed.');
  await site.page.getByRole('link', { name: 'Show the original' }).click();
  await site.page.getByRole('heading', { name: 'Dead letter', exact: true }).waitFor({ state: 'detached' });
  await expect.poll(() => site.page.locator('pre.body').allInnerTexts(), PATIENT).toContain('no address');
  await site.page.getByRole('link', { name: 'Show the newer copy' }).waitFor();
  expect(await site.page.getByRole('button', { name: /^Remove/ }).count()).toBe(0);
  await takePicture(site.page, 'letter-original');
});

test.each(['retrying', 'deadLetter'] as const)(
  'long keys leave the table of %s within 1,280 pixels',
  SLOW,
  async (state) => {
    const long = (name: string): string =>
      `${name}-0f8fad5b-d9cb-469f-a165-70867728950e-7c9e6679742540de944be07fc1f90ae7`;
    const body = 'connect ECONNREFUSED 10.0.0.7:443 while the invoice was sent to its customer';
    await fail(`wide-${state}`, state, [
      { body, keys: [long('order')], tag: long('tag'), orderingKey: long('customer') },
      {
        body,
        keys: ['order-2027-01-05-000017'],
        tag: 'invoice.payment.overdue',
        orderingKey: 'customer-2027-000000017',
      },
    ]);
    await site.open(`jobs/wide-${state}?state=${state}`);
    await expectRows(2);
    await takePicture(site.page, `long-keys-${state}`);
    const table = "document.querySelector(':is(.jobs, .letters) .scroll')";
    expect(await site.page.evaluate(`${table}.scrollWidth - ${table}.clientWidth`)).toBe(0);
  },
);
