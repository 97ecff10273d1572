/** Resets, topics and schedules: each dialog does what it has shown, once. */
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import type { Message } from '../../../src/index.ts';
import { takePicture, violations } from './chromium.ts';
import { PATIENT, type Site, START_MS, startSite } from './site.ts';

const HOUR_MS = 3_600_000;
const YEARLY = '0 0 29 2 *';

vi.setConfig({ testTimeout: 2 * PATIENT.timeout });

let site: Site;

beforeAll(async () => {
  site = await startSite({ groups: 2, isProxied: true });
}, START_MS);
afterEach(() => site.page.unrouteAll({ behavior: 'wait' }));
afterAll(() => site?.[Symbol.asyncDispose]());

const shown = (text: string): Promise<void> => site.page.getByText(text).first().waitFor();
const lagOf = async (group: string): Promise<number> => (await site.client.admin().backlog(group)).lag;
const create = (topic: string, queues: number) => site.client.admin().createTopic(topic, { queues }, ['a']);

async function send(count: number, message: Omit<Message, 'body'>): Promise<void> {
  const producer = site.client.producer();
  for (let at = 0; at < count; at++) await producer.send({ ...message, body: `${at}` });
  await producer.close();
}

async function storedIn(topic: string): Promise<number> {
  const queues = (await site.client.admin().topics([topic])).flatMap((part) => part.queues);
  return queues.reduce((sum, { maxOffset }) => sum + maxOffset, 0);
}

