/** Commands do no more to a job queue than their words say. */
import { setTimeout } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type JobQueue, LedgerClient } from '../../../../src/index.ts';
import { startTestBroker, type TestBroker } from '../../../../src/testing.ts';
import { cli, type Ran } from '../../../tools/support/cli/run.ts';
import { mostRacesOfOnePromise } from '../../../tools/support/races.ts';

let broker: TestBroker;
let client: LedgerClient;
beforeAll(async () => {
  broker = await startTestBroker();
  client = new LedgerClient({ endpoints: broker.endpoint });
});
afterAll(async () => {
  await client.close();
  await broker.stop();
});

const run = (line: string): Promise<Ran> => cli([...line.split(' '), '--endpoint', broker.endpoint]);
const refusal = (exit: number, text: string) => ({ exit, stdout: '', stderr: expect.stringContaining(text) });

async function queueWithJob(name: string, group = name): Promise<JobQueue> {
  const queue = client.jobs(name, { group });
  await queue.create();
  await queue.add('job');
  return queue;
}

test.each([
  ['skipped', 'group reset-offset skipped --topic skipped --to now'],
  ['deleted', 'group delete deleted'],
  ['forgotten', 'group forget forgotten --topic forgotten'],
])('a job is %s only with --force', async (name, line) => {
  await queueWithJob(name);
  await setTimeout(5);
  expect(await run(line)).toEqual(refusal(2, '--force'));
  expect(await client.admin().lag(name)).toBe(1);
  expect(await run(`${line} --force`)).toMatchObject({ exit: 0 });
});

test('the group of a deleted queue needs no --force', async () => {
  await queueWithJob('retired');
  await run('topic delete retired');
  expect(await run('group delete retired')).toMatchObject({ exit: 0 });
});

test.each([
  ['mails', 'mails'],
  ['texts', 'senders'],
])('consume %s refuses the group %s of its workers', async (name, group) => {
  const queue = await queueWithJob(name, group);
  expect(await run(`consume ${name} --group ${group} --max 1`)).toEqual(refusal(2, 'leave out --group'));
  expect(await run(`consume ${name} --group look --from first --max 1`)).toMatchObject({ stdout: 'job\n' });
  expect(await queue.counts()).toMatchObject({ waiting: 1 });
});

test('message run starts a delayed job for other groups only with --all-groups', async () => {
  const queue = await queueWithJob('reminders');
  await client.jobs('reminders', { group: 'audit', consumeFromWhere: 'first' }).register();
  const { msgId } = await queue.add('later', { delayMs: 3_600_000 });

  const line = `message run ${msgId} --topic reminders --group reminders`;
  expect(await run(line)).toEqual(refusal(1, '--all-groups'));
  expect(await queue.state(msgId)).toMatchObject({ state: 'delayed' });
  expect(await run(`${line} --all-groups`)).toMatchObject({ exit: 0 });
});

test('consume keeps no memory for the messages that it has printed', async () => {
  await client.admin().createTopic('stream', { queues: 1 });
  await client.producer().sendBatch(Array.from({ length: 20 }, () => ({ topic: 'stream', body: 'x' })));

  const consume = async () => expect(await run('consume stream --max 20')).toMatchObject({ exit: 0 });
  expect(await mostRacesOfOnePromise(consume)).toBeLessThan(5);
});
