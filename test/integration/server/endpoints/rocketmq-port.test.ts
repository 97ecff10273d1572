import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { create, fromBinary, type MessageShape, toBinary } from '@bufbuild/protobuf';
import { type ChannelCredentials, Client, credentials, Metadata } from '@grpc/grpc-js';
import { afterEach, expect, test, vi } from 'vitest';
import { freeBasePort } from '../../../../src/cli/local/local-ports.ts';
import { resolveConfig } from '../../../../src/config.ts';
import { GatewayCluster } from '../../../../src/gateway/rocketmq/cluster.ts';
import { GATEWAY_AGENT } from '../../../../src/gateway/rocketmq/gateway-counts.ts';
import {
  Code,
  MessagingService,
  QueryRouteResponseSchema,
} from '../../../../src/gateway/rocketmq/grpc/definition/rocketmq-v2_pb.ts';
import { nodeIo } from '../../../../src/io/node/io.ts';
import type { ReportEvent } from '../../../../src/metrics/events.ts';
import { RocketMqPort } from '../../../../src/server/endpoints/rocketmq-gateway.ts';
import { BrokerTls } from '../../../../src/server/security/broker-tls.ts';
import { authority } from '../../../tools/support/certificates.ts';
import { TestClient } from '../../../tools/support/gateway/test-client.ts';
import { metricValue } from '../../../tools/support/server/group.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';

const { input, output, name } = MessagingService.method.queryRoute;
const PLAIN = credentials.createInsecure();
/** Like the clients for Java and Go, which use TLS and accept every certificate. */
const TLS = credentials.createSsl(null, null, null, { rejectUnauthorized: false });

/** Asks for the route of a topic, with gRPC's own client. */
async function route(
  broker: OneBroker,
  secured: ChannelCredentials,
  host = '127.0.0.1',
): Promise<MessageShape<typeof output>> {
  // gRPC would send the IP address as the server's name, which Node refuses.
  const client = new Client(`${host}:${broker.port + 4}`, secured, { 'grpc.ssl_target_name_override': 'localhost' });
  const metadata = new Metadata();
  metadata.set('x-mq-client-id', 'test');
  const request = create(input, { topic: { name: 'orders' } });
  try {
    return await new Promise((resolve, reject) => {
      client.makeUnaryRequest(
        `/${MessagingService.typeName}/${name}`,
        (value: typeof request) => Buffer.from(toBinary(input, value)),
        (bytes) => fromBinary(QueryRouteResponseSchema, bytes),
        request,
        metadata,
        { deadline: Date.now() + 30_000 },
        (error, answer) => (answer === undefined ? reject(error) : resolve(answer)),
      );
    });
  } finally {
    client.close();
  }
}

const eventsOf = (broker: OneBroker, event: string) =>
  broker.events.filter(([found]) => found === event).map(([, fields]) => fields);

afterEach(() => vi.unstubAllEnvs());

test('the first clients start the gateway together, with and without TLS, over IPv4 and IPv6', async () => {
  await using broker = await OneBroker.start(() => ({
    host: '::',
    advertisedHost: '127.0.0.1',
    autoCreateTopics: 'on',
  }));
  const ways = [PLAIN, TLS].flatMap((secured) => ['127.0.0.1', '[::1]'].map((host) => [secured, host] as const));
  const answers = await Promise.all(ways.map(([secured, host]) => route(broker, secured, host)));
  expect(answers.map(({ status }) => status?.code)).toEqual(ways.map(() => Code.OK));
  expect(eventsOf(broker, 'rocketmq gateway started')).toEqual([{ port: broker.port + 4 }]);
  const metrics = await (await fetch(`http://127.0.0.1:${broker.port + 2}/metrics`)).text();
  expect(metricValue(metrics, 'ledgermq_rocketmq_call_milliseconds_count', { method: 'QueryRoute', code: 'OK' })).toBe(
    ways.length,
  );
  expect(metricValue(metrics, 'ledgermq_rocketmq_clients', { kind: 'unknown', language: 'unknown' })).toBe(1);
});