/** Presses a button twice. The first request reaches the server, but its answer does not reach the page. */
async function loseAnswerOf(name: string): Promise<void> {
  await site.page.getByRole('button', { name, exact: true, disabled: false }).waitFor();
  await site.page.route('**/ui/api/act', (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await site.press(name);
  await shown('does not answer');
  await site.press(name);
  await site.page.getByRole('dialog').waitFor({ state: 'detached' });
}

test('queues are added with Enter; a skip counts their messages, and Restore brings those back', async () => {
  await create('parcels', 2);
  const consumer = site.client.consumer({
    group: 'tracking',
    topic: 'parcels',
    consumeFromWhere: 'first',
    handler: () => {},
  });
  await consumer.start();
  await consumer.close();

  await site.open('topics/parcels');
  await site.press('Add queues…');
  const field = site.page.getByLabel('New number of queues in each broker group: 3 to');
  await field.fill('70000');
  expect(await site.page.getByRole('button', { name: 'Add queues', exact: true }).isDisabled()).toBe(true);
  await field.fill('2');
  await field.press('Enter');
  await field.fill('4');
  expect(await violations(site.page)).toEqual([]);
  await takePicture(site.page, 'add-queues', false);
  await field.press('Enter');
  await shown('Topic parcels has 4 queues.');
  const producer = site.connect('after').producer();
  for (let at = 0; at < 16; at++) await producer.send({ topic: 'parcels', body: 'x', orderingKey: `key-${at}` });
  const { queues } = await site.client.admin().backlog('tracking');
  expect(queues.some(({ committedOffset, lag }) => committedOffset === null && lag > 0)).toBe(true);

  const dryRun = await site.cli('group', 'reset-offset', 'tracking', '--topic', 'parcels', '--to', 'last', '--dry-run');
  expect(dryRun.stdout).toContain('16 would be skipped');
  await site.open('groups/tracking');
  await site.press('Skip all messages…');
  await loseAnswerOf('Skip 16 messages');
  expect(await lagOf('tracking')).toBe(0);

  await site.press('Restore the previous offsets…');
  await shown('will get 16 messages again');
  await site.page.getByRole('button', { name: /^Restore \d/ }).click();
  await expect.poll(() => lagOf('tracking'), PATIENT).toBe(16);
});

test('a reset counts what matches the filter, and a skip names the retries that stay', async () => {
  await create('events', 1);
  await site.client.admin().setGroupSettings('audit', { retryDelaysMs: [HOUR_MS] });
  await send(3, { topic: 'events', tag: 'paid' });
  await send(9, { topic: 'events', tag: 'viewed' });
  const consumer = site.client.consumer({
    group: 'audit',
    topic: 'events',
    filter: 'paid',
    consumeFromWhere: 'first',
    onError: () => undefined,
    handler: (message) => (message.text() === '0' ? undefined : Promise.reject(new Error('down'))),
  });
  onTestFinished(() => consumer.close());
  await consumer.start();
  await expect.poll(() => site.client.admin().backlog('audit'), PATIENT).toMatchObject({ lag: 0, retrying: 2 });
  const dryRun = () => site.cli('group', 'reset-offset', 'audit', '--topic', 'events', '--to', 'first', '--dry-run');
  await expect
    .poll(async () => (await dryRun()).stderr, PATIENT)
    .toContain("do not match the group's filter: tags paid");

  await site.open('groups/audit');
  await site.press('Reset offsets…');
  await shown('will get 3 messages again');
  await shown('match its filter: tags paid');
  await takePicture(site.page, 'reset-with-filter', false);
  await site.press('Cancel');
  await site.press('Skip all messages…');
  await shown('the group still gets 2 failed messages again');
});

test('a skip of jobs has no note on retries, because it takes them along', async () => {
  await site.client.jobs('mails').add('welcome');
  await site.open('jobs/mails');
  await site.press('Skip all jobs…');
  await shown('will never get 1 job');
  await takePicture(site.page, 'skip-jobs', false);
  expect(await site.page.getByText('Its retries').count()).toBe(0);
});

test('a message whose handler succeeds while the dialog is open is not reported as skipped', async () => {
  await create('payments', 1);
  await send(1, { topic: 'payments' });
  const { promise: isAllowed, resolve: allow } = Promise.withResolvers<void>();
  const options = { group: 'books', topic: 'payments', consumeFromWhere: 'first', ordered: true } as const;
  const consumer = site.client.consumer({ ...options, handler: () => isAllowed });
  onTestFinished(() => consumer.close());
  await consumer.start();

  // The page of a message knows the groups that the dashboard has read.
  await site.open('groups/books');
  await site.open('message?topic=payments&brokerName=a&queueId=0&offset=0');
  await site.press('Skip this message…');
  await site.page.getByRole('button', { name: 'Skip 1 message', disabled: false }).waitFor();
  allow();
  await expect.poll(() => lagOf('books'), PATIENT).toBe(0);
  await site.press('Skip 1 message');
  await shown('Nothing was skipped');
  await takePicture(site.page, 'skip-too-late', false);
  expect(await site.page.getByText('1 message skipped').count()).toBe(0);
});

test('a Send and a Run whose answers are lost store one message each, and the schedule can be deleted', async () => {
  await create('reports', 1);
  await site.open('topics/reports');
  await site.press('Send a test message…');
  await loseAnswerOf('Send message');
  expect(await storedIn('reports')).toBe(1);

  const setTimes = (cron: string) => site.cli('schedule', 'set', 'leap', '--topic', 'reports', '--cron', cron);
  await setTimes(YEARLY);
  await site.open('schedules');
  await site.press('Run…');
  await loseAnswerOf('Run schedule');
  // A further run comes after all earlier ones, and counts by itself.
  await site.press('Run…');
  await site.press('Run schedule');
  await expect.poll(() => storedIn('reports'), PATIENT).toBe(3);

  await site.press('Delete…');
  await takePicture(site.page, 'delete-schedule', false);
  await setTimes('0 1 29 2 *');
  await site.press('Delete schedule');
  await shown('has other times now');
  await site.open('schedules');
  await site.press('Delete…');
  await loseAnswerOf('Delete schedule');
  await shown('sees no schedules');
  expect(await storedIn('reports')).toBe(3);
});

test('the deletion of a topic counts all that waits in it, and counts again after a change', async () => {
  await create('reminders', 1);
  await send(7, { topic: 'reminders', delayMs: HOUR_MS });
  await site.cli('schedule', 'set', 'leap', '--topic', 'reminders', '--cron', YEARLY);
  const producer = site.client.transactionProducer({ group: 'shop', checkLocalTransaction: () => 'unknown' });
  onTestFinished(() => producer.close());
  await producer.begin({ topic: 'reminders', body: 'undecided' });
  await site.open('topics/reminders');
  await site.press('Delete topic…');
  await shown('0 messages, 7 delayed messages, 1 open transaction and 1 schedule will be lost.');

  await send(2, { topic: 'reminders' });
  const field = site.page.getByLabel('Type the name');
  await field.fill('reminders');
  await field.press('Enter');
  await shown('2 messages, 7 delayed messages, 1 open transaction and 1 schedule will be lost.');
  await takePicture(site.page, 'delete-topic-changed', false);
  expect(await storedIn('reminders')).toBe(2);

  await field.press('Enter');
  await shown('Topic reminders is deleted.');
});

test('a topic is not deleted while one of its broker groups is down, unlike one that is elsewhere', async () => {
  await site.client.admin().createTopic('spread', { queues: 1 });
  await send(20, { topic: 'spread' });
  await create('local', 1);
  await site.open('topics/spread');
  await site.cluster.killGroup('b');

  await site.press('Delete topic…');
  await site.page.getByLabel('Type the name').fill('spread');
  await shown('cannot be deleted now');
  await takePicture(site.page, 'delete-topic-uncounted', false);
  expect(await site.page.getByRole('button', { name: 'Delete topic', exact: true }).isDisabled()).toBe(true);

  await site.open('topics/local');
  await site.press('Delete topic…');
  await site.page.getByLabel('Type the name').fill('local');
  await site.press('Delete topic');
  await shown('Topic local is deleted.');
});
