import { type ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import {
  checkGroupName,
  checkTopicName,
  isDlqTopic,
  isRetryTopic,
  RETRY_TOPIC_PREFIX,
  topicNotFound,
} from '../../../protocol/names.ts';
import { Perm } from '../../../protocol/perm.ts';
import type { GatewayCluster } from '../cluster.ts';
import { type ClientRoute, routeOf, routeToAllGroups } from '../routes.ts';
import type { BrokerAddresses } from './addresses.ts';
import { RemotingError, ResponseCode } from './codes.ts';
import { MAX_QUEUES } from './commit-log-offset.ts';
import type { Answer } from './connection.ts';
import { type Handlers, REQUEST_TIMEOUT_MS, type RemotingPart, type RemotingRequest } from './request.ts';

/** A producer whose topic is missing sends to the queues of this one, and expects the broker to create its topic. */
const TEMPLATE_TOPIC = 'TBW102';
/** A new topic has at least as many in each broker group. */
const TEMPLATE_QUEUES = 4;
/** Clients with tracing fail to start without its route. The answers to their sends and pulls switch tracing off. */
export const TRACE_TOPIC = 'RMQ_SYS_TRACE_TOPIC';
/** A leader that is silent for longer does not hold up a route that is known. */
const CONFIRM_MS = 500;
/** Errors for a name that is no topic of this user. */
const NO_TOPIC: readonly ErrorCode[] = ['TOPIC_NOT_FOUND', 'BAD_NAME', 'NO_PERMISSION'];
const READ_WRITE = Perm.read | Perm.write;

/** Does the work of RocketMQ's name server: tells clients where the queues of a topic are. */
export class NameService implements RemotingPart {
  readonly handlers: Handlers = { getRouteInfoByTopic: (request) => this.#route(request) };
  readonly #addresses: BrokerAddresses;

  constructor(addresses: BrokerAddresses) {
    this.#addresses = addresses;
  }

  async #route(request: RemotingRequest): Promise<Answer> {
    const topic = request.fields.text('topic');
    const { placement, perm: topicPerm } = await findRoute(request.cluster, topic).catch((error) =>
      routeOfBrokers(request.cluster, topic, error),
    );
    if (placement.some(({ queues }) => queues > MAX_QUEUES))
      throw new RemotingError(
        ResponseCode.SYSTEM_ERROR,
        `topic ${topic} has more than ${MAX_QUEUES} queues in one broker group, the limit for clients of the remoting protocol`,
      );
    // A group that is down keeps its place. Otherwise selectors would send its keys to other queues.
    const queueDatas = placement.map(({ brokerName, queues, perm = topicPerm }) => ({
      brokerName,
      readQueueNums: queues,
      writeQueueNums: queues,
      perm,
      topicSysFlag: 0,
    }));
    const brokerNames = placement.map(({ brokerName }) => brokerName);
    // The client for Go splits this text by itself, and fails at white space.
    return {
      body: JSON.stringify({
        queueDatas,
        brokerDatas: this.#addresses.brokerDatas(brokerNames, request),
        filterServerTable: {},
      }),
    };
  }
}

/** Creates no topic: clients ask for their routes as long as they run, which would bring a deleted topic back. */
async function findRoute(cluster: GatewayCluster, topic: string): Promise<ClientRoute> {
  const { core } = cluster;
  checkTopicName(topic);
  // Clients and tools list only the queues that are writable.
  if (isDlqTopic(topic)) return { ...(await routeOf(cluster, topic)), perm: READ_WRITE };
  // Also before the topic exists. A consumer asks only every 30 s, and its first retry would wait that long.
  if (isRetryTopic(topic)) checkGroupName(topic.slice(RETRY_TOPIC_PREFIX.length));
  if (isRetryTopic(topic) || topic === TRACE_TOPIC) return routeToAllGroups(cluster, 1, READ_WRITE);
  if (topic === TEMPLATE_TOPIC) {
    const route = await routeToAllGroups(cluster, TEMPLATE_QUEUES, READ_WRITE);
    if (core.connections.all.some(({ hello }) => hello?.autoCreateTopics === true)) return route;
    throw new RemotingError(
      ResponseCode.TOPIC_NOT_EXIST,
      'sends create no topics here (autoCreateTopics): use `ledgermq topic create`',
    );
  }
  // The router keeps the route of a deleted topic.
  if (core.router.topic(topic) !== undefined) {
    const confirmed = core.router.isGone(topic).then((isGone) => {
      if (isGone) throw topicNotFound(topic);
    });
    await core.within(confirmed, CONFIRM_MS);
  }
  return (await core.router.find(topic, REQUEST_TIMEOUT_MS)).route;
}

/**
 * In RocketMQ, the cluster and each broker have a topic of their name, and createTopic() finds the brokers by its
 * route. The route has the queues of the template, so that a send can still create a real topic with that name.
 * @param error why there is no route of a topic; thrown for all other names
 */
async function routeOfBrokers(cluster: GatewayCluster, name: string, error: unknown): Promise<ClientRoute> {
  if (!(error instanceof LedgerError && NO_TOPIC.includes(error.code))) throw error;
  const route = await routeToAllGroups(cluster, TEMPLATE_QUEUES, READ_WRITE);
  const placement = route.placement.filter(({ brokerName }) => name === cluster.id || name === brokerName);
  if (placement.length === 0) throw error;
  return { ...route, placement };
}
