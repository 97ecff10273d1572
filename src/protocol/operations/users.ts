import { MAX_PASSWORDS, userRecord } from '../access/user.ts';
import { bool, int, list, map, textUpTo, type Value } from '../schema.ts';
import { empty } from './connection.ts';
import { name, operation } from './operation.ts';

const hash = textUpTo(64);

const listedUser = map({
  /** Without keys of passwords, unless the request asked for them. */
  user: userRecord,
  /** Number of its passwords. */
  passwords: int(0, MAX_PASSWORDS),
  /** Whether RocketMQ's clients can log in with one of them. */
  rocketmqClients: bool,
  /** SHA-256 of the whole record, with its keys (access/user-versions.ts). Groups with equal hashes have the same record. */
  hash,
});
export type ListedUser = Value<typeof listedUser>;

/** Stores the next version of a user in one broker group. The version must be higher than the stored one. */
export const userPut = operation(125, {
  needs: 'super',
  answeredBy: 'leader',
  isCreation: true,
  isRemembered: true,
  request: map({
    /** Its passwords are the new ones. */
    user: userRecord,
    /**
     * Passwords of the stored record that stay, by their index. So an administrator who changes a permission never sees
     * their keys.
     */
    kept: list(int(0, MAX_PASSWORDS - 1), MAX_PASSWORDS),
    /** Hash of the record from which they are kept; empty if there are none. */
    keptFrom: hash,
  }),
  response: empty,
});

export const userList = operation(126, {
  needs: 'super',
  answeredBy: 'currentLeader',
  isList: true,
  request: map({
    /** Only this user; empty: all. */
    name,
    /** Only users whose names sort behind this one: the last name of the page before. */
    after: name,
    /** With the keys of the passwords, for a broker group that has an older record. */
    keys: bool,
  }),
  response: map({
    /** Sorted by name, with the deleted ones. */
    users: list(listedUser),
    /** There are further pages. */
    more: bool,
    /** The configuration of the broker has the super user `admin`. A stored user of this name does not count there. */
    admin: bool,
    /**
     * Key for passwords with which RocketMQ's clients can log in (access/encrypted-password.ts); empty: the broker has
     * none.
     */
    passwordKey: textUpTo(64),
  }),
});
