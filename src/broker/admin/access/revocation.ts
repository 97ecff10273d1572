import type { Task } from '../../../base/task.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Session } from '../../requests/session.ts';
import type { Accounts } from './accounts.ts';
import { isStillValid } from './identity.ts';

/** Parked requests of a session, which end when their permission is withdrawn. */
export interface ParkedRequests {
  /**
   * Checks one request in each step. Turns can pass between the steps and before the first, so each request must also
   * be checked before it gets messages.
   */
  recheck(session: Session): Iterable<void>;
}

/**
 * Applies changes of users to the sessions that are open. A change takes effect at once: rights are looked up again,
 * and sessions with an invalid login are muted. Refusing parked requests and closing connections takes several turns of
 * the event loop if there are many.
 */
export class Revocation implements Lifecycle {
  readonly #context: BrokerContext;
  readonly #accounts: Accounts;
  readonly #parked: readonly ParkedRequests[];
  /** The open sessions of each user. */
  readonly #byUser = new Map<string, Set<Session>>();
  /**
   * Sessions whose user has changed, until #work() reaches them. The value is the reason to close the session; null:
   * its login is still valid, and only its parked requests are checked.
   */
  readonly #due = new Map<Session, string | null>();
  #isWorking = false;

  constructor(context: BrokerContext, accounts: Accounts, parked: readonly ParkedRequests[]) {
    this.#context = context;
    this.#accounts = accounts;
    this.#parked = parked;
  }

  opened(session: Session): void {
    if (session.identity === null) return;
    const { user } = session.identity;
    this.#byUser.getOrInsertComputed(user, () => new Set()).add(session);
  }

  closed(session: Session): void {
    this.#context.access.forget(session);
    this.#due.delete(session);
    const user = session.identity?.user ?? '';
    const sessions = this.#byUser.get(user);
    sessions?.delete(session);
    if (sessions?.size === 0) this.#byUser.delete(user);
  }

  /** The record of a user was replaced. */
  changed(name: string): void {
    this.#context.access.changed(name);
    const sessions = this.#byUser.get(name);
    // A restore reports every user, and looking one up decodes its record.
    if (sessions === undefined) return;
    const user = this.#accounts.credentials(name);
    const who = `user ${JSON.stringify(name)}`;
    for (const session of [...sessions]) {
      if (session.identity === null || !isStillValid(session.identity, user)) {
        this.#due.set(session, `${who} ${reasonOf(session, user)}`);
        session.mute();
      } else this.#due.getOrInsert(session, null);
    }
    if (this.#isWorking) return;
    this.#isWorking = true;
    const { scheduler, signal } = this.#context;
    scheduler.spawn(this.#work(), { priority: 'apply', signal });
  }

  /** A session whose user changes again after its check has begun gets another one. */
  *#work(): Task {
    const { access, scheduler } = this.#context;
    for (const [session, reason] of this.#due) {
      this.#due.delete(session);
      // An idle session would keep its outdated rights in memory.
      access.forget(session);
      if (reason !== null) session.end('AUTHENTICATION_FAILED', reason);
      else
        for (const parked of this.#parked) for (const _ of parked.recheck(session)) if (scheduler.shouldYield()) yield;
      if (scheduler.shouldYield()) yield;
    }
    this.#isWorking = false;
  }
}

function reasonOf({ identity }: Session, user: ReturnType<Accounts['credentials']>): string {
  if (user === undefined) return 'was deleted';
  if (!user.enabled) return 'was disabled';
  return identity?.storedKey === null
    ? 'no longer has the name in the certificate'
    : 'no longer has the password of this login';
}
