import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { type ClientHttp2Session, type ClientHttp2Stream, connect } from 'node:http2';
import { connect as connectTcp, createServer, type Socket } from 'node:net';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { afterEach, expect, test } from 'vitest';
import { RocketMqGateway } from '../../../../src/gateway/rocketmq/gateway.ts';
import {
  Code,
  HeartbeatResponseSchema,
  TelemetryCommandSchema,
} from '../../../../src/gateway/rocketmq/grpc/definition/rocketmq-v2_pb.ts';
import { GrpcStatus } from '../../../../src/io/grpc.ts';
import type { Listener } from '../../../../src/io/net.ts';
import { grpcFrame } from '../../../../src/io/node/grpc-frames.ts';
import { nodeIo } from '../../../../src/io/node/io.ts';
import { listenerOf } from '../../../../src/io/node/sockets.ts';
import { authority } from '../../../tools/support/certificates.ts';
import { TestClient } from '../../../tools/support/gateway/test-client.ts';

/**
 * What clients without a login, or from another address, get from a gateway that requires logins. No call here needs a
 * broker.
 */
const HOST = '127.0.0.1';
const MIB = 1024 * 1024;
const SECRET = 'of shop';

let gateway: RocketMqGateway;
let port: number;
let noBroker: Listener;
const sessions: ClientHttp2Session[] = [];
const errors: unknown[] = [];

async function start(maxConnections: number): Promise<void> {
  noBroker = await listenerOf(createServer(), HOST, 0);
  const free = await listenerOf(createServer(), HOST, 0);
  port = free.port;
  await free.close();
  const keys = authority().issue({ names: ['localhost'] });
  const own = {
    host: HOST,
    advertisedHost: HOST,
    port,
    endpoints: [`ws://${HOST}:${noBroker.port}`],
    clientId: 'gateway',
  };
  gateway = await RocketMqGateway.listen(
    { ...own, maxBodyBytes: 4 * MIB, maxConnections, access: 'enforce' },
    nodeIo(),
    (error) => errors.push(error),
    { mode: 'optional', keys: () => keys, acceptedPlain: () => () => undefined, refused: () => undefined },
    {
      find: async () => ({ passwords: [SECRET], reason: 'the secret is wrong', isCertain: true }),
      failed: () => undefined,
    },
  );
}

afterEach(async () => {
  for (const session of sessions.splice(0)) session.destroy();
  await gateway.close();
  await noBroker.close();
  expect(errors.splice(0)).toEqual([]);
});

async function open(socket?: Socket): Promise<ClientHttp2Session> {
  const session = connect(`http://${HOST}:${port}`, {
    maxSessionMemory: 200,
    ...(socket && { createConnection: () => socket }),
  });
  sessions.push(session.on('error', () => undefined));
  await once(session, 'remoteSettings');
  return session;
}

function call(session: ClientHttp2Session, method: string, isSigned: boolean): ClientHttp2Stream {
  const time = new Date().toISOString().replace(/\.\d+|[:-]/g, '');
  const signature = createHmac('sha1', SECRET).update(time).digest('hex');
  const authorization = `MQv2-HMAC-SHA1 Credential=shop, SignedHeaders=x-mq-date-time, Signature=${signature}`;
  const headers = {
    ':method': 'POST',
    ':path': `/apache.rocketmq.v2.MessagingService/${method}`,
    'x-mq-client-id': 'c1',
  };
  return session
    .request({ ...headers, ...(isSigned && { authorization, 'x-mq-date-time': time }) })
    .on('error', () => undefined);
}

/** @returns UNAUTHORIZED, UNRECOGNIZED_CLIENT_TYPE for the first one before the client has sent its settings, or OK */
async function heartbeat(session: ClientHttp2Session): Promise<number | undefined> {
  const chunks = await call(session, 'Heartbeat', true)
    .end(grpcFrame(new Uint8Array(0)))
    .toArray();
  return fromBinary(HeartbeatResponseSchema, Buffer.concat(chunks).subarray(5)).status?.code;
}

test('unfinished requests without a login are refused before they fill the memory, and users are still served', async () => {
  await start(10);
  const unauthenticated = await open();
  const unfinished = grpcFrame(new Uint8Array(4 * MIB)).subarray(0, -1);
  const refusals = Array.from({ length: 20 }, async () => {
    const stream = call(unauthenticated, 'SendMessage', false);
    stream.write(unfinished);
    return Number((await once(stream, 'response'))[0]['grpc-status']);
  });
  expect(await Promise.any(refusals)).toBe(GrpcStatus.resourceExhausted);
  expect(await heartbeat(await open())).toBe(Code.UNRECOGNIZED_CLIENT_TYPE);
});

test('connections without a login get only half of all, so that users can still connect', async () => {
  await start(4);
  const user = await open();
  await heartbeat(user);
  const oldest = await open();
  const closed = once(oldest, 'close');
  await open();
  await open();
  await closed;
  for (const session of [user, await open()]) expect(await heartbeat(session)).not.toBe(Code.UNAUTHORIZED);
});

test('both protocols share one limit of connections', async () => {
  await start(1);
  const remoting = await listenerOf(
    createServer((socket) => gateway.accept('remoting', socket)),
    HOST,
    0,
  );
  const ask = async (): Promise<string> => {
    await using client = new TestClient(remoting.port);
    return await client.ask('heartbeat').then(({ remark }) => remark, String);
  };
  const first = await open();
  expect(await ask()).toContain('the connection has closed');
  first.destroy();
  await expect.poll(ask, { timeout: 30_000 }).toContain('requires a login');
  await remoting.close();
});

test('a classic client may connect long before its first request, but then gives way to others', async () => {
  await start(1);
  const server = createServer((socket) => gateway.accept('remoting', socket));
  const remoting = await listenerOf(server, HOST, 0);
  const silent = new TestClient(remoting.port);
  const [accepted] = await once(server, 'connection');
  expect(accepted.timeout).toBe(120_000);
  await Promise.all([once(silent.socket, 'close'), open()]);
  await remoting.close();
});

/** A connection on which the gateway sees this address of the client. */
async function from(address: string): Promise<Socket> {
  const server = createServer((socket) => {
    gateway.accept('grpc', Object.defineProperty(socket, 'remoteAddress', { value: address }));
    server.close();
  });
  return connectTcp((await listenerOf(server, HOST, 0)).port, HOST);
}

test('a signature from another machine is refused without TLS', async () => {
  await start(10);
  expect(await heartbeat(await open(await from('192.0.2.1')))).toBe(Code.UNAUTHORIZED);
});

test('clients of one user on different hosts share nothing, because permissions depend on the address', async () => {
  await start(10);
  const first = await open();
  const telemetry = call(first, 'Telemetry', true);
  telemetry.write(
    grpcFrame(
      toBinary(TelemetryCommandSchema, create(TelemetryCommandSchema, { command: { case: 'settings', value: {} } })),
    ),
  );
  await once(telemetry, 'data');
  expect(await heartbeat(first)).toBe(Code.OK);
  expect(await heartbeat(await open(await from('127.0.0.2')))).toBe(Code.UNRECOGNIZED_CLIENT_TYPE);
});
