import type { LookupAddress } from 'node:dns';
import { afterEach, describe, expect, test, vi } from 'vitest';
import type { AddressHints, Net } from '../../../src/io/net.ts';
import { DialTls } from '../../../src/io/node/dial-tls.ts';
import { brokerLookup } from '../../../src/io/node/names.ts';
import { NodeNet } from '../../../src/io/node/net.ts';
import { realTimers } from '../../../src/io/node/real-time.ts';
import { authority } from '../../tools/support/certificates.ts';
import { FakeClock } from '../../tools/support/fake-clock.ts';
import { NotedPortTls } from '../../tools/support/port-tls.ts';

type Answer = (error: Error | null, addresses: LookupAddress[]) => void;

const HOST = '127.0.0.1';
/** Nothing listens there. */
const FORMER = '127.0.0.2';
/** The name server: names without an entry get no answer until the test ends. */
const records = new Map<string, string | null>();
const unanswered: { readonly host: string; readonly answer: Answer }[] = [];
vi.mock('node:dns', async (load) => ({
  ...(await load<typeof import('node:dns')>()),
  lookup: (host: string, _options: unknown, answer: Answer): void => {
    const address = host === HOST ? HOST : records.get(host);
    if (address === undefined) unanswered.push({ host, answer });
    else process.nextTick(answer, address === null ? new Error('ENOTFOUND') : null, [{ address, family: 4 }]);
  },
}));

const open: { close(): Promise<void> }[] = [];
afterEach(async () => {
  for (const { answer } of unanswered.splice(0)) answer(new Error('EAI_AGAIN'), []);
  for (const each of open.splice(0)) await each.close();
});

const ignore = (): void => undefined;
const hints: AddressHints = { addressesOf: (_host, _port, resolved) => [...resolved, HOST] };

describe('a slow name server', () => {
  test('streams, frames and datagrams share one lookup of a name', async () => {
    const net = new NodeNet().withHints(hints);
    const socket = await net.listenDatagrams(HOST, 0, ignore);
    open.push(socket);
    for (let round = 0; round < 3; round++) {
      net.dialStream('slow.test', socket.port, { onData: ignore, onClose: ignore }).destroy();
      net.dialFrames(`ws://slow.test:${socket.port}`, 100, { onFrame: ignore, onClose: ignore }).destroy();
      socket.send(Buffer.alloc(1), 'slow.test', socket.port);
    }
    expect(unanswered.map(({ host }) => host)).toEqual(['slow.test']);
  });

  test.each([
    ['its own lookup', 'own.test', ['own.test']],
    ['the lookups in both threads', 'queued.test', ['first.test', 'second.test']],
  ])('a dial does not wait behind %s, once overdue', async (_title, host, stuck) => {
    const resolve = (name: string): Promise<unknown> =>
      new Promise((done) => brokerLookup(1)(name, {}, (_error, found) => done(found)));
    records.set(host, HOST);
    await resolve(host);
    records.delete(host);
    const clock = new FakeClock();
    const setTimer = vi
      .spyOn(realTimers, 'setTimer')
      .mockImplementation((delayMs, callback) => clock.setTimer(delayMs, callback));
    for (const name of stuck) void resolve(name);
    setTimer.mockRestore();
    clock.advance(500);
    expect(await resolve(host)).toBe(HOST);
  });
});

describe('an announced address', () => {
  const ca = authority();
  const tls = new NotedPortTls('required', ca.issue({ names: ['moved.test', 'unknown.test'] }));
  const net: Net = new NodeNet({}, new DialTls({ ca: ca.cert }))
    .withHints(hints)
    .withTls?.({ clients: tls, peers: tls }) as Net;
  records.set('moved.test', FORMER).set('unknown.test', null).set('other.test', FORMER);

  test.each(['moved.test', 'unknown.test'])('carries a stream to %s', async (host) => {
    const listener = await net.listenStream(HOST, 0, () => ({
      onOpen: (connection) => connection.write(Buffer.from('hello')),
      onData: ignore,
      onClose: ignore,
    }));
    open.push(listener);
    const received = await new Promise((done) => {
      net.dialStream(host, listener.port, {
        onData: (_from, bytes) => done(Buffer.from(bytes).toString()),
        onClose: () => done('closed'),
      });
    });
    expect(received).toBe('hello');
  });

  test.each([
    ['moved.test', 'open'],
    ['unknown.test', 'open'],
    ['other.test', 'its certificate is not valid for other.test'],
  ])('TLS verifies the name %s: %s', async (host, expected) => {
    const listener = await net.listenFrames(HOST, 0, 100, () => ({ onFrame: ignore, onClose: ignore }));
    open.push(listener);
    const outcome = await new Promise((done) => {
      net.dialFrames(`wss://${host}:${listener.port}`, 100, {
        onOpen: () => done('open'),
        onFrame: ignore,
        onClose: (_c, why) => done(why),
      });
    });
    expect(outcome).toContain(expected);
  });
});
