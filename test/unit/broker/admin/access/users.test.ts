import { describe, expect, test } from 'vitest';
import { readU32 } from '../../../../../src/base/bytes.ts';
import { Users } from '../../../../../src/broker/admin/access/state/users.ts';
import { FEATURE_LEVELS } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { type Command, decodeCommand, encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { BrokerStateMachine } from '../../../../../src/broker/state/state-machine.ts';
import { packUser, type UserRecord } from '../../../../../src/protocol/access/user.ts';
import { winsOver } from '../../../../../src/protocol/access/user-versions.ts';
import { ERRORS, type ErrorCode } from '../../../../../src/protocol/errors.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { FakeReplica } from '../../../../tools/support/fake-replica.ts';
import { MemoryIds, MemoryQueues } from '../../../../tools/support/fake-stores.ts';
import { userOf } from '../../../../tools/support/users.ts';

const KEY = `${'A'.repeat(43)}=`;
const BILLING = userOf('billing', {
  version: 3,
  salt: 'A'.repeat(24),
  iterations: 16_384,
  passwords: [{ storedKey: KEY, serverKey: KEY }],
  dnsNames: ['billing.example'],
  permissions: [
    { resource: 'Topic:orders*', actions: ['Pub', 'Sub'], sources: ['10.0.0.0/8'], effect: 'Allow' },
    { resource: 'Topic:orders-vip', actions: ['All'], sources: [], effect: 'Deny' },
  ],
});
const put = (user: UserRecord, repairs = false): Command => ({ type: 'userPut', user: packUser(user), repairs });

function machineOf(): { machine: BrokerStateMachine; apply: (command: Command) => void } {
  const machine = new BrokerStateMachine({ brokerName: 'a', queues: new MemoryQueues(), ids: new MemoryIds() });
  const replica = new FakeReplica({ machine });
  replica.leadReady();
  const apply = (command: Command): void => {
    const body = encodeCommand(command);
    replica.propose(EntryType.command, 0, 0, readU32(body, 0), body);
    replica.commit();
  };
  return { machine, apply };
}

function tried(users: Users, user: UserRecord, repairs = false): ErrorCode | null {
  const { error } = users.handle({ type: 'userPut', user: packUser(user), repairs });
  return (Object.keys(ERRORS) as ErrorCode[]).find((code) => ERRORS[code].number === error) ?? null;
}

describe('users of a broker group', () => {
  test('the command keeps its bytes', () => {
    const body = encodeCommand(put(BILLING, true));
    expect(Buffer.from(body).toString('hex')).toMatchInlineSnapshot(
      `"c1c7681d9407709aa762696c6c696e6703c2c3b8414141414141414141414141414141414141414141414141cd40009192d92c414141414141414141414141414141414141414141414141414141414141414141414141414141414141413dd92c414141414141414141414141414141414141414141414141414141414141414141414141414141414141413d91af62696c6c696e672e6578616d706c659294ad546f7069633a6f72646572732aa75075622c53756291aa31302e302e302e302f38c294b0546f7069633a6f72646572732d766970a3416c6c90c3c2c3"`,
    );
    expect(decodeCommand(body)).toEqual(put(BILLING, true));
  });

  test('are in the saved state, with the deleted ones', () => {
    const { machine, apply } = machineOf();
    apply({ type: 'featureLevelRaise', level: FEATURE_LEVELS.v7 });
    apply(put(BILLING));
    apply(put(userOf('gone')));
    apply(put(userOf('gone', { version: 2, deleted: true })));
    const { machine: copy } = machineOf();
    const changed: string[] = [];
    copy.users.onChange = (name) => changed.push(`${name} ${String(copy.users.get('billing')?.version)}`);
    copy.restore(machine.snapshot());
    expect(changed).toEqual(['billing 3', 'gone 3']);
    expect(copy.users.get('billing')).toEqual(BILLING);
    expect(copy.users.get('gone')).toBeUndefined();
    expect(copy.users.record('gone')?.version).toBe(2);
    expect(Buffer.compare(copy.snapshot(), machine.snapshot())).toBe(0);
  });

  test('a state of an earlier level does not name the table, so earlier releases can read it', () => {
    const { machine, apply } = machineOf();
    apply({ type: 'featureLevelRaise', level: FEATURE_LEVELS.v6 });
    expect(Buffer.from(machine.snapshot()).includes('users')).toBe(false);
    apply({ type: 'featureLevelRaise', level: FEATURE_LEVELS.v7 });
    expect(Buffer.from(machine.snapshot()).includes('users')).toBe(true);
  });

  test('an administrator’s change must be newer; the same change again counts as done', () => {
    const users = new Users();
    const changed: string[] = [];
    users.onChange = (name) => changed.push(name);
    expect(tried(users, BILLING)).toBeNull();
    expect(tried(users, BILLING)).toBeNull();
    expect(changed).toEqual(['billing']);
    expect(tried(users, { ...BILLING, enabled: false })).toBe('USER_CONFLICT');
    expect(tried(users, { ...BILLING, version: 2 })).toBe('USER_CONFLICT');
    expect(users.get('billing')).toEqual(BILLING);
    expect(tried(users, { ...BILLING, version: 4, enabled: false })).toBeNull();
    expect(users.get('billing')?.enabled).toBe(false);
    expect(changed).toEqual(['billing', 'billing']);
  });

  test('groups that were changed apart from each other end with one record, in any order', () => {
    const records = [
      userOf('u', { version: 4 }),
      userOf('u', { version: 5, enabled: false }),
      userOf('u', { version: 5, type: 'super' }),
      userOf('u', { version: 5, deleted: true }),
    ];
    const best = records.reduce((a, b) => (winsOver(b, a) ? b : a));
    expect(best.version).toBe(5);
    for (let first = 0; first < records.length; first++) {
      const users = new Users();
      for (let i = 0; i < records.length; i++)
        expect(tried(users, records[(first + i) % records.length] as UserRecord, true)).toBeNull();
      expect(users.record('u')).toEqual(best);
    }
  });

  test('a group that was away does not bring a deleted user back', () => {
    const users = new Users();
    tried(users, userOf('u', { version: 2, deleted: true }));
    expect(tried(users, userOf('u', { version: 1 }), true)).toBeNull();
    expect(users.get('u')).toBeUndefined();
    expect(tried(users, userOf('u', { version: 1 }))).toBe('USER_CONFLICT');
    expect(tried(users, userOf('u', { version: 3 }))).toBeNull();
    expect(users.get('u')?.version).toBe(3);
  });

  test('at the bound, the names of deleted users can still be used', () => {
    const users = new Users();
    tried(users, userOf('gone', { deleted: true }));
    while (users.size < StateLimits.maxUsers)
      users.handle({ type: 'userPut', user: packUser(userOf(`u${users.size}`)), repairs: false });
    expect(tried(users, userOf('another'))).toBe('TOO_MANY');
    expect(tried(users, userOf('another'), true)).toBe('TOO_MANY');
    expect(tried(users, userOf('gone', { version: 2 }))).toBeNull();
  });
});
