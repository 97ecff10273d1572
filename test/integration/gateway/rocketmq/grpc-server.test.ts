import { once } from 'node:events';
import { type ClientHttp2Session, type ClientHttp2Stream, connect, constants } from 'node:http2';
import { connect as connectTcp, createServer, type Socket } from 'node:net';
import { duplexPair } from 'node:stream';
import { Client, credentials, Metadata, status } from '@grpc/grpc-js';
import { afterEach, expect, test } from 'vitest';
import { type GrpcCall, GrpcError, type GrpcMethod, GrpcStatus } from '../../../../src/io/grpc.ts';
import type { Listener } from '../../../../src/io/net.ts';
import { grpcFrame } from '../../../../src/io/node/grpc-frames.ts';
import { type GrpcServer, grpcServer } from '../../../../src/io/node/grpc-server.ts';
import { listenerOf } from '../../../../src/io/node/sockets.ts';

/** The server against gRPC's own client for Node. */
const BOUNDS = { maxUnauthenticated: 10, maxCalls: 100, maxRequestBytes: 1_000_000, idleMs: 60_000 };
const asIs = (bytes: Buffer): Buffer => bytes;

let server: GrpcServer;
let listener: Listener;
let client: Client;
const errors: unknown[] = [];
const sockets: Socket[] = [];

async function serve(answer: GrpcMethod, bounds: Partial<typeof BOUNDS> = {}): Promise<void> {
  server = grpcServer(new Map([['/test/Method', answer]]), { ...BOUNDS, ...bounds }, (error) => errors.push(error));
  listener = await listenerOf(createServer({ noDelay: true }, server.accept), '127.0.0.1', 0, server.close);
  client = new Client(`127.0.0.1:${listener.port}`, credentials.createInsecure());
}

const unary = (answer: (request: Uint8Array, call: GrpcCall) => Promise<Uint8Array>): Promise<void> =>
  serve({ kind: 'unary', answer });

function ask(request: Buffer, path = '/test/Method', timeoutMs = 10_000, metadata = new Metadata()): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(
      path,
      asIs,
      asIs,
      request,
      metadata,
      { deadline: Date.now() + timeoutMs },
      (error, answer) => (error === null ? resolve(answer as Buffer) : reject(error)),
    );
  });
}

/**
 * A connection of plain HTTP/2, which does nothing by itself: like a proxy, it neither cancels calls nor connects
 * again.
 */
async function bare(): Promise<{ readonly session: ClientHttp2Session; readonly socket: Socket; freeze(): void }> {
  const socket = connectTcp({ port: listener.port, host: '127.0.0.1', noDelay: true }).on('error', () => undefined);
  sockets.push(socket);
  const [near, far] = duplexPair();
  socket.pipe(far).pipe(socket);
  const session = connect('http://127.0.0.1', { createConnection: () => near }).on('error', () => undefined);
  await once(session, 'remoteSettings');
  // After freeze(), nothing reaches the server, not even the answer to a ping.
  return { session, socket, freeze: () => void far.unpipe(socket).resume() };
}

function open(
  session: ClientHttp2Session,
  text: string,
  headers: Readonly<Record<string, string>> = {},
): ClientHttp2Stream {
  const stream = session
    .request({ ':method': 'POST', ':path': '/test/Method', ...headers })
    .on('error', () => undefined);
  stream.write(grpcFrame(Buffer.from(text)));
  return stream;
}

const closed = (closing: ClientHttp2Stream | Socket): Promise<unknown> =>
  new Promise((resolve) => closing.once('close', resolve));

/** Resolves with the gRPC status when both sides of the call are closed. */
async function statusOf(stream: ClientHttp2Stream): Promise<number> {
  let found = Number.NaN;
  for (const event of ['response', 'trailers'])
    stream.on(event, (headers: Record<string, string>) => (found = Number(headers['grpc-status'])));
  await closed(stream.resume());
  return found;
}

const ECHO: GrpcMethod = {
  kind: 'stream',
  answer: (requests, call) => {
    call.admit?.();
    return requests;
  },
};

afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.destroy();
  client.close();
  await listener.close();
  expect(errors.splice(0)).toEqual([]);
});

test('a call has its request, its metadata and the time that the client waits', async () => {
  const seen: unknown[] = [];
  await unary(async (request, call) => {
    seen.push(call.metadata('x-name'), call.isEncrypted, call.timeoutMs > 5_000 && call.timeoutMs <= 10_000);
    return request;
  });
  const metadata = new Metadata();
  metadata.set('x-name', 'blue');
  expect((await ask(Buffer.from('hello'), undefined, undefined, metadata)).toString()).toBe('hello');
  expect(seen).toEqual(['blue', false, true]);
});

