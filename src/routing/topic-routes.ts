import type { TopicRoute } from '../protocol/operations/routes.ts';
import { prioritiesField } from '../protocol/priorities.ts';
import type { AppliedTopic, TopicRecord } from './records.ts';

/** The route of one topic, derived from the records of all groups. */
export interface ResolvedTopic {
  /** null: the topic is deleted or unknown. */
  readonly route: TopicRoute | null;
  /** The record behind the route. */
  readonly record: TopicRecord | null;
  /**
   * Two topics with the same name exist, for example because they were created on both sides of a network partition. An
   * operator has to merge them.
   */
  readonly conflict: boolean;
}

/**
 * The newest record that any group has applied counts; the other groups reconcile with it. If two topics have the same
 * name, every broker routes to the one with the lower incarnation.
 */
export function resolveTopic(applied: Iterable<AppliedTopic>): ResolvedTopic {
  const newest = new Map<number, TopicRecord>();
  /**
   * Incarnations that are confirmed by a group of their own placement. A group that a topic has left never updates its
   * record again, so that record alone does not prove that the topic exists.
   */
  const confirmed = new Set<number>();
  /** Number of priorities, by incarnation. A group may have stored the topic without them, under 0.1.0. */
  const priorities = new Map<number, number>();

  for (const { brokerName, record } of applied) {
    const confirms = !record.deleted && record.placement.some((place) => place.brokerName === brokerName);
    if (confirms) confirmed.add(record.incarnation);
    if (record.priorities !== undefined) priorities.set(record.incarnation, record.priorities);

    const known = newest.get(record.incarnation);
    if (known === undefined || record.version > known.version) newest.set(record.incarnation, record);
  }

  const existing = [...newest.values()]
    .filter(({ deleted, incarnation }) => !deleted && confirmed.has(incarnation))
    .sort((x, y) => x.incarnation - y.incarnation);
  const record = existing[0];
  if (record === undefined) return { route: null, record: null, conflict: false };

  const { name, incarnation, version, perm, messageType, placement } = record;
  const route = {
    topic: name,
    topicId: incarnation,
    version,
    perm,
    messageType,
    placement,
    ...prioritiesField(priorities.get(incarnation)),
  };
  return { route, record: { ...record, ...prioritiesField(route.priorities) }, conflict: existing.length > 1 };
}

export function sameTopicRoute(x: TopicRoute | null, y: TopicRoute | null): boolean {
  if (x === null || y === null) return x === y;
  if (x.priorities !== y.priorities) return false;
  if (x.topicId !== y.topicId || x.version !== y.version || x.perm !== y.perm) return false;
  return samePlacement(x.placement, y.placement);
}

function samePlacement(x: TopicRoute['placement'], y: TopicRoute['placement']): boolean {
  if (x.length !== y.length) return false;
  return x.every((place, at) => place.brokerName === y[at]?.brokerName && place.queues === y[at].queues);
}
