import { describe, expect, test } from 'vitest';
import { UserAdmin } from '../../../../src/client/admin/users.ts';
import { SigningKey } from '../../../../src/protocol/access/encrypted-password.ts';
import { readClientFirst, ScramClient, ScramServer, scramKeys } from '../../../../src/protocol/access/scram.ts';
import type { UserRecord } from '../../../../src/protocol/access/user.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { BrokerGroups } from '../../../tools/support/broker-groups.ts';

const ORDERS = { resource: 'topic:orders*', actions: ['sub'], sources: ['10.0.0.0/8'] };

function start(...names: string[]): { groups: BrokerGroups; users: UserAdmin; other: UserAdmin } {
  const groups = new BrokerGroups(...names);
  return { groups, users: new UserAdmin(groups.port()), other: new UserAdmin(groups.port()) };
}
const stored = (groups: BrokerGroups, brokerName: string, name = 'billing'): UserRecord | undefined =>
  groups.state(brokerName).users.record(name);

/** Whether a broker with this record admits the password. */
async function logsIn(record: UserRecord | undefined, password: string): Promise<boolean> {
  const { salt, iterations, passwords } = record as UserRecord;
  const client = new ScramClient('billing', 'n'.repeat(24), (...given) => scramKeys(password, ...given));
  const server = new ScramServer(readClientFirst(client.first), 'm'.repeat(24), salt, iterations, passwords);
  return server.finish(await client.final(server.first)) !== null;
}

