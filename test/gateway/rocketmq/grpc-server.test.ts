import { Client, credentials, Metadata, status } from '@grpc/grpc-js';
import { afterEach, expect, test } from 'vitest';
import { type GrpcCall, GrpcError, type GrpcMethod, GrpcStatus } from '../../../src/io/grpc.ts';
import { type GrpcListener, listenGrpc } from '../../../src/io/node/grpc-server.ts';

/** The server against gRPC's own client for Node. */
const BOUNDS = { maxConnections: 10, maxCalls: 100, maxRequestBytes: 1_000_000, idleMs: 60_000 };
const asIs = (bytes: Buffer): Buffer => bytes;

let listener: GrpcListener;
let client: Client;
const errors: unknown[] = [];

async function serve(answer: GrpcMethod): Promise<void> {
  listener = await listenGrpc('127.0.0.1', 0, new Map([['/test/Method', answer]]), BOUNDS, (error) => errors.push(error));
  client = new Client(`127.0.0.1:${listener.port}`, credentials.createInsecure());
}

const unary = (answer: (request: Uint8Array, call: GrpcCall) => Promise<Uint8Array>): Promise<void> => serve({ kind: 'unary', answer });

function ask(request: Buffer, path = '/test/Method', timeoutMs = 10_000, metadata = new Metadata()): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(path, asIs, asIs, request, metadata, { deadline: Date.now() + timeoutMs }, (error, answer) =>
      error === null ? resolve(answer as Buffer) : reject(error),
    );
  });
}

afterEach(async () => {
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
  await expect(ask(Buffer.from('x'))).rejects.toMatchObject({ code: status.UNAUTHENTICATED, details: 'no login: größer' });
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

test.each(['renewal', 'drain'])('an answer on a connection that ends in order counts as received: %s', async (way) => {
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
  const ended = way === 'drain' ? listener.drain() : listener.renewal()();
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

test.each([false, true])('drain() lets calls finish and sends new ones elsewhere, also after a renewal: %s', async (isRenewed) => {
  const entered = Promise.withResolvers<void>();
  const release = Promise.withResolvers<void>();
  await unary(async (request) => {
    entered.resolve();
    await release.promise;
    return request;
  });
  const asked = ask(Buffer.from('last'));
  await entered.promise;
  if (isRenewed) listener.renewal()();
  const drained = listener.drain();
  release.resolve();
  expect((await asked).toString()).toBe('last');
  await drained;
});
