import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { httpGet } from '../../../../src/cli/local/local-ports.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { healthOf } from '../../../../src/server/monitoring/health.ts';
import type { ServerView } from '../../../../src/server/server-view.ts';
import { TestGroup } from '../../../tools/support/server/group.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';
import { until } from '../../e2e/test-cluster.ts';

describe('health of a server', () => {
  test('health: while a replica is missing the others live and are started, but not ready, and say whom they wait for', async () => {
    await using group = await TestGroup.make();
    await group.start(1, 2);
    expect(await group.get(1, '/livez?verbose')).toEqual({ status: 200, text: '[+]store ok\nlivez check passed\n' });
    expect(await group.get(1, '/startupz?verbose')).toEqual({
      status: 200,
      text: '[+]log-recovered ok\nstartupz check passed\n',
    });
    const waiting = await group.until(1, '/readyz?verbose', ({ text }) => text.includes('waiting for replica 3\n'));
    expect(waiting).toContain('[+]log-recovered ok');
    expect(waiting).toContain('[-]leader-known failed: no leader is known');
    expect(waiting).toContain('[-]serving failed: forming');
    expect(waiting).toContain('readyz check failed');
    expect(await group.get(1, '/readyz')).toMatchObject({ status: 503 });
    expect(JSON.parse((await group.get(1, '/api/status')).text)).toMatchObject({
      role: 'forming',
      replicaId: 1,
      leader: 0,
    });

    await group.start(3);
    await group.ready();
    const passed = ['store', 'log-recovered', 'group-formed', 'leader-known', 'in-step', 'serving', 'users-admitted']
      .map((name) => `[+]${name} ok\n`)
      .join('');
    for (const id of [1, 2, 3]) {
      await group.until(
        id,
        '/readyz?verbose',
        ({ status, text }) => status === 200 && text === `${passed}readyz check passed\n`,
      );
    }
  });

  test('health: a replica that misses no other one does not say that it waits for one', () => {
    const { readyz } = healthOf({ replica: null, missing: [] } as unknown as ServerView);
    expect(readyz.find(({ name }) => name === 'group-formed')?.check()).toEqual({
      ok: false,
      detail: 'this replica is still starting',
    });
  });

  test('health: a replica without a quorum lives, and is not ready', async () => {
    await using group = await TestGroup.make();
    await group.start(1, 2, 3);
    await group.ready();
    const clientPort = () => httpGet(`http://127.0.0.1:${group.config(1).port}/any/path`, 5_000);
    await until('the client port says that it is ready', async () => (await clientPort())?.status === 200);
    await Promise.all([2, 3].map((id) => group.servers.get(id)?.stop()));
    expect(await group.until(1, '/readyz?verbose', ({ status }) => status === 503)).toContain(
      '[-]leader-known failed: no leader is known',
    );
    expect(await group.get(1, '/livez')).toEqual({ status: 200, text: 'ok\n' });
    expect(await clientPort()).toMatchObject({ status: 503 });
  });

  test('health: a single broker is ready only when it admits users', async () => {
    const password = 'a password for both users';
    await using broker = await OneBroker.start((directory) => {
      writeFileSync(join(directory, 'password'), password);
      return { clientAccess: 'enforce', adminPasswordFile: join(directory, 'password'), peerSecret: 'secret' };
    });
    const clientOf = (user: string) =>
      new LedgerClient({ endpoints: broker.endpoint, credentials: { user, password } });
    await using admin = clientOf('admin');
    await admin.admin().users().create('shop', { password });
    await until(
      'it is ready',
      async () => (await httpGet(`http://127.0.0.1:${broker.port + 2}/readyz`, 5_000))?.status === 200,
    );
    expect(broker.server.broker?.logins?.knowsUsers).toBe(true);
    await using shop = clientOf('shop');
    await shop.connect();
  });
});
