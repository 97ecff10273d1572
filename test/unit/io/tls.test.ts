import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { connect as connectTls, type TLSSocket } from 'node:tls';
import { afterEach, describe, expect, test, vi } from 'vitest';
import type { FrameConnection, FrameHandlers, Listener, PortTls, TlsKeys } from '../../../src/io/net.ts';
import { DialTls, type DialTlsOptions } from '../../../src/io/node/dial-tls.ts';
import { NodeNet } from '../../../src/io/node/net.ts';
import { realTimers } from '../../../src/io/node/real-time.ts';
import { authority } from '../../tools/support/certificates.ts';
import { NotedPortTls } from '../../tools/support/port-tls.ts';

const HOST = '127.0.0.1';
const MAX = 1024 * 1024;
const ca = authority();
const broker = ca.issue({ names: ['localhost', HOST] });
const open: { close(): unknown }[] = [];
afterEach(async () => {
  for (const each of open.splice(0)) await each.close();
});

interface Port {
  readonly url: string;
  readonly listener: Listener;
  readonly tls: NotedPortTls;
  /** Connections in the order of their arrival. */
  readonly accepted: FrameConnection[];
}

/** A port that sends each frame back. */
async function port(mode: PortTls['mode'], keys: TlsKeys = broker, handshakeMs = 5_000): Promise<Port> {
  const accepted: FrameConnection[] = [];
  const tls = new NotedPortTls(mode, keys);
  const accept = (connection: FrameConnection): FrameHandlers => {
    accepted.push(connection);
    return { onFrame: (_, frame) => connection.send(frame), onClose: () => undefined };
  };
  const bounds = { maxSockets: 100, handshakeMs, onRefused: () => undefined };
  const listener = await new NodeNet({ clients: tls }).listenFrames(HOST, 0, MAX, accept, bounds);
  open.push(listener);
  return { url: `wss://localhost:${listener.port}`, listener, tls, accepted };
}

interface Dialled {
  readonly connection: FrameConnection;
  /** Sends a frame and returns the length of the answer. */
  echo(sizeBytes: number): Promise<number>;
}

/** Resolves when the connection is open; rejects with the reason that a user would see. */
function dial(url: string, options: DialTlsOptions = { ca: ca.cert }): Promise<Dialled> {
  return new Promise((resolve, reject) => {
    let answered: (sizeBytes: number) => void = () => undefined;
    new NodeNet({}, new DialTls(options)).dialFrames(url, MAX, {
      onOpen: (connection) => {
        open.push({ close: () => connection.destroy() });
        const echo = (sizeBytes: number): Promise<number> =>
          new Promise((done) => {
            answered = done;
            connection.send(new Uint8Array(sizeBytes));
          });
        resolve({ connection, echo });
      },
      onFrame: (_, frame) => answered(frame.length),
      onClose: (_, reason) => reject(new Error(reason)),
    });
  });
}

