import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { BrokerStateMachine } from '../../../../src/broker/state/state-machine.ts';
import { LedgerClient } from '../../../../src/client/ledger-client.ts';
import type { Timer } from '../../../../src/io/clock.ts';
import { NodeClock } from '../../../../src/io/node/clock.ts';
import { packUser } from '../../../../src/protocol/access/user.ts';
import { authority } from '../../../tools/support/certificates.ts';
import { metricValue } from '../../../tools/support/server/group.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';
import { userOf } from '../../../tools/support/users.ts';

test('the administrator logs in with the password in adminPasswordFile, and metrics need the token in adminTokenFile', async () => {
  await using broker = await OneBroker.start((directory) => {
    const [adminPasswordFile, adminTokenFile] = [join(directory, 'password'), join(directory, 'token')];
    writeFileSync(adminPasswordFile, 'top secret\n');
    writeFileSync(adminTokenFile, 'abc123\n');
    return { adminPasswordFile, adminTokenFile };
  });
  await using client = new LedgerClient({
    endpoints: broker.endpoint,
    credentials: { user: 'admin', password: 'top secret' },
  });
  await client.connect();
  expect(broker.events.find(([name]) => name === 'login')?.[1]).toMatchObject({
    user: 'admin',
    mechanism: 'SCRAM-SHA-256',
  });
  await using open = new LedgerClient({ endpoints: broker.endpoint });
  await open.connect();

  const get = (path: string, token?: string) =>
    fetch(
      `http://127.0.0.1:${broker.port + 2}${path}`,
      token === undefined ? {} : { headers: { authorization: `Bearer ${token}` } },
    );
  const statuses = async (path: string) => [
    (await get(path)).status,
    (await get(path, 'abc')).status,
    (await get(path, 'abc123')).status,
  ];
  expect(await statuses('/metrics')).toEqual([401, 401, 200]);
  expect(broker.events.filter(([name]) => name === 'login failed').map(([, fields]) => fields)).toEqual([
    { user: '', address: '127.0.0.1', reason: 'a request to the admin port has no token' },
    { user: '', address: '127.0.0.1', reason: 'a request to the admin port has another token than adminTokenFile' },
  ]);
  expect(await statuses('/api/status')).toEqual([401, 401, 200]);
  for (const probe of ['/livez', '/readyz', '/startupz']) expect((await get(probe)).status).toBe(200);
  const metrics = await (await get('/metrics', 'abc123')).text();
  expect(metricValue(metrics, 'ledgermq_logins_total', { result: 'succeeded' })).toBeGreaterThanOrEqual(1);
  expect(metricValue(metrics, 'ledgermq_connections_without_login')).toBe(1);
  expect(metricValue(metrics, 'ledgermq_unprotected', { lacks: 'logins' })).toBe(0);
});

/** Timers of 30 s, after which files are read again, end when the test says so. */
class HeldClock extends NodeClock {
  readonly #held = new Set<() => void>();

  override setTimer(delayMs: number, callback: () => void): Timer {
    if (delayMs !== 30_000) return super.setTimer(delayMs, callback);
    this.#held.add(callback);
    return callback;
  }
  override clearTimer(timer: Timer): void {
    if (!this.#held.delete(timer as () => void)) super.clearTimer(timer);
  }
  endHeld(): void {
    const held = [...this.#held];
    this.#held.clear();
    for (const callback of held) callback();
  }
}

test('a changed password and a changed token work without a restart, and sessions with a password that no longer works end', async () => {
  const clock = new HeldClock();
  let files = { adminPasswordFile: '', adminTokenFile: '' };
  const write = (password: string, token: string): void => {
    writeFileSync(files.adminPasswordFile, password);
    writeFileSync(files.adminTokenFile, token);
  };
  await using broker = await OneBroker.start((directory) => {
    files = { adminPasswordFile: join(directory, 'password'), adminTokenFile: join(directory, 'token') };
    write('first', 'abc');
    return files;
  }, clock);
  const clientWith = (password: string) =>
    new LedgerClient({ endpoints: broker.endpoint, credentials: { user: 'admin', password }, logger: false });
  const count = (event: string): number => broker.events.filter(([name]) => name === event).length;
  await using former = clientWith('first');
  await former.connect();
  write('second', 'def');
  clock.endHeld();
  await expect.poll(() => count('secret changed'), { timeout: 30_000 }).toBe(2);
  await using next = clientWith('second');
  await next.connect();
  const { status } = await fetch(`http://127.0.0.1:${broker.port + 2}/metrics`, {
    headers: { authorization: 'Bearer def' },
  });
  expect([status, count('login failed')]).toEqual([200, 0]);
  write('third', 'def');
  clock.endHeld();
  // The client with the first password tries to connect again.
  await expect.poll(() => count('login failed'), { timeout: 30_000 }).toBeGreaterThan(0);
});

test('a client logs in with its certificate, and its session ends when the user loses the name', async () => {
  const ca = authority();
  const [own, billing] = [ca.issue({ names: ['127.0.0.1'] }), ca.issue({ names: ['billing.example'] })];
  await using broker = await OneBroker.start((directory) => {
    const files = { tlsCertFile: own.cert + own.key, tlsClientCaFile: ca.cert };
    const paths = Object.entries(files).map(([name, text]) => {
      writeFileSync(join(directory, name), text);
      return [name, join(directory, name)] as const;
    });
    return { clientTls: 'required', clientAccess: 'enforce', ...Object.fromEntries(paths) };
  });
  const { users } = broker.server.stateMachine as BrokerStateMachine;
  const put = (version: number, dnsNames: string[]) =>
    users.handle({ type: 'userPut', user: packUser(userOf('billing', { version, dnsNames })), repairs: false });
  put(1, ['billing.example']);
  const endpoints = broker.endpoint.replace('ws:', 'wss:');
  const options = {
    endpoints,
    tls: { ca: ca.cert, ...billing },
    credentials: { user: 'billing' },
    logger: false,
  } as const;
  await using client = new LedgerClient(options);
  await client.connect();
  expect(broker.events.find(([name]) => name === 'login')?.[1]).toMatchObject({
    user: 'billing',
    mechanism: 'EXTERNAL',
  });
  put(2, ['other.example']);
  await using again = new LedgerClient(options);
  await expect(again.connect()).rejects.toThrow(/AUTHENTICATION_FAILED: .*the login of user "billing" failed/);
});
