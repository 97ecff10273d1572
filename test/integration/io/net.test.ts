import { once } from 'node:events';
import { type AddressInfo, createConnection, createServer, type Server, Socket } from 'node:net';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { WebSocket } from 'ws';
import { hostOf } from '../../../src/base/host-port.ts';
import type { FrameConnection, FrameHandlers, Listener, StreamConnection } from '../../../src/io/net.ts';
import { NodeNet } from '../../../src/io/node/net.ts';

const HOST = '127.0.0.1';
const net = new NodeNet();
const open: { close(): unknown }[] = [];
afterEach(async () => {
  for (const each of open.splice(0)) await each.close();
});
function track<T extends { close(): unknown }>(thing: T): T {
  open.push(thing);
  return thing;
}

interface Latch<T> {
  readonly promise: Promise<T>;
  readonly resolve: (value: T) => void;
}
function latch<T>(): Latch<T> {
  return Promise.withResolvers<T>();
}

/** A port without a listener. */
async function freePort(): Promise<number> {
  const listener = await net.listenStream(HOST, 0, () => ({ onData: () => {}, onClose: () => {} }));
  await listener.close();
  return listener.port;
}

/** The test answers name lookups in place of the system. */
vi.mock('node:dns', async (load) => ({
  ...(await load<typeof import('node:dns')>()),
  lookup: (...ask: Parameters<Ask>) => answerName(...ask),
}));
type Ask = (
  host: string,
  options: unknown,
  callback: (error: Error | null, addresses: { address: string; family: number }[]) => void,
) => void;
let answerName: Ask = () => {};

describe('names', () => {
  test('a peer is dialled where it was while its name has no answer, or a wrong one', async () => {
    const listener = track(await net.listenStream(HOST, 0, () => ({ onData: () => {}, onClose: () => {} })));
    const opens = async (): Promise<void> => {
      const opened = latch<void>();
      const connection = net.dialStream('peer.test', listener.port, {
        onOpen: () => opened.resolve(),
        onData: () => {},
        onClose: () => {},
      });
      await opened.promise;
      connection.destroy();
    };
    answerName = (_host, _options, callback) => callback(null, [{ address: HOST, family: 4 }]);
    await opens();
    answerName = (_host, _options, callback) =>
      callback(Object.assign(new Error('no name server'), { code: 'EAI_AGAIN' }), []);
    await opens();
    answerName = () => {};
    await opens();
  });

  test('a name that takes long is asked for once, however often it is dialled', () => {
    let asked = 0;
    answerName = () => asked++;
    for (let i = 0; i < 5; i++) net.dialStream('gone.test', 1, { onData: () => {}, onClose: () => {} }).destroy();
    expect(asked).toBe(1);
  });
});

