/** A proxy in front of a broker on loopback. */
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { type AddressInfo, connect, createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { LedgerClient } from '../../../../src/index.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';
import { call } from '../../gateway/http-jobs/http.ts';

const HOST = '127.0.0.1';
const FORWARDED = { 'x-forwarded-for': '203.0.113.7' };
const REMEDY = 'clientAccess is not set';

/** Adds a header to the handshake of each connection. @returns its endpoint */
async function proxyTo(port: number): Promise<string> {
  const server = createServer((client) => {
    const broker = connect(port, HOST);
    for (const socket of [client, broker]) socket.on('error', () => {});
    client.once('data', (head) => {
      broker.write(String(head).replace('\r\n', '\r\nX-Real-IP: 203.0.113.7\r\n'));
      client.pipe(broker).pipe(client);
    });
  });
  await once(server.listen(0, HOST), 'listening');
  onTestFinished(() => void server.close());
  return `ws://${HOST}:${(server.address() as AddressInfo).port}`;
}

/** @returns the bytes of the answer to an empty request, as text */
async function queryRoute(port: number, headers: object): Promise<string> {
  const session = connectHttp2(`http://${HOST}:${port + 4}`);
  const stream = session.request({
    ':method': 'POST',
    ':path': '/apache.rocketmq.v2.MessagingService/QueryRoute',
    'content-type': 'application/grpc',
    'x-mq-client-id': 'test',
    ...headers,
  });
  const answer = Buffer.concat(await stream.end(Buffer.alloc(5)).toArray());
  session.destroy();
  return String(answer);
}

test('without a written clientAccess, forwarded requests are refused in each protocol', async () => {
  await using broker = await OneBroker.start(() => ({ autoCreateTopics: 'on' }));
  expect(await call(broker.port, 'POST mails/jobs')).toMatchObject({ status: 201 });

  for (const headers of [FORWARDED, { forwarded: 'for=203.0.113.7' }, { via: '1.1 proxy' }])
    expect(await call(broker.port, 'POST mails/take', { headers })).toMatchObject({
      status: 403,
      json: { detail: expect.stringContaining(REMEDY) },
    });

  await using client = new LedgerClient({ endpoints: await proxyTo(broker.port), logger: false });
  const producer = client.producer({ deliveryTimeoutMs: 1_000 });
  await expect(producer.send({ topic: 'mails', body: '' })).rejects.toThrow(REMEDY);

  expect(await queryRoute(broker.port, FORWARDED)).toContain(REMEDY);
  expect(await queryRoute(broker.port, {})).not.toContain(REMEDY);
  // The check of a balancer shows nothing.
  expect((await fetch(`http://${HOST}:${broker.port}/`, { headers: FORWARDED })).status).toBe(200);
}, 60_000);

test('with clientAccess=open, they are served', async () => {
  await using broker = await OneBroker.start(() => ({ autoCreateTopics: 'on', clientAccess: 'open' }));
  expect(await call(broker.port, 'POST mails/jobs', { headers: FORWARDED })).toMatchObject({ status: 201 });

  await using client = new LedgerClient({ endpoints: await proxyTo(broker.port), relay: 'always', logger: false });
  expect(await client.jobs('mails').counts()).toMatchObject({ waiting: 1 });
}, 60_000);
