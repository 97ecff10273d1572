import { isDeepStrictEqual } from 'node:util';
import { routeOfRecord } from '../../../src/broker/admin/topics/state/topic-records.ts';
import type { OwnRoutes } from '../../../src/broker/ports.ts';
import type { BrokerRoute, RouteResponse, TopicRoute } from '../../../src/protocol/operations/routes.ts';
import type { TopicRecord } from '../../../src/routing/records.ts';
import type { RouteChange, RouteListener } from '../../../src/routing/routing.ts';

/** Routes of a cluster with one broker group, which publishes them itself. */
export class FakeRoutes implements OwnRoutes {
  #broker: BrokerRoute;
  readonly #topics = new Map<string, TopicRoute>();
  readonly #listeners = new Set<RouteListener>();

  constructor(brokerName: string) {
    this.#broker = { brokerName, term: 0, leader: 0, replicas: [{ replicaId: 1, endpoint: `ws://${brokerName}` }] };
  }

  route(topics: readonly string[]): RouteResponse {
    return { brokers: [this.#broker], topics: topics.flatMap((topic) => this.#topics.get(topic) ?? []) };
  }

  onChange(listener: RouteListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  setLeader(term: number, leader: number): void {
    this.#broker = { ...this.#broker, term, leader };
    this.#tell({ brokers: [this.#broker], topics: [], deletedTopics: [] });
  }

  publishTopic(record: TopicRecord, _logIndex: number): void {
    const { name } = record;
    const route = record.deleted ? undefined : routeOfRecord(record);
    if (isDeepStrictEqual(route, this.#topics.get(name))) return;
    if (route === undefined) this.#topics.delete(name);
    else this.#topics.set(name, route);
    this.#tell({
      brokers: [],
      topics: route === undefined ? [] : [route],
      deletedTopics: route === undefined ? [name] : [],
    });
  }

  #tell(change: RouteChange): void {
    for (const listener of this.#listeners) listener(change);
  }
}