describe('streams', () => {
  test('bytes flow both ways, onFlushed comes, a listener on port 0 reports its port', async () => {
    const echoed = latch<string>();
    const flushed = latch<void>();
    const listener = track(
      await net.listenStream(HOST, 0, () => ({
        onData: (connection, bytes) => connection.write(Uint8Array.from(bytes)),
        onClose: () => {},
      })),
    );
    expect(listener.port).toBeGreaterThan(0);
    const connection = net.dialStream(HOST, listener.port, {
      onOpen: (opened) => opened.write(Buffer.from('hello'), flushed.resolve),
      onData: (_, bytes) => echoed.resolve(Buffer.from(bytes).toString()),
      onClose: () => {},
    });
    await flushed.promise;
    expect(await echoed.promise).toBe('hello');
    connection.destroy();
  });

  test('many bytes arrive as they were, in both directions at once', async () => {
    const total = 5_000_000;
    const byteAt = (at: number): number => (at * 31 + (at >>> 8)) & 0xff;
    const checker = (done: (wrong: number) => void) => {
      let at = 0;
      let wrong = 0;
      return (_: StreamConnection, bytes: Uint8Array): void => {
        for (const byte of bytes) if (byte !== byteAt(at++)) wrong += 1;
        if (at === total) done(wrong);
      };
    };
    const sent = Uint8Array.from({ length: total }, (_, at) => byteAt(at));
    const atServer = latch<number>();
    const atDialer = latch<number>();
    const listener = track(
      await net.listenStream(HOST, 0, () => ({
        onOpen: (connection) => connection.write(sent),
        onData: checker(atServer.resolve),
        onClose: () => {},
      })),
    );
    const connection = net.dialStream(HOST, listener.port, {
      onOpen: (opened) => {
        for (let at = 0; at < total; at += 100_000) opened.write(sent.subarray(at, at + 100_000));
      },
      onData: checker(atDialer.resolve),
      onClose: () => {},
    });
    expect(await Promise.all([atServer.promise, atDialer.promise])).toEqual([0, 0]);
    connection.destroy();
  });

  test('a refused dial is evidence', async () => {
    const closed = latch<boolean>();
    net.dialStream(HOST, await freePort(), { onData: () => {}, onClose: (_, reset) => closed.resolve(reset) });
    expect(await closed.promise).toBe(true);
  });

  test('the other end’s FIN and RST are evidence, our own destroy is not', async () => {
    const accepted: Socket[] = [];
    const server: Server = createServer((socket) => accepted.push(socket));
    track({ close: () => server.close() });
    server.listen(0, HOST);
    await once(server, 'listening');
    const { port } = server.address() as { port: number };
    const dial = async (end: (socket: Socket, own: StreamConnection) => void): Promise<boolean> => {
      const closed = latch<boolean>();
      const opened = latch<void>();
      const arrived = once(server, 'connection');
      const own = net.dialStream(HOST, port, {
        onOpen: () => opened.resolve(),
        onData: () => {},
        onClose: (_, reset) => closed.resolve(reset),
      });
      await Promise.all([opened.promise, arrived]);
      end(accepted.at(-1) as Socket, own);
      return closed.promise;
    };
    expect(await dial((socket) => socket.end())).toBe(true);
    expect(await dial((socket) => socket.resetAndDestroy())).toBe(true);
    expect(await dial((_, own) => own.destroy())).toBe(false);
    for (const socket of accepted) socket.destroy();
  });

  test('after destroy nothing is delivered but onClose, once', async () => {
    const listener = track(
      await net.listenStream(HOST, 0, () => ({
        onOpen: (connection) => connection.write(new Uint8Array(1_000_000)),
        onData: () => {},
        onClose: () => {},
      })),
    );
    let after = 0;
    let closes = 0;
    const closed = latch<void>();
    net.dialStream(HOST, listener.port, {
      onData: (connection) => {
        after += 1;
        connection.destroy();
        connection.write(Uint8Array.of(1), () => {
          after += 1;
        });
      },
      onClose: () => {
        closes += 1;
        closed.resolve();
      },
    });
    await closed.promise;
    expect([after, closes]).toEqual([1, 1]);
  });

  test('closing a listener destroys what it accepted', async () => {
    const listener: Listener = await net.listenStream(HOST, 0, () => ({ onData: () => {}, onClose: () => {} }));
    const opened = latch<void>();
    const closed = latch<boolean>();
    net.dialStream(HOST, listener.port, {
      onOpen: () => opened.resolve(),
      onData: () => {},
      onClose: (_, reset) => closed.resolve(reset),
    });
    await opened.promise;
    await listener.close();
    expect(await closed.promise).toBe(true);
  });

  test('an address that is taken rejects', async () => {
    const listener = track(await net.listenStream(HOST, 0, () => ({ onData: () => {}, onClose: () => {} })));
    await expect(
      net.listenStream(HOST, listener.port, () => ({ onData: () => {}, onClose: () => {} })),
    ).rejects.toThrow(/EADDRINUSE/);
  });
});