test('large requests and answers pass, in parallel', async () => {
  await unary(async (request) => request);
  const bodies = Array.from({ length: 20 }, (_, i) => Buffer.alloc(900_000, i));
  const answers = await Promise.all(bodies.map((body) => ask(body)));
  expect(answers.map((answer, i) => answer.equals(bodies[i] as Buffer))).toEqual(bodies.map(() => true));
});

test('refusals have the status that the client understands', async () => {
  await unary(async () => {
    throw new GrpcError(GrpcStatus.unauthenticated, 'no login: größer');
  });
  await expect(ask(Buffer.from('x'))).rejects.toMatchObject({
    code: status.UNAUTHENTICATED,
    details: 'no login: größer',
  });
  await expect(ask(Buffer.from('x'), '/test/Other')).rejects.toMatchObject({ code: status.UNIMPLEMENTED });
  await expect(ask(Buffer.alloc(1_000_001))).rejects.toMatchObject({ code: status.RESOURCE_EXHAUSTED });
});

test('a bug in a method ends only its call, and is reported', async () => {
  await unary(async (request) => {
    if (request.length === 1) throw new TypeError('a bug');
    return request;
  });
  await expect(ask(Buffer.from('x'))).rejects.toMatchObject({ code: status.INTERNAL });
  expect((await ask(Buffer.from('xy'))).toString()).toBe('xy');
  expect(errors.splice(0)).toMatchObject([{ message: 'a bug' }]);
});

test('the signal of a call is aborted when the client gives up', async () => {
  const aborted = Promise.withResolvers<void>();
  await unary(async (request, { signal }) => {
    signal.addEventListener('abort', () => aborted.resolve());
    await aborted.promise;
    return request;
  });
  const call = client.makeUnaryRequest('/test/Method', asIs, asIs, Buffer.from('x'), () => undefined);
  call.cancel();
  // The deadline includes connecting, and the call must reach its handler.
  const timedOut = ask(Buffer.from('x'), undefined, 3_000);
  await expect(timedOut).rejects.toMatchObject({ code: status.DEADLINE_EXCEEDED });
  await aborted.promise;
});

test('the server learns whether the client has read an answer', async () => {
  const received: Promise<boolean>[] = [];
  const asked = Promise.withResolvers<void>();
  const answered = Promise.withResolvers<void>();
  await unary(async (request, call) => {
    received.push(call.received());
    if (request.toString() === 'lost') {
      asked.resolve();
      await answered.promise;
    }
    return request;
  });
  await Promise.all(['a', 'b', 'c'].map((text) => ask(Buffer.from(text))));
  expect(await Promise.all(received)).toEqual([true, true, true]);
  const lost = ask(Buffer.from('lost')).catch(() => undefined);
  await asked.promise;
  await listener.close();
  answered.resolve();
  await lost;
  expect(await received[3]).toBe(false);
});

test('an answer on a connection that ends in order counts as received', async () => {
  const received: Promise<boolean>[] = [];
  const asked = Promise.withResolvers<void>();
  const release = Promise.withResolvers<void>();
  await unary(async (request, call) => {
    if (received.push(call.received()) === 2) asked.resolve();
    await release.promise;
    return request;
  });
  const answers = Promise.all(['a', 'b'].map((text) => ask(Buffer.from(text))));
  await asked.promise;
  const ended = server.drain();
  release.resolve();
  expect((await answers).map(String)).toEqual(['a', 'b']);
  expect(await Promise.all(received)).toEqual([true, true]);
  await ended;
});

test('both sides send while the call is open', async () => {
  await serve({
    kind: 'stream',
    answer: async function* (requests) {
      yield Buffer.from('ready');
      for await (const request of requests) yield request;
      yield Buffer.from('end');
    },
  });
  const call = client.makeBidiStreamRequest('/test/Method', asIs, asIs);
  const received: string[] = [];
  for await (const answer of call) {
    received.push(answer.toString());
    if (received.length <= 3) call.write(Buffer.from(`question ${received.length}`));
    else call.end();
  }
  expect(received).toEqual(['ready', 'question 1', 'question 2', 'question 3', 'end']);
});