describe('users of a cluster', () => {
  test('are stored in every broker group, and no list shows their keys', async () => {
    const { groups, users } = start('a', 'b');
    expect(await users.create('billing', { password: 'one', permissions: [ORDERS] })).toEqual({
      version: 1,
      done: ['a', 'b'],
      failed: [],
    });
    for (const brokerName of ['a', 'b']) expect(await logsIn(stored(groups, brokerName), 'one')).toBe(true);
    const { users: listed, failed } = await users.list();
    const permissions = [{ resource: 'Topic:orders*', actions: ['Sub'], sources: ['10.0.0.0/8'], effect: 'Allow' }];
    const common = {
      version: 1,
      type: 'normal',
      enabled: true,
      deleted: false,
      rocketmqClients: false,
      dnsNames: [],
      differing: [],
    };
    expect(listed).toEqual([{ ...common, name: 'billing', passwords: 1, permissions }]);
    expect(failed).toEqual([]);
    await expect(users.create('billing')).rejects.toMatchObject({ code: 'USER_EXISTS' });
  });

  test('a change of permissions leaves the password alone, and no key leaves a broker for it', async () => {
    const { groups, users } = start('a', 'b');
    await users.create('billing', { password: 'one' });
    const keys: boolean[] = [];
    groups.before = (_, op) => void keys.push(op === Op.userList);
    await users.update('billing', { permissions: [ORDERS] });
    // One list from each group, and one change to each.
    expect(keys).toEqual([true, true, false, false]);
    expect(stored(groups, 'b')?.permissions).toHaveLength(1);
    expect(await logsIn(stored(groups, 'b'), 'one')).toBe(true);
  });

  test('a password is changed without an outage: both work until the old one is removed', async () => {
    const { groups, users } = start('a', 'b');
    await users.create('billing', { password: 'one' });
    await users.setPassword('billing', 'two', { keepOld: true });
    const admitted = async (): Promise<boolean[]> =>
      Promise.all(['one', 'two', 'three'].map((password) => logsIn(stored(groups, 'b'), password)));
    expect(await admitted()).toEqual([true, true, false]);
    await expect(users.setPassword('billing', 'three', { keepOld: true })).rejects.toThrow('remove the old one first');
    await users.removeOldPassword('billing');
    expect(await admitted()).toEqual([false, true, false]);
    await users.setPassword('billing', 'three');
    expect(await admitted()).toEqual([false, false, true]);
  });

  test('a group that is away is named, and the next change repairs it with the passwords', async () => {
    const { groups, users } = start('a', 'b', 'c');
    await users.create('billing', { password: 'one' });
    groups.away.add('b');
    const outcome = await users.setPassword('billing', 'two', { keepOld: true });
    expect([outcome.done, outcome.failed.map(({ brokerName }) => brokerName)]).toEqual([['a', 'c'], ['b']]);
    groups.away.clear();
    expect((await users.get('billing')).differing).toEqual(['b']);
    expect(await users.update('billing', {})).toEqual({ version: 3, done: ['a', 'b', 'c'], failed: [] });
    expect((await users.get('billing')).differing).toEqual([]);
    expect(stored(groups, 'b')).toEqual(stored(groups, 'a'));
    expect(await logsIn(stored(groups, 'b'), 'two')).toBe(true);
  });

  test('a user that is deleted while a group is away, and made again, is the new one everywhere', async () => {
    const { groups, users } = start('a', 'b');
    await users.create('billing', { password: 'one', permissions: [ORDERS] });
    groups.away.add('b');
    await users.delete('billing');
    groups.away.clear();
    // b still has the old user, and a reports that it is gone.
    expect((await users.list()).users).toEqual([]);
    expect((await users.list({ deleted: true })).users).toMatchObject([
      { name: 'billing', version: 2, differing: ['b'] },
    ]);
    await expect(users.update('billing', {})).rejects.toMatchObject({ code: 'USER_NOT_FOUND' });
    await users.create('billing', { password: 'two' });
    for (const brokerName of ['a', 'b']) {
      expect(stored(groups, brokerName)).toMatchObject({ version: 3, deleted: false, permissions: [] });
      expect(await logsIn(stored(groups, brokerName), 'one')).toBe(false);
    }
  });

  test('of two administrators at once, both changes stay', async () => {
    const { groups, users, other } = start('a', 'b');
    await users.create('billing', { password: 'one' });
    // The other one changes the user after the first has read it.
    let isFirst = true;
    groups.before = async (_, op) => {
      if (op !== Op.userPut || !isFirst) return;
      isFirst = false;
      await other.update('billing', { permissions: [ORDERS] });
    };
    expect(await users.update('billing', { type: 'super' })).toEqual({ version: 3, done: ['a', 'b'], failed: [] });
    expect(stored(groups, 'a')).toMatchObject({
      version: 3,
      type: 'super',
      permissions: [{ resource: 'Topic:orders*' }],
    });
    expect(stored(groups, 'b')).toEqual(stored(groups, 'a'));
  });

  test('two administrators who create one user at once: one of them learns that it exists', async () => {
    const { groups, users, other } = start('a', 'b');
    const results = await Promise.allSettled([
      users.create('billing', { password: 'one' }),
      other.create('billing', { password: 'two' }),
    ]);
    expect(results.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
    expect(results.find(({ status }) => status === 'rejected')).toMatchObject({ reason: { code: 'USER_EXISTS' } });
    expect(stored(groups, 'b')).toEqual(stored(groups, 'a'));
  });

  test('brokers can read the passwords of users for whom RocketMQ clients are permitted, and no others', async () => {
    const groups = BrokerGroups.withSecrets({ a: 'secret', b: 'secret' });
    const users = new UserAdmin(groups.port());
    const readable = () =>
      stored(groups, 'b')?.passwords.map(
        ({ sealed }) => sealed && new SigningKey('secret').open('billing', sealed),
      ) as unknown;
    await users.create('billing', { password: 'one', rocketmqClients: true });
    expect(readable()).toEqual(['one']);
    expect((await users.get('billing')).rocketmqClients).toBe(true);
    // A further password is like the first one, unless the administrator says something else.
    await users.setPassword('billing', 'two', { keepOld: true });
    expect(readable()).toEqual(['one', 'two']);
    expect(await logsIn(stored(groups, 'b'), 'two')).toBe(true);
    await users.setPassword('billing', 'three', { rocketmqClients: false });
    expect(readable()).toEqual([undefined]);
    await users.setPassword('billing', 'four', { keepOld: true });
    expect(readable()).toEqual([undefined, undefined]);
  });

  test.each([
    [{ a: 'secret', b: null }, 'the setting signingKeyFile is missing at b'],
    [{ a: 'secret', b: 'other' }, 'different keys in their signingKeyFile'],
  ])('without a common key, brokers get no readable password: %j', async (secrets, reason) => {
    const groups = BrokerGroups.withSecrets(secrets);
    const users = new UserAdmin(groups.port());
    await expect(users.create('billing', { password: 'one', rocketmqClients: true })).rejects.toThrow(reason);
    expect(stored(groups, 'a')).toBeUndefined();
  });

  test('unknown fields and wrong values are refused before anything is asked', async () => {
    const { groups, users } = start('a');
    groups.before = () => expect.fail('a broker was asked');
    await expect(users.create('billing', { pasword: 'x' } as never)).rejects.toThrow('password');
    await expect(users.create('b i')).rejects.toThrow('is not a user name');
    await expect(users.create('billing', { password: 'pässword' })).rejects.toThrow('printable ASCII');
    await expect(users.create('billing', { permissions: [{ resource: 'orders', actions: ['Sub'] }] })).rejects.toThrow(
      'use Topic:NAME',
    );
  });
});

describe('explaining a permission', () => {
  async function billing(): Promise<UserAdmin> {
    const { users } = start('a');
    await users.create('billing', {
      permissions: [
        ORDERS,
        { resource: 'Topic:orders-vip', actions: ['Sub'], effect: 'Deny' },
        { resource: 'Group:billing', actions: ['Sub'] },
      ],
    });
    return users;
  }

  test.each([
    [{ resource: 'Topic:orders-eu', action: 'Sub', from: '10.1.2.3' }, true, 'Topic:orders*'],
    [{ resource: 'Topic:orders-vip', action: 'Sub', from: '10.1.2.3' }, false, 'Topic:orders-vip'],
    [{ resource: 'Topic:orders-vip', action: 'Sub' }, false, 'Topic:orders-vip'],
    [{ resource: 'Topic:orders-eu', action: 'Sub', from: '192.168.1.1' }, false, undefined],
    [{ resource: 'Topic:orders-eu', action: 'Pub' }, false, undefined],
    [{ resource: 'Topic:%DLQ%billing', action: 'Sub' }, true, 'Group:billing'],
  ] as const)('%o: %s by %s', async (question, allowed, resource) => {
    const answer = await (await billing()).explain('billing', question);
    expect([answer.allowed, answer.by?.resource]).toEqual([allowed, resource]);
  });

  test('an address is asked for only if the answer depends on it', async () => {
    const users = await billing();
    await expect(users.explain('billing', { resource: 'Topic:orders-eu', action: 'Sub' })).rejects.toThrow(
      'depends on the client\'s address, by the entry "Allow Sub Topic:orders* from 10.0.0.0/8"',
    );
    await expect(users.explain('billing', { resource: 'Topic:orders*', action: 'Sub' })).rejects.toThrow(
      'not a single resource',
    );
  });

  test('the administrator in the configuration of the brokers may do everything where it exists', async () => {
    const { groups, users } = start('a', 'b');
    const question = { resource: 'Topic:orders', action: 'Pub' } as const;
    await expect(users.explain('admin', question)).rejects.toMatchObject({ code: 'USER_NOT_FOUND' });
    groups.withAdmin.add('a');
    expect(await users.explain('admin', question)).toEqual({
      allowed: false,
      by: null,
      reason: 'the setting adminPasswordFile makes admin a super user at a, but it is missing at b',
    });
    groups.withAdmin.add('b');
    expect(await users.explain('admin', question)).toMatchObject({ allowed: true, by: null });
    await expect(users.delete('admin')).rejects.toThrow('adminPasswordFile is changed in that file');
  });

  test('super users may do everything, and disabled ones nothing', async () => {
    const users = await billing();
    await users.update('billing', { type: 'super' });
    expect(await users.explain('billing', { resource: 'Cluster:*', action: 'Update' })).toMatchObject({
      allowed: true,
      by: null,
    });
    await users.update('billing', { enabled: false });
    expect(await users.explain('billing', { resource: 'Cluster:*', action: 'Update' })).toMatchObject({
      allowed: false,
    });
  });
});
