import { hostOf, isLoopback } from '../../../base/host-port.ts';
import type { Clock } from '../../../io/clock.ts';
import type { ReportEvent } from '../../../metrics/events.ts';
import {
  ACTIONS,
  type ActionBits,
  ALL_ACTIONS,
  actionsIn,
  bitsOf,
  type Need,
  type Needs,
  needsOf,
  onTopic,
  type ResourceKind,
} from '../../../protocol/access/actions.ts';
import { PermissionRules, scopeOf } from '../../../protocol/access/permission-rules.ts';
import { type Permission, showPermission } from '../../../protocol/access/permissions.ts';
import type { UserRecord } from '../../../protocol/access/user.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { isSharedTopic } from '../../../protocol/names.ts';
import type { OperationName } from '../../../protocol/operations.ts';
import type { Session } from '../../requests/session.ts';
import type { Accounts } from './accounts.ts';
import { shownAddress } from './identity.ts';

/**
 * - `open`: users may log in, but need no permissions; only the administration of users needs a super user
 * - `observe`: the same, and the log and the metrics say what `enforce` would refuse
 * - `enforce`: every client must log in, and needs a permission for each request
 */
export type AccessMode = 'open' | 'observe' | 'enforce';

/** Size at which a cache is cleared: the verdicts for one user on one host, or all reported refusals. */
const MAX_REMEMBERED = 10_000;
/** Equal refusals of a session are reported once within this time. */
const SAME_MS = 60_000;

const NO_RULES = new PermissionRules([]);

/** The rights of a user on all hosts. One flag withdraws them, however many sessions use them. */
interface UserRights {
  /** Empty without a login. */
  readonly name: string;
  /** The key is the host, followed by the scope if the login is shared. */
  readonly byHost: Map<string, Rights>;
  isOutdated: boolean;
}

/**
 * What a user may do from one host. Valid until the user's record changes. It must not refer to that record, which is
 * hundreds of objects.
 */
