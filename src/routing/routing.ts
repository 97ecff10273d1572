import type { BrokerRoute, RouteResponse, TopicRoute } from '../protocol/operations/routes.ts';

/**
 * Routes of the cluster: the leader of each broker group, and the groups that hold each topic. Implemented in
 * gossip-routing.ts.
 */
export interface Routing {
  /**
   * All broker groups, and the routes of those of `topics` that are known. Callers may keep the object: it is
   * immutable.
   */
  route(topics: readonly string[]): RouteResponse;
  /**
   * Calls `listener` after each route change, at most once for each changed record and version.
   * @returns a function that unsubscribes
   */
  onChange(listener: RouteListener): () => void;
}

/** Routes that changed. A deleted topic is named in `deletedTopics`. */
export interface RouteChange {
  readonly brokers: readonly BrokerRoute[];
  readonly topics: readonly TopicRoute[];
  readonly deletedTopics: readonly string[];
}
export type RouteListener = (change: RouteChange) => void;