describe('a port with TLS', () => {
  test('serves TLS and plaintext side by side while it is optional', async () => {
    const { url, listener, accepted, tls } = await port('optional');
    const encrypted = await dial(url);
    const plaintext = await dial(`ws://localhost:${listener.port}`);
    expect([await encrypted.echo(200_000), await plaintext.echo(200_000)]).toEqual([200_000, 200_000]);
    expect(accepted.map(({ tls }) => tls !== undefined)).toEqual([true, false]);
    expect(tls.plain).toEqual({ open: 1, accepted: 1 });
    expect(tls.refusals).toEqual([]);
  });

  test('serves plaintext that arrives byte by byte', async () => {
    const { listener } = await port('optional');
    const socket = connect({ port: listener.port, host: HOST, noDelay: true });
    open.push({ close: () => socket.destroy() });
    for (const byte of 'GET / HTTP/1.1\r\nhost: a\r\n\r\n') {
      socket.write(byte);
      await new Promise(setImmediate);
    }
    expect(String((await once(socket, 'data'))[0])).toMatch(/^HTTP\/1.1 200 OK/);
  });

  test('refuses plaintext while it is required, and the client says what to do', async () => {
    const { url, listener, accepted, tls } = await port('required');
    await expect(dial(`ws://localhost:${listener.port}`)).rejects.toThrow('it requires TLS: give wss://, not ws://');
    expect(tls.refusals).toEqual([`${HOST}: the connection does not use TLS, which this port requires`]);
    expect(await (await dial(url)).echo(1)).toBe(1);
    expect(accepted).toHaveLength(1);
  });

  test('closes sockets that send nothing, or never finish the handshake', async () => {
    // Long enough for the first bytes to be read on a busy machine.
    const { listener, tls } = await port('optional', broker, 1_000);
    const sockets = ['', '\x16\x03\x01'].map((sent) => {
      const socket = connect(listener.port, HOST);
      socket.write(sent);
      return once(socket.resume(), 'close');
    });
    await Promise.all(sockets);
    expect(new Set(tls.refusals)).toEqual(
      new Set([
        `${HOST}: nothing was received for 1000 ms`,
        `${HOST}: the TLS handshake failed: TLS handshake timeout`,
      ]),
    );
  });

  test('between replicas keeps capacity for other hosts while one has many unfinished handshakes', async () => {
    const peers = new NotedPortTls('required', broker);
    const listener = await new NodeNet({ peers }).listenStream(HOST, 0, () => ({
      onData: () => undefined,
      onClose: () => undefined,
    }));
    open.push(listener);
    for (let each = 0; each < 64; each++) {
      const silent = connect(listener.port, HOST).on('error', () => undefined);
      open.push({ close: () => silent.destroy() });
    }
    expect(await peers.refusal).toBe(`${HOST}: too many connections have not finished their handshake`);
    const other = connectTls({
      socket: connect({ port: listener.port, host: HOST, localAddress: '127.0.0.2' }),
      rejectUnauthorized: false,
    });
    open.push({ close: () => other.destroy() });
    await once(other, 'secureConnect');
  });

  test('survives sockets that are reset before the first byte and in the handshake', async () => {
    const { url, listener } = await port('optional');
    for (const sent of ['', '\x16\x03\x01']) {
      const socket = connect(listener.port, HOST);
      await once(socket, 'connect');
      socket.write(sent);
      socket.resetAndDestroy();
    }
    expect(await (await dial(url)).echo(1)).toBe(1);
  });

  test('uses renewed keys for new connections, while open ones stay', async () => {
    const { url, tls } = await port('required');
    const before = await dial(url);
    const nextCa = authority('Next CA');
    tls.current = nextCa.issue({ names: ['localhost'] });
    const after = await dial(url, { ca: nextCa.cert });
    expect([await before.echo(1), await after.echo(2)]).toEqual([1, 2]);
    await expect(dial(url)).rejects.toThrow('issued by a CA that is not trusted here');
  });

  test('knows whether a client certificate holds a name', async () => {
    const { url, accepted } = await port('required', { ...broker, clientCa: ca.cert });
    const names = ['billing.example', '*.shop.example'];
    await dial(url, { ca: ca.cert, ...ca.issue({ names }) });
    await dial(url, { ca: ca.cert, ...authority('Stranger').issue({ names }) });
    await dial(url, { ca: ca.cert, ...ca.issue({ names, to: new Date(Date.now() - 1_000) }) });
    await dial(url);
    expect(accepted.map(({ tls }) => tls?.holds(['other.example', 'billing.example']))).toEqual([
      true,
      false,
      false,
      false,
    ]);
    const [client] = accepted;
    for (const name of ['a.shop.example', '.example', '', 'broker', 'illing.example'])
      expect(client?.tls?.holds([name]), name).toBe(false);
  });

  test('reads the names of a client certificate once, in any case, and finds none inside another', async () => {
    const { url, accepted } = await port('required', { ...broker, clientCa: ca.cert });
    await dial(url, {
      ca: ca.cert,
      ...ca.issue({ names: ['first.example', 'Second.Example', 'x, DNS:third.example, y', '.example'] }),
    });
    const peer = accepted[0]?.tls;
    expect(peer?.holds(['first.example'])).toBe(true);
    const checks = vi.spyOn(X509Certificate.prototype, 'checkHost');
    const held = ['second.example', 'third.example', '.example'].map((name) => peer?.holds([name]));
    const checkCount = checks.mock.calls.length;
    checks.mockRestore();
    expect([held, checkCount]).toEqual([[true, false, false], 0]);
  });

  test('checks only the wanted names of a client certificate that has hundreds', async () => {
    const { url, accepted } = await port('required', { ...broker, clientCa: ca.cert });
    await dial(url, { ca: ca.cert, ...ca.issue({ names: Array.from({ length: 200 }, (_, i) => `n${i}.example`) }) });
    const peer = accepted[0]?.tls;
    const checks = vi.spyOn(X509Certificate.prototype, 'checkHost');
    const held = ['n199.example', 'n200.example'].map((name) => peer?.holds([name]));
    const checkCount = checks.mock.calls.length;
    checks.mockRestore();
    expect([held, checkCount]).toEqual([[true, false], 2]);
  });

  test.each(['ws', 'wss'])(
    'writes the last frame over %s if the wait for a close ends before its turn',
    async (scheme) => {
      const { listener, accepted } = await port('optional');
      const received: number[] = [];
      await new Promise<void>((resolve) => {
        new NodeNet({}, new DialTls({ ca: ca.cert })).dialFrames(`${scheme}://localhost:${listener.port}`, MAX, {
          onOpen: () => {
            const setTimer = vi.spyOn(realTimers, 'setTimer');
            accepted[0]?.send(new Uint8Array(7));
            accepted[0]?.close();
            expect(setTimer).toHaveBeenCalledOnce();
            for (const [, expire] of setTimer.mock.calls) expire();
          },
          onFrame: (_, frame) => void received.push(frame.length),
          onClose: () => resolve(),
        });
      });
      expect(received).toEqual([7]);
    },
  );

  test('resumes no session, because a resumed one may lack the client certificate', async () => {
    const { listener } = await port('required');
    const handshake = async (session?: Buffer, maxVersion?: 'TLSv1.2'): Promise<TLSSocket> => {
      const socket = connectTls({
        port: listener.port,
        host: HOST,
        ca: ca.cert,
        ...(session && { session }),
        ...(maxVersion && { maxVersion }),
      });
      await once(socket, 'secureConnect');
      open.push({ close: () => socket.destroy() });
      return socket;
    };
    for (const version of [undefined, 'TLSv1.2'] as const) {
      const first = await handshake(undefined, version);
      first.write('GET / HTTP/1.1\r\nhost: a\r\n\r\n');
      await once(first, 'data');
      expect((await handshake(first.getSession(), version)).isSessionReused()).toBe(false);
    }
  });
});

