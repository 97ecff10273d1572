/** The manual's table of permissions is exact: each choice in a row is enough, and no cell can be left out. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LedgerClient, NonRetryableError, type SendResult } from '../../../src/index.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';
import { type Need, needsTo } from './permission-table.ts';

const PASSWORD = 'the password of all users';

/** A job queue with a dead letter and a waiting job, and the client of the user on trial. */
interface Scene {
  readonly client: LedgerClient;
  readonly name: string;
  readonly dead: SendResult;
  readonly waiting: SendResult;
}

/** Words of the row, the name of a call, and the call. A call that lists nothing where it should returns false. */
type Trial = readonly [string, string, (scene: Scene) => Promise<unknown>];

const queueOf = (topic: string) => ({ topic, brokerName: 'a', queueId: 0 });

const TRIALS: readonly Trial[] = [
  ['send,', 'add()', ({ client, name }) => client.jobs(name).add('job')],
  ['change a schedule', 'setSchedule()', ({ client, name }) => client.jobs(name).setSchedule('s', { everyMs: 60_000 })],
  [' consume ', 'work()', ({ client, name }) => client.jobs(name).work(() => {})],
  [
    'without a group',
    'queryMessages()',
    async ({ client, name }) => (await client.admin().queryMessages({ topic: name, key: 'k' })).messages.length === 1,
  ],
  ['deduplication key', 'dedupKey()', ({ client, name }) => client.admin().dedupKey(name, 'k')],
  ["a job's state", 'state()', ({ client, name, waiting }) => client.jobs(name).state(waiting)],
  ["count a group's jobs", 'counts()', ({ client, name }) => client.jobs(name).counts()],
  ['list them', 'list()', ({ client, name }) => client.jobs(name).list({ state: 'waiting' })],
  ['remove a job', 'remove()', ({ client, name, waiting }) => client.jobs(name).remove(waiting)],
  ['replay a dead letter', 'retry()', ({ client, name, dead }) => client.jobs(name).retry(dead)],
  [
    'replay a dead letter',
    'replayAll()',
    async ({ client, name }) => (await client.admin().deadLetters(name).replayAll()) === 1,
  ],
  [
    'read retries and dead letters',
    'deadLetters()',
    async ({ client, name }) => (await client.admin().deadLetters(name).list()).letters.length === 1,
  ],
  ['first and last offset', 'range()', ({ client, name }) => client.pullConsumer().range(queueOf(name))],
  ['change a topic', 'updateTopic()', ({ client, name }) => client.admin().updateTopic(name, { queues: 2 })],
  ['delete a topic', 'deleteTopic()', ({ client, name }) => client.admin().deleteTopic(name)],
  ['members and lag', 'describeGroup()', ({ client, name }) => client.admin().describeGroup(name)],
  ['members and lag', 'lag()', async ({ client, name }) => (await client.admin().lag(name)) === 1],
  ['pause or limit', 'pause()', ({ client, name }) => client.jobs(name).pause()],
  ['pause or limit', 'limit()', ({ client, name }) => client.jobs(name).limit({ concurrency: 1 })],
  ['pause or limit', 'fair()', ({ client, name }) => client.jobs(name).fair()],
  [
    'reset its offsets',
    'resetOffsets()',
    ({ client, name }) => client.admin().resetOffsets(name, name, { timeMs: 0 }, { force: true }),
  ],
  ['delete a group', 'deleteGroup()', ({ client, name }) => client.admin().deleteGroup(name, { force: true })],
  ['purge its dead letters', 'purgeDeadLetters()', ({ client, name }) => client.admin().purgeDeadLetters(name)],
  ['forget a topic', 'forgetTopic()', ({ client, name }) => client.admin().forgetTopic(name, name, { force: true })],
];

let broker: OneBroker;
let admin: LedgerClient;
let scenes = 0;

const clientOf = (user: string): LedgerClient =>
  new LedgerClient({ endpoints: broker.endpoint, credentials: { user, password: PASSWORD } });

beforeAll(async () => {
  broker = await OneBroker.start((directory) => {
    const adminPasswordFile = join(directory, 'admin.password');
    writeFileSync(adminPasswordFile, PASSWORD);
    return { clientAccess: 'enforce', adminPasswordFile };
  });
  admin = clientOf('admin');
});

afterAll(async () => {
  await admin.close();
  await broker[Symbol.asyncDispose]();
});

async function fillQueue(name: string): Promise<Pick<Scene, 'dead' | 'waiting'>> {
  const queue = admin.jobs(name);
  await queue.create({ queues: 1 });
  const dead = await queue.add('dead');
  const worker = await queue.work(() => Promise.reject(new NonRetryableError('no')), { onError: () => {} });
  await queue.idle();
  await worker.close();
  return { dead, waiting: await queue.add('waiting', { keys: ['k'] }) };
}

/** @param chosen picks the user's actions from the row's needs. @returns `works`, or why the call did not */
async function outcome([words, , call]: Trial, chosen: (needs: Need[]) => Need[]): Promise<string> {
  const name = `queue-${++scenes}`;
  const jobs = await fillQueue(name);
  const permissions = chosen(needsTo(words, name, name)).map(({ resource, choices }) => ({
    resource,
    actions: choices,
  }));
  await admin.admin().users().create(name, { password: PASSWORD, permissions });

  await using client = clientOf(name);
  return await call({ client, name, ...jobs }).then((result) => (result === false ? 'empty' : 'works'), String);
}

/** Also leaves out the choices of other needs that would meet this one. */
function withoutNeed(needs: Need[], left: Need): Need[] {
  const meetsIt = (resource: string, action: string): boolean =>
    resource === left.resource && left.choices.includes(action);
  return needs
    .map(({ resource, choices }) => ({ resource, choices: choices.filter((action) => !meetsIt(resource, action)) }))
    .filter(({ choices }) => choices.length > 0);
}

test.each(TRIALS.map((trial) => [trial[1], trial] as const))('%s needs what its row names', async (_, trial) => {
  const row = needsTo(trial[0], 'T', 'G');
  const mostChoices = Math.max(...row.map(({ choices }) => choices.length));
  for (let at = 0; at < mostChoices; at++) {
    const oneEach = (needs: Need[]): Need[] =>
      needs.map(({ resource, choices }) => ({ resource, choices: [choices[at % choices.length] as string] }));
    expect.soft(await outcome(trial, oneEach), `with ${JSON.stringify(oneEach(row))}`).toBe('works');
  }

  for (const [left, { resource }] of row.entries()) {
    const without = await outcome(trial, (needs) => withoutNeed(needs, needs[left] as Need));
    expect.soft(without, `without ${resource}`).toMatch(/NO_PERMISSION|^empty$/);
  }
});
