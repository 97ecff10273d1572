import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { freeBasePort, PORT_STRIDE } from '../../../src/cli/local/local-ports.ts';
import { resolveConfig } from '../../../src/config.ts';
import { type ClientOptions, LedgerClient } from '../../../src/index.ts';
import { nodeIo } from '../../../src/io/node/io.ts';
import { createLogger } from '../../../src/metrics/logger.ts';
import type { Server } from '../../../src/server/replica-server.ts';
import { startServer } from '../../../src/server/start-server.ts';
import { authority } from '../../tools/support/certificates.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';
import { drain, until } from '../e2e/test-cluster.ts';

const HOST = '127.0.0.1';
const logger = createLogger({ level: 'silent', fields: {}, clock: nodeIo().clock, destination: undefined });

test('with TLS and users, a relayed client logs in by certificate, and its messages are stored once and in order when the relay stops', async () => {
  const ca = authority();
  const { directory } = tempDisk();
  const path = (file: string): string => join(directory, file);
  const files = { ca: ca.cert, password: 'password of the admin' };
  for (const [file, text] of Object.entries(files)) writeFileSync(path(file), text);
  const base = await freeBasePort(HOST, 3);
  const portOf = (id: number): number => base + (id - 1) * PORT_STRIDE;
  const replicas = [1, 2, 3].map((id) => `${id}@${HOST}:${portOf(id)}`).join(',');
  const logins: { user?: string }[] = [];
  const start = (id: number): Promise<Server> => {
    writeFileSync(path(`tls${id}`), Object.values(ca.issue({ names: [HOST, 'localhost'] })).join(''));
    const tls = {
      clientTls: 'required',
      tlsCertFile: path(`tls${id}`),
      caFile: path('ca'),
      tlsClientCaFile: path('ca'),
    };
    const access = {
      clientAccess: 'enforce',
      adminPasswordFile: path('password'),
      peerSecret: 'secret',
      leaderPriority: id === 3 ? 9 : 1,
    };
    const flags = {
      replicaId: id,
      port: portOf(id),
      replicas,
      dataDir: path(`data${id}`),
      segmentBytes: '16MiB',
      ...tls,
      ...access,
    };
    const onEvent = (name: string, fields: object): void => void (name === 'login' && id === 3 && logins.push(fields));
    return startServer(resolveConfig({ flags }), nodeIo(), { logger, onEvent });
  };
  const servers = await Promise.all([1, 2, 3].map(start));
  onTestFinished(async () => void (await Promise.all(servers.map((server) => server.stop()))));
  await until('replica 3 leads', () => servers[2]?.replica?.role().role === 'leader', 60_000);

  // These are not the advertised addresses.
  const endpoints = [1, 2].map((id) => `wss://localhost:${portOf(id)}`);
  const clientOf = (options: ClientOptions): LedgerClient =>
    new LedgerClient({ endpoints, relay: 'always', logger: false, ...options });
  await using admin = clientOf({ tls: { ca: ca.cert }, credentials: { user: 'admin', password: files.password } });
  await admin.connect({ timeoutMs: 30_000 });
  await admin.admin().createTopic('orders', { queues: 1 });
  const permissions = [{ resource: 'Topic:orders', actions: ['Pub' as const], sources: [HOST] }];
  await admin
    .admin()
    .users()
    .create('shop', { dnsNames: ['shop.example'], permissions });
  await using shop = clientOf({
    tls: { ca: ca.cert, ...ca.issue({ names: ['shop.example'] }) },
    credentials: { user: 'shop' },
  });
  const producer = shop.producer({ compressType: 'none', deliveryTimeoutMs: 90_000 });
  let sent = 0;
  // Enough bytes to congest the relay.
  const send = () => producer.send({ topic: 'orders', body: String(sent++).padEnd(100_000), orderingKey: 'k' });
  const relayedBytes = (server: Server): number => server.gateway?.relays?.bytesTo.replica ?? 0;
  const isRelayed = (): boolean =>
    logins.some(({ user }) => user === 'shop') && servers.some((server) => relayedBytes(server) > 100_000);
  // If this process stalls, a seed can win an election. The client needs no relay until replica 3 has taken over again.
  await until('a message is relayed to replica 3', () => send().then(isRelayed), 60_000);
  expect(logins).toContainEqual(expect.objectContaining({ user: 'shop', mechanism: 'EXTERNAL' }));

  const sends = Array.from({ length: 200 }, send);
  await sends[0];
  const [entry] = servers.toSorted((a, b) => relayedBytes(b) - relayedBytes(a)) as [Server];
  expect(relayedBytes(entry)).toBeGreaterThan(100_000);
  await entry.stop();
  await Promise.all(sends);
  await until('the reader is connected again', () =>
    admin
      .admin()
      .topics()
      .then(
        () => true,
        () => false,
      ),
  );
  const stored = await drain(admin, { topic: 'orders', brokerName: 'a', queueId: 0 });
  expect(stored.map((message) => Number(message.text()))).toEqual(Array.from({ length: sent }, (_, number) => number));
}, 180_000);
