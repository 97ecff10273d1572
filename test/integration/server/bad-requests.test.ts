import { connect } from 'node:net';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { refused, startDashboardHttp } from '../../../src/dashboard/http/http.ts';
import { LedgerClient } from '../../../src/index.ts';
import type { Listener } from '../../../src/io/net.ts';
import { createHttpServer } from '../../../src/io/node/http-server.ts';
import { listenerOf } from '../../../src/io/node/sockets.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';

let broker: OneBroker;
let dashboard: Listener;

const head = (line: string, ...headers: string[]) =>
  [`${line} HTTP/1.1`, 'host: localhost', ...headers, '', ''].join('\r\n');

async function answerTo(port: number, request: string): Promise<string> {
  const socket = connect(port, '127.0.0.1');
  socket.write(request);
  return Buffer.concat(await socket.toArray()).toString();
}

beforeAll(async () => {
  broker = await OneBroker.start(() => ({ autoCreateTopics: 'on' }));
  dashboard = await startDashboardHttp(0, async () => refused(404, 'NOT_FOUND', 'no page'));
}, 60_000);

afterAll(() => Promise.all([dashboard.close(), broker[Symbol.asyncDispose]()]));

describe.each([
  ['client', () => broker.port],
  ['admin', () => broker.port + 2],
  ['dashboard', () => dashboard.port],
])('the %s port names the fault', (_, port) => {
  test.each([
    ['an umlaut', head('GET /?q=müller'), / 400 .*escaped/s],
    ['a space', head('GET /?q=a b'), / 400 .*escaped/s],
    [
      'an umlaut before a large body',
      head('POST /?q=ü', 'content-length: 1000000') + 'x'.repeat(1_000_000),
      / 400 .*escaped/s,
    ],
    ['large headers', head('GET /', `cookie: ${'a'.repeat(18_000)}`), / 431 .*more than \d+ bytes/s],
    ['a bad header', head('POST /', 'content-length: many'), / 400 .*not valid.*Content-Length/s],
    ['no host', 'GET / HTTP/1.1\r\n\r\n', / 400 .*header Host/s],
    ['an expectation', head('GET /', 'expect: more'), / 417 .*100-continue/s],
    ['CONNECT', head('CONNECT localhost:1'), / 400 .*no proxy/s],
  ])('%s', async (_, request, answer) => {
    expect(await answerTo(port(), request)).toMatch(answer);
  });
});

test('a job is stored exactly if its answer says so', async () => {
  const post = (header: string, rest: string) =>
    answerTo(broker.port, head('POST /v1/queues/mails/jobs', header) + rest);
  expect(await post('transfer-encoding: chunked', '2\r\n{}\r\nzz\r\n')).toMatch(/ 400 .*chunk size/s);
  expect(await post('content-length: 8', '"müller"')).toMatch(/ 400 .*count bytes/s);
  expect(await post('content-length: 0', head('GET /?q=ü'))).toMatch(/^HTTP\/1.1 201 .* 400 .*escaped/s);

  await using client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
  expect(await client.jobs('mails').counts()).toMatchObject({ waiting: 1 });
}, 60_000);

test.each(['GET / HTTP/1.1\r\n', head('POST /', 'content-length: 2')])(
  'the unfinished request %j gets 408',
  async (request) => {
    const server = createHttpServer(
      { headersTimeout: 1_000, requestTimeout: 1_000, connectionsCheckingInterval: 100 },
      () => {},
    );
    const listener = await listenerOf(server, '127.0.0.1', 0);
    onTestFinished(() => listener.close());
    expect(await answerTo(listener.port, request)).toMatch(/ 408 .*in time/s);
  },
);