describe('a client reports why it does not trust a broker', () => {
  test.each([
    [
      'an expired certificate',
      { names: ['localhost'], to: new Date(Date.now() - 1_000) },
      /its certificate has expired/,
    ],
    [
      'a certificate for another host',
      { names: ['broker.example'] },
      /not valid for localhost, only for DNS:broker.example/,
    ],
    [
      'a certificate that is not valid yet',
      { names: ['localhost'], from: new Date(Date.now() + 86_400_000) },
      /not valid yet/,
    ],
  ])('%s', async (_what, options, told) => {
    const { url } = await port('required', ca.issue(options));
    await expect(dial(url)).rejects.toThrow(told);
  });

  test('a CA that it does not know, and the broker reports it, too', async () => {
    const { url, tls } = await port('required');
    await expect(dial(url, {})).rejects.toThrow(/option tls.ca or in the variable LEDGERMQ_CA_FILE/);
    expect(await tls.refusal).toBe(
      `${HOST}: the client ended the TLS handshake, perhaps because it does not trust the certificate`,
    );
  });

  test('a certificate for another host is accepted under the name that the user gives', async () => {
    const { listener } = await port('required', ca.issue({ names: ['broker.example'] }));
    expect(
      await (await dial(`wss://${HOST}:${listener.port}`, { ca: ca.cert, servername: 'broker.example' })).echo(3),
    ).toBe(3);
  });

  test('a port without TLS', async () => {
    const listener = await new NodeNet().listenFrames(
      HOST,
      0,
      MAX,
      () => ({ onFrame: () => undefined, onClose: () => undefined }),
      {
        maxSockets: 10,
        handshakeMs: 5_000,
        onRefused: () => undefined,
      },
    );
    open.push(listener);
    await expect(dial(`wss://localhost:${listener.port}`)).rejects.toThrow(
      'it does not speak TLS: give ws://, not wss://',
    );
  });
});
