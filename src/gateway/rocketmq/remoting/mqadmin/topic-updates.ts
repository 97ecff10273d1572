import { assertApplied, topicsOf } from '../../../../client/admin/topics/topic-admin.ts';
import { newestRecord } from '../../../../client/admin/topics/topic-plan.ts';
import { checkTopicName } from '../../../../protocol/names.ts';
import { ReplicationMode } from '../../../../protocol/operations/send.ts';
import type { TopicDescription } from '../../../../protocol/operations/topics.ts';
import { Perm } from '../../../../protocol/perm.ts';
import { RemotingError, ResponseCode } from '../codes.ts';
import { MAX_QUEUES } from '../commit-log-offset.ts';
import type { Answer } from '../connection.ts';
import type { Fields } from '../fields.ts';
import type { RemotingPart, RemotingRequest } from '../request.ts';
import { groupOfTopic, invalid } from './common.ts';
import { applyAll, listIn } from './lists.ts';
import { type Attributes, messageTypeOf, parseAttributes } from './topic-attributes.ts';

/**
 * `updateTopic`, `updateTopicPerm` and `updateTopicList`.
 *
 * With `-o true`, mqadmin also stores a topic's queues in the name server, so that its route keeps them while a broker
 * is down. Every route does that here. So that entry is not stored: it is the topic's placement.
 */
export const TOPIC_UPDATES: RemotingPart = {
  handlers: {
    updateAndCreateTopic: updateOne,
    updateAndCreateTopicList: updateList,
    getKvConfig: async (request) => ({ fields: { value: (await orderedQueuesOf(request)).join(';') } }),
    putKvConfig: confirmOrderedQueues,
    deleteKvConfig: () => ({}),
  },
};

const ORDER_NAMESPACE = 'ORDER_TOPIC_CONFIG';

interface Wanted {
  readonly topic: string;
  readonly queues: number;
  readonly perm: number;
  readonly messageType: 'normal' | 'fifo' | undefined;
}

async function updateOne(request: RemotingRequest): Promise<Answer> {
  const { cluster, fields } = request;
  const wanted = wantedOf(fields.text('topic'), fields, parseAttributes(fields.text('attributes', '')));
  if (wanted !== null) await define(request, wanted, await topicsOf(cluster.core).describe([wanted.topic]));
  return {};
}

/**
 * Passes over the topics that are as wanted, so that a list which took too long for mqadmin is quick when it is
 * repeated.
 */
async function updateList(request: RemotingRequest): Promise<Answer> {
  const configs = listIn(request, 'topicConfigList', 'topicName');
  const known = Map.groupBy(await topicsOf(request.cluster.core).describe([]), ({ topic }) => topic);
  return applyAll(configs, async (config, topic) => {
    const wanted = wantedOf(topic, config, config.entries('attributes'));
    const described = known.get(topic) ?? [];
    if (wanted !== null && !isAsWanted(wanted, described, request.brokerName)) await define(request, wanted, described);
  });
}

/** @returns null if nothing is to be done @throws RemotingError, LedgerError */
function wantedOf(topic: string, config: Fields, attributes: Attributes): Wanted | null {
  const queues = config.integer('writeQueueNums');
  const readQueues = config.integer('readQueueNums');
  const perm = config.integer('perm');
  if (queues !== readQueues)
    throw invalid(
      `a topic has the same queues for reading and writing: give -r and -w one value (in a list: readQueueNums and writeQueueNums), not ${readQueues} and ${queues}`,
    );
  if (queues < 1 || queues > MAX_QUEUES)
    throw invalid(`the number of queues must be 1 to ${MAX_QUEUES}, not ${queues}`);
  if (perm < 0 || perm > 7) throw invalid(`the permission must be 2 (write), 4 (read) or 6 (both), not ${perm}`);
  if (groupOfTopic(topic) === null) return { topic, queues, perm, messageType: messageTypeOf(attributes) };
  checkTopicName(topic);
  // Scripts make dead letters readable, which they always are here.
  if (queues === 1 && (perm & Perm.read) !== 0) return null;
  throw invalid(`${topic} always has one queue and is readable: give -r 1 -w 1 -p 6, or leave this command out`);
}

function isAsWanted(
  { topic, queues, perm, messageType }: Wanted,
  described: readonly TopicDescription[],
  brokerName: string,
): boolean {
  if (described.length === 0 || described.some(({ isUnsettled }) => isUnsettled)) return false;
  const known = newestRecord(topic, described);
  const place = known.placement.find((each) => each.brokerName === brokerName);
  const isEverywhere = described.filter(({ version }) => version === known.version).length >= known.placement.length;
  const hasQueues = place?.queues === queues && place.perm === undefined;
  return isEverywhere && hasQueues && known.perm === perm && known.messageType === (messageType ?? known.messageType);
}

async function define(
  { cluster, brokerName }: RemotingRequest,
  { topic, queues, perm, messageType }: Wanted,
  described: readonly TopicDescription[],
): Promise<void> {
  const topics = topicsOf(cluster.core);
  const definition = { queues, perm, messageType: messageType ?? 'normal', replication: ReplicationMode.topicMinimum };
  assertApplied(
    await (described.length === 0
      ? topics.create(topic, definition, [brokerName])
      : topics.update(topic, { queues, perm, messageType }, [brokerName])),
  );
}

/** @returns `BROKER_GROUP:QUEUES` for each broker group of the topic that the request names */
async function orderedQueuesOf({ cluster, fields }: RemotingRequest): Promise<string[]> {
  if (fields.text('namespace') !== ORDER_NAMESPACE)
    throw new RemotingError(
      ResponseCode.REQUEST_CODE_NOT_SUPPORTED,
      'keys and values of your own are not supported in this name server',
    );
  const topic = fields.text('key');
  const { placement } = newestRecord(topic, await topicsOf(cluster.core).describe([topic]));
  return placement.map(({ brokerName, queues }) => `${brokerName}:${queues}`);
}

async function confirmOrderedQueues(request: RemotingRequest): Promise<Answer> {
  const actual = await orderedQueuesOf(request);
  const given = new Set(request.fields.text('value').split(';'));
  if (given.size === actual.length && actual.every((place) => given.has(place))) return {};
  throw invalid(
    `the route of a topic always has all its queues, which are ${actual.join(';')}: change them with updateTopic`,
  );
}
