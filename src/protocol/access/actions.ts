import { ownerOfTopic } from '../names.ts';

/** RocketMQ's actions. A user needs one of them on a resource for each request. */
export const ACTIONS = ['Pub', 'Sub', 'Create', 'Update', 'Delete', 'Get', 'List'] as const;
export type Action = (typeof ACTIONS)[number];

export type ResourceKind = 'Topic' | 'Group' | 'Cluster';

/** A set of actions as bits, in the order of ACTIONS: requests are checked by one AND. */
export type ActionBits = number;
export const ALL_ACTIONS: ActionBits = 2 ** ACTIONS.length - 1;

export function bitsOf(actions: Actions): ActionBits {
  if (typeof actions === 'string') return 1 << ACTIONS.indexOf(actions);
  return actions.reduce<number>((bits, action) => bits | (1 << ACTIONS.indexOf(action)), 0);
}

export function actionsIn(bits: ActionBits): Action[] {
  return ACTIONS.filter((_, at) => (bits & (1 << at)) !== 0);
}

/** A permission that a request needs: any one of these actions on one resource. */
export interface Need {
  readonly kind: ResourceKind;
  readonly name: string;
  readonly actions: ActionBits;
}

type Actions = Action | readonly Action[];

/**
 * What a client needs for an operation.
 * - `nothing`: also allowed before the login
 * - `login`: any user; the response leaves out topics and groups on which the user has no permission
 * - `super`: a super user
 * - `handler`: any user; the handler checks the permission, because it depends on stored data
 * - an object: one of these actions on the topic, on each topic and on the group that the request names, and on the
 *   cluster
 * - a function: all permissions that it returns
 */
export type Needs<Q> = 'nothing' | 'login' | 'super' | 'handler' | FieldNeeds | ((request: Q) => readonly Need[]);

/** The keys are names of fields in the request, except for `cluster`. */
interface FieldNeeds {
  readonly topic?: Actions;
  readonly topics?: Actions;
  readonly group?: Actions;
  readonly cluster?: Actions;
}

interface Named {
  readonly topic?: string;
  readonly topics?: readonly string[];
  readonly group?: string;
}

/** The permissions for one request; none if `needs` is a word. An empty group name stands for no group. */
export function needsOf(needs: Needs<never>, request: unknown): readonly Need[] {
  if (typeof needs === 'string') return [];
  if (typeof needs === 'function') return needs(request as never);
  const { topic, topics, group, cluster } = needs;
  const named = request as Named;
  const found: Need[] = [];
  if (topic !== undefined) found.push(onTopic(named.topic as string, topic));
  if (topics !== undefined) for (const each of named.topics as readonly string[]) found.push(onTopic(each, topics));
  if (group !== undefined && named.group !== '') found.push(onGroup(named.group as string, group));
  if (cluster !== undefined) found.push({ kind: 'Cluster', name: '*', actions: bitsOf(cluster) });
  return found;
}

const PUB = bitsOf('Pub');
const SUB = bitsOf('Sub');

export const onGroup = (group: string, actions: Actions): Need => ({
  kind: 'Group',
  name: group,
  actions: bitsOf(actions),
});

/**
 * Retry and dead-letter topics belong to their consumer group: reading and writing them needs Sub on the group. Brokers
 * also check the topics from which their messages come.
 */
export function onTopic(topic: string, actions: Actions): Need {
  const bits = bitsOf(actions);
  const group = ownerOfTopic(topic);
  if (group === null) return { kind: 'Topic', name: topic, actions: bits };
  return { kind: 'Group', name: group, actions: (bits & PUB) === 0 ? bits : (bits & ~PUB) | SUB };
}
