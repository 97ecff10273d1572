import { setImmediate as nextTurn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import * as fc from 'fast-check';
import { afterEach, expect, test, vi } from 'vitest';
import { atOnce, NO_LIMIT } from '../../../../../src/base/task.ts';
import { Accounts } from '../../../../../src/broker/admin/access/accounts.ts';
import { EXTERNAL, Logins, type OpenLogin } from '../../../../../src/broker/admin/access/logins.ts';
import { StoredUser } from '../../../../../src/broker/admin/access/state/stored-user.ts';
import { Users } from '../../../../../src/broker/admin/access/state/users.ts';
import { plainPackr } from '../../../../../src/broker/state/commands.ts';
import { PackedReader } from '../../../../../src/broker/state/packed-reader.ts';
import { PackedWriter } from '../../../../../src/broker/state/packed-writer.ts';
import type { Permission } from '../../../../../src/protocol/access/permissions.ts';
import { SCRAM } from '../../../../../src/protocol/access/scram.ts';
import { packUser, type UserRecord } from '../../../../../src/protocol/access/user.ts';
import { isSameUser, winsOver } from '../../../../../src/protocol/access/user-versions.ts';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import { SecuredBroker } from '../../../../tools/support/broker/secured.ts';
import { BrokerHarness } from '../../../../tools/support/fake-broker.ts';
import { SeededRandom } from '../../../../tools/support/scripted-broker.ts';
import { addLargeUsers, recordsOf, userOf } from '../../../../tools/support/users.ts';

const NAMES = ['a', 'B', 'ab', 'z'];
/** With characters that JSON escapes, and those of two to four bytes. */
const text = fc.string({ unit: fc.constantFrom('a', '*', '"', '\\', '\n', '\0', 'ü', '\u2028', '😀'), maxLength: 20 });
const permission: fc.Arbitrary<Permission> = fc.record(
  {
    resource: text,
    actions: fc.subarray<Permission['actions'][number]>(['Pub', 'Sub', 'All'], { minLength: 1 }),
    sources: fc.array(text, { maxLength: 2 }),
    effect: fc.constantFrom('Allow', 'Deny'),
  },
  { noNullPrototype: true },
);
const password = fc.record(
  { storedKey: text, serverKey: text, sealed: text },
  { requiredKeys: ['storedKey', 'serverKey'] },
);
const user: fc.Arbitrary<UserRecord> = fc.record({
  name: fc.constantFrom(...NAMES),
  version: fc.constantFrom(1, 2, 3, 2 ** 52),
  type: fc.constantFrom('super', 'normal'),
  enabled: fc.boolean(),
  salt: text,
  iterations: fc.constantFrom(0, 16_384),
  passwords: fc.array(password, { maxLength: 2 }),
  dnsNames: fc.array(text, { maxLength: 2 }),
  permissions: fc.array(permission, { maxLength: 20 }),
  deleted: fc.boolean(),
});

function bytesOf(users: Users): Uint8Array {
  const out = new PackedWriter(NO_LIMIT);
  atOnce(atOnce(users.capture(NO_LIMIT)).write(out));
  return atOnce(out.finish());
}

function restored(bytes: Uint8Array): Users {
  const users = new Users();
  users.restore(new PackedReader(bytes));
  return users;
}

afterEach(() => vi.restoreAllMocks());

test('changes and restores give the records, results and bytes of a plain Map', async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(user, fc.boolean(), fc.boolean()), { minLength: 5, maxLength: 15 }), (changes) => {
      let users = new Users();
      const model = new Map<string, UserRecord>();
      for (const [record, repairs, restores] of changes) {
        const old = model.get(record.name);
        const wins = old === undefined || (repairs ? winsOver(record, old) : record.version > old.version);
        if (wins) model.set(record.name, record);
        // The digest takes the results.
        const error = wins || repairs || isSameUser(record, old) ? 0 : ERRORS.USER_CONFLICT.number;
        expect(users.handle({ type: 'userPut', user: packUser(record), repairs })).toEqual({ error, results: [] });
        const sorted = [...model.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
        expect(Buffer.compare(bytesOf(users), plainPackr.pack(sorted.map(packUser)))).toBe(0);
        if (restores) users = restored(bytesOf(users));
        expect(recordsOf(users)).toEqual(sorted);
        const now = model.get(record.name) as UserRecord;
        expect(users.get(record.name)).toEqual(now.deleted ? undefined : now);
        const { enabled, salt, iterations, passwords, dnsNames } = now;
        expect(users.credentials(record.name)).toEqual(
          now.deleted ? undefined : { enabled, salt, iterations, passwords, dnsNames },
        );
        expect(Buffer.from(users.encoded(record.name) as Uint8Array).toString()).toBe(JSON.stringify(packUser(now)));
      }
    }),
    { numRuns: 40, endOnFailure: true },
  );
});

test('checks of permissions get the same object until the user changes, and other readers leave no record in memory', () => {
  const users = new Users();
  users.unpack([packUser(userOf('a'))]);
  expect(users.record('a')).not.toBe(users.record('a'));
  expect(users.get('a')).toBe(users.get('a'));
  users.handle({ type: 'userPut', user: packUser(userOf('a', { version: 2 })), repairs: false });
  expect(users.get('a')?.version).toBe(2);
});

test('the notice of a restore decodes no user without a session', () => {
  const { users } = BrokerHarness.ready().machine;
  users.unpack(NAMES.map((name) => packUser(userOf(name))));
  const packed = vi.spyOn(StoredUser.prototype, 'packed');
  users.restored();
  expect(packed).not.toHaveBeenCalled();
});

test('a failed login decodes no permissions', () => {
  const users = new Users();
  addLargeUsers(users, 1);
  const accounts = new Accounts(users, () => null, new Uint8Array(0));
  const logins = new Logins(accounts, 'enforce', new SeededRandom(), () => undefined);
  const packed = vi.spyOn(StoredUser.prototype, 'packed');
  const connection = { address: '127.0.0.1:1' };
  expect(logins.begin({ mechanism: EXTERNAL, data: 'user-0' }, connection)).toBeNull();
  const login = logins.begin(
    { mechanism: SCRAM, data: 'n,,n=user-0,r=abcdefghijklmnopqrstuvwx' },
    connection,
  ) as OpenLogin;
  expect(login.finish(`c=biws,${login.first.split(',')[0]},p=${Buffer.alloc(32).toString('base64')}`)).toBeNull();
  expect(logins.signingPasswords('user-0').passwords).toEqual([]);
  expect([logins.counts.failed, packed.mock.calls.length]).toEqual([2, 0]);
});

test('of many users that are logged in, only a few stay decoded, and all keep their permissions', async () => {
  const { harness } = new SecuredBroker();
  const { users } = harness.machine;
  const { access } = harness.broker;
  addLargeUsers(users, 100);
  const sessions = users.names().map((name) => harness.session(name));
  const entries = sessions.map((session) => {
    access.maySend(session, 'orders-0');
    return new WeakRef(users.get(session.identity?.user as string)?.permissions[0] as Permission);
  });
  // A weak reference keeps its target until the end of the turn.
  await nextTurn();
  setFlagsFromString('--expose-gc');
  (runInNewContext('gc') as () => void)();
  expect(entries.filter((entry) => entry.deref() !== undefined).length).toBeLessThan(20);
  for (const session of sessions)
    expect(['orders-99', 'orders-100'].map((topic) => access.maySend(session, topic))).toEqual([true, false]);
});
