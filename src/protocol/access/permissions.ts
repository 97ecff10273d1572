import { nearestName } from '../../base/nearest.ts';
import { networkOf } from '../../io/node/networks.ts';
import { LedgerError } from '../errors.ts';
import { isDlqTopic, isRetryTopic } from '../names.ts';
import { list, map, oneOf, textUpTo, type Value } from '../schema.ts';
import { ACTIONS, type ResourceKind } from './actions.ts';

/**
 * Permissions by the model of RocketMQ 5 (ACL 2.0). The most specific matching entry decides: a full name, then the
 * longest prefix, then `Topic:*`, then `*`. On equal resources `Deny` wins. Without a matching entry a request is
 * refused.
 */

const ACTION_WORDS = [...ACTIONS, 'All'] as const;
const KINDS = ['Topic', 'Group', 'Cluster'] as const satisfies readonly ResourceKind[];
const EFFECTS = ['Allow', 'Deny'] as const;
/** Maximum number of entries of a user. The user's record has a limit in bytes as well. */
const MAX_PERMISSIONS = 256;
const MAX_SOURCES = 64;
/** Names of topics and groups (names.ts), followed by * for a prefix. */
const PATTERN = /^[%|a-zA-Z0-9_-]*\*?$/;

const permission = map({
  /** `Topic:orders`, `Topic:orders*`, `Topic:*`, `Group:billing`, `Cluster:*`, or `*` for everything. */
  resource: textUpTo(300),
  actions: list(oneOf(...ACTION_WORDS), ACTION_WORDS.length),
  /** Addresses and networks (10.0.0.0/8) from which the entry applies; empty: from everywhere. */
  sources: list(textUpTo(64), MAX_SOURCES),
  effect: oneOf(...EFFECTS),
});
export type Permission = Value<typeof permission>;
export const permissions = list(permission, MAX_PERMISSIONS);

/** @returns the resource with its kind in standard spelling. @throws LedgerError BAD_REQUEST */
export function resourceOf(typed: string): string {
  const text = typed.trim();
  if (text === '*') return text;

  const [typedKind = '', ...rest] = text.split(':');
  const kind = KINDS.find((each) => each.toLowerCase() === typedKind.trim().toLowerCase());
  const name = rest.join(':').trim();

  const allowed = 'use Topic:NAME, Group:NAME, Cluster:* or *; a name can end with * (Topic:orders*)';
  const isValidName = kind === 'Cluster' ? name === '*' : name !== '' && PATTERN.test(name);
  if (kind === undefined || !isValidName)
    throw new LedgerError('BAD_REQUEST', `${JSON.stringify(typed)} is not a resource: ${allowed}`);
  return `${kind}:${name}`;
}

/** Reads `Pub,Sub`, in any letter case. @throws LedgerError BAD_REQUEST */
export function actionsOf(typed: string): Permission['actions'] {
  const words = typed.split(/[\s,|]+/).filter((word) => word !== '');
  const actions = words.map((word) => {
    const found = ACTION_WORDS.find((action) => action.toLowerCase() === word.toLowerCase());
    if (found !== undefined) return found;

    const near = nearestName(word, ACTION_WORDS);
    const hint = near === null ? '' : `; did you mean ${near}?`;
    throw new LedgerError(
      'BAD_REQUEST',
      `${JSON.stringify(word)} is not an action; use ${ACTION_WORDS.join(', ')}${hint}`,
    );
  });

  if (actions.length === 0)
    throw new LedgerError('BAD_REQUEST', `an action is missing; use ${ACTION_WORDS.join(', ')}`);
  return ACTION_WORDS.filter((action) => actions.includes(action));
}

/** @returns the address or network in standard form. @throws LedgerError BAD_REQUEST */
export function sourceOf(typed: string): string {
  const network = networkOf(typed);
  if (network === null)
    throw new LedgerError(
      'BAD_REQUEST',
      `${JSON.stringify(typed)} is not an IP address or network; use for example 10.0.0.7 or 10.0.0.0/8`,
    );
  return network;
}

/** Checks entries that came from a client. @returns them in standard spelling. @throws LedgerError BAD_REQUEST */
export function checkedPermissions(given: readonly Permission[]): Permission[] {
  return given.map(({ resource, actions, sources, effect }) => ({
    resource: resourceOf(resource),
    actions: actionsOf(actions.join(',')),
    sources: sources.map(sourceOf),
    effect,
  }));
}

/** Says why no request asks for an entry, or for one of its actions. null: the entry is of use. */
export function permissionWarning({ resource, actions }: Pick<Permission, 'resource' | 'actions'>): string | null {
  const [kind, name = ''] = resource.split(':');
  if (kind === 'Topic' && (isRetryTopic(name) || isDlqTopic(name)))
    return `no request needs a permission on ${resource}: retries and dead letters belong to their consumer group, Group:NAME`;
  if (kind === 'Group' && actions.includes('Pub'))
    return `no request needs Pub on ${resource}: a consumer needs Sub on its group, a producer Pub on its topics`;
  if (kind !== 'Cluster') return null;

  const idle = actions.filter((action) => !['Get', 'Update', 'All'].includes(action));
  if (idle.length === 0) return null;
  return `no request needs ${idle.join(',')} on ${resource}: the actions on the cluster are Get and Update`;
}

export function showPermission({ resource, actions, sources, effect }: Permission): string {
  const from = sources.length === 0 ? '' : ` from ${sources.join(', ')}`;
  return `${effect} ${actions.join(',')} ${resource}${from}`;
}
