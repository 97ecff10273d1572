import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { until } from '../../integration/e2e/test-cluster.ts';
import { authority } from '../../tools/support/certificates.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';
import type { Access, Language, RemotingDriver } from './commands.ts';
import { mqadmin } from './mqadmin.ts';
import { consume, send, WAIT_MS } from './stage.ts';

const PERMISSIONS = {
  shop: [
    { resource: 'Topic:orders*', actions: ['Pub', 'Sub'] },
    { resource: 'Group:billing*', actions: ['Sub'] },
  ],
  reader: [{ resource: 'Topic:orders*', actions: ['Sub'] }],
  operator: [{ resource: 'Topic:*', actions: ['Create', 'Update', 'Delete', 'Get'] }],
};

function startBroker(): Promise<OneBroker> {
  return OneBroker.start((directory) => {
    const file = (name: string, text: string): string => {
      writeFileSync(join(directory, name), text);
      return join(directory, name);
    };
    const { cert, key } = authority().issue({ names: ['127.0.0.1'] });
    const tls = { clientTls: 'optional', tlsCertFile: file('tls.crt', cert), tlsKeyFile: file('tls.key', key) };
    const secrets = {
      adminPasswordFile: file('admin', 'of admin'),
      signingKeyFile: file('signing', randomBytes(32).toString('hex')),
    };
    return { clusterId: 'secured', clientAccess: 'enforce', ...tls, ...secrets };
  });
}

/** The clients against a broker that requires logins. */
export function describeLogins(languages: readonly Language[], driverOf: (language: Language) => RemotingDriver): void {
  let broker: OneBroker;
  let native: LedgerClient;
  const as = (user: string, password = `of ${user}`): Access => ({
    nameServer: `127.0.0.1:${broker.port + 3}`,
    login: { user, password },
  });

  beforeAll(async () => {
    broker = await startBroker();
    native = new LedgerClient({ endpoints: broker.endpoint, credentials: { user: 'admin', password: 'of admin' } });
    for (const [user, permissions] of Object.entries(PERMISSIONS))
      await native
        .admin()
        .users()
        .create(user, { password: `of ${user}`, rocketmqClients: true, permissions });
  });
  afterAll(async () => {
    await native.close();
    await broker[Symbol.asyncDispose]();
  });

  test.concurrent.each(languages)(
    '%s logs in, and is refused without the secret or the permission',
    async (language) => {
      const driver = driverOf(language);
      const topic = `orders-${language}`;
      await native.admin().createTopic(topic, { queues: 1 });
      const refused = {
        wrong: as('shop', 'a guess'),
        anonymous: { nameServer: as('').nameServer },
        reader: as('reader'),
      };
      for (const [client, access] of Object.entries(refused)) {
        await driver.ask({ do: 'produce', client, ...access });
        expect(await driver.ask({ do: 'send', client, how: 'sync', messages: [{ topic, body: client }] })).toEqual([
          { error: expect.any(String) },
        ]);
        await driver.ask({ do: 'stop', client });
      }
      // These releases for Go and C++ have no TLS.
      const access = { ...as('shop'), tls: language.startsWith('java') };
      await driver.ask({ do: 'produce', client: 'shop', ...access });
      await send(driver, 'shop', 'sync', [{ topic, body: 'signed' }]);
      const received = await consume(driver, `billing-${language}`, { ...access, topic, failures: 1 });
      await until('the message and its retry are received', () => received.length === 2, WAIT_MS);
      expect(await native.admin().topics([topic])).toMatchObject([{ queues: [{ maxOffset: 1 }] }]);
      for (const client of ['shop', `billing-${language}`]) await driver.ask({ do: 'stop', client });
    },
  );

  // After the others: mqadmin waits only 5 s, in which the gateway would also have to start and to refuse their
  // guesses.
  test('mqadmin has the permissions of its user', { concurrent: false }, async () => {
    const run = (user: string, line: string): Promise<string> => mqadmin(driverOf('java5'), as(user), line);
    expect(await run('shop', 'updateTopic -c secured -t orders-new')).toMatch(/CODE: 16 .*Create/);
    expect(await run('operator', 'updateTopic -c secured -t orders-new')).toContain('success');
    expect(await run('shop', 'deleteTopic -c secured -t orders-new')).toMatch(/CODE: 16 .*Delete/);
    expect(await run('shop', 'updateSubGroup -c secured -g billing -r 1')).toMatch(/CODE: 16 .*Update/);
    expect(await run('shop', 'resetOffsetByTime -g billing -t orders-new -s 0')).toMatch(/CODE: 16 .*Update/);
    expect(await native.admin().topics(['orders-new'])).toHaveLength(1);
  });
}
