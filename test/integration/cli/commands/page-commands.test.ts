import { afterAll, beforeAll, expect, test } from 'vitest';
import { LedgerClient } from '../../../../src/index.ts';
import { cli, type Ran } from '../../../tools/support/cli/run.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';

let broker: OneBroker;
let ids: string[];
beforeAll(async () => {
  broker = await OneBroker.start(() => ({}));
  await using client = new LedgerClient({ endpoints: broker.endpoint });
  await client.admin().createTopic('orders', { queues: 1 });
  ids = [];
  for (const key of ['o-1', 'o-2', 'o-3'])
    ids.push((await client.producer().send({ topic: 'orders', body: key, keys: [key] })).msgId);
  await client.admin().resetOffsets('billing', 'orders', { offset: 1 });
  await client.admin().resetOffsets('mail', 'orders', 'last');
});
afterAll(() => broker[Symbol.asyncDispose]());

const run = (command: string): Promise<Ran> => cli([...command.split(' '), '--endpoint', broker.endpoint]);
const json = async (command: string): Promise<unknown> => JSON.parse((await run(`${command} --json`)).stdout);

test('command line: cluster check shows the sends of each broker group', async () => {
  expect(await json('cluster check')).toMatchObject({
    brokerGroups: [{ brokerName: 'a', leader: 1, sends: { count: 3, failed: 0 } }],
  });
  expect((await run('cluster check')).stdout).toMatch(/^a +1 +1\/1 +\d+ +3 /m);
});

test('command line: group explain says why a group is behind', async () => {
  expect((await run('group explain billing')).stdout).toMatch(/^lag +2.*likely cause +No consumer is connected/s);
  expect(await run('group explain other')).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('no consumer group "other"'),
  });
});

test('command line: topic activity names the groups that read a topic', async () => {
  expect((await run('topic activity orders')).stdout).toMatch(/3 messages stored.*billing +0 +2 .*mail +0 +0 /s);
  expect(await run('topic activity other')).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('no topic "other"'),
  });
});

test('command line: message list and message status show the state in each group', async () => {
  expect(await json('message list orders --broker-group a --queue 0')).toMatchObject({
    messages: ids.toReversed().map((msgId) => ({ msgId })),
  });
  expect((await run('message list orders')).stdout).toMatch(/o-3 .*billing: waiting behind 1, mail: unknown/);
  expect((await run(`message status ${ids[0]}`)).stdout).toMatch(
    /offset 0.*billing +committed +unknown +the group began behind/s,
  );
  expect(await run('message status o-1')).toMatchObject({
    exit: 2,
    stderr: expect.stringContaining('not a message id'),
  });
  expect(await run('message list orders --queue 0')).toMatchObject({ exit: 2 });
});

test('command line: dlq list finds dead letters by their last error', async () => {
  await using client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
  await client.admin().createTopic('signups', { queues: 1 });
  for (const body of ['No Address', 'timeout']) await client.producer().send({ topic: 'signups', body });
  const handler = (message: { text(): string }): Promise<void> => Promise.reject(new Error(message.text()));
  await client
    .consumer({ group: 'mailer', topics: ['signups'], maxReconsumeTimes: 0, onError: () => undefined, handler })
    .start();
  await expect.poll(() => json('dlq list mailer'), { timeout: 20_000 }).toMatchObject({ letters: [{}, {}] });
  expect(await json('dlq list mailer --reason address')).toMatchObject({ letters: [{ body: 'No Address' }] });
});

test('command line: dlq --key finds a dead letter by its deduplication key', async () => {
  await using client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
  const invoices = client.jobs('invoices');
  await invoices.create();
  for (const dedupKey of ['i-7', 'i-70']) await invoices.add(dedupKey, { dedupKey });
  await invoices.work(() => Promise.reject(new Error('no')), { maxAttempts: 1, onError: () => undefined });
  await invoices.idle();

  expect(await json('dlq list invoices --key i-7')).toMatchObject({ letters: [{ body: 'i-7' }] });
  expect((await run('dlq remove invoices --all --key i-7')).stdout).toMatch(/^1 removed$/m);
});

test('command line: delay list does not count the messages of a deleted topic', async () => {
  await using client = new LedgerClient({ endpoints: broker.endpoint });
  for (const topic of ['kept', 'gone']) await client.admin().createTopic(topic, { queues: 1 });
  for (const topic of ['kept', 'gone', 'gone']) await client.producer().send({ topic, body: 'x', delayMs: 3_600_000 });
  await client.admin().deleteTopic('gone');

  expect(await run('delay list')).toMatchObject({
    stdout: expect.stringMatching(/^group a: 1 message will be delivered\n/),
    stderr: expect.stringContaining('include 2 messages of deleted topics'),
  });
  expect(await json('delay list')).toMatchObject({ groups: [{ waiting: 1, ofDeletedTopics: 2 }] });
});
