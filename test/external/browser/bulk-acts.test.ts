/** Each act on a whole list has exactly the rows of that list. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LedgerClient, NonRetryableError } from '../../../src/index.ts';
import { Perm } from '../../../src/protocol/perm.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';
import { launchChromium, takePictures } from './chromium.ts';

const PASSWORD = 'the first password';
const HOUR_MS = 3_600_000;
const PATIENT = { timeout: 60_000 };

const stack = new AsyncDisposableStack();
let connect: (clientId: string) => LedgerClient;
let client: LedgerClient;
let page: Page;
let origin: string;

beforeAll(async () => {
  const broker = stack.use(
    await OneBroker.start((directory) => {
      writeFileSync(join(directory, 'password'), PASSWORD);
      return { autoCreateTopics: 'on', clientAccess: 'enforce', adminPasswordFile: join(directory, 'password') };
    }),
  );
  origin = `http://127.0.0.1:${broker.port + 2}`;
  const credentials = { user: 'admin', password: PASSWORD };
  connect = (clientId) =>
    stack.use(new LedgerClient({ endpoints: broker.endpoint, credentials, clientId, logger: false }));
  client = connect('web');
  page = await stack.adopt(await launchChromium(), (browser) => browser.close()).newPage();
  page.setDefaultTimeout(PATIENT.timeout);
  await page.goto(origin);
  await page.getByLabel('User').fill('admin');
  await page.getByLabel('Password').fill(PASSWORD);
  await press('Log in');
  await page.getByRole('heading', { name: 'Overview' }).waitFor();
}, 2 * PATIENT.timeout);
afterAll(() => stack.disposeAsync());

const press = (name: string): Promise<void> => page.getByRole('button', { name, exact: true }).click();

async function expectRows(...keys: string[]): Promise<void> {
  const shown = async (): Promise<unknown> =>
    ((await page.locator('main tbody').allInnerTexts()).join().match(/job-\d/g) ?? []).sort();
  await expect.poll(shown, PATIENT).toEqual(keys);
}

/** Each job is [key, tag, error]. Without an error it is finished; with one it dies, or waits for its retry. */
async function run(
  group: string,
  topic: string,
  worker: string,
  dies: boolean,
  jobs: [string, string, string][],
  count = jobs.length,
): Promise<void> {
  await client.jobs(topic, { group }).addMany(jobs.map(([key, tag, body]) => ({ keys: [key], tag, body })));
  const ended = new Set<string>();
  const retries = {
    retryBackoffBaseMs: HOUR_MS,
    retryBackoffCapMs: HOUR_MS,
    retryJitter: false,
    onError: () => undefined,
  };
  const consumer = await connect(worker)
    .jobs(topic, { group })
    .work((job) => {
      ended.add(job.msgId);
      if (job.text() !== '') throw new (dies ? NonRetryableError : Error)(job.text());
    }, retries);
  await expect.poll(() => ended.size, PATIENT).toBe(count);
  await consumer.close();
}

test('a removal of dead letters goes on over several steps', PATIENT, async () => {
  await run(
    'clicks',
    'clicks',
    'pod',
    true,
    Array.from({ length: 1_200 }, (_, at) => [`k${at}`, at % 12 === 0 ? 'rare' : 'usual', 'gone']),
  );
  await page.goto(`${origin}/#/dead-letters/clicks?tag=usual`);
  await press('Remove all that match…');
  await press('Remove 1,100 dead letters');
  await page.getByText('Removed 1,100 dead letters.').waitFor();
  expect(await client.jobs('clicks').counts()).toMatchObject({ deadLetter: 100 });
});

