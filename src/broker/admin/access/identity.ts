import type { TlsPeer } from '../../../io/net.ts';
import type { Credentials } from '../../../protocol/access/user.ts';

/**
 * A logged-in user, and the proof that the client gave: the login ends when the user's record no longer contains it.
 */
export interface Identity {
  readonly user: string;
  /** Stored key of the password; null after a login by certificate. */
  readonly storedKey: string | null;
  readonly tls: TlsPeer | undefined;
  /** Address of the client, if the connection is that of a gateway which logged in for it. */
  readonly origin?: string;
  /**
   * Set if the gateway shares this login among all hosts that the user's permissions treat like `origin`. It names that
   * set of hosts: see scopeOf() in `protocol/access/permission-rules.ts`.
   */
  readonly scope?: string;
}

/** For the log, which must not blame one host for the requests of a shared login. */
export const shownAddress = (address: string, identity: Identity | null): string =>
  identity?.scope === undefined ? address : `${address} and others`;

/** Whether the login would still succeed with the user's current record. */
export function isStillValid({ storedKey, tls }: Identity, user: Credentials | undefined): boolean {
  if (user?.enabled !== true) return false;
  return storedKey === null
    ? tls?.holds(user.dnsNames) === true
    : user.passwords.some((password) => password.storedKey === storedKey);
}
