import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { ClientCore } from '../../../../src/client/client-core.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';
import { beginUpload, call } from './http.ts';

const credentials = { user: 'admin', password: 'password of the admin' };
const MAY_SEND = { resource: 'Topic:mails', actions: ['Pub'] };

let broker: OneBroker;
let admin: LedgerClient;

const add = (auth: string | undefined, headers = {}) =>
  call(broker.port, 'POST mails/jobs', { headers, ...(auth && { auth }) });
const from = (address: string, scheme = 'https') => ({ 'x-forwarded-for': address, 'x-forwarded-proto': scheme });
const eventsOf = (name: string, user: string) =>
  broker.events.filter(([found, fields]) => found === name && fields['user'] === user);
const createUser = (name: string, sources?: string[]) =>
  admin
    .admin()
    .users()
    .create(name, { password: 'pass: word', permissions: [{ ...MAY_SEND, ...(sources && { sources }) }] });

beforeAll(async () => {
  broker = await OneBroker.start((directory) => {
    writeFileSync(join(directory, 'password'), credentials.password);
    return { clientAccess: 'enforce', adminPasswordFile: join(directory, 'password'), trustedProxies: '127.0.0.1' };
  });
  admin = new LedgerClient({ endpoints: broker.endpoint, credentials, logger: false });
  await admin.admin().createTopic('mails', { queues: 1 });
  await admin.jobs('mails').register();
}, 60_000);

afterAll(async () => {
  await admin.close();
  await broker[Symbol.asyncDispose]();
});

test('a request without a login is asked for one', async () => {
  for (const headers of [{}, { authorization: 'Bearer token' }])
    expect(await add(undefined, headers)).toMatchObject({
      status: 401,
      headers: { 'www-authenticate': expect.stringMatching(/^Basic /) },
    });
}, 60_000);

test('a user who may only send logs in once, adds jobs, and nothing else', async () => {
  await createUser('shop');
  const { json, status } = await add('shop:pass: word');
  expect(status).toBe(201);
  const logins = eventsOf('login', 'shop').length;
  for (const line of [`GET mails/jobs/${json.msgId}`, `DELETE mails/jobs/${json.msgId}`])
    expect(await call(broker.port, line, { auth: 'shop:pass: word' })).toMatchObject({
      status: 403,
      json: { code: 'NO_PERMISSION' },
    });
  expect(eventsOf('login', 'shop')).toHaveLength(logins);

  const waited = await add('shop:pass: word', { prefer: 'wait=60' });
  expect(waited).toMatchObject({ status: 202, json: { waitError: { code: 'NO_PERMISSION' } } });
  expect(await admin.jobs('mails').state(waited.json.msgId)).toMatchObject({ state: 'waiting' });
}, 60_000);

test('permissions and the log see the address of the client, whose password needs TLS', async () => {
  await createUser('office', ['10.0.0.0/8']);
  await createUser('local', ['127.0.0.1']);
  expect(await add('office:pass: word', from('10.1.2.3'))).toMatchObject({ status: 201 });
  expect(await add('office:pass: word', from('203.0.113.7'))).toMatchObject({ status: 403 });
  expect(await add('local:pass: word', from('203.0.113.7'))).toMatchObject({ status: 403 });
  expect(await add('office:pass: word', from('10.1.2.3', 'http'))).toMatchObject({
    status: 403,
    json: { detail: expect.stringMatching(/TLS/) },
  });
  expect(eventsOf('login', 'office')[0]?.[1]).toMatchObject({ address: '10.1.2.3:0' });
}, 60_000);

test('wrong logins get one answer and are logged, also if they must wait', async () => {
  await createUser('known');
  expect(await add('known:pass: word')).toMatchObject({ status: 201 });
  const guesses = Array.from({ length: 40 }, (_, at) =>
    add(`${at % 2 === 0 ? 'known' : 'nobody'}:guess ${at}`, from('203.0.113.9')),
  );
  await Promise.race(guesses);
  expect(await add('known:pass: word', from('10.0.0.1'))).toMatchObject({ status: 201 });
  const answers = Map.groupBy(await Promise.all(guesses), ({ status }) => status);
  expect([...answers.keys()].sort()).toEqual([401]);
  expect(new Set(answers.get(401)?.map(({ text }) => text)).size).toBe(1);
  expect(broker.events).toContainEqual(['login failed', expect.objectContaining({ address: '203.0.113.9' })]);
}, 120_000);

test('a changed password and a deleted user take effect', async () => {
  await createUser('leaving');
  expect(await add('leaving:pass: word')).toMatchObject({ status: 201 });
  await admin.admin().users().setPassword('leaving', 'another');
  expect(await add('leaving:another')).toMatchObject({ status: 201 });
  expect(await add('leaving:pass: word')).toMatchObject({ status: 401 });
  const { waiting } = await admin.jobs('mails').counts();
  await admin.admin().users().delete('leaving');
  // A request that meets the end of its connection cannot know its outcome.
  await expect.poll(async () => (await add('leaving:another')).status, { timeout: 90_000 }).toBe(401);
  expect(await admin.jobs('mails').counts()).toMatchObject({ waiting });
}, 120_000);