test(
  'the fields of dead letters are exact, reach the oldest letter, and a replay keeps the order',
  PATIENT,
  async () => {
    const queue = client.jobs('cards');
    const tenantOf = (at: number): string => (at < 3 ? 'acme' : `acme-${at % 4}`);
    const bodies = Array.from({ length: 1_405 }, (_, at) => String(at));
    await queue.addMany(bodies.map((body, at) => ({ body, orderingKey: tenantOf(at) })));
    const died: string[] = [];
    const failing = await queue.work(
      (job) => {
        died.push(job.text());
        throw new NonRetryableError(died.length <= 5 ? 'status 503' : 'card declined');
      },
      { concurrency: 200, onError: () => undefined },
    );
    await expect.poll(async () => (await queue.counts()).deadLetter, PATIENT).toBe(bodies.length);
    await failing.close();

    const field = (name: string) => page.getByRole('searchbox', { name, exact: true });
    await page.goto(`${origin}/#/dead-letters/cards`);
    await field('Error contains').fill('503');
    await page.getByText(/^5 dead letters/).waitFor();
    await takePictures(page, 'letters-narrowed', false);
    await field('Error contains').fill('');
    await field('Ordering key').fill('acme');
    await press('Remove all that match…');
    await press('Remove 3 dead letters');
    await page.getByText('Removed 3 dead letters.').waitFor();

    const dead = await Array.fromAsync(client.admin().deadLetters('cards'), ({ message }) => message);
    await field('Ordering key').fill(' ');
    await press('Replay all…');
    await page.getByLabel('Type 1402 to replay so many').fill('1402');
    await takePictures(page, 'dialog-replay-many', false);
    await press('Replay 1,402 dead letters');
    await page.getByText('1,402 dead letters replayed.').waitFor();

    const waiting = await Array.fromAsync(queue.listAll({ state: 'waiting' }));
    const idsByKey = (jobs: readonly { msgId: string; orderingKey: string | undefined }[]) =>
      Object.groupBy(
        jobs.map(({ msgId, orderingKey }) => `${orderingKey} ${msgId}`),
        (line) => line.split(' ')[0] as string,
      );
    expect(idsByKey(waiting)).toEqual(idsByKey(dead));
  },
);

test('dead letters are exported and removed by topic, error and selection', PATIENT, async () => {
  await run('sender', 'sms', 'pod', true, [
    ['job-1', 'promo', 'status 400'],
    ['job-2', 'code', 'the promo has ended'],
    ['job-3', 'code', 'status 400'],
    ['job-4', 'code', 'status 500'],
  ]);
  await run('sender', 'mails', 'pod', true, [['job-5', 'promo', 'status 400']]);
  await page.goto(`${origin}/#/jobs/sender?state=deadLetter&topic=sms&error=400`);
  await expectRows('job-1', 'job-3');
  const [download] = await Promise.all([page.waitForEvent('download'), press('Export all that match')]);
  expect(readFileSync(await download.path(), 'utf8').match(/job-\d/g)).toEqual(['job-1', 'job-3']);
  await press('Remove all that match…');
  await page.getByRole('button', { name: 'Remove 2 dead letters', disabled: false }).waitFor();
  await takePictures(page, 'dialog-remove-dead', false);
  await press('Remove 2 dead letters');
  await page.getByText('Removed 2 dead letters.').waitFor();
  await page.goto(`${origin}/#/dead-letters/sender`);
  await expectRows('job-2', 'job-4', 'job-5');
  await page.getByRole('row', { name: 'job-4' }).getByRole('checkbox').check();
  await press('Remove 1…');
  await press('Remove 1 dead letter');
  await expectRows('job-2', 'job-5');
});

test('an address with a filter that dead letters do not have offers no action on all of them', PATIENT, async () => {
  await run('faxes', 'faxes', 'pod', true, [['job-1', 'a', 'busy']]);
  for (const address of ['dead-letters/faxes?filter=503', 'jobs/faxes?state=deadLetter&filter=503']) {
    await page.goto(`${origin}/#/${address}`);
    const warning = page.getByRole('alert').filter({ hasText: 'The filter “503” does not apply to dead letters' });
    await warning.waitFor();
    expect(await page.getByRole('button', { name: /^(Remove|Replay|Export) all/ }).count()).toBe(0);
    await takePictures(page, `letters-unknown-filter-${address.slice(0, 4)}`, false);
    await warning.getByRole('button').click();
    await page.getByRole('button', { name: 'Remove all…' }).waitFor();
  }
});

