import { type AddressInfo, connect, createServer } from 'node:net';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { type ClientIo, Link } from '../../../../src/client/connections/link.ts';
import type { FrameConnection, FrameHandlers, Net } from '../../../../src/io/net.ts';
import { nodeIo } from '../../../../src/io/node/io.ts';
import { decodeRequest, encodeRefusal, encodeResponse } from '../../../../src/protocol/frame.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { FakeClock } from '../../../tools/support/fake-clock.ts';
import { ScriptedGroup, SeededRandom } from '../../../tools/support/scripted-broker.ts';

const GREETING = {
  version: 1,
  clusterId: 'c',
  brokerName: 'a',
  replicaId: 1,
  maxFrameBytes: 1e7,
  maxBatchBytes: 1e6,
  sendWindowBytes: 1e7,
  enforcesLevel: true,
};
const KEEP_ALIVE_MS = 100;

/** Resolves after a whole turn of the event loop, in which sockets on loopback read what was written before. */
const readSockets = () => new Promise((resolve) => setImmediate(() => setImmediate(resolve)));

const closers: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of closers.splice(0).reverse()) await close();
});

function linkTo(endpoint: string, io: ClientIo, onLost: (link: Link) => void): Link {
  const hello = { clientId: 'test', namespace: '', zone: '', agent: 'test' };
  const reconnect = { baseMs: 10, factor: 2, capMs: 100, jitter: false };
  const options = {
    hello,
    reconnect,
    requestTimeoutMs: 3_000,
    keepAliveMs: KEEP_ALIVE_MS,
    maxFrameBytes: 1e7,
    maxPendingRequests: 100,
  };
  const link = new Link(endpoint, io, options, { onReady: () => {}, onLost, onPush: () => {} });
  closers.push(() => link.close());
  link.connect();
  return link;
}

/**
 * A broker whose machine is gone right after the hello: the client's socket still takes bytes, and nothing comes back.
 */
const answerOnlyHello: FrameHandlers['onFrame'] = (connection, frame) => {
  const request = decodeRequest(frame);
  if (!('error' in request) && request.op === Op.hello)
    connection.send(encodeResponse(Op.hello, request.requestId, GREETING));
};

describe('a connection to a healthy broker stays open', () => {
  /** @param detail of each refusal, which is the answer to every request but the hello @returns the port */
  async function refusingBroker(detail: string): Promise<number> {
    const onFrame: FrameHandlers['onFrame'] = (connection, frame) => {
      const request = decodeRequest(frame);
      if ('error' in request || request.op === Op.hello) answerOnlyHello(connection, frame);
      else connection.send(encodeRefusal(request.requestId, 'BUSY', request.op === Op.ping ? '' : detail));
    };
    const listener = await nodeIo().net.listenFrames('127.0.0.1', 0, 1e7, () => ({ onFrame, onClose: () => {} }));
    closers.push(() => listener.close());
    return listener.port;
  }

  /** A link with real sockets, whose time passes only when the test says so. */
  async function connected(port: number) {
    const clock = new FakeClock();
    const link = linkTo(`ws://127.0.0.1:${port}`, { ...nodeIo(), clock }, () => {});
    await new Promise((resolve) => link.whenReady(1, resolve));
    const ask = (topics: string[] = []) =>
      new Promise((resolve) => link.request(Op.route, { topics }, 1e6, (error) => resolve(error?.code)));
    return { clock, ask };
  }

  test('when a request is too large for it, which is refused at once', async () => {
    const { ask } = await connected(await refusingBroker(''));
    expect(await ask(Array(50_000).fill('t'.repeat(100)))).toBe('BAD_REQUEST');
    expect(await ask()).toBe('BUSY');
  });

  /** Sends a request through a proxy, which holds back the bytes of one direction until the test passes them on. */
  async function throughProxy(direction: 'answers' | 'requests') {
    const port = await refusingBroker('x'.repeat(200));
    const held = Promise.withResolvers<{ bytes: Buffer; pass(bytes: Buffer): Promise<unknown> }>();
    let isHolding = false;
    const proxy = createServer((client) => {
      const broker = connect(port, '127.0.0.1');
      closers.push(() => [client.destroy(), broker.destroy()]);
      const [from, to] = direction === 'answers' ? [broker, client] : [client, broker];
      to.setNoDelay(true).pipe(from.setNoDelay(true));
      const pass = (bytes: Buffer) => new Promise((resolve) => to.write(bytes, resolve));
      from.on('data', (bytes: Buffer) => (isHolding ? held.resolve({ bytes, pass }) : pass(bytes)));
    });
    closers.push(() => proxy.close());
    await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve));
    const link = await connected((proxy.address() as AddressInfo).port);
    isHolding = true;
    const answer = link.ask();
    return { clock: link.clock, answer, ...(await held.promise) };
  }

  test.each(['answers', 'requests'] as const)('while one of its %s trickles through a slow line', async (direction) => {
    const { clock, answer, bytes, pass } = await throughProxy(direction);
    let brokerMs = performance.now();
    const now = vi.spyOn(performance, 'now').mockImplementation(() => brokerMs);
    closers.push(() => now.mockRestore());
    for (let at = 0; at < 10; at++) {
      await pass(bytes.subarray(at, at + 1));
      // The broker, the proxy and the client read one after the other.
      for (let hop = 0; hop < 3; hop++) await readSockets();
      if (at > 1) clock.advance(KEEP_ALIVE_MS);
      brokerMs += 1_000;
    }
    await pass(bytes.subarray(10));
    expect(await answer).toBe('BUSY');
  });

  test('when the start of an answer waits in the socket while the timers run', async () => {
    const { clock, answer, bytes, pass } = await throughProxy('answers');
    const deferred: (() => void)[] = [];
    vi.spyOn(clock, 'defer').mockImplementation((resume) => deferred.push(resume));
    clock.advance(3 * KEEP_ALIVE_MS);
    await pass(bytes.subarray(0, 5));
    await readSockets();
    for (const resume of deferred.splice(0)) resume();
    await pass(bytes.subarray(5));
    expect(await answer).toBe('BUSY');
  });

  test('when the program has blocked its event loop for long', async () => {
    const { clock, ask } = await connected(await refusingBroker(''));
    const answer = ask();
    const monotonicMs = clock.monotonicMs.bind(clock);
    vi.spyOn(clock, 'monotonicMs').mockImplementation(() => monotonicMs() + 10 * KEEP_ALIVE_MS);
    clock.advance(KEEP_ALIVE_MS);
    expect(await answer).toBe('BUSY');
  });

  test('when the answer to a ping waits in the socket while the timers run', async () => {
    const { clock, ask } = await connected(await refusingBroker(''));
    const deferred: (() => void)[] = [];
    vi.spyOn(clock, 'defer').mockImplementation((resume) => deferred.push(resume));
    clock.advance(3 * KEEP_ALIVE_MS);
    expect(await ask()).toBe('BUSY');
    for (const resume of deferred.splice(0)) resume();
    expect(await ask()).toBe('BUSY');
  });
});