class Rights {
  /** Sessions that use this object. */
  sessions = 0;
  readonly ofUser: UserRights;
  readonly host: string;
  readonly isSuper: boolean;
  /** Topics to which the session may send. Sends are the most frequent requests, and this saves most of their check. */
  readonly sendable = new Set<string>();
  /** The answers of hidesUnsent(), by topic. Every send of a half message needs one. */
  readonly #hidesUnsent = new Map<string, boolean>();
  readonly #rules: PermissionRules;
  /** The actions that the rules allow, by the name of each resource that has been checked. */
  readonly #allowed: { readonly [K in ResourceKind]: Map<string, ActionBits> } = {
    Topic: new Map(),
    Group: new Map(),
    Cluster: new Map(),
  };

  constructor(ofUser: UserRights, isSuper: boolean, rules: PermissionRules, host: string) {
    this.ofUser = ofUser;
    this.isSuper = isSuper;
    this.#rules = rules;
    this.host = host;
  }

  allows({ kind, name, actions }: Need): boolean {
    if (this.isSuper) return true;

    const known = this.#allowed[kind];
    let allowed = known.get(name);
    if (allowed === undefined) {
      allowed = this.#rules.allowed(kind, name, this.host);
      if (known.size >= MAX_REMEMBERED) known.clear();
      known.set(name, allowed);
    }

    return (allowed & actions) !== 0;
  }

  allowsByFullName({ kind, name, actions }: Need): boolean {
    const verdicts = actionsIn(actions).map((action) => this.#rules.verdict(kind, name, action, this.host));
    return verdicts.some(({ allowed, by }) => allowed && by?.resource === `${kind}:${name}`);
  }

  allowsElsewhere(need: Need): boolean {
    return this.#rules.allowsElsewhere(need);
  }

  readsAllTopics(): boolean {
    return this.#rules.readsAllTopics(this.host);
  }

  /**
   * Whether Pub comes from a wildcard, and a more specific entry denies Sub. For example, `Pub Topic:*` is allowed, and
   * `Sub Topic:payroll` is denied. See Access.mayReadUnsent().
   */
  hidesUnsent(topic: string): boolean {
    let isHidden = this.#hidesUnsent.get(topic);
    if (isHidden !== undefined) return isHidden;

    const grant = this.#rules.verdict('Topic', topic, 'Pub', this.host).by?.resource ?? '';
    const { allowed, by } = this.#rules.verdict('Topic', topic, 'Sub', this.host);
    const isMoreSpecific = by !== null && (!by.resource.endsWith('*') || by.resource.length > grant.length);
    isHidden = !this.isSuper && !allowed && grant.endsWith('*') && isMoreSpecific;

    if (this.#hidesUnsent.size >= MAX_REMEMBERED) this.#hidesUnsent.clear();
    this.#hidesUnsent.set(topic, isHidden);
    return isHidden;
  }

  /** The entry that refuses the need; undefined if none matches. */
  denial({ kind, name, actions }: Need): Permission | undefined {
    const entries = actionsIn(actions).map((action) => this.#rules.verdict(kind, name, action, this.host).by);
    return entries.find((entry) => entry !== null);
  }

  /** Why the need is refused, in words. */
  reason(need: Need): string {
    const denial = this.denial(need);
    if (denial !== undefined) return `the entry "${showPermission(denial)}" decides`;
    return `no entry matches${this.#rules.mismatchHint(need)}`;
  }
}

const hostKeyOf = ({ address, identity }: Session): string => `${hostOf(address)} ${identity?.scope ?? ''}`;

/** A session, or the rights that it had at one time: see Access.pinned(). */
export type Viewer = Session | Rights;

/**
 * Decides what sessions may do, by the permissions of their users. An *entry* is one permission of a user here, and a
 * *need* is a resource with the actions of which a request must have one.
 *
 * The dispatcher (`../../handlers.ts`) calls refusal() for every request. Services call the other methods for needs
 * that depend on stored data, and to filter their answers. There are two kinds:
 *
 *  - Methods that take an `operation` can refuse the request. They count and log that, also in the mode `observe`.
 *  - The others, such as seesTopic() and mayRead(), only answer a question, and report nothing.
 */
export class Access {
  readonly mode: AccessMode;
  readonly #accounts: Accounts;
  readonly #clock: Clock;
  readonly #event: ReportEvent;
  /** The rights that each session last looked up. forget() removes them. */
  readonly #rights = new Map<Session, Rights>();
  /** By user. A user's sessions on one host share their rights, so many connections need no more memory than one. */
  readonly #shared = new Map<string, UserRights>();
  /** A user's sessions on different hosts share these rules: after a change of the user, all need them at once. */
  readonly #rules = new WeakMap<UserRecord, PermissionRules>();
  /** Refusals that were reported, with the time. */
  readonly #reported = new Map<string, number>();
  /** Requests that were refused, or, in the mode `observe`, that `enforce` would refuse. */
  refusals = 0;

  constructor(mode: AccessMode, accounts: Accounts, clock: Clock, event: ReportEvent) {
    this.mode = mode;
    this.#accounts = accounts;
    this.#clock = clock;
    this.#event = event;
  }

  /** Checks a request before its handler runs. @returns why it is refused; null if it is allowed */
  refusal(session: Session, operation: OperationName, needs: Needs<never>, request: unknown): string | null {
    if (needs === 'super') return this.#mayManageUsers(session) ? null : this.refuse(session, operation, null);
    if (this.mode === 'open' || typeof needs === 'string') return null;

    const rights = this.#rightsOf(session);
    const missing = needsOf(needs, request).find((need) => !rights.allows(need));
    if (missing === undefined) return null;

    return this.refuse(session, operation, missing);
  }

  /**
   * Checks a request again that has passed already, because the permission may have been withdrawn since. Reports
   * nothing in the mode `observe`, which has reported the request before.
   */
  refusalSince(session: Session, operation: OperationName, needs: Needs<never>, request: unknown): string | null {
    return this.mode === 'enforce' ? this.refusal(session, operation, needs, request) : null;
  }

  /** Checks permissions that depend on stored data. @returns why the request is refused; null if it is allowed */
  refusalOf(session: Session, operation: OperationName, needs: readonly Need[]): string | null {
    if (this.mode === 'open') return null;

    const rights = this.#rightsOf(session);
    const missing = needs.find((need) => !rights.allows(need));
    return missing === undefined ? null : this.refuse(session, operation, missing);
  }

  /** As refusalOf(). @throws LedgerError NO_PERMISSION */
  check(session: Session, operation: OperationName, needs: readonly Need[]): void {
    const refusal = this.refusalOf(session, operation, needs);
    if (refusal !== null) throw new LedgerError('NO_PERMISSION', refusal);
  }

  /**
   * Checks a request that every process of an application may repeat at its start, such as the creation of a topic. A
   * process that finds the change already made needs no permission to make it.
   * @param isInEffect the state already is as the request wants it, and the session may see that
   * @returns false if the permission is missing, but not needed. Answer with success then, but propose nothing: the
   *   command could undo another user's change that is applied before it
   * @throws LedgerError NO_PERMISSION
   */
  mayChange(session: Session, operation: OperationName, need: Need, isInEffect: boolean): boolean {
    if (isInEffect) return this.mode !== 'enforce' || this.#rightsOf(session).allows(need);
    this.check(session, operation, [need]);
    return true;
  }

  /**
   * Checks Pub for each part of a send request. A part is one batch for one queue.
   * @returns the reasons by the index of each refused part, and one of them; null if the session may send all parts
   */
  refusalsToSend(
    session: Session,
    parts: readonly { readonly topic: string }[],
  ): { readonly parts: ReadonlyMap<number, string>; readonly reason: string } | null {
    if (this.mode === 'open') return null;

    const rights = this.#rightsOf(session);
    let refused: Map<number, string> | null = null;
    let reason = '';
    for (let part = 0; part < parts.length; part++) {
      const { topic } = parts[part] as { readonly topic: string };
      if (rights.sendable.has(topic)) continue;

      const need = onTopic(topic, 'Pub');
      if (rights.allows(need)) {
        if (rights.sendable.size >= MAX_REMEMBERED) rights.sendable.clear();
        rights.sendable.add(topic);
        continue;
      }

      const refusal = this.refuse(session, 'send', need);
      if (refusal === null) continue;
      refused ??= new Map();
      refused.set(part, refusal);
      reason = refusal;
    }

    return refused && { parts: refused, reason };
  }

  /**
   * Returns the current rights, for a list that is built in steps. If the rights changed between the steps, a partial
   * list would look complete.
   */
  pinned(session: Session): Viewer {
    return this.mode === 'enforce' ? this.#rightsOf(session) : session;
  }

  /** Whether the session may learn what that user has done, and which permissions it has. */
  seesUser(session: Session, user: string): boolean {
    return this.mode !== 'enforce' || session.identity?.user === user || this.#rightsOf(session).isSuper;
  }

  /** Whether a list, a route or a push for the viewer may contain the topic. */
  seesTopic(viewer: Viewer, topic: string): boolean {
    return this.mode !== 'enforce' || this.#rightsOf(viewer).allows(onTopic(topic, ACTIONS));
  }

  /** Whether the session may send to the topic. Unlike refusalsToSend(), it reports no refusal. */
  maySend(session: Session, topic: string): boolean {
    return this.permits(session, onTopic(topic, 'Pub'));
  }

  /** Whether the session may use a permission: always, unless the mode is `enforce`. It reports no refusal. */
  permits(session: Session, need: Need): boolean {
    return this.mode !== 'enforce' || this.#rightsOf(session).allows(need);
  }

  /**
   * Whether the session may get the messages that senders have left with the brokers: those of schedules and of open
   * transactions. That needs Pub, but a wildcard does not undo a more specific denial of Sub.
   */
  mayReadUnsent(session: Session, topic: string): boolean {
    return this.mode !== 'enforce' || (this.maySend(session, topic) && !this.#rightsOf(session).hidesUnsent(topic));
  }

  /**
   * Like mayReadUnsent(), but it refuses a request about a transaction. The caller checks Pub itself.
   * @returns why the request is refused; null if it is allowed
   */
  unsentRefusal(session: Session, operation: OperationName, topic: string): string | null {
    if (this.mode === 'open' || !this.#rightsOf(session).hidesUnsent(topic)) return null;

    const reason =
      'it is denied Sub, and transactions show their messages, so an entry needs the full name of the topic';
    return this.refuse(session, operation, onTopic(topic, 'Pub'), reason);
  }

  /** Whether no check can fail for the session, nor report it. */
  isUnrestricted(session: Session): boolean {
    return this.mode === 'open' || this.#rightsOf(session).isSuper;
  }

  /** Whether the user's entries meet the need, in whichever mode. It reports no refusal. */
  allows(session: Session, need: Need): boolean {
    return this.#rightsOf(session).allows(need);
  }

  /** Whether the user would have Sub on a topic of any name. */
  readsAllTopics(session: Session): boolean {
    return this.#rightsOf(session).readsAllTopics();
  }

  /** Like allows(), but only an entry with the full name of the resource counts, not one with a wildcard. */
  allowsByFullName(session: Session, need: Need): boolean {
    return this.#rightsOf(session).allowsByFullName(need);
  }

  /** Whether an answer may quote the topic's messages. */
  mayRead(viewer: Viewer, topic: string): boolean {
    return this.mode !== 'enforce' || this.#rightsOf(viewer).allows(onTopic(topic, 'Sub'));
  }

  seesGroup(viewer: Viewer, group: string): boolean {
    if (this.mode !== 'enforce') return true;
    return this.#rightsOf(viewer).allows({ kind: 'Group', name: group, actions: ALL_ACTIONS });
  }

  /** Whether an answer may tell what the group has done with a message, and its error. */
  mayInspectGroup(viewer: Viewer, group: string): boolean {
    if (this.mode !== 'enforce') return true;
    return this.#rightsOf(viewer).allows({ kind: 'Group', name: group, actions: bitsOf(['Sub', 'Get']) });
  }

  /** The record of a user was replaced: each of its sessions looks up its rights again at its next check. */
  changed(name: string): void {
    const ofUser = this.#shared.get(name);
    if (ofUser !== undefined) ofUser.isOutdated = true;
    this.#shared.delete(name);
  }

  /** Frees the rights of a session, which is closed or whose user has changed. */
  forget(session: Session): void {
    const rights = this.#rights.get(session);
    if (rights === undefined) return;

    this.#rights.delete(session);
    rights.sessions--;

    const { ofUser } = rights;
    if (rights.sessions > 0 || ofUser.isOutdated) return;
    ofUser.byHost.delete(hostKeyOf(session));
    if (ofUser.byHost.size === 0) this.#shared.delete(ofUser.name);
  }

  /**
   * Users that are created in the mode `open` stay valid in `enforce`. So only super users may create users, or, if the
   * configuration has none, clients on the broker's own machine. Clients behind a proxy on that machine look like local
   * ones.
   */
  #mayManageUsers(session: Session): boolean {
    const isUnclaimed = this.mode === 'open' && !this.#accounts.haveAdmin;
    return (isUnclaimed && isLoopback(hostOf(session.address))) || this.#rightsOf(session).isSuper;
  }

  #rightsOf(session: Viewer): Rights {
    if (session instanceof Rights) return session;
    const known = this.#rights.get(session);
    if (known !== undefined && !known.ofUser.isOutdated) return known;

    const name = session.identity?.user ?? '';
    const key = hostKeyOf(session);
    const ofUser = this.#shared.get(name) ?? { name, byHost: new Map(), isOutdated: false };
    const rights = ofUser.byHost.get(key) ?? this.#lookUp(session, ofUser, hostOf(session.address));
    // Requests of a closed session may still be checked. Its rights are not stored: nothing would remove them again.
    if (session.closed) return rights;

    rights.sessions++;
    this.#rights.set(session, rights);
    ofUser.byHost.set(key, rights);
    this.#shared.set(name, ofUser);
    return rights;
  }

  #lookUp({ identity }: Session, ofUser: UserRights, host: string): Rights {
    const user = identity === null ? undefined : this.#accounts.get(identity.user);
    if (user?.enabled !== true) return new Rights(ofUser, false, NO_RULES, host);

    // The user's sources have changed, so the hosts that share this login may no longer have the same rights.
    const hasScopeChanged = identity?.scope !== undefined && identity.scope !== scopeOf(user.permissions, host);
    if (hasScopeChanged) return new Rights(ofUser, false, NO_RULES, host);

    const rules = this.#rules.getOrInsertComputed(user, () => new PermissionRules(user.permissions));
    return new Rights(ofUser, user.type === 'super', rules, host);
  }

  /**
   * Counts and reports a refusal.
   * @param need null: a super user is needed
   * @param cause why the user's entries do not count, although they match
   * @returns the text of the refusal; null if the request passes nevertheless
   */
  refuse(session: Session, operation: OperationName, need: Need | null, cause?: string): string | null {
    this.refusals++;

    const passes = this.mode === 'observe' && need !== null;
    const host = shownAddress(hostOf(session.address), session.identity);
    const user = session.identity?.user ?? '';
    const resource = need === null ? '' : `${need.kind}:${need.name}`;
    const key = `${user} ${session.clientId} ${host} ${operation} ${resource}`;
    const isReported = this.#isReported(key);
    if (isReported && passes) return null;

    const actions = need === null ? 'super user' : actionsIn(need.actions).join(' or ');
    const reason =
      need === null ? 'only a super user may manage users' : (cause ?? this.#rightsOf(session).reason(need));
    if (!isReported) {
      const fields = { user, client: session.clientId, address: host, operation, resource, actions, reason };
      this.#event(passes ? 'access would be refused' : 'access refused', fields);
    }
    if (passes) return null;

    const who = user === '' ? 'a client without a login' : `user ${JSON.stringify(user)}`;
    if (need === null) {
      return `${who} from ${host} may not do this: ${reason}; log in as one, for example as admin (setting adminPasswordFile)`;
    }
    if (need.kind !== 'Topic' || need.actions !== ALL_ACTIONS) {
      return `${who} from ${host} has no permission ${actions} on ${resource}: ${reason}`;
    }

    const refusal = `${who} from ${host} has no permission at all on ${resource}: ${reason}`;
    if (operation !== 'route') return refusal;
    // The advice would undo a denial or a restriction to addresses, or open the messages of all topics.
    const rights = this.#rightsOf(session);
    // The advice below is left out where following it would undo a denial or a restriction to addresses, or would open
    // the messages of all topics.
    if (rights.denial(need) !== undefined || rights.allowsElsewhere(need) || isSharedTopic(need.name)) return refusal;

    // Any permission would show the topic, so the request does not say which one the client will need.
    const update = `ledgermq user update ${user || 'NAME'}`;
    const toConsume = `A worker or consumer needs Sub: \`${update} --allow 'Sub ${resource}' --allow 'Sub Group:NAME'\``;
    return `${refusal}. ${toConsume}. A sender needs Pub: \`${update} --allow 'Pub ${resource}'\``;
  }

  /** Whether an equal refusal was logged within SAME_MS. If not, it records that the caller logs this one. */
  #isReported(key: string): boolean {
    const nowMs = this.#clock.monotonicMs();
    const reportedMs = this.#reported.get(key);
    if (reportedMs !== undefined && nowMs - reportedMs < SAME_MS) return true;

    if (this.#reported.size >= MAX_REMEMBERED) this.#reported.clear();
    this.#reported.set(key, nowMs);
    return false;
  }
}
