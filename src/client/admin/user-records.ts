import {
  type Action,
  actionsIn,
  bitsOf,
  type Need,
  onTopic,
  type ResourceKind,
} from '../../protocol/access/actions.ts';
import { PermissionRules, type Verdict } from '../../protocol/access/permission-rules.ts';
import { type Permission, resourceOf, showPermission, sourceOf } from '../../protocol/access/permissions.ts';
import type { UserRecord } from '../../protocol/access/user.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { ListedUser } from '../../protocol/operations/users.ts';
import type { GroupAnswer } from './every-group.ts';

/** A user, as administrators see it. */
export interface User
  extends Pick<UserRecord, 'name' | 'version' | 'type' | 'enabled' | 'deleted' | 'dnsNames' | 'permissions'> {
  /** Number of passwords. Two: the older one still works until it is removed. */
  readonly passwords: number;
  /** RocketMQ's own clients can log in as this user. */
  readonly rocketmqClients: boolean;
  /** Broker groups that have another record of this user, or none. They use their own until they get this one. */
  readonly differing: readonly string[];
}

/** The record of one user in one broker group; null: it has none. */
export type FoundUser = GroupAnswer<ListedUser | null>;

/** The record that wins when broker groups have different ones (access/user-versions.ts). */
export function newestOf(found: readonly FoundUser[]): GroupAnswer<ListedUser> | null {
  let newest: GroupAnswer<ListedUser> | null = null;
  for (const { brokerName, body } of found)
    if (body !== null && isNewer(body, newest?.body)) newest = { brokerName, body };
  return newest;
}

function isNewer({ user, hash }: ListedUser, than: ListedUser | undefined): boolean {
  if (than === undefined || user.version !== than.user.version) return user.version > (than?.user.version ?? 0);
  return hash > than.hash;
}

export function viewOf({ user, passwords, rocketmqClients, hash }: ListedUser, found: readonly FoundUser[]): User {
  const { name, version, type, enabled, deleted, dnsNames, permissions } = user;
  const differing = found.filter(({ body }) => body?.hash !== hash).map(({ brokerName }) => brokerName);
  return { name, version, type, enabled, deleted, passwords, rocketmqClients, dnsNames, permissions, differing };
}

/** Adds entries. Entries for the same resource, effect and addresses become one, with the actions of both. */
export function withPermissions(old: readonly Permission[], added: readonly Permission[]): Permission[] {
  const result = [...old];
  for (const entry of added) {
    const at = result.findIndex((each) => isAlike(each, entry));
    const actions = [...new Set([...(result[at]?.actions ?? []), ...entry.actions])];
    if (at < 0) result.push(entry);
    else result[at] = { ...entry, actions };
  }
  return result;
}

function isAlike(a: Permission, b: Permission): boolean {
  return a.resource === b.resource && a.effect === b.effect && a.sources.join() === b.sources.join();
}

/** Whether a user may do something, and why. */
export interface Explanation {
  readonly allowed: boolean;
  /** The entry that decides; null if none does. */
  readonly by: Permission | null;
  readonly reason: string;
}

export interface Question {
  /** `Topic:orders`, `Group:billing` or `Cluster:*`. */
  readonly resource: string;
  readonly action: Action;
  /** Address of the client. Needed only if the user's entries depend on it. */
  readonly from?: string;
}

/**
 * @throws LedgerError BAD_REQUEST if the question is malformed, or if the answer depends on an address that is not
 * given
 */
export function explain(user: User, { resource, action, from }: Question): Explanation {
  const need = needOf(resource, action);
  const { kind, name, actions } = need;
  if (!user.enabled) return { allowed: false, by: null, reason: 'the user is disabled and cannot log in' };
  if (user.type === 'super') return { allowed: true, by: null, reason: 'a super user may do everything' };
  const [needed = action] = actionsIn(actions);
  const asked = `${needed} on ${kind}:${name}`;
  const rules = new PermissionRules(user.permissions);
  const { allowed, by } =
    from === undefined
      ? verdictAnywhere(user.permissions, kind, name, needed, asked)
      : rules.verdict(kind, name, needed, addressOf(from));
  if (by === null) return { allowed, by, reason: `no entry matches ${asked}${rules.mismatchHint(need)}` };
  return { allowed, by, reason: `this entry decides about ${asked}` };
}

/** The verdict for every address. @throws LedgerError BAD_REQUEST if there are several */
function verdictAnywhere(
  entries: readonly Permission[],
  kind: ResourceKind,
  name: string,
  action: Action,
  asked: string,
): Verdict {
  // Of two equally specific entries the first Allow or the last Deny decides. That must be one for all addresses, if
  // there is one.
  const order = ({ sources, effect }: Permission): number => {
    if (sources.length > 0) return 1;
    return effect === 'Allow' ? 0 : 2;
  };
  const sorted = [...entries].sort((a, b) => order(a) - order(b));
  const anywhere = sorted.map((entry): Permission => ({ ...entry, sources: [] }));
  const { allowed, index } = new PermissionRules(anywhere).verdict(kind, name, action, '');
  const entry = sorted[index] ?? null;
  if (entry !== null && entry.sources.length > 0)
    throw new LedgerError(
      'BAD_REQUEST',
      `${asked} depends on the client's address, by the entry "${showPermission(entry)}": name the address (from)`,
    );
  return { allowed, by: entry };
}

function needOf(typed: string, action: Action): Need {
  const [kind, name = ''] = resourceOf(typed).split(':') as [ResourceKind | '*', string?];
  if (kind === '*' || (kind !== 'Cluster' && name.endsWith('*')))
    throw new LedgerError(
      'BAD_REQUEST',
      `${JSON.stringify(typed)} is not a single resource: use Topic:NAME, Group:NAME or Cluster:*`,
    );
  return kind === 'Topic' ? onTopic(name, action) : { kind, name, actions: bitsOf(action) };
}

function addressOf(typed: string): string {
  const address = sourceOf(typed);
  if (address.includes('/'))
    throw new LedgerError('BAD_REQUEST', `${JSON.stringify(typed)} is a network; give the address of one client`);
  return address;
}
