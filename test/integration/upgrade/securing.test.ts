import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import { httpGet } from '../../../src/cli/local/local-ports.ts';
import { type ClientOptions, LedgerClient } from '../../../src/index.ts';
import { authority } from '../../tools/support/certificates.ts';
import { until } from '../e2e/test-cluster.ts';
import { clientOf, NINTH_RELEASE, TODAYS_PROGRAM, unpackBuild } from './builds.ts';
import { Load } from './load.ts';
import { UpgradeGroup } from './upgrade-group.ts';

const QUEUES = 2;
const METRICS_TIMEOUT_MS = 5_000;
const PASSWORD = 'correct horse';
const ADMIN_PASSWORD = 'battery staple';

/**
 * Follows docs/operations/security.md ("Secure a running cluster"). The settings of the step before are the way back.
 */
test('a cluster of 0.8.0 is upgraded, secured and opened again under load', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'ledgermq-securing-'));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true, maxRetries: 5 }));
  const pinned = unpackBuild(NINTH_RELEASE, dir);
  const PinnedClient = clientOf(pinned);
  const issuer = authority();
  const { cert, key } = issuer.issue({ names: ['127.0.0.1'] });
  const file = (name: string, text: string): string => {
    writeFileSync(join(dir, name), text);
    return join(dir, name);
  };
  const files = {
    LEDGERMQ_TLS_CERT_FILE: file('tls.crt', cert),
    LEDGERMQ_TLS_KEY_FILE: file('tls.key', key),
    LEDGERMQ_ADMIN_PASSWORD_FILE: file('admin', ADMIN_PASSWORD),
  };
  const between = {
    ...files,
    LEDGERMQ_CLIENT_ACCESS: 'observe',
    LEDGERMQ_CLIENT_TLS: 'optional',
    LEDGERMQ_PEER_TLS: 'optional',
  };
  const secured = {
    ...files,
    LEDGERMQ_CLIENT_ACCESS: 'enforce',
    LEDGERMQ_CLIENT_TLS: 'required',
    LEDGERMQ_PEER_TLS: 'required',
  };

  await using group = await UpgradeGroup.make({ env: { LEDGERMQ_PEER_SECRET: 'shared by all replicas' } });
  await group.start(pinned.program);
  const secure = (user: string, password: string): ClientOptions => ({
    endpoints: group.endpoints.map((endpoint) => endpoint.replace('ws:', 'wss:')),
    tls: { ca: issuer.cert },
    credentials: { user, password },
  });

  const plain = new LedgerClient({ endpoints: group.endpoints });
  const older = new PinnedClient({ endpoints: group.endpoints });
  onTestFinished(async () => void (await Promise.all([plain.close(), older.close()])));
  await older.admin().createTopic('orders', { queues: QUEUES });
  const former = new Load('orders', [plain, older], QUEUES);
  await former.start();
  await group.replaceAll(TODAYS_PROGRAM);
  await group.untilLevel(NEWEST_FEATURE_LEVEL);
  await group.replaceAll(TODAYS_PROGRAM, between);
  await former.progress();

  await using admin = new LedgerClient(secure('admin', ADMIN_PASSWORD));
  await admin.admin().createTopic('payments', { queues: QUEUES });
  await admin
    .admin()
    .users()
    .create('billing', {
      password: PASSWORD,
      permissions: [
        { resource: 'Topic:payments', actions: ['Pub', 'Sub'] },
        { resource: 'Group:payments-readers', actions: ['Sub'] },
      ],
    });
  await using billing = new LedgerClient(secure('billing', PASSWORD));
  const load = new Load('payments', [billing], QUEUES);
  await load.start();
  await former.check(plain);
  await Promise.all([plain.close(), older.close()]);
  await until('the metrics show no client that would be refused', async () => {
    const pages = await Promise.all(
      group.replicas.map(({ adminUrl }) => httpGet(`${adminUrl}/metrics`, METRICS_TIMEOUT_MS)),
    );
    const zero = [
      /^ledgermq_connections_without_login\{.*\} 0$/m,
      /^ledgermq_plaintext_connections\{.*port="client".*\} 0$/m,
    ];
    return pages.every((page) => zero.every((line) => line.test(page?.text ?? '')));
  });

  await group.replaceAll(TODAYS_PROGRAM, secured);
  await load.progress();
  await using late = new LedgerClient({ endpoints: group.endpoints });
  await until('a client without TLS is told why it is refused', () =>
    late.connect({ timeoutMs: 500 }).then(
      () => false,
      (error: Error) => error.message.includes('requires TLS'),
    ),
  );
  await expect(billing.producer().send({ topic: 'orders', body: 'x' })).rejects.toThrow('NO_PERMISSION');

  await group.replaceAll(TODAYS_PROGRAM, between);
  await using again = new PinnedClient({ endpoints: group.endpoints });
  await again.producer().send({ topic: 'orders', body: 'back' });
  await load.check(admin);
}, 240_000);
