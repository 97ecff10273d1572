import type { Session } from '../session.ts';
import type { Access } from './access.ts';
import type { Accounts } from './accounts.ts';
import { isStillValid } from './identity.ts';

/** Held requests of a session, which end when their permission is withdrawn. */
export interface HeldRequests {
  recheck(session: Session): void;
}

/** Applies changes of users to the sessions that are open. */
export class Revocation {
  readonly #access: Access;
  readonly #accounts: Accounts;
  readonly #held: readonly HeldRequests[];
  readonly #byUser = new Map<string, Set<Session>>();

  constructor(access: Access, accounts: Accounts, held: readonly HeldRequests[]) {
    this.#access = access;
    this.#accounts = accounts;
    this.#held = held;
  }

  opened(session: Session): void {
    if (session.identity === null) return;
    const { user } = session.identity;
    const sessions = this.#byUser.get(user);
    if (sessions === undefined) this.#byUser.set(user, new Set([session]));
    else sessions.add(session);
  }

  closed(session: Session): void {
    this.#access.forget(session);
    const user = session.identity?.user ?? '';
    const sessions = this.#byUser.get(user);
    sessions?.delete(session);
    if (sessions?.size === 0) this.#byUser.delete(user);
  }

  /** The record of a user was replaced. */
  changed(name: string): void {
    const sessions = this.#byUser.get(name);
    // A restore reports every user, and looking one up decodes its record.
    if (sessions === undefined) return;
    const user = this.#accounts.credentials(name);
    // All sessions first: one that is checked again would otherwise share the former rights of the others.
    for (const session of sessions) this.#access.forget(session);
    for (const session of [...sessions]) {
      if (session.identity !== null && isStillValid(session.identity, user)) for (const held of this.#held) held.recheck(session);
      else session.end('AUTHENTICATION_FAILED', `user ${JSON.stringify(name)} ${reasonOf(session, user)}`);
    }
  }
}

function reasonOf({ identity }: Session, user: ReturnType<Accounts['credentials']>): string {
  if (user === undefined) return 'was deleted';
  if (!user.enabled) return 'was disabled';
  return identity?.storedKey === null ? 'no longer has the name in the certificate' : 'no longer has the password of this login';
}
