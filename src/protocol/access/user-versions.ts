import { createHash } from 'node:crypto';
import { LedgerError } from '../errors.ts';
import { MAX_USER_BYTES, packUser, type UserRecord } from './user.ts';

/**
 * Which of two records of a user counts, when broker groups meet that were changed apart from each other. The higher
 * version wins, and on equal versions the higher hash, so every group keeps the same record, whichever way it heard of
 * it.
 */
export function winsOver(user: UserRecord, old: UserRecord): boolean {
  if (user.version !== old.version) return user.version > old.version;
  return hashOfUser(user) > hashOfUser(old);
}

/** Equal records have equal hashes in every release: the text does not depend on a library. */
export function hashOfUser(user: UserRecord): string {
  return createHash('sha256').update(textOf(user)).digest('hex');
}

export const isSameUser = (a: UserRecord, b: UserRecord): boolean => textOf(a) === textOf(b);

/** @throws LedgerError BAD_REQUEST */
export function checkUserSize(user: UserRecord): void {
  const bytes = Buffer.byteLength(textOf(user));
  if (bytes > MAX_USER_BYTES)
    throw new LedgerError(
      'BAD_REQUEST',
      `user ${user.name} would take ${bytes} bytes, but ${MAX_USER_BYTES} is the maximum: use prefixes (orders*) or networks for fewer permissions`,
    );
}

const textOf = (user: UserRecord): string => JSON.stringify(packUser(user));

/** The record of a deleted user. It has nothing but its name and version. */
export function deletedUser(name: string, version: number): UserRecord {
  return {
    name,
    version,
    type: 'normal',
    enabled: false,
    salt: '',
    iterations: 0,
    passwords: [],
    dnsNames: [],
    permissions: [],
    deleted: true,
  };
}