test('a job whose password changes during its upload gets 401, not a timeout', async () => {
  await createUser('slow');
  const auth = 'slow:pass: word';
  await add(auth);
  const { socket, answer } = beginUpload(
    broker.port,
    'mails/jobs',
    `authorization: Basic ${btoa(auth)}`,
    'content-length: 2',
  );
  await add(auth);
  await admin.admin().users().setPassword('slow', 'another');
  await expect.poll(() => eventsOf('login failed', 'slow'), { timeout: 60_000 }).not.toEqual([]);
  socket.write('{}');
  expect(await answer).toMatch(/^HTTP.1.1 401/);
}, 120_000);

test("a sender registers its queue's own group, and no other", async () => {
  await admin.admin().createTopic('bare');
  await admin
    .admin()
    .users()
    .create('sender', { password: 'secret', permissions: [{ resource: 'Topic:*', actions: ['Pub'] }] });
  const addBare = (query = '') => call(broker.port, `POST bare/jobs${query}`, { auth: 'sender:secret' });
  const refused = await addBare('?group=other');
  expect([refused.status, refused.text]).toEqual([
    403,
    expect.stringMatching(/takes no jobs.*topic create bare --workers other/),
  ]);

  const added = await addBare();
  expect(added.status).toBe(201);
  expect(added.headers).not.toHaveProperty('ledgermq-warning');
  expect(await admin.jobs('bare').counts()).toMatchObject({ waiting: 1 });
}, 60_000);

test.each([
  ['Pub', 'Get', false],
  ['Sub', 'Get', true],
  ['Pub', 'Sub', false],
  ['Sub', 'Sub', true],
])(
  "with %s on the topic and %s on the group, a user sees a dead letter's error: %s",
  async (onTopic, onGroup, isShown) => {
    const name = `${onTopic}-${onGroup}`;
    const permissions = [
      { resource: 'Topic:*', actions: [onTopic] },
      { resource: 'Group:*', actions: [onGroup] },
    ];
    await admin.admin().users().create(name, { password: 'secret', permissions });
    await admin.admin().createTopic(name);
    const jobs = admin.jobs(name);
    const { msgId } = await jobs.add('private');
    await using _worker = await jobs.work((job) => Promise.reject(new Error(job.text())), {
      maxAttempts: 1,
      onError() {},
    });
    await jobs.idle();

    const { json, text } = await call(broker.port, `GET ${name}/jobs/${msgId}`, { auth: `${name}:secret` });
    expect([json.state, text.includes('private')]).toEqual(['deadLetter', isShown]);
    await using own = new LedgerClient({ endpoints: broker.endpoint, credentials: { user: name, password: 'secret' } });
    const { body } = await (own.core as ClientCore).askLeader('a', Op.deadLetterMarks, { group: name, from: 0, to: 1 });
    expect(JSON.stringify(body).includes('private')).toBe(onGroup === 'Sub' && onTopic === 'Sub');
  },
  60_000,
);

test('many hosts share a login, and each keeps its own rights and its address in the log', async () => {
  await createUser('fleet');
  const auth = 'fleet:pass: word';
  const hosts = Array.from({ length: 100 }, (_, at) => `10.${at % 2}.9.${at}`);
  const statuses = () => Promise.all(hosts.map(async (host) => (await add(auth, from(host))).status));
  const logged = (name: string) => eventsOf(name, 'fleet').map(([, fields]) => fields['address']);
  expect(await statuses()).toEqual(hosts.map(() => 201));
  expect(logged('login')).toEqual(expect.arrayContaining(hosts.map((host) => `${host}:0`)));
  expect(await statuses()).toEqual(hosts.map(() => 201));
  expect(logged('login')).toHaveLength(100 + 1);

  const permissions = [
    MAY_SEND,
    { ...MAY_SEND, effect: 'Deny', sources: ['10.1.0.0/16'] },
    { resource: 'Group:mails', actions: ['Sub'] },
    { resource: 'Topic:granted', actions: ['Pub', 'Sub'] },
    { resource: 'Group:granted', actions: ['Sub'] },
  ] as const;
  await admin.admin().createTopic('granted');
  const { msgId } = await admin.jobs('granted').add('first');
  await admin.admin().users().update('fleet', { permissions });
  // Each is the first request of its host since the change, to a queue that the shared client has not seen.
  for (const [line, host, status] of [
    [`GET granted/jobs/${msgId}`, '10.0.9.90', 200],
    ['POST granted/jobs', '10.0.9.92', 201],
    ['POST granted/take', '10.0.9.94', 200],
  ] as const)
    expect(await call(broker.port, line, { auth, headers: from(host) })).toMatchObject({ status });
  for (const _ of ['outdated scope', 'new scopes'])
    expect(await statuses()).toEqual(hosts.map((_, at) => (at % 2 === 0 ? 201 : 403)));
  expect(logged('access refused')).toEqual(expect.arrayContaining(hosts.filter((_, at) => at % 2 === 1)));

  const { json } = await add(auth, from('10.0.9.98'));
  expect(
    await call(broker.port, `DELETE mails/jobs/${json.msgId}`, { auth, headers: from('10.0.9.98') }),
  ).toMatchObject({ status: 204 });
  expect(broker.events.findLast(([name]) => name.includes('remove'))?.[1]).toMatchObject({ address: '10.0.9.98:0' });

  await admin.admin().users().setPassword('fleet', 'another');
  const lookUp = () => call(broker.port, `GET mails/jobs/${json.msgId}`, { auth, headers: from('10.0.9.96') });
  await expect.poll(async () => (await lookUp()).status, { timeout: 90_000 }).toBe(401);
}, 180_000);
