import { LedgerError } from '../../protocol/errors.ts';
import { checkUserGroupName, DLQ_TOPIC_PREFIX, isDlqTopic, isRetryTopic, topicNotFound } from '../../protocol/names.ts';
import type { TopicRoute } from '../../protocol/operations/routes.ts';
import { Op } from '../../protocol/operations.ts';
import { Perm } from '../../protocol/perm.ts';
import type { GatewayCluster } from './cluster.ts';

/** What RocketMQ's clients learn about a topic. */
export type ClientRoute = Pick<TopicRoute, 'placement' | 'perm' | 'messageType' | 'priorities'>;

/** Clients give up after 3 s. */
const WAIT_MS = 2_500;

/**
 * Also finds the topics of retries and dead letters. Creates a missing topic if the brokers allow it.
 * @throws LedgerError
 */
export async function routeOf(cluster: GatewayCluster, topic: string): Promise<ClientRoute> {
  const { core } = cluster;
  if (!isRetryTopic(topic) && !isDlqTopic(topic)) return (await core.router.findToSend(topic, WAIT_MS)).route;
  if (isDlqTopic(topic)) {
    // Also where no message has died yet: a consumer of dead letters must be able to start before the first one.
    checkUserGroupName(topic.slice(DLQ_TOPIC_PREFIX.length));
    return routeToAllGroups(cluster, 1, Perm.read);
  }
  // Each broker group has its own part of it, which no record of the cluster names.
  const asked = (await core.router.findBrokerNames(WAIT_MS)).map(async (brokerName) => {
    const { body } = await core.askLeader(brokerName, Op.topicList, { topics: [topic] }, WAIT_MS);
    return body.topics.map((described) => ({
      ...described,
      placement: [{ brokerName, queues: described.queues.length }],
    }));
  });
  const parts = (await Promise.all(asked)).flat();
  const [first] = parts;
  if (first === undefined) throw topicNotFound(topic);
  return { ...first, placement: parts.flatMap(({ placement }) => placement) };
}

/**
 * The route of a topic that need not exist yet, with so many queues in each broker group.
 * @throws LedgerError NO_ROUTE
 */
export async function routeToAllGroups({ core }: GatewayCluster, queues: number, perm: number): Promise<ClientRoute> {
  const names = await core.router.findBrokerNames(WAIT_MS);
  return { placement: names.map((brokerName) => ({ brokerName, queues })), perm, messageType: 'normal' };
}

/** Topics of retries and dead letters have a route before they exist. Clients must find them empty then. */
export const isNotYetCreated = (error: unknown, topic: string): boolean =>
  error instanceof LedgerError && error.code === 'TOPIC_NOT_FOUND' && (isRetryTopic(topic) || isDlqTopic(topic));