describe('frames', () => {
  const MAX = 1024 * 1024;
  const sizes = [0, 1, 125, 126, 65_535, 65_536, MAX];

  test('sockets that are too many, or never finish their handshake, are closed and reported', async () => {
    const refused: string[] = [];
    const done = latch<void>();
    const onRefused = (reason: string): void => {
      if (refused.push(reason) === 4) done.resolve();
    };
    const accept = () => ({ onFrame: () => {}, onClose: () => {} });
    const listener = track(
      await net.listenFrames(HOST, 0, MAX, accept, { maxSockets: 2, handshakeMs: 200, onRefused }),
    );
    const sockets = Array.from({ length: 4 }, () => createConnection(listener.port, HOST).on('error', () => undefined));
    await Promise.all([done.promise, ...sockets.map((socket) => once(socket.resume(), 'close'))]);
    expect(refused.filter((reason) => reason === 'full')).toHaveLength(2);
  });

  test('a patient dial that hangs gets another one beside it', { timeout: 60_000 }, async () => {
    const listener = track(await net.listenFrames(HOST, 0, 1_000, () => ({ onFrame: () => {}, onClose: () => {} })));
    const sockets: Socket[] = [];
    const proxy = createServer((socket) => {
      const isFirst = sockets.push(socket.on('error', () => {})) === 1;
      if (isFirst) return;
      const upstream = createConnection(listener.port, HOST).on('error', () => {});
      socket.pipe(upstream).pipe(socket);
    });
    await once(track(proxy).listen(0, HOST), 'listening');

    const ended = latch<string>();
    const connection = net.dialFrames(`ws://${HOST}:${(proxy.address() as AddressInfo).port}`, 1_000, {
      isPatient: true,
      onOpen: () => ended.resolve('open'),
      onFrame: () => {},
      onClose: () => ended.resolve('closed'),
    });
    expect([await ended.promise, sockets.length]).toEqual(['open', 2]);
    connection.destroy();
    for (const socket of sockets) socket.destroy();
  });

  test('a refused web page that leaves its side open does not keep a socket', async () => {
    const accept = () => ({ onFrame: () => {}, onClose: () => {} });
    const { port } = track(
      await net.listenFrames(HOST, 0, MAX, accept, { maxSockets: 1, handshakeMs: 60_000, onRefused: () => {} }),
    );
    const page = createConnection({ port, host: HOST, allowHalfOpen: true });
    page.write('GET / HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: websocket\r\norigin: http://a\r\n\r\n');
    await once(page.resume(), 'end');
    await expect.poll(async () => (await fetch(`http://${HOST}:${port}`)).status).toBe(200);
    page.destroy();
  });

  test('one host cannot take all sockets with unfinished handshakes', async () => {
    const refused = latch<string>();
    const onRefused = (reason: string, address: string): void => refused.resolve(`${reason} ${hostOf(address)}`);
    const accept = () => ({ onFrame: () => {}, onClose: () => {} });
    const listener = track(
      await net.listenFrames(HOST, 0, MAX, accept, { maxSockets: 10, handshakeMs: 60_000, onRefused }),
    );
    const silent = Array.from({ length: 10 }, () => createConnection(listener.port, HOST).on('error', () => undefined));
    expect(await refused.promise).toBe(`full ${HOST}`);
    const other = createConnection({ port: listener.port, host: HOST, localAddress: '127.0.0.2' });
    other.write('GET / HTTP/1.1\r\nhost: a\r\n\r\n');
    expect(String((await once(other, 'data'))[0])).toContain('200 OK');
    for (const socket of [...silent, other]) socket.destroy();
  });

  test('frames of all sizes come back whole, in order', async () => {
    const listener = track(
      await net.listenFrames(HOST, 0, MAX, () => ({
        onFrame: (connection, frame) => connection.send(frame),
        onClose: () => {},
      })),
    );
    const received: number[] = [];
    let wrong = 0;
    let flushes = 0;
    const done = latch<void>();
    const connection = net.dialFrames(`ws://${HOST}:${listener.port}`, MAX, {
      onOpen: (opened) => {
        for (const size of sizes) {
          opened.send(new Uint8Array(size).fill(size), () => {
            flushes += 1;
          });
        }
      },
      onFrame: (_, frame) => {
        if (frame.some((byte) => byte !== (frame.length & 0xff))) wrong += 1;
        received.push(frame.length);
        if (received.length === sizes.length) done.resolve();
      },
      onClose: () => {},
    });
    await done.promise;
    expect(received).toEqual(sizes);
    expect([wrong, flushes]).toEqual([0, sizes.length]);
    connection.destroy();
  });

  test('frames that are sent in one callback leave together, also when the connection is destroyed in it', async () => {
    const writes = vi.spyOn(Socket.prototype, '_writev' as never) as unknown as {
      mock: { calls: [readonly unknown[]][] };
    };
    const accept = () => ({
      onFrame: (connection: FrameConnection) => {
        for (let size = 1; size <= 50; size++) connection.send(new Uint8Array(size));
        connection.destroy();
      },
      onClose: () => {},
    });
    const listener = track(await net.listenFrames(HOST, 0, MAX, accept));
    const closed = latch<void>();
    let received = 0;
    net.dialFrames(`ws://${HOST}:${listener.port}`, MAX, {
      onOpen: (opened) => opened.send(new Uint8Array(1)),
      onFrame: () => void received++,
      onClose: () => closed.resolve(),
    });
    await closed.promise;
    expect(received).toBe(50);
    expect(writes.mock.calls.filter(([chunks]) => chunks.length >= 50)).toHaveLength(1);
    vi.restoreAllMocks();
  });

  test('a web page gets no connection', async () => {
    const accept = vi.fn(() => ({ onFrame: () => {}, onClose: () => {} }));
    const onRefused = vi.fn();
    const listener = track(
      await net.listenFrames(HOST, 0, MAX, accept, { maxSockets: 10, handshakeMs: 5_000, onRefused }),
    );
    const page = new WebSocket(`ws://${HOST}:${listener.port}`, { origin: 'https://shop.example' });
    const [error] = (await once(page, 'error')) as [Error];
    expect(error.message).toContain('403');
    expect(onRefused).toHaveBeenCalledWith('page', expect.stringContaining(HOST));
    expect(accept).not.toHaveBeenCalled();
  });

  test('a frame beyond the bound closes the connection, on both sides', async () => {
    const serverClosed = latch<void>();
    let frames = 0;
    const listener = track(
      await net.listenFrames(HOST, 0, 100, () => ({
        onFrame: () => {
          frames += 1;
        },
        onClose: () => serverClosed.resolve(),
      })),
    );
    const closed = latch<void>();
    net.dialFrames(`ws://${HOST}:${listener.port}`, 100, {
      onOpen: (connection) => connection.send(new Uint8Array(101)),
      onFrame: () => {},
      onClose: () => closed.resolve(),
    });
    await Promise.all([closed.promise, serverClosed.promise]);
    expect(frames).toBe(0);
  });

  /** A third-party WebSocket client, connected to a listener that records frames. The frame `ADMIT` ends the limit. */
  const ADMIT = 7;
  async function unauthenticated(
    limit: Pick<FrameHandlers, 'maxUnauthenticatedFrameBytes'> = {},
  ): Promise<{ ws: WebSocket; closed: Promise<void>; frames: number[] }> {
    const closed = latch<void>();
    const frames: number[] = [];
    const handlers: FrameHandlers = {
      ...limit,
      onFrame: (connection, frame) => {
        frames.push(frame.length);
        if (frame.length === ADMIT) connection.admit?.();
      },
      onClose: () => closed.resolve(),
    };
    const listener = track(await net.listenFrames(HOST, 0, MAX, () => handlers));
    const ws = new WebSocket(`ws://${HOST}:${listener.port}`);
    ws.on('error', () => {});
    await once(ws, 'open');
    return { ws, closed: closed.promise, frames };
  }

  test('pings whose answers nobody reads end the connection before they pile up', async () => {
    const { ws, closed } = await unauthenticated();
    ws.pause();
    const ping = (): void => ws.ping(new Uint8Array(125), true, (error) => (error ? undefined : ping()));
    for (let each = 0; each < 100; each++) ping();
    await closed;
  });

  test('a frame in fragments holds no more than a whole one, whatever comes between them', async () => {
    const { ws, closed, frames } = await unauthenticated();
    const chunk = (): void => {
      ws.send(Uint8Array.of(1), { binary: true, fin: false });
      for (let each = 0; each < 500; each++) ws.pong(new Uint8Array(125));
      ws.pong(new Uint8Array(125), true, (error) => (error ? undefined : chunk()));
    };
    // A frame of the largest size in many fragments is taken.
    for (let at = 0; at < MAX; at += 1024) ws.send(new Uint8Array(1024), { binary: true, fin: at + 1024 === MAX });
    chunk();
    await closed;
    expect(frames).toEqual([MAX]);
  });

  test('frames are limited until the client is admitted', async () => {
    const admitted = await unauthenticated({ maxUnauthenticatedFrameBytes: 1000 });
    for (const bytes of [500, ADMIT]) admitted.ws.send(new Uint8Array(bytes));
    admitted.ws.send(new Uint8Array(MAX), () => admitted.ws.close());
    await admitted.closed;
    expect(admitted.frames).toEqual([500, ADMIT, MAX]);
    const client = await unauthenticated({ maxUnauthenticatedFrameBytes: 1000 });
    client.ws.send(new Uint8Array(500));
    // The connection is closed before the frame is complete.
    client.ws.send(new Uint8Array(MAX / 2), { binary: true, fin: false });
    await client.closed;
    expect(client.frames).toEqual([500]);
  });

  test('a paused connection receives nothing until it is resumed', async () => {
    const server = latch<FrameConnection>();
    const got: number[] = [];
    const all = latch<void>();
    const listener = track(
      await net.listenFrames(HOST, 0, MAX, () => ({
        onOpen: (connection) => {
          connection.pause();
          server.resolve(connection);
        },
        onFrame: (_, frame) => {
          got.push(frame[0] as number);
          if (got.length === 3) all.resolve();
        },
        onClose: () => {},
      })),
    );
    const sent = latch<void>();
    const client = net.dialFrames(`ws://${HOST}:${listener.port}`, MAX, {
      onOpen: (connection) => {
        connection.send(Uint8Array.of(1));
        connection.send(Uint8Array.of(2));
        connection.send(Uint8Array.of(3), () => sent.resolve());
      },
      onFrame: () => {},
      onClose: () => {},
    });
    const paused = await server.promise;
    await sent.promise;
    await new Promise((resolve) => setImmediate(resolve));
    expect(got).toEqual([]);
    paused.resume();
    await all.promise;
    expect(got).toEqual([1, 2, 3]);
    client.destroy();
  });

  test('dialled connections keep their own bytes and their order, also across a pause', async () => {
    const COUNT = 40;
    const listener = track(
      await net.listenFrames(HOST, 0, MAX, () => ({
        onFrame: (connection, first) => {
          for (let i = 0; i < COUNT; i++)
            connection.send(new Uint8Array(1 + i * i * 50).fill((first[0] as number) + i));
        },
        onClose: () => {},
      })),
    );

    async function receive(first: number): Promise<void> {
      const frames: Uint8Array[] = [];
      const connection = net.dialFrames(`ws://${HOST}:${listener.port}`, MAX, {
        onOpen: (opened) => opened.send(Uint8Array.of(first)),
        onFrame: (opened, frame) => {
          if (frames.push(frame) === 1) opened.pause();
        },
        onClose: () => {},
      });
      await expect.poll(() => frames.length, { timeout: 10_000 }).toBeGreaterThan(0);
      await new Promise((resolve) => setTimeout(resolve, 50));
      expect(frames.length).toBeLessThan(COUNT);

      connection.resume();
      await expect.poll(() => frames.length, { timeout: 10_000 }).toBe(COUNT);
      expect(frames.every((frame, i) => frame.every((byte) => byte === first + i))).toBe(true);
      connection.destroy();
    }

    await Promise.all([receive(0), receive(100)]);
  });

  test('close() delivers what was sent before it; a text frame and a refused or senseless dial end in onClose', async () => {
    const listener = track(
      await net.listenFrames(HOST, 0, MAX, () => ({
        onOpen: (connection) => {
          connection.send(Uint8Array.of(7));
          connection.close();
        },
        onFrame: () => {},
        onClose: () => {},
      })),
    );
    const got: number[] = [];
    const closed = latch<void>();
    net.dialFrames(`ws://${HOST}:${listener.port}`, MAX, {
      onFrame: (_, frame) => got.push(frame[0] as number),
      onClose: () => closed.resolve(),
    });
    await closed.promise;
    expect(got).toEqual([7]);

    for (const url of [`ws://${HOST}:${await freePort()}`, 'no url at all']) {
      const refused = latch<void>();
      net.dialFrames(url, MAX, { onFrame: () => {}, onClose: () => refused.resolve() });
      await refused.promise;
    }

    let frames = 0;
    const textClosed = latch<void>();
    const other = track(
      await net.listenFrames(HOST, 0, MAX, () => ({
        onFrame: () => {
          frames += 1;
        },
        onClose: () => textClosed.resolve(),
      })),
    );
    const ws = new WebSocket(`ws://${HOST}:${other.port}`);
    ws.on('error', () => {});
    ws.on('open', () => ws.send('text'));
    await textClosed.promise;
    expect(frames).toBe(0);
  });
});
