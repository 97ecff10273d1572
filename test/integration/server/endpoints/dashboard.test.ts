import { writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { LedgerClient } from '../../../../src/client/ledger-client.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';

const JSON_TYPE = { 'content-type': 'application/json' };

interface Reply {
  readonly status: number;
  readonly cookie: string | null;
  readonly json: Readonly<Record<string, unknown>>;
}

class Page {
  readonly #origin: string;
  constructor(broker: OneBroker) {
    this.#origin = `http://127.0.0.1:${broker.port + 2}`;
  }

  async ask(path: string, init: RequestInit = {}): Promise<Reply> {
    const response = await fetch(`${this.#origin}/ui/api/${path}`, init);
    return {
      status: response.status,
      cookie: response.headers.get('set-cookie'),
      json: (await response.json()) as Reply['json'],
    };
  }

  post(path: string, body: object, cookie = '', headers = {}): Promise<Reply> {
    return this.ask(path, {
      method: 'POST',
      headers: { ...JSON_TYPE, cookie, ...headers },
      body: JSON.stringify(body),
    });
  }

  async text(path: string): Promise<{ readonly status: number; readonly text: string }> {
    const response = await fetch(`${this.#origin}${path}`);
    return { status: response.status, text: await response.text() };
  }
}

test('without users, the admin port shows names and numbers, but no messages, and changes nothing', async () => {
  await using broker = await OneBroker.start(() => ({ autoCreateTopics: 'on' }));
  const page = new Page(broker);
  await using client = new LedgerClient({ endpoints: broker.endpoint });
  const { msgId } = await client.producer().send({ topic: 'orders', body: 'secret', keys: ['o-4711'] });

  expect(await page.text('/')).toMatchObject({ status: 200, text: expect.stringContaining('<title>LedgerMQ</title>') });
  expect(await page.text('/livez')).toEqual({ status: 200, text: 'ok\n' });
  const topics = await page.ask('topics');
  expect(topics).toMatchObject({
    status: 200,
    json: { allowed: [], user: null, rows: [{ topic: 'orders', messages: 1 }] },
  });
  expect(await page.ask(`messages?id=${msgId}`)).toMatchObject({
    json: { rows: [{ topic: 'orders', keys: [], bodyStart: null, size: 6 }] },
  });
  expect(await page.ask(`messages?key=${msgId}&topic=orders`)).toMatchObject({
    json: { rows: [{ msgId, keys: [], bodyStart: null }] },
  });
  const hexKey = 'A'.repeat(32);
  await client.producer().send({ topic: 'orders', body: 'secret', keys: [hexKey], dedupKey: hexKey });
  expect(await page.ask(`messages?key=${hexKey}&topic=orders`)).toMatchObject({ json: { rows: [] } });
  for (const path of [
    'messages?topic=orders',
    'messages?topic=orders&key=o-4711',
    `message?id=${msgId}`,
    `body?id=${msgId}`,
    'export?group=billing',
    'deadLetters?group=billing',
  ])
    expect(await page.ask(path)).toMatchObject({ status: 403, json: { code: 'READ_ONLY' } });
  expect(await page.post('act', { act: 'createTopic', topic: 'fresh' })).toMatchObject({
    status: 403,
    json: { code: 'READ_ONLY' },
  });
  expect((await page.ask('topics')).json['total']).toBe(1);
});

test('without users, the data of the pages needs the token of the port, however its path is written', async () => {
  await using broker = await OneBroker.start((directory) => {
    const adminTokenFile = join(directory, 'token');
    writeFileSync(adminTokenFile, 'sesame\n');
    return { adminTokenFile };
  });
  // fetch() would simplify the path.
  const statusOf = (path: string, headers = {}): Promise<number | undefined> =>
    new Promise((resolve, reject) => {
      get({ host: '127.0.0.1', port: broker.port + 2, path, headers }, (answer) =>
        resolve(answer.resume().statusCode),
      ).on('error', reject);
    });
  expect(await statusOf('/')).toBe(200);
  for (const path of [
    '/ui/api/topics',
    '/ui/./api/topics',
    '/ui/x/%2e%2e/api/topics',
    '/ui\\api\\topics',
    '/prefix/ui/api/topics',
  ]) {
    expect([path, await statusOf(path)]).toEqual([path, 401]);
    expect([path, await statusOf(path, { authorization: 'Bearer sesame' })]).toEqual([path, 200]);
  }
  const failures = (): number => broker.events.filter(([name]) => name === 'login failed').length;
  expect(failures()).toBe(0);
  expect([await statusOf('/ui/api/topics', { authorization: 'Bearer guessed' }), failures()]).toEqual([401, 1]);
});

test('with users, people log in, and the brokers check what they may do', async () => {
  await using broker = await OneBroker.start((directory) => {
    const [adminPasswordFile, signingKeyFile] = [join(directory, 'password'), join(directory, 'key')];
    writeFileSync(adminPasswordFile, 'top secret\n');
    writeFileSync(signingKeyFile, 'k'.repeat(64));
    return { clientAccess: 'enforce', adminPasswordFile, signingKeyFile };
  });
  const page = new Page(broker);
  await using client = new LedgerClient({
    endpoints: broker.endpoint,
    credentials: { user: 'admin', password: 'top secret' },
  });
  await client.admin().createTopic('orders', { queues: 1 });
  const permissions = [{ resource: 'Topic:*', actions: ['List', 'Get'] }];
  await client.admin().users().create('ann', { password: 'anns', permissions });

  expect(await page.ask('topics')).toMatchObject({ status: 401, json: { code: 'UNAUTHORIZED', login: 'password' } });
  expect(await page.post('act', { act: 'createTopic', topic: 'fresh' })).toMatchObject({ status: 401 });
  expect(await page.post('login', { user: 'ann', password: 'wrong' })).toMatchObject({ status: 401, cookie: null });
  // The form of another site cannot log anybody in.
  expect(await page.ask('login', { method: 'POST', body: '{"user":"ann","password":"anns"}' })).toMatchObject({
    status: 400,
    cookie: null,
  });

  const { cookie } = await page.post('login', { user: 'ann', password: 'anns' });
  expect(cookie).toMatch(/^ledgermq-\d+=[\w-]{32}; Max-Age=43200; HttpOnly; SameSite=Strict$/);
  const [ann = ''] = cookie?.split(';') ?? [];
  expect(await page.ask('topics', { headers: { cookie: ann } })).toMatchObject({
    status: 200,
    json: { user: 'ann', total: 1 },
  });
  expect(await page.post('act', { act: 'createTopic', topic: 'fresh' }, ann)).toMatchObject({
    status: 403,
    json: { code: 'NO_PERMISSION' },
  });
  const [admin = ''] = (await page.post('login', { user: 'admin', password: 'top secret' })).cookie?.split(';') ?? [];
  expect(await page.post('act', { act: 'createTopic', topic: 'fresh' }, admin)).toMatchObject({ status: 200 });
  expect(await page.ask('topics', { headers: { cookie: ann } })).toMatchObject({ json: { user: 'ann' } });

  await page.post('logout', {}, ann);
  expect(await page.ask('topics', { headers: { cookie: ann } })).toMatchObject({ status: 401 });
  const logins = broker.events.filter(([name]) => name.startsWith('dashboard login'));
  expect(logins.map(([name, { user, address }]) => [name, user, address])).toEqual([
    ['dashboard login failed', 'ann', '127.0.0.1'],
    ['dashboard login', 'ann', '127.0.0.1'],
    ['dashboard login', 'admin', '127.0.0.1'],
  ]);

  await Promise.all(Array.from({ length: 10 }, () => page.post('login', { user: 'bob', password: 'guessed' })));
  expect(await page.post('login', { user: 'bob', password: 'guessed' })).toMatchObject({ status: 429 });
  const reasons = broker.events
    .filter(([name]) => name === 'login failed')
    .map(([, { user, reason }]) => `${user}: ${reason}`);
  expect(new Set(reasons)).toEqual(
    new Set([
      'ann: the password is wrong',
      'bob: there is no such user',
      'bob: too many logins to the dashboard have failed',
    ]),
  );
});

/** A broker with users, and a client of its administrator. */
async function secured(
  settings: Readonly<Record<string, string>> = {},
): Promise<{ broker: OneBroker; page: Page; client: LedgerClient }> {
  const broker = await OneBroker.start((directory) => {
    const adminPasswordFile = join(directory, 'password');
    writeFileSync(adminPasswordFile, 'top secret');
    return { clientAccess: 'enforce', adminPasswordFile, ...settings };
  });
  const client = new LedgerClient({
    endpoints: broker.endpoint,
    credentials: { user: 'admin', password: 'top secret' },
  });
  onTestFinished(async () => {
    await client.close();
    await broker[Symbol.asyncDispose]();
  });
  return { broker, page: new Page(broker), client };
}

const sessionOf = async (page: Page, user: string, password: string): Promise<string> =>
  (await page.post('login', { user, password })).cookie?.split(';')[0] ?? '';

test("permissions apply to the browser's address without a signing key", async () => {
  const { page, client } = await secured({ trustedProxies: '127.0.0.0/8' });
  await client.admin().createTopic('orders', { queues: 1 });
  const permissions = [{ resource: 'Topic:*', actions: ['Sub'], sources: ['127.0.0.0/8', '198.51.100.7'] }];
  await client.admin().users().create('ann', { password: 'anns', permissions });

  const topicsAt = async (browser: string): Promise<unknown> => {
    const proxied = { 'x-forwarded-for': browser, 'x-forwarded-proto': 'https' };
    const { cookie } = await page.post('login', { user: 'ann', password: 'anns' }, '', proxied);
    return (await page.ask('topics', { headers: { ...proxied, cookie: cookie?.split(';')[0] ?? '' } })).json;
  };
  expect(await topicsAt('198.51.100.7')).toMatchObject({ total: 1 });
  expect(await topicsAt('203.0.113.9')).toMatchObject({ total: 0 });
});

test('behind a trusted proxy, failed logins keep out one user at one browser', async () => {
  const { broker, page, client } = await secured({ trustedProxies: '127.0.0.0/8' });
  await client.admin().users().create('ann', { password: 'anns' });
  const login = (browser: string, user: string, password: string): Promise<Reply> =>
    page.post('login', { user, password }, '', { 'x-forwarded-for': browser, 'x-forwarded-proto': 'https' });
  await Promise.all(Array.from({ length: 10 }, () => login('198.51.100.7', 'ann', 'wrong')));
  expect(await login('198.51.100.7', 'ann', 'anns')).toMatchObject({ status: 429 });
  expect(await login('198.51.100.7', 'admin', 'top secret')).toMatchObject({ status: 200 });
  expect(await login('2001:db8::1', 'ann', 'anns')).toMatchObject({
    status: 200,
    cookie: expect.stringMatching(/; Secure$/),
  });
  expect(broker.events.findLast(([name]) => name === 'dashboard login')?.[1]).toEqual({
    user: 'ann',
    address: '2001:db8::1',
  });
}, 60_000);

test('without trusted proxies, X-Forwarded-For is ignored', async () => {
  const { broker, page } = await secured();
  await page.post('login', { user: 'admin', password: 'top secret' }, '', { 'x-forwarded-for': '198.51.100.7' });
  expect(broker.events.find(([name]) => name === 'dashboard login')?.[1]).toEqual({
    user: 'admin',
    address: '127.0.0.1',
  });
});

test('the first request after its user was deleted ends a session, although its lists are fresh', async () => {
  const { page, client } = await secured();
  await client.admin().createTopic('orders', { queues: 1 });
  await client
    .admin()
    .users()
    .create('ann', { password: 'anns', permissions: [{ resource: 'Topic:*', actions: ['List', 'Get'] }] });
  const headers = { cookie: await sessionOf(page, 'ann', 'anns') };
  expect(await page.ask('topics', { headers })).toMatchObject({ status: 200, json: { total: 1 } });
  await client.admin().users().delete('ann');
  for (const path of ['topics', 'topic?topic=orders', 'messages?topic=orders'])
    expect(await page.ask(path, { headers })).toMatchObject({ status: 401, json: { login: 'password' } });
}, 60_000);

test('a replay into a forbidden topic names the missing permission', async () => {
  const { broker, page, client } = await secured();
  for (const topic of ['orders', 'payments']) await client.admin().createTopic(topic, { queues: 1 });
  const pops = client.popConsumer({ group: 'billing', topic: 'orders' });
  await pops.pop(1, 1);
  await client.producer().send({ topic: 'orders', body: 'poison' });
  const [popped] = await pops.pop(1, 30_000);
  await popped?.deadLetter();
  const permissions = [
    { resource: 'Group:billing', actions: ['All'] },
    { resource: 'Topic:orders', actions: ['Sub'] },
  ];
  await client.admin().users().create('ann', { password: 'anns', permissions });
  const cookie = await sessionOf(page, 'ann', 'anns');
  const request = { group: 'billing', letters: [{ brokerName: 'a', offset: 0, replays: 0 }] };
  await using anns = new LedgerClient({ endpoints: broker.endpoint, credentials: { user: 'ann', password: 'anns' } });
  const letters = anns.admin().deadLetters('billing');
  for (const changes of [{}, { topic: 'payments' }]) {
    const refusal = { code: 'NO_PERMISSION', message: expect.stringContaining(`Topic:${changes.topic ?? 'orders'}`) };
    expect((await page.post('act', { act: 'replay', ...request, changes }, cookie)).json).toMatchObject({
      refused: [refusal],
    });
    await expect(letters.replay(await letters.get({ brokerName: 'a', offset: 0 }), changes)).rejects.toMatchObject(
      refusal,
    );
  }
  const letter = await letters.get({ brokerName: 'a', offset: 0 });
  const atOnce = await Promise.allSettled([1, 2, 3].map(() => anns.admin().deadLetters('billing').replay(letter)));
  expect(atOnce).toMatchObject([1, 2, 3].map(() => ({ reason: { code: 'NO_PERMISSION' } })));
  for (const topic of ['%DLQ%billing', 'SCHEDULE_TOPIC_XXXX'])
    await expect(client.admin().deadLetters('billing').replay(letter, { topic })).rejects.toMatchObject({
      code: 'BAD_NAME',
    });
  expect((await page.ask('messages?topic=payments', { headers: { cookie } })).json['message']).toContain(
    'has no permission',
  );
}, 60_000);

test('a retry runs a dead letter once, which then no longer counts as dead', async () => {
  const { page, client } = await secured();
  await client.admin().createTopic('orders', { queues: 1 });
  await client.jobs('orders').addMany([{ body: 'a' }, { body: 'b' }]);
  for (const popped of await client.popConsumer({ group: 'orders', topic: 'orders' }).pop(2, 30_000))
    await popped.deadLetter();
  const cookie = await sessionOf(page, 'admin', 'top secret');
  const retry = async (replays: number) =>
    (
      await page.post(
        'act',
        { act: 'replay', group: 'orders', letters: [{ brokerName: 'a', offset: 0, replays }], retry: true },
        cookie,
      )
    ).json;
  expect(await retry(0)).toMatchObject({ replayed: [{ to: { topic: 'orders', offset: 2 } }], refused: [] });
  expect(await retry(1)).toMatchObject({ replayed: [], refused: [{ code: 'CHANGED' }] });
  await expect
    .poll(async () => (await page.ask('deadLetters', { headers: { cookie } })).json['groups'], { timeout: 30_000 })
    .toEqual([{ group: 'orders', deadLetters: 1 }]);
  const findings = async () => JSON.stringify((await page.ask('overview', { headers: { cookie } })).json['problems']);
  expect(await findings()).toContain('New dead letters');
  await client.jobs('orders').retryAll();
  await expect.poll(findings).not.toContain('New dead letters');
}, 60_000);

test('a setting switches the pages off', async () => {
  await using broker = await OneBroker.start(() => ({ dashboard: 'off' }));
  const page = new Page(broker);
  expect(await page.text('/')).toMatchObject({ status: 404 });
  expect(await page.text('/ui/api/topics')).toMatchObject({ status: 404 });
});
