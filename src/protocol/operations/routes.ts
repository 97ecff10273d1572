import { MAX_PRIORITIES, MIN_PRIORITIES } from '../priorities.ts';
import { int, list, map, oneOf, optional, text, u16, u53, type Value } from '../schema.ts';
import { name, operation } from './operation.ts';

export const brokerRoute = map({
  brokerName: name,
  /** Raft term of `leader`; a higher term wins when two answers differ. */
  term: u53,
  /** Replica id of the leader; 0 = unknown. RocketMQ calls this replica brokerId 0. */
  leader: u16,
  replicas: list(map({ replicaId: u16, endpoint: text }), 64),
});
export type BrokerRoute = Value<typeof brokerRoute>;

/** A broker group's share of a topic. */
const place = map({
  brokerName: name,
  queues: u16,
  /**
   * Permissions of these queues, at most those of the topic: read 4 while the group is drained. Missing: the topic's.
   */
  perm: optional(int(0, 7)),
});
export type TopicShare = Value<typeof place>;

export const topicRouteFields = {
  topic: name,
  /**
   * Incarnation of the topic, which distinguishes it from deleted topics of the same name. Entries of the log have
   * another id, which belongs to the broker group.
   */
  topicId: u53,
  version: u53,
  /** read 4 | write 2, RocketMQ's perm bits. */
  perm: int(0, 7),
  messageType: oneOf('normal', 'fifo'),
  /**
   * Configured queues of each broker group, without drained groups. Messages with a key are assigned to a queue by a
   * hash over them. Sorted by `brokerName`.
   */
  placement: list(place),
  /**
   * Number of priorities, which is that of the queues in each broker group. Missing: none. Queue n has priority n, and
   * a pop of any queue takes the highest. A topicPut without the field keeps the priorities.
   */
  priorities: optional(int(MIN_PRIORITIES, MAX_PRIORITIES)),
};
const topicRoute = map(topicRouteFields);
export type TopicRoute = Value<typeof topicRoute>;

const refusedTopic = map({ topic: name, reason: text });

/**
 * A push has only the records that have changed. For a broker group the higher term wins, and within a term a known
 * leader. For a topic the higher version wins.
 */
export const routeResponse = map({
  brokers: list(brokerRoute),
  topics: list(topicRoute),
  /** Requested topics on which the user has no permission, whether they exist or not. */
  refused: optional(list(refusedTopic)),
  /**
   * Broker groups that have queues of some topic, but are not in `brokers`: this broker knows none of their replicas.
   * Not in pushes.
   */
  absent: optional(list(name)),
});
export type RouteResponse = Value<typeof routeResponse>;

/**
 * Returns the brokers, and the routes of the named topics; an empty list requests only the brokers. When one of these
 * records changes, the new one is pushed to the connection. A leader that has not applied its log since its start
 * answers NOT_READY instead of leaving a topic out.
 */
export const route = operation(4, {
  needs: 'login',
  answeredBy: 'any',
  request: map({ topics: list(name) }),
  response: routeResponse,
});
