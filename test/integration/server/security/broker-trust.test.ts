import { writeFileSync } from 'node:fs';
import { connect } from 'node:http2';
import { join } from 'node:path';
import { create, toBinary } from '@bufbuild/protobuf';
import { expect, onTestFinished, test, vi } from 'vitest';
import { freeBasePort, PORT_STRIDE } from '../../../../src/cli/local/local-ports.ts';
import { type BrokerConfig, ConfigError, resolveConfig } from '../../../../src/config.ts';
import type { BrokersPage } from '../../../../src/dashboard/api/brokers.ts';
import type { OverviewPage } from '../../../../src/dashboard/api/overview.ts';
import { QueryRouteRequestSchema } from '../../../../src/gateway/rocketmq/grpc/definition/rocketmq-v2_pb.ts';
import { DiskError } from '../../../../src/io/disk.ts';
import { nodeIo } from '../../../../src/io/node/io.ts';
import { createLogger } from '../../../../src/metrics/logger.ts';
import { checkTrust } from '../../../../src/server/security/broker-trust.ts';
import { startServer } from '../../../../src/server/start-server.ts';
import { authority } from '../../../tools/support/certificates.ts';
import { cli } from '../../../tools/support/cli/run.ts';
import { hookedDisk, tempDisk } from '../../../tools/support/temp-disk.ts';

const ca = authority();
const WAIT = { timeout: 30_000 };

/** Files in a temporary directory: `ca`, `other-ca`, and `1` to `3`, each with a certificate for `name` and its key. */
function files(name: string): (file: string) => string {
  const { directory } = tempDisk();
  const path = (file: string): string => join(directory, file);
  writeFileSync(path('ca'), ca.cert);
  writeFileSync(path('other-ca'), authority('Other CA').cert);
  for (const id of ['1', '2', '3']) writeFileSync(path(id), Object.values(ca.issue({ names: [name] })).join(''));
  return path;
}

const logger = createLogger({ level: 'silent', fields: {}, clock: nodeIo().clock, destination: undefined });

test('the start checks caFile where it is used, and warns if the other brokers cannot be verified', async () => {
  const path = files('a1.example');
  const check = (flags: Record<string, string>, env = {}): Promise<string[]> => {
    const own = { clientTls: 'required', tlsCertFile: path('1'), replicas: '1@a1.example:7460,2@a2.example:7460' };
    return checkTrust(resolveConfig({ flags: { ...own, ...flags }, env }), nodeIo().disk);
  };
  expect(await check({ caFile: path('ca') })).toEqual([]);
  for (const value of [path('ca'), ca.cert.repeat(20)])
    expect(await check({}, { LEDGERMQ_CA_FILE: value })).toEqual([]);
  expect(await check({})).toEqual([expect.stringMatching(/not valid for a2.example.*caFile is not set/)]);
  expect(await check({ caFile: path('other-ca') })).toEqual([expect.stringContaining('caFile does not have the CA')]);
  // One certificate for all replicas needs no CA.
  expect(await check({ replicas: '1@a1.example:7460,2@a1.example:7470' })).toEqual([]);

  const caFile = path('missing');
  await expect(check({ caFile })).rejects.toThrow(`caFile ${caFile} cannot be read: there is no such file`);
  writeFileSync(path('text'), 'hello');
  await expect(check({ caFile: path('text') })).rejects.toThrow('has no certificate');
  expect(await check({ caFile, clientTls: 'off' })).toEqual([]);
  expect(await check({ caFile, dashboard: 'off', rocketmqClients: 'off' })).toEqual([
    expect.stringContaining('no such file'),
  ]);
});

test.each([
  'tlsCertFile',
  'tlsKeyFile',
  'tlsClientCaFile',
  'caFile',
  'adminPasswordFile',
  'adminTokenFile',
  'signingKeyFile',
])('%s that may not be read is a fault of the configuration, but an I/O error is not', async (setting) => {
  const path = files('127.0.0.1');
  const config = resolveConfig({
    flags: { dataDir: path('data'), clientTls: 'required', tlsCertFile: path('1'), [setting]: path('2') },
  });
  const failure = (code: string): Promise<unknown> => {
    const disk = hookedDisk(nodeIo().disk, (_, file) => {
      if (file === path('2')) throw new DiskError(code, 'open', file);
    });
    return startServer(config, { ...nodeIo(), disk }, { logger }).catch((error: unknown) => error);
  };
  expect(await failure('EACCES')).toEqual(
    new ConfigError([
      `${setting} ${path('2')} cannot be read: the user of this process may not read it; change its owner or permissions`,
    ]),
  );
  expect(await failure('EIO')).toMatchObject({ name: 'ReadFailed' });
});

