import { once } from 'node:events';
import { connect, createServer, type Server } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterEach, expect, test } from 'vitest';
import { NodeClock } from '../../src/io/node/clock.ts';
import { LatePort, type LateServer } from '../../src/io/node/late-port.ts';

const HOST = '127.0.0.1';

/** Answers each connection with its name and what the client has sent. */
class EchoServer implements LateServer {
  readonly #server: Server;
  readonly ended: Promise<void>;
  /** Clients for which connections were passed on, when their bytes arrived. */
  readonly clients: string[] = [];
  #passedOn: ReadonlyMap<string, string> = new Map();

  constructor(name: string) {
    this.#server = createServer({ allowHalfOpen: true }, async (socket) => {
      const connection = `${socket.remoteAddress}:${socket.remotePort}`;
      const question = await text(socket);
      this.clients.push(this.#passedOn.get(connection) ?? 'none');
      socket.end(`${name}: ${question}`);
    });
    this.ended = once(this.#server, 'close').then(() => undefined);
  }
  async passedOn(clients: ReadonlyMap<string, string>): Promise<void> {
    this.#passedOn = clients;
  }
  async listen(port: number): Promise<this> {
    await once(this.#server.listen(port, HOST), 'listening');
    return this;
  }
  async end(): Promise<void> {
    this.#server.close();
    await this.ended;
  }
}

async function ask(port: number, question: string, onConnect: (own: string) => void = () => undefined): Promise<string> {
  const socket = connect({ host: HOST, port, allowHalfOpen: true }, () => onConnect(`${HOST}:${socket.localPort}`));
  socket.end(question);
  return text(socket).catch((error: NodeJS.ErrnoException) => error.code ?? '');
}

async function freePort(): Promise<number> {
  const server = createServer().listen(0, HOST);
  await once(server, 'listening');
  const { port } = server.address() as { port: number };
  await new Promise((resolve) => server.close(resolve));
  return port;
}

const open: { close(): void }[] = [];
const clock = new NodeClock();
const blocked = (error: Error): never => {
  throw error;
};

async function openPort(
  port: number,
  start: (free: () => Promise<void>) => Promise<LateServer>,
  onBlocked: (error: Error) => void = blocked,
) {
  const opened = await LatePort.open({ host: HOST, port, clock, maxDescriptors: 60, start, onBlocked });
  open.push(opened);
}

afterEach(() => {
  for (const each of open.splice(0)) each.close();
});

test('the server starts once for all clients that wait, answers them, and takes over the port', async () => {
  const port = await freePort();
  const loaded = Promise.withResolvers<void>();
  const servers: EchoServer[] = [];
  await openPort(port, async (free) => {
    const server = new EchoServer(`server ${servers.length}`);
    servers.push(server);
    await loaded.promise;
    await free();
    return server.listen(port);
  });
  const connected = Array.from({ length: 20 }, () => Promise.withResolvers<string>());
  const asked = connected.map(({ resolve }, i) => ask(port, `client ${i}`, resolve));
  const addresses = await Promise.all(connected.map(({ promise }) => promise));
  loaded.resolve();
  expect(await Promise.all(asked)).toEqual(asked.map((_, i) => `server 0: client ${i}`));
  expect(servers[0]?.clients.sort()).toEqual(addresses.sort());
  expect(await ask(port, 'late')).toBe('server 0: late');
  await servers[0]?.end();
});

test('only as many clients wait as the descriptors allow, three for each; the others are disconnected', async () => {
  const port = await freePort();
  const loaded = Promise.withResolvers<void>();
  const server = new EchoServer('server');
  await openPort(port, async (free) => {
    await loaded.promise;
    await free();
    return server.listen(port);
  });
  const asked = Array.from({ length: 21 }, () => ask(port, 'client'));
  expect(await Promise.race(asked)).not.toContain('server');
  loaded.resolve();
  expect((await Promise.all(asked)).filter((answer) => answer === 'server: client')).toHaveLength(20);
  await server.end();
});

test('if the server cannot start, its clients are disconnected, and the next one starts it again', async () => {
  const port = await freePort();
  const servers: EchoServer[] = [];
  let starts = 0;
  await openPort(port, async (free) => {
    starts++;
    if (starts === 1) throw new Error('cannot load');
    await free();
    if (starts === 2) throw new Error('cannot listen');
    const server = new EchoServer('server');
    servers.push(server);
    return server.listen(port);
  });
  expect(await ask(port, 'first')).not.toContain('server');
  // After a failure behind free(), the port is opened anew, which takes a moment.
  while (!(await ask(port, 'next')).startsWith('server'));
  expect(starts).toBe(3);
  await servers[0]?.end();
});

test('when the server has ended, the next client starts it again', async () => {
  const port = await freePort();
  const servers: EchoServer[] = [];
  await openPort(port, async (free) => {
    await free();
    const server = new EchoServer(`server ${servers.length}`);
    servers.push(server);
    return server.listen(port);
  });
  expect(await ask(port, 'x')).toBe('server 0: x');
  await servers[0]?.end();
  let answer = '';
  while (!answer.startsWith('server')) answer = await ask(port, 'y');
  expect(answer).toBe('server 1: y');
  await servers[1]?.end();
});

test('a port that another program uses is reported once, and opened when it is free', async () => {
  const port = await freePort();
  const other = await new EchoServer('other').listen(port);
  const errors: string[] = [];
  const server = new EchoServer('server');
  const start = async (free: () => Promise<void>): Promise<LateServer> => {
    await free();
    return server.listen(port);
  };
  await openPort(port, start, ({ message }) => errors.push(message));
  expect(errors).toEqual([expect.stringContaining(`${HOST}:${port}`)]);
  await other.end();
  while ((await ask(port, 'x')) !== 'server: x');
  expect(errors).toHaveLength(1);
  await server.end();
});