test.each(['an answer', 'the deadline', 'a lost connection'] as const)(
  'unanswered pulls leave room for other requests, and %s frees their own',
  async (end) => {
    const pulls: [FrameConnection, number][] = [];
    const onFrame: FrameHandlers['onFrame'] = (connection, frame) => {
      const request = decodeRequest(frame);
      if ('error' in request || request.op === Op.hello) answerOnlyHello(connection, frame);
      else if (request.op === Op.pull) pulls.push([connection, request.requestId]);
      else connection.send(encodeResponse(Op.ping, request.requestId, {}));
    };
    const listener = await nodeIo().net.listenFrames('127.0.0.1', 0, 1e7, () => ({ onFrame, onClose: () => {} }));
    closers.push(() => listener.close());
    const clock = new FakeClock();
    const link = linkTo(`ws://127.0.0.1:${listener.port}`, { ...nodeIo(), clock }, () => {});
    await new Promise((resolve) => link.whenReady(1, resolve));
    const body = {
      topic: 't',
      queueId: 0,
      offset: 0,
      maxBytes: 1,
      maxMessages: 1,
      waitMs: 1,
      group: '',
      member: '',
      epoch: 0,
    };
    const pull = () =>
      new Promise((resolve) =>
        link.request(Op.pull, { ...body, tagHashes: [] }, 1, (error) => resolve(error?.message)),
      );
    const ping = () => new Promise((resolve) => link.request(Op.ping, {}, 1e6, resolve));
    const [first] = Array.from({ length: 100 }, pull);
    expect(await ping()).toBe(null);
    expect(await pull()).toMatch(/BUSY.*100 unanswered pulls and pops.*more clients/);
    const [connection, requestId] = pulls[0] as [FrameConnection, number];
    if (end === 'an answer') connection.send(encodeRefusal(requestId, 'NOT_LEADER'));
    else if (end === 'the deadline') clock.advance(1);
    else connection.destroy();
    await first;
    if (end === 'a lost connection') clock.advance(10);
    await new Promise((resolve) => link.whenReady(1, resolve));
    void pull();
    expect([await ping(), pulls.length]).toEqual([null, 101]);
  },
);

describe('a connection to a broker that says nothing', () => {
  test('is closed, although a real socket takes each ping', async () => {
    const io = nodeIo();
    const listener = await io.net.listenFrames('127.0.0.1', 0, 1e7, () => ({
      onFrame: answerOnlyHello,
      onClose: () => {},
    }));
    closers.push(() => listener.close());
    const trouble = await new Promise((resolve) =>
      linkTo(`ws://127.0.0.1:${listener.port}`, io, (link) => resolve(link.trouble)),
    );
    expect(trouble).toMatch(/nothing was heard from it/);
  });

  /**
   * @param buffered what the socket has not taken yet, at each check
   * @returns the checks that the connection has survived
   */
  async function survived(buffered: (check: number) => number, checks: number): Promise<number> {
    const { clock } = new ScriptedGroup();
    let check = 0;
    let isLost = false;
    const dialFrames = (_url: string, _maxBytes: number, handlers: FrameHandlers) => {
      const connection: FrameConnection = {
        remoteAddress: 'a:1',
        pause: () => {},
        resume: () => {},
        get bufferedBytes() {
          return buffered(check);
        },
        send: (frame) =>
          answerOnlyHello({ ...connection, send: (answer) => handlers.onFrame(connection, answer) }, frame),
        close: () => {},
        destroy: () => {},
      };
      clock.setTimer(0, () => handlers.onOpen?.(connection));
      return connection;
    };
    linkTo('ws://a:1', { clock, random: new SeededRandom(), net: { dialFrames } as Net }, () => (isLost = true));
    while (check < checks && !isLost) {
      check++;
      await clock.run(KEEP_ALIVE_MS);
    }
    return check;
  }

  test('is closed, although small requests wait for a moment before the socket takes them', async () => {
    expect(await survived((check) => (check % 2 === 0 ? 300 : 0), 20)).toBeLessThan(4);
  });

  test('stays open while a slow line takes a backlog, and no longer', async () => {
    expect(await survived((check) => 1e6 - 1e4 * check, 20)).toBe(20);
    expect(await survived((check) => 1e6 - 1e4 * Math.min(check, 5), 20)).toBe(7);
  });
});
