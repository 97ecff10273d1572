import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text as textOf } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { GatewayThread } from '../../../../src/gateway/rocketmq/thread.ts';
import { NodeClock } from '../../../../src/io/node/clock.ts';
import { listenerOf } from '../../../../src/io/node/sockets.ts';

/** The broker's end of the thread, with programs that fail. */
let directory: string;
let programs = 0;

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), 'ledgermq-thread-'));
});
afterAll(() => rmSync(directory, { recursive: true }));

function start(text: string, errors: string[] = []): GatewayThread {
  const program = join(directory, `program${programs++}.mjs`);
  writeFileSync(program, `import { parentPort as broker } from 'node:worker_threads';\n${text}`);
  const settings = {
    host: '127.0.0.1',
    port: 0,
    advertisedHost: '127.0.0.1',
    endpoints: [],
    clientId: 'test',
    maxBodyBytes: 1,
    maxConnections: 1,
    tls: 'optional',
  } as const;
  const events = {
    onFailed: () => undefined,
    onRefused: () => undefined,
    onUnverified: () => undefined,
    onEnded: (error: string) => errors.push(error),
  };
  const users = { find: () => ({ passwords: [], reason: '', isCertain: true }), failed: () => undefined };
  return new GatewayThread({
    program,
    settings,
    keys: () => ({ cert: '', key: '' }),
    clock: new NodeClock(),
    events,
    users,
  });
}

const LOADED = `broker.postMessage({ kind: 'loaded' });`;

/** Connects, and lets `threadOf` name the thread when the connection is accepted. @returns all that the client gets */
async function answerOf(threadOf: () => GatewayThread): Promise<string> {
  const server = createServer({ pauseOnConnect: true }, (socket) => {
    threadOf().accept('grpc', socket);
    server.close();
  });
  return textOf(connect((await listenerOf(server, '127.0.0.1', 0)).port, '127.0.0.1'));
}

test.each([
  ['no memory', `throw new Error('no memory');`],
  ['ended without an error', 'process.exit();'],
])(
  'a thread that ends while it loads disconnects its waiting client, and the log says why: %s',
  async (reason, text) => {
    const errors: string[] = [];
    let thread!: GatewayThread;
    const started = (): GatewayThread => {
      thread = start(text, errors);
      return thread;
    };
    expect(await answerOf(started)).toBe('');
    expect(await thread.loaded).toBe(false);
    expect(errors).toEqual([expect.stringContaining(reason)]);
    expect(await answerOf(() => thread)).toBe('');
  },
);

test('only maxConnections clients wait for a thread that does not take them', async () => {
  const confirm = `broker.postMessage({ kind: 'accepted' }); broker.postMessage({ kind: 'counted' });`;
  const thread = start(`broker.on('message', ({ kind, socket }) => {
    if (kind === 'accept') socket.end('served'); else if (kind === 'close') process.exit(); else { ${confirm} }
  });`);
  expect([await answerOf(() => thread), await answerOf(() => thread)]).toEqual(['served', '']);
  await thread.counts();
  expect(await answerOf(() => thread)).toBe('served');
  await thread.close();
});

test('a thread that ends later is reported, and neither drain() nor close() waits for it', async () => {
  const errors: string[] = [];
  const thread = start(`broker.on('message', () => { throw new Error('a bug'); }); ${LOADED}`, errors);
  await expect(thread.counts()).rejects.toThrow('a bug');
  expect(errors).toEqual([expect.stringContaining('a bug')]);
  await thread.drain('grpc', 600_000);
  await thread.close();
});
