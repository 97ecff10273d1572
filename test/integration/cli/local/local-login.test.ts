import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { Accounts } from '../../../../src/broker/admin/access/accounts.ts';
import { Logins } from '../../../../src/broker/admin/access/logins.ts';
import { untilGroupsMet } from '../../../../src/cli/local/groups-met.ts';
import { LocalCluster } from '../../../../src/cli/local/local-cluster.ts';
import { localBrokers } from '../../../../src/cli/local/local-login.ts';
import { NativeGateway } from '../../../../src/gateway/native.ts';
import { nodeIo } from '../../../../src/io/node/io.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { BrokerAccess } from '../../../../src/server/security/broker-access.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';

beforeEach(() => {
  for (const variable of ['LEDGERMQ_USER', 'LEDGERMQ_PASSWORD_FILE', 'LEDGERMQ_ADMIN_PASSWORD_FILE'])
    vi.stubEnv(variable, undefined);
  vi.stubEnv('LEDGERMQ_CLIENT_ACCESS', 'Enforce');
});
afterEach(() => vi.unstubAllEnvs());

/**
 * Accepts only logins of the administrator, and knows two broker groups.
 * @returns its address, and the users that asked for routes
 */
async function guardedReplica(adminPasswordFile: string): Promise<{ endpoint: string; asked: (string | undefined)[] }> {
  const io = nodeIo();
  const config = {
    clientAccess: 'enforce',
    adminPasswordFile,
    adminTokenFile: '',
    signingKeyFile: '',
    clusterId: 'local',
    peerSecret: '',
  } as const;
  const { options } = await BrokerAccess.open(config, io, () => undefined);
  const asked: (string | undefined)[] = [];
  const gateway: NativeGateway = await NativeGateway.listen({
    clock: io.clock,
    scheduler: io.scheduler,
    net: io.net,
    handler: {
      greeting: { clusterId: 'local', brokerName: 'a', replicaId: 1, maxBatchBytes: 1_000 },
      opened: () => null,
      request: (session, { requestId }) => {
        asked.push(session.identity?.user);
        const replicas = [{ replicaId: 1, endpoint: `ws://127.0.0.1:${gateway.port}` }];
        const brokers = ['a', 'b'].map((brokerName) => ({ brokerName, term: 1, leader: 1, replicas }));
        session.respond(Op.route, requestId, { brokers, topics: [] });
      },
      drained: () => undefined,
      closed: () => undefined,
    },
    host: '127.0.0.1',
    port: 0,
    logins: new Logins(
      new Accounts({ get: () => undefined }, options.admin, options.decoyKey),
      options.mode,
      io.random,
      () => undefined,
    ),
  });
  onTestFinished(() => gateway.close());
  return { endpoint: `ws://127.0.0.1:${gateway.port}`, asked };
}

test('the start of several groups asks their replicas as the administrator', async () => {
  const file = join(tempDisk().directory, 'password');
  writeFileSync(file, 'top secret\n');
  vi.stubEnv('LEDGERMQ_ADMIN_PASSWORD_FILE', file);
  // A user of another cluster, for example.
  vi.stubEnv('LEDGERMQ_USER', 'shop');
  const { endpoint, asked } = await guardedReplica(file);
  await untilGroupsMet(localBrokers([endpoint]), 2, 30_000);
  expect(new Set(asked)).toEqual(new Set(['admin']));
});

test('several groups without any user are not started if clients must log in, and the error says what to do', async () => {
  const events: unknown[] = [];
  const start = LocalCluster.start({ dir: tempDisk().directory, groups: 2, onEvent: (event) => events.push(event) });
  await expect(start).rejects.toThrow(
    /must log in \(clientAccess=enforce\), but it has no administrator: .* LEDGERMQ_ADMIN_PASSWORD_FILE/,
  );
  expect(events).toEqual([]);
});

test('without an administrator, the user in the environment is taken, and none is needed if access is open', () => {
  vi.stubEnv('LEDGERMQ_USER', 'operator');
  expect(localBrokers(['ws://a:1'])).toEqual({ endpoints: ['ws://a:1'] });
  vi.stubEnv('LEDGERMQ_USER', '');
  expect(() => localBrokers(['ws://a:1'])).toThrow('no administrator');
  expect(localBrokers(['ws://a:1'], { clientAccess: 'open' })).toEqual({ endpoints: ['ws://a:1'] });
});