test('neither port refuses a connection while the gateway starts', async () => {
  await using broker = await OneBroker.start(() => ({}));
  expect(eventsOf(broker, 'rocketmq gateway started')).toEqual([]);
  let isServed = false;
  const knock = async (port: number): Promise<void> => {
    while (!isServed) {
      const socket = connect(port, '127.0.0.1');
      await once(socket, 'connect');
      socket.resetAndDestroy();
      await sleep(1);
    }
  };
  await using first = new TestClient(broker.port + 3);
  const served = Promise.all([route(broker, PLAIN), first.ask('getBrokerClusterInfo')]).finally(() => {
    isServed = true;
  });
  await Promise.all([served, knock(broker.port + 3), knock(broker.port + 4)]);
  expect(eventsOf(broker, 'rocketmq gateway ended')).toEqual([]);
});

test('a broker starts its gateway when that of another one connects: its clients may come at any time', async () => {
  await using broker = await OneBroker.start(() => ({}));
  const other = new GatewayCluster({ endpoints: broker.endpoint }, GATEWAY_AGENT);
  await expect.poll(() => eventsOf(broker, 'rocketmq gateway started'), { timeout: 30_000 }).toHaveLength(1);
  other.close();
});

test('with clientTls=required, clients need TLS, and they never get the login of the command line', async () => {
  const ca = authority();
  const pair = ca.issue({ names: ['localhost'] });
  await using broker = await OneBroker.start((directory) => {
    const files = { ca: ca.cert, cert: pair.cert, key: pair.key, password: 'top secret' };
    const path = (file: keyof typeof files): string => join(directory, file);
    for (const [file, content] of Object.entries(files)) writeFileSync(path(file as keyof typeof files), content);
    vi.stubEnv('LEDGERMQ_CA_FILE', path('ca'));
    vi.stubEnv('LEDGERMQ_USER', 'admin');
    vi.stubEnv('LEDGERMQ_PASSWORD_FILE', path('password'));
    const tls = {
      clientTls: 'required',
      tlsCertFile: path('cert'),
      tlsKeyFile: path('key'),
      advertisedHost: 'localhost',
    };
    return { ...tls, clientAccess: 'enforce', adminPasswordFile: path('password'), autoCreateTopics: 'on' };
  });
  const { status } = await route(broker, TLS);
  expect(status?.code).toBe(Code.UNAUTHORIZED);
  expect(eventsOf(broker, 'login')).toEqual([]);
  await expect(route(broker, PLAIN)).rejects.toThrow(/UNAVAILABLE/);
});

/** The ports alone, without a broker. */
async function openPorts(flags: Readonly<Record<string, string | number>>) {
  const [config, io] = [resolveConfig({ flags }), nodeIo()];
  const closed: unknown[] = [];
  const report: ReportEvent = (event, fields) => event === 'rocketmq port closed' && closed.push(fields);
  const ports = {
    tls: await BrokerTls.open(config, io, report),
    access: {},
    logins: () => null,
    hasGateways: () => false,
  };
  const opened = RocketMqPort.of(config, ports, io, report);
  await opened?.open();
  return { opened, closed, [Symbol.asyncDispose]: async () => opened?.close() };
}

const closedPort = (port: number, reason: string) => ({
  port,
  reason: expect.stringContaining(reason),
  remedy: expect.stringContaining('rocketmqClients'),
});

test('the ports stay closed if they are switched off, or belong to another replica', async () => {
  const port = await freeBasePort('127.0.0.1', 1);
  expect(await openPorts({ port, rocketmqClients: 'off' })).toMatchObject({ opened: null, closed: [] });
  await using ports = await openPorts({ port, replicas: `1@localhost:${port},2@localhost:${port + 3}` });
  expect(ports.closed).toEqual([closedPort(port + 4, 'replica 2'), closedPort(port + 3, 'replica 2')]);
});

test('a port in use is reported once, and served when it is free', async () => {
  const port = await freeBasePort('127.0.0.1', 1);
  const other = createServer().listen(port + 3, '127.0.0.1');
  await once(other, 'listening');
  await using ports = await openPorts({ port });
  await once(other.close(), 'close');
  const ask = async (): Promise<string> => {
    await using client = new TestClient(port + 3);
    return (await client.ask('getRouteInfoByTopic')).remark;
  };
  await expect.poll(ask, { timeout: 30_000 }).toBe('the request has no field topic');
  expect(ports.closed).toEqual([closedPort(port + 3, `127.0.0.1:${port + 3}`)]);
});
