/**
 * Each conversation runs again and again through a proxy that breaks it one step later each time: before the first
 * byte, and inside and after each chunk of either side. Servers and clients run in this process, where an error without
 * a listener fails the run.
 */
import { writeFileSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { Duplex } from 'node:stream';
import { connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { WebSocket } from 'ws';
import { openDashboard } from '../../../src/cli/commands/open-dashboard.ts';
import { type ClientOptions, LedgerClient } from '../../../src/index.ts';
import { grpcFrame } from '../../../src/io/node/grpc-frames.ts';
import { dialStream } from '../../../src/io/node/streams.ts';
import { encodeRequest } from '../../../src/protocol/frame.ts';
import { Op, PROTOCOL_VERSION } from '../../../src/protocol/operations.ts';
import { authority } from '../../tools/support/certificates.ts';
import { TestClient } from '../../tools/support/gateway/test-client.ts';
import { TestGroup } from '../../tools/support/server/group.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';
import { tcpProxy } from '../../tools/support/tcp-proxy.ts';
import { drain, numbered, texts, until } from '../e2e/test-cluster.ts';

const HOST = '127.0.0.1';
const ca = authority();
const credentials = { user: 'admin', password: 'password of the admin' };
const UPGRADE = [
  'connection: upgrade',
  'upgrade: websocket',
  `sec-websocket-key: ${Buffer.alloc(16).toString('base64')}`,
];
const WAYS = [(socket: Socket) => socket.resetAndDestroy(), (socket: Socket) => socket.end()];

/** Talks to a port. It must end when its connection breaks. @returns what it has heard */
type Conversation = (port: number, usesTls: boolean) => Promise<string>;

const closed = (emitter: NodeJS.EventEmitter): Promise<void> =>
  new Promise((resolve) => emitter.on('error', () => {}).once('close', resolve));

/** @returns what the conversation hears in the end, when nothing breaks it */
async function afterAllBreaks(target: number, conversation: Conversation, usesTls = false): Promise<string> {
  let heard = '';
  for (const way of WAYS) {
    for (let step = 0, wasBroken = true; wasBroken; step++) {
      const proxy = await breakingProxy(target, step, way);
      heard = await conversation(proxy.port, usesTls);
      wasBroken = await proxy.finish();
    }
  }
  return heard;
}

/** Breaks one connection at both of its ends, after so many steps of all connections. */
async function breakingProxy(target: number, steps: number, way: (socket: Socket) => void) {
  let left = steps;
  let broken: Promise<unknown> | null = null;
  const port = await tcpProxy(target, (client, dial) => {
    const server = dial();
    const ends = Promise.all([client, server].map(closed));
    const step = (): void => {
      if (left-- !== 0) return;
      broken = ends;
      for (const socket of [client, server]) if (socket.writable) way(socket);
    };
    const forward = (from: Socket, to: Socket): void => {
      from.on('data', (chunk: Buffer) => {
        for (const half of [chunk.subarray(0, chunk.length >> 1), chunk.subarray(chunk.length >> 1)]) {
          if (to.writable) to.write(half);
          step();
        }
      });
      from.on('end', () => to.end()).on('error', () => to.destroy());
    };
    server.once('connect', () => {
      step();
      forward(client, server);
      forward(server, client);
    });
  });
  /** Waits until client and server have given up the broken connection. @returns whether there was one */
  const finish = async (): Promise<boolean> => {
    left = -1;
    return (await broken) !== null;
  };
  return { port, finish };
}

function bytes(request: string): Conversation {
  return async (port, usesTls) => {
    const socket = usesTls ? connectTls({ host: HOST, port, ca: ca.cert }) : connect(port, HOST);
    let heard = '';
    socket.on('data', (chunk: Buffer) => (heard += chunk)).write(request);
    await closed(socket);
    return heard;
  };
}

const http = (line: string, headers = ['connection: close'], body = ''): Conversation =>
  bytes([`${line} HTTP/1.1`, `host: ${HOST}`, ...headers, '', body].join('\r\n'));

/** The body is most of the request, so that a break falls into it. */
const post = (path: string, ...headers: string[]): Conversation =>
  http(
    `POST ${path}`,
    ['connection: close', 'content-type: application/json', 'content-length: 600', ...headers],
    'x'.repeat(600),
  );

function frame(content: Uint8Array): Conversation {
  return async (port, usesTls) => {
    const ws = new WebSocket(`${usesTls ? 'wss' : 'ws'}://${HOST}:${port}`, { ca: ca.cert });
    let heard = '';
    await closed(ws.on('open', () => ws.send(content)).on('message', (data) => (heard += data)));
    return heard;
  };
}

function hello(version: number): Conversation {
  const names = { clientId: 'c', namespace: '', zone: '', agent: 'test' };
  return frame(encodeRequest(Op.hello, 1, 0, { minVersion: version, maxVersion: version, ...names }));
}

const stranger: Conversation = (port, usesTls) =>
  new Promise((resolve) => {
    let heard = '';
    const onOpen = (): void => {
      heard = 'opened';
      stream.write(Buffer.alloc(64, 0xff));
    };
    const stream = dialStream(
      HOST,
      port,
      { onOpen, onData: () => {}, onClose: () => resolve(heard) },
      usesTls ? 'required' : undefined,
    );
  });

const remoting: Conversation = async (port, tls) => {
  await using client = new TestClient(port, { tls });
  return await client.ask('getRouteInfoByTopic', { topic: 'orders' }).then(({ code }) => `code ${code}`, String);
};

function grpc(method: string): Conversation {
  return async (port, usesTls) => {
    const socket = usesTls ? connectTls({ host: HOST, port, ca: ca.cert, ALPNProtocols: ['h2'] }) : connect(port, HOST);
    // On a TLS socket of its own, Node's client misses a reset that meets its first write, and waits for ever.
    // Node's types know only a pair of web streams.
    const createConnection = () => Duplex.from({ readable: socket, writable: socket } as never).on('error', () => {});
    const session = connectHttp2(`http://${HOST}:${port}`, { createConnection }).on('error', () => {});
    const call = session.request({ ':method': 'POST', ':path': `/apache.rocketmq.v2.MessagingService/${method}` });
    let heard = '';
    call.on('response', (headers) => (heard = String(headers['content-type'])));
    await Promise.race([closed(socket), closed(call.resume().end(grpcFrame(new Uint8Array(0))))]);
    session.destroy();
    socket.destroy();
    return heard;
  };
}

/** A client sends one message in each run, whatever breaks. */
async function expectSendsSurvive(target: number, scheme: string, options: ClientOptions): Promise<void> {
  const clientAt = (port: number) =>
    new LedgerClient({ endpoints: `${scheme}://${HOST}:${port}`, relay: 'always', logger: false, ...options });
  await using direct = clientAt(target);
  await direct.connect({ timeoutMs: 30_000 });
  await direct.admin().createTopic('orders', { queues: 1 });
  let sent = 0;
  await afterAllBreaks(target, async (port) => {
    await using client = clientAt(port);
    return (await client.producer().send({ topic: 'orders', body: `m${sent++}` })).msgId;
  });
  expect(sent).toBeGreaterThan(20);
  expect(texts(await drain(direct, { topic: 'orders', brokerName: 'a', queueId: 0 }))).toEqual(numbered(sent));
}

describe.each(['off', 'required'])('resets and half-closes with TLS %s', (mode) => {
  const usesTls = mode === 'required';
  let broker: OneBroker;
  beforeAll(async () => {
    broker = await OneBroker.start((directory) => {
      const file = (name: string, text: string): string => {
        writeFileSync(join(directory, name), text);
        return join(directory, name);
      };
      const keys = {
        tlsCertFile: file('tls', Object.values(ca.issue({ names: [HOST] })).join('')),
        caFile: file('ca', ca.cert),
      };
      const access = {
        clientAccess: 'enforce',
        adminPasswordFile: file('password', credentials.password),
        peerSecret: 'secret',
      };
      return { ...access, ...(usesTls ? keys : {}), clientTls: mode, peerTls: mode, adminTls: mode };
    });
  });
  afterAll(() => broker[Symbol.asyncDispose]());

  test.each<[string, number, Conversation, RegExp]>([
    [
      'client port: a web page',
      0,
      http('GET /', [...UPGRADE, 'sec-websocket-version: 13', 'origin: http://localhost']),
      / 403 /,
    ],
    ['client port: a malformed upgrade', 0, http('GET /', UPGRADE), / 400 /],
    ['client port: a health check', 0, http('GET /'), /ready/],
    ['client port: a job without a login', 0, post('/v1/queues/mails/jobs'), / 401 /],
    ['client port: another protocol', 0, bytes('PING\r\n'), / 400 /],
    ['client port: a malformed frame', 0, frame(Buffer.alloc(40, 0xff)), /./],
    ['client port: a frame that is too large', 0, frame(Buffer.alloc(70_000)), /^/],
    ['client port: an unknown version', 0, hello(999), /version/],
    ['client port: no login', 0, hello(PROTOCOL_VERSION), /log/],
    ['peer port: a stranger', 1, stranger, /opened/],
    ['admin port: metrics', 2, http('GET /metrics'), /ledgermq_raft_term/],
    ['admin port: an upgrade', 2, http('GET /livez', [...UPGRADE, 'connection: close']), / 200 /],
    ['admin port: another protocol', 2, bytes('PING\r\n'), / 400 /],
    ['admin port: a login to the dashboard', 2, post('/ui/api/login'), /not JSON/],
    ['remoting port: a request', 3, remoting, /^code \d/],
    ['remoting port: another protocol', 3, http('GET /'), /^$/],
    ['gRPC port: a call', 4, grpc('QueryRoute'), /grpc/],
    ['gRPC port: a stream', 4, grpc('Telemetry'), /grpc/],
    ['gRPC port: an unknown method', 4, grpc('Unknown'), /grpc/],
  ])('%s', async (_, above, conversation, answer) => {
    expect(await afterAllBreaks(broker.port + above, conversation, usesTls)).toMatch(answer);
    expect(broker.events.filter(([name]) => /^(dashboard|rocketmq gateway|http jobs) ended$/.test(name))).toEqual([]);
  });

  test('a client logs in and sends', () =>
    expectSendsSurvive(broker.port, usesTls ? 'wss' : 'ws', {
      credentials,
      ...(usesTls ? { tls: { ca: ca.cert } } : {}),
    }));

  if (usesTls) {
    test.each([0, 1, 2, 3, 4])('port P+%i refuses plaintext', async (above) => {
      expect(await afterAllBreaks(broker.port + above, http('GET /'))).toMatch(
        above === 0 || above === 2 ? / 426 / : /^$/,
      );
    });
  } else {
    test('the port of `ledgermq dashboard`', async () => {
      const dashboard = await openDashboard({ endpoints: [broker.endpoint], credentials }, 0);
      onTestFinished(() => dashboard.close());
      const { port, hash } = new URL(dashboard.url);
      const action = post('/ui/api/act', `authorization: Bearer ${hash.replace('#token=', '')}`);
      expect(await afterAllBreaks(Number(port), action)).toContain('not JSON');
      expect(await afterAllBreaks(Number(port), post('/ui/api/act'))).toContain(' 401 ');
      expect(await afterAllBreaks(Number(port), post('/ui/api/act', 'origin: http://other.example'))).toContain(
        ' 403 ',
      );
      expect(await afterAllBreaks(Number(port), http('GET /page.css'))).toContain(' 200 ');
    });
  }
});

test('resets and half-closes of relayed connections lose no send, and leave no relay behind', async () => {
  await using group = await TestGroup.make('silent');
  await group.start(1, 2, 3);
  await group.ready();
  const entry = [...group.servers.values()].find(({ replica }) => replica?.role().role !== 'leader')?.gateway;
  await expectSendsSurvive(entry?.port as number, 'ws', {});
  expect(entry?.relays?.bytesTo.replica).toBeGreaterThan(0);
  await until('all relays have ended', () => entry?.relays?.count === 0);
});
