import { pbkdf2Sync } from 'node:crypto';
import type { AccessOptions } from '../../src/broker/admin/access/logins.ts';
import type { ClientCredentials } from '../../src/client/options.ts';
import type { DeriveKey, Io } from '../../src/io/io.ts';
import { ACTIONS } from '../../src/protocol/access/actions.ts';
import { MIN_ITERATIONS, scramKeys, verifierOf } from '../../src/protocol/access/scram.ts';
import { ADMIN, type UserRecord } from '../../src/protocol/access/user.ts';
import { userOf } from '../tools/support/users.ts';

const KEY_BYTES = 32;
const SALT = Buffer.alloc(16, 7).toString('base64');
const PASSWORD = 'password of the simulation';

/** The user of all clients in runs with logins. */
export const CREDENTIALS: ClientCredentials = { user: ADMIN, password: PASSWORD };

const derived = new Map<string, Uint8Array>();

/**
 * Takes no simulated time, because the result of a thread would arrive at a different event in each run. Keys are
 * derived once.
 */
export const deriveKeyAtOnce: DeriveKey = async (password, salt, iterations) => {
  const from = `${iterations} ${Buffer.from(salt).toString('base64')} ${password}`;
  let key = derived.get(from);
  if (key === undefined) {
    key = pbkdf2Sync(password, salt, iterations, KEY_BYTES, 'sha256');
    derived.set(from, key);
  }
  return key;
};

/**
 * Every broker knows this user from its configuration, so that clients can log in before there is a leader. Not a super
 * user: each request needs a permission.
 */
const USER: UserRecord = userOf(ADMIN, {
  salt: SALT,
  iterations: MIN_ITERATIONS,
  passwords: [verifierOf(await scramKeys(PASSWORD, SALT, MIN_ITERATIONS, deriveKeyAtOnce))],
  permissions: ['Topic:*', 'Group:*', 'Cluster:*'].map((resource) => ({
    resource,
    actions: [...ACTIONS],
    sources: [],
    effect: 'Allow',
  })),
});

/** The same user, in runs that manage users. */
export const SUPER_USER: UserRecord = { ...USER, type: 'super' };

export const accessWithLogins = (io: Io, admin: UserRecord = USER): AccessOptions => ({
  mode: 'enforce',
  random: io.random,
  admin: () => admin,
  decoyKey: Buffer.alloc(KEY_BYTES),
});