test('a replay goes on behind refused letters, and tells how far it came before an error', PATIENT, async () => {
  const jobs = (count: number) => Array.from({ length: count }, (): [string, string, string] => ['k', 'a', 'gone']);
  await run('post', 'closed', 'pod', true, jobs(1_000));
  await run('post', 'open', 'pod', true, jobs(2));
  await client.admin().updateTopic('closed', { perm: Perm.read });
  await page.goto(`${origin}/#/dead-letters/post`);
  await press('Replay all…');
  await page.getByLabel('Type 1002 to replay so many').fill('1002');

  let requests = 0;
  await page.route('**/ui/api/act', (route) => (++requests === 2 ? route.abort() : route.continue()));
  await press('Replay 1,002 dead letters');
  await page.getByRole('dialog').getByRole('alert').waitFor();
  await page.getByText('Of 1,002 dead letters, 0 are replayed and 501 refused.').waitFor();
  await takePictures(page, 'dialog-replay-interrupted', false);
  await press('Replay 501 dead letters');
  await page.getByText('2 dead letters replayed. 1,000 refused: NO_PERMISSION').waitFor();
  await page.unrouteAll();
});

test('a replayed dead letter is listed on request, and can be removed', PATIENT, async () => {
  await run('pushes', 'pushes', 'pod', true, [
    ['job-1', 'a', 'gone'],
    ['job-2', 'a', 'gone'],
  ]);
  const letters = client.admin().deadLetters('pushes');
  await letters.replayAll({ filter: ({ message }) => message.keys.includes('job-1') });
  await page.goto(`${origin}/#/dead-letters/pushes?replayed=true`);
  await press('Remove all…');
  await press('Remove 2 dead letters');
  await page.getByText('There are no dead letters').waitFor();
});

test(
  'retries are removed by a kind of error, by worker, and by a key that was pasted with a space',
  PATIENT,
  async () => {
    await run('hooks', 'hooks', 'pod-1', false, [
      ['job-1', 'a', 'POST /orders/1: 503'],
      ['job-2', 'a', 'POST /orders/2: 400'],
      ['job-3', 'a', '503 after POST /orders/3'],
    ]);
    await run('hooks', 'hooks', 'pod-2', false, [['job-4', 'a', 'timeout']]);
    for (const [narrowing, key] of [
      ['error=post /orders/…503', 'job-1'],
      ['worker=pod-2', 'job-4'],
      ['key=job-2%20', 'job-2'],
    ] as const) {
      await page.goto(`${origin}/#/jobs/hooks?state=retrying&${narrowing}`);
      await expectRows(key);
      await press('Remove all that match…');
      await press('Remove 1 job');
      await expectRows();
    }
    expect((await client.jobs('hooks').list({ state: 'retrying' })).jobs.flatMap(({ keys }) => keys)).toEqual([
      'job-3',
    ]);
  },
);

test('a filter that was typed a moment ago applies to the act', PATIENT, async () => {
  await client.jobs('codes').addMany(['job-1', 'job-2'].map((key) => ({ keys: [key], body: 'x' })));
  await page.goto(`${origin}/#/jobs/codes?state=waiting`);
  await expectRows('job-1', 'job-2');
  await page.getByRole('searchbox', { name: 'Key', exact: true }).fill('job-1');
  await page.getByRole('button', { name: /^Remove all/ }).click();
  await press('Remove 1 job');
  await page.getByText('Removed 1 job.').waitFor();
});

test(
  'skipping and rewinding count jobs, also those that were finished after an older retry, and speak of jobs',
  PATIENT,
  async () => {
    await client.admin().createTopic('reports', { queues: 1 });
    await run('reports', 'reports', 'pod', false, [
      ['job-1', 'a', 'timeout'],
      ['job-2', 'a', ''],
      ['job-3', 'a', ''],
    ]);
    await page.goto(`${origin}/#/jobs/reports`);
    const dialog = page.getByRole('dialog');
    for (const [button, confirm, waiting] of [
      ['Skip all jobs…', 'Skip 1 job', 0],
      ['Undo…', 'Run 3 jobs again', 3],
      ['Rewind…', 'Run 2 jobs again', 3],
    ] as const) {
      if (button === 'Rewind…') await run('reports', 'reports', 'pod', false, [], 3);
      await press(button);
      await dialog.getByRole('button', { name: confirm }).waitFor();
      expect(await dialog.textContent()).not.toMatch(/member|consumer|offset|message|commit/i);
      await takePictures(page, `dialog-jobs-${button.slice(0, 4)}`, false);
      await press(confirm);
      await dialog.waitFor({ state: 'detached' });
      expect(await client.jobs('reports').counts()).toMatchObject({ waiting, retrying: 0 });
    }
  },
);
