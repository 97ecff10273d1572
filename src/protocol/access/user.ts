import { LedgerError } from '../errors.ts';
import { bool, int, list, map, oneOf, optional, textUpTo, u53, type Value } from '../schema.ts';
import { isEncryptedPassword } from './encrypted-password.ts';
import { checkedPermissions, type Permission, permissions } from './permissions.ts';
import { MAX_ITERATIONS, MIN_ITERATIONS } from './scram.ts';

/** The super user that exists at a broker while its setting `adminPasswordFile` is set. */
export const ADMIN = 'admin';

/**
 * Two passwords, so that a password can be changed without an outage: add the second, change the programs, remove the
 * first.
 */
export const MAX_PASSWORDS = 2;
const MAX_DNS_NAMES = 32;
/** Maximum size of a record, so that it fits into a few datagrams of gossip. */
export const MAX_USER_BYTES = 8 * 1024;

const NAME = /^[A-Za-z0-9][A-Za-z0-9._@-]{0,63}$/;
const DNS_NAME = /^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$/;
/** Base64 text of 32 bytes. */
const KEY = /^[A-Za-z0-9+/]{43}=$/;
const SALT = /^[A-Za-z0-9+/]{22,86}={0,2}$/;

const storedPassword = map({
  storedKey: textUpTo(64),
  serverKey: textUpTo(64),
  /** The password itself, encrypted (encrypted-password.ts), so that RocketMQ's clients can log in with it. */
  sealed: optional(textUpTo(408)),
});

/** One user in the whole cluster: every broker group stores the same record, and the higher version wins. */
export const userRecord = map({
  name: textUpTo(64),
  /** 1, 2, 3 …; each change adds one. */
  version: u53,
  /** A super user may do everything, and its permissions do not matter. */
  type: oneOf('super', 'normal'),
  enabled: bool,
  /** Of all its passwords (scram.ts). */
  salt: textUpTo(88),
  iterations: int(0, MAX_ITERATIONS),
  passwords: list(storedPassword, MAX_PASSWORDS),
  /** A client with a verified certificate for one of these names can log in without a password. */
  dnsNames: list(textUpTo(253), MAX_DNS_NAMES),
  permissions,
  /** The user was deleted. The record stays, so that a broker group that was down cannot bring the user back. */
  deleted: bool,
});
export type UserRecord = Value<typeof userRecord>;
/** The part of a user's record that decides about a login. */
export type Credentials = Pick<UserRecord, 'enabled' | 'salt' | 'iterations' | 'passwords' | 'dnsNames'>;

/** @throws LedgerError BAD_REQUEST */
export function checkUserName(name: string): void {
  if (!NAME.test(name))
    throw new LedgerError(
      'BAD_REQUEST',
      `${JSON.stringify(name)} is not a user name: use 1–64 letters, digits and . _ @ -, beginning with a letter or digit`,
    );
}

/** Checks a record that came from a client. @returns it in standard spelling. @throws LedgerError BAD_REQUEST */
export function checkedUser(given: UserRecord): UserRecord {
  checkUserName(given.name);
  const { version, salt, iterations, passwords } = given;
  if (version < 1) throw new LedgerError('BAD_REQUEST', 'the version of a user must be at least 1');
  const areKeys = passwords.every(
    ({ storedKey, serverKey, sealed }) =>
      KEY.test(storedKey) && KEY.test(serverKey) && (sealed === undefined || isEncryptedPassword(sealed)),
  );
  if (passwords.length > 0 && (!areKeys || !SALT.test(salt) || iterations < MIN_ITERATIONS))
    throw new LedgerError('BAD_REQUEST', 'the password of the user is not in the form that brokers store');
  const dnsNames = given.dnsNames.map((name) => name.trim().toLowerCase().replace(/\.$/, ''));
  const wrong = dnsNames.find((name) => !DNS_NAME.test(name));
  if (wrong !== undefined)
    throw new LedgerError('BAD_REQUEST', `${JSON.stringify(wrong)} is not a DNS name; wildcards are not allowed`);
  return { ...given, dnsNames, permissions: checkedPermissions(given.permissions) };
}

type PackedPermission = [resource: string, actions: string, sources: readonly string[], deny: boolean];
/** Form in the log, in snapshots and in gossip: equal records give equal bytes. */
export type PackedUser = readonly [
  name: string,
  version: number,
  isSuper: boolean,
  enabled: boolean,
  salt: string,
  iterations: number,
  passwords: readonly (readonly [storedKey: string, serverKey: string, sealed?: string])[],
  dnsNames: readonly string[],
  permissions: readonly PackedPermission[],
  deleted: boolean,
];

export function packUser(user: UserRecord): PackedUser {
  return [
    user.name,
    user.version,
    user.type === 'super',
    user.enabled,
    user.salt,
    user.iterations,
    user.passwords.map(({ storedKey, serverKey, sealed }) =>
      sealed === undefined ? ([storedKey, serverKey] as const) : ([storedKey, serverKey, sealed] as const),
    ),
    user.dnsNames,
    user.permissions.map(({ resource, actions, sources, effect }) => [
      resource,
      actions.join(','),
      sources,
      effect === 'Deny',
    ]),
    user.deleted,
  ];
}

/** @throws LedgerError BAD_REQUEST if the value is not a packed user */
export function unpackUser(packed: unknown): UserRecord {
  if (!Array.isArray(packed) || !Array.isArray(packed[6]) || !Array.isArray(packed[8]))
    throw new LedgerError('BAD_REQUEST', 'the record of a user is malformed');
  return userRecord(recordOf(packed as unknown as PackedUser), 'user');
}

/** Like unpackUser() for a result of packUser(), which needs no checks. */
export function recordOf(packed: PackedUser): UserRecord {
  const [name, version, isSuper, enabled, salt, iterations, passwords, dnsNames, entries, deleted] = packed;
  return {
    name,
    version,
    type: isSuper ? 'super' : 'normal',
    enabled,
    salt,
    iterations,
    passwords: passwords.map(([storedKey, serverKey, sealed]) => ({
      storedKey,
      serverKey,
      ...(sealed === undefined ? {} : { sealed }),
    })),
    dnsNames,
    permissions: entries.map(([resource, actions, sources, deny]) => ({
      resource,
      actions: String(actions).split(',') as Permission['actions'],
      sources,
      effect: deny ? 'Deny' : 'Allow',
    })),
    deleted,
  };
}