test('with a certificate for each broker, replicas are healthy with caFile, and without it unverified, but not down', async () => {
  const path = files('127.0.0.1');
  const base = await freeBasePort('127.0.0.1', 3);
  const portOf = (id: number): number => base + (id - 1) * PORT_STRIDE;
  const replicas = [1, 2, 3].map((id) => `${id}@127.0.0.1:${portOf(id)}`).join(',');
  const configOf = (id: number): BrokerConfig => {
    const tls = { clientTls: 'required', tlsCertFile: path(String(id)), caFile: id === 1 ? path('ca') : '' };
    return resolveConfig({
      flags: { replicaId: id, port: portOf(id), replicas, dataDir: path(`data${id}`), segmentBytes: '16MiB', ...tls },
    });
  };
  const servers = await Promise.all([1, 2, 3].map((id) => startServer(configOf(id), nodeIo(), { logger })));
  onTestFinished(async () => {
    vi.unstubAllEnvs();
    await Promise.all(servers.map((server) => server.stop()));
  });
  const page = async <T>(id: number, name: string): Promise<T> =>
    (await (await fetch(`http://127.0.0.1:${portOf(id) + 2}/ui/api/${name}`)).json()) as T;
  const faults = async (id: number): Promise<unknown> =>
    (await page<Partial<BrokersPage>>(id, 'brokers')).rows
      ?.toSorted((a, b) => a.replicaId - b.replicaId)
      .map(({ fault }) => fault);

  await expect.poll(() => faults(1), WAIT).toEqual([null, null, null]);
  // Of these two, at least one cannot verify the leader.
  await expect.poll(() => faults(2), WAIT).toEqual(['cannot verify', null, 'cannot verify']);
  await expect.poll(() => faults(3), WAIT).toEqual(['cannot verify', 'cannot verify', null]);
  for (const id of [2, 3]) {
    const unverified = { kind: 'replicaUnverified', remedy: expect.stringContaining('caFile') };
    await expect
      .poll(() => page<OverviewPage>(id, 'overview'), WAIT)
      .toMatchObject({
        problems: [unverified, unverified],
        brokerGroups: [{ leader: expect.any(Number), votersUp: 3 }],
      });
  }

  // The certificate of another CA at one replica.
  writeFileSync(path('3'), Object.values(authority('Other CA').issue({ names: ['127.0.0.1'] })).join(''));
  await servers.pop()?.stop();
  servers.push(await startServer(configOf(3), nodeIo(), { logger }));
  vi.stubEnv('LEDGERMQ_CA_FILE', path('ca'));
  for (const command of ['cluster', 'raft'])
    await expect
      .poll(() => cli([command, 'status', '--endpoint', `wss://127.0.0.1:${base}`]), WAIT)
      .toMatchObject({
        stdout: expect.stringMatching(/\b3 .*unverified/),
        stderr: expect.stringMatching(/a\/3 at \S+ runs, but its certificate was issued by a CA that is not trusted/),
      });
}, 120_000);

/** Makes a gateway connect to the cluster, as the first call of a client does. */
function queryRoute(port: number): void {
  const session = connect(`https://127.0.0.1:${port}`, { ca: ca.cert }).on('error', () => undefined);
  onTestFinished(() => session.destroy());
  const message = toBinary(QueryRouteRequestSchema, create(QueryRouteRequestSchema, { topic: { name: 'orders' } }));
  const path = '/apache.rocketmq.v2.MessagingService/QueryRoute';
  const call = session.request({
    ':method': 'POST',
    ':path': path,
    'content-type': 'application/grpc',
    'x-mq-client-id': 'test',
  });
  call.on('error', () => undefined).end(Buffer.from([0, 0, 0, 0, message.length, ...message]));
}

test('a gateway that cannot verify another broker warns, also if the start could not foresee it', async () => {
  // Each certificate is valid for both hosts, so it looks like a shared one.
  const path = files('127.0.0.1');
  const base = await freeBasePort('127.0.0.1', 2);
  const ports = [base, base + PORT_STRIDE];
  const replicas = ports.map((port, at) => `${at + 1}@127.0.0.1:${port}`).join(',');
  const warnings: unknown[] = [];
  const servers = await Promise.all(
    ports.map(async (port, at) => {
      const own = { replicaId: at + 1, port, dataDir: path(`data${at}`), tlsCertFile: path(String(at + 1)) };
      const config = resolveConfig({ flags: { ...own, replicas, clientTls: 'required', segmentBytes: '16MiB' } });
      expect(await checkTrust(config, nodeIo().disk)).toEqual([]);
      return startServer(config, nodeIo(), {
        logger,
        onEvent: (name, fields) => void (name === 'rocketmq gateway cannot verify a broker' && warnings.push(fields)),
      });
    }),
  );
  onTestFinished(async () => void (await Promise.all(servers.map((server) => server.stop()))));
  const isReady = async (port: number): Promise<boolean> => (await fetch(`http://127.0.0.1:${port + 2}/readyz`)).ok;
  await expect.poll(() => Promise.all(ports.map(isReady)), WAIT).toEqual([true, true]);

  for (const port of ports) queryRoute(port + 4);
  await expect
    .poll(() => warnings[0], WAIT)
    .toEqual({
      endpoint: expect.toBeOneOf(ports.map((port) => `wss://127.0.0.1:${port}`)),
      reason: expect.stringContaining('a CA that is not trusted'),
      remedy: expect.stringContaining('caFile'),
    });
}, 120_000);
