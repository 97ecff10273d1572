import { describe, expect, test } from 'vitest';
import { DEFAULT_ITERATIONS } from '../../../../../src/protocol/access/scram.ts';
import type { UserRecord } from '../../../../../src/protocol/access/user.ts';
import { hashOfUser } from '../../../../../src/protocol/access/user-versions.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { BrokerHarness } from '../../../../tools/support/fake-broker.ts';
import { userOf } from '../../../../tools/support/users.ts';

const verifier = (letter: string) => ({ storedKey: `${letter.repeat(43)}=`, serverKey: `${letter.repeat(43)}=` });
const [OLD, NEW] = [verifier('A'), verifier('B')];
const SALT = 'A'.repeat(24);
const BILLING = userOf('billing', { salt: SALT, iterations: DEFAULT_ITERATIONS, passwords: [OLD] });

function start() {
  const broker = BrokerHarness.ready();
  const session = broker.session();
  const put = (user: UserRecord, kept: readonly number[] = [], keptFrom = '') =>
    broker.ask(session, Op.userPut, { user, kept, keptFrom });
  const list = (name = '', keys = false, after = '') => broker.ask(session, Op.userList, { name, after, keys });
  return { broker, put, list };
}

describe('requests about users', () => {
  test('a list has no keys unless they are asked for', () => {
    const { put, list } = start();
    expect(put(BILLING)).toEqual({});
    expect(list()).toEqual({
      users: [{ user: { ...BILLING, passwords: [] }, passwords: 1, rocketmqClients: false, hash: hashOfUser(BILLING) }],
      more: false,
      admin: false,
      passwordKey: '',
    });
    expect(JSON.stringify(list())).not.toContain(OLD.storedKey);
    expect(list('billing', true).users[0]?.user).toEqual(BILLING);
    expect(list('nobody').users).toEqual([]);
  });

  test('long lists come in pages', () => {
    const { put, list } = start();
    const names = Array.from({ length: 300 }, (_, i) => `u${1_000 + i}`);
    for (const name of names) put(userOf(name));
    const first = list();
    const second = list('', false, first.users.at(-1)?.user.name);
    expect([first.more, second.more]).toEqual([true, false]);
    expect([...first.users, ...second.users].map(({ user }) => user.name)).toEqual(names);
  });

  test('pages of large records are shorter, and the last one says that no more follow', () => {
    const { put, list } = start();
    const permission = { actions: ['Pub'], sources: [], effect: 'Allow' } as const;
    const permissions = Array.from({ length: 200 }, (_, i) => ({ resource: `Topic:orders-${i}`, ...permission }));
    const names = Array.from({ length: 30 }, (_, i) => `u${1_000 + i}`);
    for (const name of names) put(userOf(name, { permissions }));
    const first = list();
    const second = list('', false, first.users.at(-1)?.user.name);
    expect([first.more, second.more]).toEqual([true, false]);
    expect([...first.users, ...second.users].map(({ user }) => user.name)).toEqual(names);
  });

  test('stored passwords stay without the client knowing their keys', () => {
    const { broker, put } = start();
    put(BILLING);
    const next = { ...BILLING, version: 2, passwords: [NEW] };
    expect(put(next, [0], hashOfUser(BILLING))).toEqual({});
    const both = { ...next, passwords: [OLD, NEW] };
    expect(broker.machine.users.get('billing')).toEqual(both);
    expect(put({ ...next, version: 3, passwords: [] }, [1], hashOfUser(both))).toEqual({});
    expect(broker.machine.users.get('billing')?.passwords).toEqual([NEW]);
  });

  test('they only stay from the record that the client saw', () => {
    const { broker, put } = start();
    put(BILLING);
    expect(put({ ...BILLING, version: 2, passwords: [] }, [0], hashOfUser({ ...BILLING, enabled: false }))).toBe(
      'USER_CONFLICT',
    );
    expect(put({ ...BILLING, version: 2, passwords: [] }, [1], hashOfUser(BILLING))).toBe('BAD_REQUEST');
    expect(put({ ...BILLING, version: 2, passwords: [], salt: 'B'.repeat(24) }, [0], hashOfUser(BILLING))).toBe(
      'BAD_REQUEST',
    );
    expect(put({ ...BILLING, version: 2, passwords: [OLD, NEW] }, [0], hashOfUser(BILLING))).toBe('BAD_REQUEST');
    expect(broker.machine.users.get('billing')).toEqual(BILLING);
  });

  test('a deleted user keeps nothing but its version', () => {
    const { broker, put } = start();
    put(BILLING);
    expect(put({ ...BILLING, version: 2, deleted: true })).toEqual({});
    expect(broker.machine.users.record('billing')).toEqual(
      userOf('billing', { version: 2, enabled: false, deleted: true }),
    );
  });

  test.each([
    ['a version that leaves no room for later ones', { version: Number.MAX_SAFE_INTEGER }],
    ['no version', { version: 0 }],
    ['a bad resource', { permissions: [{ resource: 'Orders', actions: ['Pub'], sources: [], effect: 'Allow' }] }],
    [
      'too many bytes',
      {
        permissions: Array.from({ length: 200 }, (_, i) => ({
          resource: `Topic:${'x'.repeat(60)}${i}`,
          actions: ['Pub'],
          sources: [],
          effect: 'Allow',
        })),
      },
    ],
  ] as [string, Partial<UserRecord>][])('a record with %s is refused', (_, fault) => {
    const { broker, put } = start();
    expect(put({ ...BILLING, ...fault })).toBe('BAD_REQUEST');
    expect(broker.machine.users.size).toBe(0);
  });
});
