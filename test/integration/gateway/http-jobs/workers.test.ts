/**
 * What workers need of sockets and logins. Their other rules are tested in simulated time, in
 * test/integration/jobs/http.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { formatReceipt, parseReceipt } from '../../../../src/gateway/http-jobs/workers/receipt.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';
import { beginUpload, call } from './http.ts';

const password = 'password of all';
const LOGIN = `authorization: Basic ${btoa(`admin:${password}`)}`;
const WAIT = { timeout: 100_000, interval: 200 };

let broker: OneBroker;
let client: LedgerClient;

const post = (path: string, user = 'admin', options: Parameters<typeof call>[2] = {}) =>
  call(broker.port, `POST ${path}`, { auth: `${user}:${password}`, ...options });
const workersOf = async (group: string) => (await client.admin().describeGroup(group))[0]?.pop?.consumers ?? [];

function createUser(name: string, action: string, ...resources: string[]) {
  const permissions = resources.map((resource) => ({ resource, actions: [action] }));
  return client.admin().users().create(name, { password, permissions });
}

beforeAll(async () => {
  broker = await OneBroker.start((directory) => {
    const adminPasswordFile = join(directory, 'password');
    writeFileSync(adminPasswordFile, password);
    return { clientAccess: 'enforce', adminPasswordFile, trustedProxies: '127.0.0.1', autoCreateTopics: 'on' };
  });
  client = new LedgerClient({ endpoints: broker.endpoint, credentials: { user: 'admin', password }, logger: false });
}, 60_000);

afterAll(async () => {
  await client.close();
  await broker[Symbol.asyncDispose]();
});

test('a receipt gives no right that its user lacks', async () => {
  await createUser('worker', 'Sub', 'Topic:videos', 'Group:videos');
  await createUser('sender', 'Pub', 'Topic:videos');
  await createUser('other-group', 'Sub', 'Topic:videos', 'Group:other');
  await createUser('other-topic', 'Sub', 'Topic:other', 'Group:videos');
  await client.jobs('videos').register();
  await post('videos/bulk', 'sender', { body: '{"jobs":[{"body":"x","keepResult":true},{"body":"x"}]}' });

  for (let count = 0; count < 2; count++) {
    const [{ receipt }] = (await post('videos/take', 'worker')).json.jobs;
    for (const path of [
      'take',
      ...['renew', 'finish', 'finish?take=1', 'fail', 'fail?retry=false', 'return'].map(
        (verb) => `attempts/${receipt}/${verb}`,
      ),
    ]) {
      expect(await call(broker.port, `POST videos/${path}`)).toMatchObject({ status: 401 });
      for (const user of ['sender', 'other-group', 'other-topic'])
        expect(await post(`videos/${path}`, user)).toMatchObject({ status: 403 });
    }
    const forOwnGroup = formatReceipt({ ...parseReceipt(receipt, 'videos'), group: 'other' });
    expect(await post(`videos/attempts/${forOwnGroup}/finish`, 'other-group')).toMatchObject({ status: 410 });
    const [verb, status] = count === 0 ? ['finish', 204] : ['finish?take=1', 200];
    expect(await post(`videos/attempts/${receipt}/${verb}`, 'worker')).toMatchObject({ status });
  }
}, 120_000);

test('a user who may not read the topic finds and removes a job by its key', async () => {
  const permissions = [
    { resource: 'Topic:keyed', actions: ['Pub'] },
    { resource: 'Group:keyed', actions: ['Sub'] },
  ];
  await client.admin().users().create('shop', { password, permissions });
  const { msgId } = await client.jobs('keyed').add('x', { dedupKey: 'k' });
  const ask = (method: string) => call(broker.port, `${method} keyed/jobs?dedupKey=k`, { auth: `shop:${password}` });
  expect((await ask('GET')).json).toEqual({ msgId, state: 'waiting' });
  expect(await ask('DELETE')).toMatchObject({ status: 204 });
}, 120_000);

test('a job fails with the reason if its worker may not see the jobs before it', async () => {
  await createUser('cutter', 'Sub', 'Topic:cuts', 'Group:cuts');
  const job = await client
    .jobs('cuts')
    .add('x', { after: [await client.jobs('secret').add('x', { keepResult: true })] });
  expect((await post('cuts/take?maxAttempts=1', 'cutter', { headers: { prefer: 'wait=0' } })).json).toEqual({
    jobs: [],
  });
  await expect
    .poll(() => client.jobs('cuts').state(job), WAIT)
    .toMatchObject({ reason: expect.stringMatching(/NO_PERMISSION.*secret/) });
}, 120_000);

test.each([
  ['GET videos/take', '', 405, /needs POST/],
  ['POST videos/take', '{"max":5}', 400, /into the query/],
  ['POST videos/take?invisibleMs=30', '', 400, /from 1s to 12h/],
  ['POST videos/take?max=101', '', 400, /from 1 to 100/],
  ['POST videos/take?name=a', '', 400, /there are group, max/],
  ['POST videos/attempts/None/finish', '', 400, /"None" is no receipt/],
  ['POST videos/attempts/x/ack', '', 404, /renew, log, finish, fail or return/],
  ['POST videos/jobs?properties=a', '', 400, /NAME=VALUE/],
])('%s with the body %j gets %i', async (line, body, status, detail) => {
  expect((await call(broker.port, line, { body, auth: `admin:${password}` })).json).toMatchObject({
    status,
    detail: expect.stringMatching(detail),
  });
});

test('clients that leave during large answers free their bytes', async () => {
  // Each answer has 24 MB.
  const body = '\0'.repeat(4_000_000);
  for (let count = 0; count < 4; count++) await client.jobs('large').add(body);
  for (let count = 0; count < 3; count++) {
    const { socket, answer } = beginUpload(broker.port, 'large/take', LOGIN);
    expect(await answer).toMatch(/ 200 /);
    socket.destroy();
  }
  expect((await post('large/take')).json.jobs[0].body === body).toBe(true);
}, 120_000);

test('500 idle workers with their own addresses leave room for senders, and a stopping broker answers them', async () => {
  await createUser('idle', 'Sub', 'Topic:idle', 'Group:idle');
  await client.jobs('idle').register();
  let isStopping = false;
  const work = async (at: number): Promise<void> => {
    const headers = { 'x-forwarded-for': `2001:db8:${at + 1}::1`, 'x-forwarded-proto': 'https', prefer: 'wait=60' };
    while (!isStopping) {
      const { status, json } = await post('idle/take', 'idle', { headers });
      expect(status, json.detail).toBe(200);
      if (json.jobs.length > 0)
        return void (await post(`idle/attempts/${json.jobs[0].receipt}/finish`, 'idle', { headers, body: '7' }));
    }
  };
  const workers = Array.from({ length: 500 }, (_, at) => work(at));
  await Promise.race([
    ...workers,
    expect.poll(async () => (await workersOf('idle')).length, WAIT).toBe(workers.length),
  ]);

  expect((await post('idle/jobs', 'admin', { headers: { prefer: 'wait=60' } })).json).toMatchObject({
    state: 'finished',
    result: 7,
  });
  isStopping = true;
  await broker.server.drain();
  await Promise.all(workers);
}, 240_000);