test('drain() lets calls finish', async () => {
  const entered = Promise.withResolvers<void>();
  const release = Promise.withResolvers<void>();
  await unary(async (request) => {
    entered.resolve();
    await release.promise;
    return request;
  });
  const asked = ask(Buffer.from('last'));
  await entered.promise;
  const drained = server.drain();
  release.resolve();
  expect((await asked).toString()).toBe('last');
  await drained;
});

test.each([
  ['closes after its only call, as a proxy does', false, true],
  ['breaks while another call is open', true, false],
])('an answer on a connection that %s', async (_what, hasOther, isReceived) => {
  const received = Promise.withResolvers<boolean>();
  await unary(async (request, call) => {
    received.resolve(call.received());
    freeze();
    return request;
  });
  const { session, socket, freeze } = await bare();
  if (hasOther) open(session, 'never complete');
  expect(await statusOf(open(session, 'x').end())).toBe(status.OK);
  socket.destroy();
  expect(await received.promise).toBe(isReceived);
});

test.each([false, true])('a silent stream outlasts the idle time, also during a drain: %s', async (isDraining) => {
  await serve(ECHO, { idleMs: 500 });
  const { session, socket } = await bare();
  const stream = open(session, 'first');
  await once(stream, 'data');
  if (isDraining) void server.drain();
  const ended = closed(socket).then(() => 'closed');
  for (let probes = 0; probes < 2; probes++)
    expect(await Promise.race([once(session, 'remoteSettings').then(() => 'probe'), ended])).toBe('probe');
  expect(await statusOf(stream.end())).toBe(status.OK);
  await ended;
});

test('a silent stream ends if its client answers nothing', async () => {
  const aborted = Promise.withResolvers<unknown>();
  const answer = (requests: AsyncIterable<Uint8Array>, call: GrpcCall): AsyncIterable<Uint8Array> => {
    call.admit?.();
    aborted.resolve(once(call.signal, 'abort'));
    return requests;
  };
  await serve({ kind: 'stream', answer }, { idleMs: 300 });
  const { session, freeze } = await bare();
  await once(open(session, 'first'), 'data');
  freeze();
  await aborted.promise;
});

test('thousands of cancelled calls do not end their connection', async () => {
  await unary(async (request) => request);
  const { session } = await bare();
  for (let round = 0; round < 40; round++) {
    const streams = Array.from({ length: 50 }, () => open(session, 'x'));
    await new Promise((resolve) => session.ping(resolve));
    for (const stream of streams) stream.destroy(new Error('cancelled'));
    await Promise.all(streams.map(closed));
  }
  expect(await statusOf(open(session, 'x').end())).toBe(status.OK);
});

test('cancelled calls whose methods still run are limited', async () => {
  const release = Promise.withResolvers<Uint8Array>();
  let entered = Promise.withResolvers<void>();
  const answer = (): Promise<Uint8Array> => {
    entered.resolve();
    return release.promise;
  };
  await serve({ kind: 'unary', answer }, { maxCalls: 2 });
  const { session } = await bare();
  for (let calls = 0; calls < 4; calls++) {
    const stream = open(session, 'x').end();
    await entered.promise;
    entered = Promise.withResolvers();
    stream.close(constants.NGHTTP2_CANCEL);
  }
  const refused = open(session, 'x').end();
  await closed(refused);
  expect(refused.rstCode).toBe(constants.NGHTTP2_ENHANCE_YOUR_CALM);
  release.resolve(Buffer.from('x'));
  expect(await statusOf(open(session, 'x').end())).toBe(status.OK);
});

test.each(['whose method hangs', 'whose request is incomplete', 'that has begun to answer'])(
  'grpc-timeout ends a call %s',
  async (which) => {
    const calls: GrpcCall[] = [];
    const hang = async (request: Uint8Array, call: GrpcCall): Promise<Uint8Array> => {
      calls.push(call);
      await once(call.signal, 'abort');
      return request;
    };
    await (which.includes('answer') ? serve(ECHO) : unary(hang));
    const stream = open((await bare()).session, 'x', { 'grpc-timeout': '200m' });
    if (which.includes('hangs')) stream.end();
    expect(await statusOf(stream)).toBe(status.DEADLINE_EXCEEDED);
    for (const call of calls) expect([call.signal.aborted, await call.received()]).toEqual([true, false]);
  },
);

test('a grpc-timeout of a century does not end a call', async () => {
  await serve(ECHO);
  const { session } = await bare();
  const long = open(session, 'x', { 'grpc-timeout': '893520H' });
  const ended = statusOf(long);
  await statusOf(open(session, 'x', { 'grpc-timeout': '50m' }));
  long.end();
  expect(await ended).toBe(status.OK);
});
