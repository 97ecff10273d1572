import type { Users } from '../../../src/broker/admin/access/state/users.ts';
import type { PackedUser, UserRecord } from '../../../src/protocol/access/user.ts';

/** A record without passwords; `more` replaces fields. */
export function userOf(name: string, more: Partial<UserRecord> = {}): UserRecord {
  return {
    name,
    version: 1,
    type: 'normal',
    enabled: true,
    salt: '',
    iterations: 0,
    passwords: [],
    dnsNames: [],
    permissions: [],
    deleted: false,
    ...more,
  };
}

/** All records, with those of deleted users, sorted by name. */
export const recordsOf = (users: Users): UserRecord[] => users.names().map((name) => users.record(name) as UserRecord);

/** Adds the users user-0, user-1 …, who may send to and consume the topics orders-0 to orders-99. */
export function addLargeUsers(users: Users, count: number): void {
  const permissions = Array.from({ length: 100 }, (_, i): PackedUser[8][number] => [
    `Topic:orders-${i}`,
    'Pub,Sub',
    [],
    false,
  ]);
  users.unpack(
    Array.from(
      { length: count },
      (_, i): PackedUser => [`user-${i}`, 1, false, true, 'salt', 4_096, [], [], permissions, false],
    ),
  );
}
