import { once } from 'node:events';
import { Client, credentials, status } from '@grpc/grpc-js';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { RocketMqGateway } from '../../../../src/gateway/rocketmq/gateway.ts';
import { nodeIo } from '../../../../src/io/node/io.ts';
import { freePort } from '../../../tools/support/gateway/test-gateway.ts';

/** A gateway that requires logins, asked by gRPC's own client without one. */
const HOST = '127.0.0.1';
const [SERVING, NOT_SERVING, SERVICE_UNKNOWN] = [1, 2, 3];

let gateway: RocketMqGateway;
let client: Client;

beforeEach(async () => {
  const io = nodeIo();
  const port = await freePort(io);
  const own = { host: HOST, advertisedHost: HOST, port, endpoints: [], clientId: 'gateway' };
  gateway = await RocketMqGateway.listen(
    { ...own, maxBodyBytes: 1_024, maxConnections: 10, access: 'enforce' },
    io,
    console.error,
  );
  client = new Client(`${HOST}:${port}`, credentials.createInsecure());
});

afterEach(async () => {
  client.close();
  await gateway.close();
});

const encode = (service: string): Buffer =>
  Buffer.from(service === '' ? [] : [0x0a, service.length, ...Buffer.from(service)]);
const decode = (answer: Buffer): number | undefined => (answer[0] === 0x08 ? answer[1] : undefined);

function check(request: Buffer): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    const path = '/grpc.health.v1.Health/Check';
    client.makeUnaryRequest(path, Buffer.from, decode, request, (error, answer) =>
      error === null ? resolve(answer) : reject(error),
    );
  });
}

test('Check knows the server and its service', async () => {
  expect(await check(encode(''))).toBe(SERVING);
  expect(await check(encode('apache.rocketmq.v2.MessagingService'))).toBe(SERVING);
  await expect(check(encode('other'))).rejects.toMatchObject({ code: status.NOT_FOUND });
  await expect(check(Buffer.from([0x0a, 9]))).rejects.toMatchObject({ code: status.INVALID_ARGUMENT });
});

test.each([
  ['', SERVING],
  ['other', SERVICE_UNKNOWN],
])('Watch of "%s" reports that the gateway stops, and does not delay it', async (service, first) => {
  const watch = client.makeServerStreamRequest('/grpc.health.v1.Health/Watch', encode, decode, service);
  const seen: unknown[] = [];
  watch.on('data', (answer) => seen.push(answer));
  await once(watch, 'data');
  await Promise.all([gateway.drain(), once(watch, 'end')]);
  expect(seen).toEqual([first, NOT_SERVING]);
});
