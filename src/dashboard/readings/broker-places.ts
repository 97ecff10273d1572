import type { TopicDescription } from '../../protocol/operations/topics.ts';
import { Perm } from '../../protocol/perm.ts';
import type { BrokerPlace } from '../api/common.ts';
import type { Topics } from './lists.ts';

/**
 * The broker groups of one or more topics, by name. The newest record of a topic counts, and also names those that are
 * down.
 * @param parts the topics, as each broker group describes them
 */
export function brokerPlacesOf(parts: readonly TopicDescription[]): BrokerPlace[] {
  const newest = new Map(
    parts.toSorted((a, b) => a.version - b.version).map((part) => [`${part.topic} ${part.topicId}`, part]),
  );
  const places = [...newest.values()].flatMap(({ placement }) => placement);
  return [...Map.groupBy(places, ({ brokerName }) => brokerName)]
    .map(([brokerName, own]) => ({
      brokerName,
      isClosed: own.every(({ perm = Perm.readWrite }) => (perm & Perm.write) === 0),
    }))
    .sort((a, b) => (a.brokerName < b.brokerName ? -1 : 1));
}

export function brokerPlacesIn({ topics }: Topics, names: readonly string[]): BrokerPlace[] {
  return brokerPlacesOf(names.flatMap((name) => topics.get(name)?.parts ?? []));
}
