import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import { LocalReplica } from '../../../src/cli/local/local-replica.ts';
import { type ClientOptions, LedgerClient } from '../../../src/index.ts';
import { OneBroker } from '../../unit/server/one-broker.ts';
import { until } from '../e2e/test-cluster.ts';
import { clientOf, FIRST_RELEASE, type PinnedBuild, SECOND_RELEASE, unpackBuild } from './builds.ts';

const HOST = '127.0.0.1';
const TOPIC = 'orders';
const RIGHT = { user: 'admin', password: 'top secret' };

let dir: string;
let first: PinnedBuild;
let second: PinnedBuild;
beforeAll(() => {
  dir = mkdtempSync(join(tmpdir(), 'ledgermq-builds-'));
  first = unpackBuild(FIRST_RELEASE, dir);
  second = unpackBuild(SECOND_RELEASE, dir);
});
afterAll(() => rmSync(dir, { recursive: true, force: true, maxRetries: 5 }));

/** Sends a message with a client of its own. @returns 'works', or the code of the error */
async function send(Client: typeof LedgerClient, options: ClientOptions): Promise<string> {
  try {
    await using client = new Client({ ...options, logger: false });
    await client.producer().send({ topic: TOPIC, body: 'x' });
    return 'works';
  } catch (error) {
    return (error as { code?: string }).code ?? String(error);
  }
}

async function createTopic(options: ClientOptions): Promise<void> {
  await using client = new LedgerClient(options);
  await client.admin().createTopic(TOPIC, { queues: 1 });
}

async function withBroker(
  build: PinnedBuild,
  env: Record<string, string>,
  work: (endpoints: string) => Promise<void>,
): Promise<void> {
  const port = await freeBasePort(HOST, 1);
  const dataDir = join(dir, `data-${port}`);
  const args = ['--port', String(port), '--data-dir', dataDir, '--segment-bytes', '16MiB'];
  const broker = new LocalReplica({ brokerName: 'a', replicaId: 1, host: HOST, port, dataDir, args, env });
  broker.program = build.program;
  broker.spawn(() => undefined);
  try {
    await until('the released broker is ready', () => broker.isReady(), 30_000);
    await work(broker.endpoint);
  } finally {
    await broker.end('SIGTERM', 20_000);
  }
}

test("today's client works with a broker of the first release, but does not send credentials that it can't check", async () => {
  await withBroker(first, {}, async (endpoints) => {
    await createTopic({ endpoints });
    expect(await send(LedgerClient, { endpoints })).toBe('works');
    expect(await send(LedgerClient, { endpoints, credentials: { ...RIGHT, ifOffered: true } })).toBe('works');
    expect(await send(LedgerClient, { endpoints, credentials: RIGHT })).toBe('AUTHENTICATION_FAILED');
  });
});

test("today's client logs in at a broker of the second release", async () => {
  const passwordFile = join(dir, 'password');
  writeFileSync(passwordFile, RIGHT.password);
  await withBroker(
    second,
    { LEDGERMQ_CLIENT_ACCESS: 'enforce', LEDGERMQ_ADMIN_PASSWORD_FILE: passwordFile },
    async (endpoints) => {
      await createTopic({ endpoints, credentials: RIGHT });
      expect(await send(LedgerClient, { endpoints, credentials: RIGHT })).toBe('works');
      expect(await send(LedgerClient, { endpoints, credentials: { ...RIGHT, password: 'wrong' } })).toBe(
        'AUTHENTICATION_FAILED',
      );
    },
  );
});

describe("today's broker", () => {
  const start = (clientAccess: string): Promise<OneBroker> =>
    OneBroker.start((directory) => {
      const adminPasswordFile = join(directory, 'password');
      writeFileSync(adminPasswordFile, RIGHT.password);
      return { clientAccess, adminPasswordFile };
    });

  test.each([
    ['open', 0],
    ['observe', 2],
  ])('with clientAccess=%s works with every client', async (clientAccess, counted) => {
    await using broker = await start(clientAccess);
    const { endpoint: endpoints, events } = broker;
    await createTopic({ endpoints, credentials: RIGHT });
    expect(await send(clientOf(first), { endpoints })).toBe('works');
    expect(await send(LedgerClient, { endpoints })).toBe('works');
    expect(await send(LedgerClient, { endpoints, credentials: RIGHT })).toBe('works');
    const refusals = events
      .filter(([name]) => name === 'access would be refused')
      .map(([, fields]) => fields['operation']);
    expect(refusals.filter((operation) => operation === 'send')).toHaveLength(counted);
  });

  test('with clientAccess=enforce refuses clients without a login, also released ones', async () => {
    await using broker = await start('enforce');
    const { endpoint: endpoints, events } = broker;
    await createTopic({ endpoints, credentials: RIGHT });
    await using older = new (clientOf(first))({ endpoints });
    await until(
      'the released client has reconnected',
      () => events.filter(([name]) => name === 'client refused').length > 1,
    );
    await expect(older.producer({ deliveryTimeoutMs: 100 }).send({ topic: TOPIC, body: 'x' })).rejects.toMatchObject({
      code: 'NO_ROUTE',
    });
    expect(await send(LedgerClient, { endpoints })).toBe('AUTHENTICATION_FAILED');
    expect(await send(LedgerClient, { endpoints, credentials: RIGHT })).toBe('works');
    expect(await send(clientOf(second), { endpoints })).toBe('AUTHENTICATION_FAILED');
    expect(await send(clientOf(second), { endpoints, credentials: RIGHT })).toBe('works');
  });
});

test('the client of the first release refuses credentials by itself', async () => {
  expect(await send(clientOf(first), { endpoints: 'ws://127.0.0.1:1', credentials: RIGHT })).toBe('BAD_REQUEST');
});

test('a broker of the second release refuses a deduplication key, and takes the next message', async () => {
  await withBroker(second, {}, async (endpoints) => {
    await createTopic({ endpoints });
    await using client = new LedgerClient({ endpoints, logger: false });
    const producer = client.producer();
    await expect(producer.send({ topic: TOPIC, body: 'x', dedupKey: 'k' })).rejects.toMatchObject({
      code: 'FEATURE_LEVEL',
    });
    expect(await producer.send({ topic: TOPIC, body: 'y' })).toMatchObject({ offset: 0 });
  });
});
