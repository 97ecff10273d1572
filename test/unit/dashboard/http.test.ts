import { request } from 'node:http';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { startDashboardHttp } from '../../../src/dashboard/http/http.ts';
import { PageService } from '../../../src/dashboard/http/service.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import { checkToken } from '../../../src/dashboard/start.ts';
import type { Listener } from '../../../src/io/net.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { FakeCluster } from '../../tools/support/dashboard/fake-cluster.ts';

const BROWSER = { 'user-agent': 'Mozilla/5.0 (X11; Linux x86_64) Chrome/143' };
const TOKEN = { authorization: 'Bearer secret' };

let listener: Listener;
let cluster: FakeCluster;
beforeEach(async () => {
  cluster = new FakeCluster();
  await cluster.withTopic('orders');
  const sources = sourcesOf(cluster.port());
  const files = { html: '<html>', css: 'body {}', script: async () => 'start()' };
  const service = new PageService(files, {
    endpoints: cluster.port().endpoints,
    admit: ({ authorization }) => {
      checkToken(authorization, 'secret');
      return sources;
    },
  });
  listener = await startDashboardHttp(0, (request) => service.answer(request));
});
afterEach(() => listener.close());

interface Answer {
  readonly status: number;
  readonly headers: Readonly<Record<string, unknown>>;
  readonly text: string;
}

/** fetch() cannot send a host of choice. */
function ask(path: string, headers: Record<string, string> = TOKEN, method = 'GET', body?: string): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const asked = request({ host: '127.0.0.1', port: listener.port, path, method, headers }, async (response) => {
      let text = '';
      for await (const chunk of response.setEncoding('utf8')) text += chunk;
      resolve({ status: response.statusCode ?? 0, headers: response.headers, text });
    });
    asked.on('error', reject);
    asked.end(body);
  });
}
const code = ({ status, text }: Answer): [number, string] => [status, JSON.parse(text).code];
const create = JSON.stringify({ act: 'createTopic', topic: 'fresh' });
const topics = async (): Promise<string[]> =>
  (JSON.parse((await ask('/ui/api/topics')).text) as { rows: { topic: string }[] }).rows.map(({ topic }) => topic);

test('the files of the page are open, may load only each other, and work under a prefix', async () => {
  for (const prefix of ['/', '/tools/mq/']) {
    const page = await ask(prefix, BROWSER);
    expect([page.status, page.text, page.headers['content-type']]).toEqual([200, '<html>', 'text/html; charset=utf-8']);
    expect(page.headers['content-security-policy']).toMatch(/^default-src 'none'; script-src 'self';/);
    expect((await ask(`${prefix}page.js`, BROWSER)).text).toBe('start()');
    expect((await ask(`${prefix}page.css`, BROWSER)).text).toBe('body {}');
    const data = await ask(`${prefix}ui/api/topics`);
    expect([data.status, data.headers['cache-control']]).toEqual([200, 'no-store']);
  }
  expect(code(await ask('/server.ts', BROWSER))).toEqual([404, 'NOT_FOUND']);
});

test.each([
  ['no token', {}],
  ['a wrong token', { authorization: 'Bearer Secret' }],
  ['a part of the token', { authorization: 'Bearer secre' }],
  ['the token alone', { authorization: 'secret' }],
])('%s: neither data nor actions', async (_, headers) => {
  expect(code(await ask('/ui/api/topics', headers))).toEqual([401, 'UNAUTHORIZED']);
  expect(code(await ask('/ui/api/body?id=0', headers))).toEqual([401, 'UNAUTHORIZED']);
  expect(code(await ask('/ui/api/act', headers, 'POST', create))).toEqual([401, 'UNAUTHORIZED']);
  expect(await topics()).toEqual(['orders']);
});

test.each([
  ['a page of another site', { ...BROWSER, origin: 'https://shop.example' }],
  ['a foreign name that leads here', { ...BROWSER, host: 'rebound.example' }],
  [
    'a frame on another site',
    { ...BROWSER, 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'iframe' },
  ],
])('%s is refused, even with the token', async (_, headers) => {
  const all = { ...TOKEN, ...headers };
  expect(code(await ask('/ui/api/topics', all))).toEqual([403, 'FORBIDDEN']);
  expect(code(await ask('/ui/api/act', all, 'POST', create))).toEqual([403, 'FORBIDDEN']);
  expect(code(await ask('/', all))).toEqual([403, 'FORBIDDEN']);
  expect(await topics()).toEqual(['orders']);
});

test('a browser that comes by a public name learns which names work here', async () => {
  expect(JSON.parse((await ask('/', { ...BROWSER, host: 'mq.example.com' })).text).message).toBe(
    'the host name "mq.example.com" is not allowed here: use an IP address, or a private name, such as one without a dot or one that ends with .internal',
  );
});

test('actions need POST and JSON; an error has its code and reason', async () => {
  expect(code(await ask('/ui/api/act'))).toEqual([405, 'FORBIDDEN']);
  expect(code(await ask('/ui/api/act', TOKEN, 'POST', '{'))).toEqual([400, 'BAD_REQUEST']);
  expect((await ask('/ui/api/act', TOKEN, 'POST', create)).status).toBe(200);
  expect(await topics()).toEqual(['fresh', 'orders']);
  expect(code(await ask('/ui/api/group?group=nobody'))).toEqual([404, 'GROUP_NOT_FOUND']);
});

test('a request that is too long gets an answer', async () => {
  expect(code(await ask('/ui/api/act', TOKEN, 'POST', ' '.repeat(16 * 1024 * 1024 + 1)))).toEqual([
    413,
    'MESSAGE_TOO_LARGE',
  ]);
});

test('a user who was deleted must log in again; one broker group that does not know the user yet is only named', async () => {
  const port = cluster.port();
  const denying = new Set(['a']);
  const denied = sourcesOf({
    ...port,
    port: port.port.through((request, send) =>
      denying.has(request.brokerName)
        ? Promise.reject(new LedgerError('AUTHENTICATION_FAILED', request.brokerName))
        : send(request),
    ),
  });
  const gate = { endpoints: [], admit: () => denied, login: async () => '', logout: () => '' };
  const topicsPage = {
    method: 'GET',
    url: '/ui/api/topics',
    address: '10.0.0.1',
    isEncrypted: false,
    body: async () => null,
  };
  const service = new PageService({ html: '', css: '', script: async () => '' }, gate);
  expect((await service.answer(topicsPage)).status).toBe(200);
  denying.add('b');
  denied.lists.topics.forget();
  const { status, body } = await service.answer(topicsPage);
  expect([status, JSON.parse(String(body))]).toMatchObject([401, { code: 'UNAUTHORIZED', login: 'password' }]);
});

test('if no broker answers, the answer names the addresses that were tried', async () => {
  for (const brokerName of ['a', 'b']) cluster.groups.away.add(brokerName);
  const { status, text } = await ask('/ui/api/messages?id=0102030405060708000000000000000A');
  expect([status, JSON.parse(text).failed.length]).toEqual([200, 2]);
});
