import { writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { LedgerClient } from '../../src/client/ledger-client.ts';
import { OneBroker } from './one-broker.ts';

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
    return { status: response.status, cookie: response.headers.get('set-cookie'), json: (await response.json()) as Reply['json'] };
  }

  post(path: string, body: object, cookie = ''): Promise<Reply> {
    return this.ask(path, { method: 'POST', headers: { ...JSON_TYPE, cookie }, body: JSON.stringify(body) });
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
  expect(topics).toMatchObject({ status: 200, json: { allowed: [], user: null, rows: [{ topic: 'orders', messages: 1 }] } });
  expect(await page.ask(`messages?id=${msgId}`)).toMatchObject({ json: { rows: [{ topic: 'orders', keys: [], size: 6 }] } });
  for (const path of [
    'messages?topic=orders',
    `message?id=${msgId}`,
    `body?id=${msgId}`,
    'export?group=billing',
    'deadLetters?group=billing',
  ])
    expect(await page.ask(path)).toMatchObject({ status: 403, json: { code: 'READ_ONLY' } });
  expect(await page.post('act', { act: 'createTopic', topic: 'fresh' })).toMatchObject({ status: 403, json: { code: 'READ_ONLY' } });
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
      get({ host: '127.0.0.1', port: broker.port + 2, path, headers }, (answer) => resolve(answer.resume().statusCode)).on('error', reject);
    });
  expect(await statusOf('/')).toBe(200);
  for (const path of ['/ui/api/topics', '/ui/./api/topics', '/ui/x/%2e%2e/api/topics', '/ui\\api\\topics', '/prefix/ui/api/topics']) {
    expect([path, await statusOf(path)]).toEqual([path, 401]);
    expect([path, await statusOf(path, { authorization: 'Bearer sesame' })]).toEqual([path, 200]);
  }
});

test('with users, people log in, and the brokers check what they may do', async () => {
  await using broker = await OneBroker.start((directory) => {
    const [adminPasswordFile, signingKeyFile] = [join(directory, 'password'), join(directory, 'key')];
    writeFileSync(adminPasswordFile, 'top secret\n');
    writeFileSync(signingKeyFile, 'k'.repeat(64));
    return { clientAccess: 'enforce', adminPasswordFile, signingKeyFile };
  });
  const page = new Page(broker);
  await using client = new LedgerClient({ endpoints: broker.endpoint, credentials: { user: 'admin', password: 'top secret' } });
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
  expect(await page.ask('topics', { headers: { cookie: ann } })).toMatchObject({ status: 200, json: { user: 'ann', total: 1 } });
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
});

test('a setting switches the pages off', async () => {
  await using broker = await OneBroker.start(() => ({ dashboard: 'off' }));
  const page = new Page(broker);
  expect(await page.text('/')).toMatchObject({ status: 404 });
  expect(await page.text('/ui/api/topics')).toMatchObject({ status: 404 });
});
