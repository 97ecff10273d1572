/** The port for RocketMQ's classic clients and tools. */
import { RequestCode, type RequestName, ResponseCode } from '../../../../src/gateway/rocketmq/remoting/codes.ts';
import { commitLogOffsetOf, unqueuedOffsetOf } from '../../../../src/gateway/rocketmq/remoting/commit-log-offset.ts';
import type { Frame } from '../../../../src/gateway/rocketmq/remoting/frame.ts';
import { SysFlag } from '../../../../src/gateway/rocketmq/remoting/stored-message.ts';
import { type TestBody, TestClient, type TestFields } from '../../../tools/support/gateway/test-client.ts';
import { PASSWORD } from '../company.ts';
import { JOBS, PRODUCER_GROUP } from '../payroll.ts';
import { type Channel, changes, consumes, PUSH, reads } from '../sweep.ts';
import type { Target } from '../targets.ts';

/** The fields of the header, and a body. */
type Request = { readonly body?: TestBody } & Record<string, TestFields[string] | TestBody>;

const CLIENT = 'client';
const FROM_BROKERS = 'only brokers send it';
/** One message without properties, in the form of a batch. */
const BATCH = Buffer.from([0, 0, 0, 23, ...new Array(15).fill(0), 1, 65, 0, 0]);
const FAILED: readonly number[] = [
  ResponseCode.SYSTEM_BUSY,
  ResponseCode.SERVICE_NOT_AVAILABLE,
  ResponseCode.REQUEST_CODE_NOT_SUPPORTED,
];

const cluster = (t: Target) => ({ bname: t.brokerName });
const topic = (t: Target) => ({ ...cluster(t), topic: t.topic });
const group = (t: Target) => ({ ...cluster(t), consumerGroup: t.group });
const queue = (t: Target) => ({ ...topic(t), queueId: t.queueId });
const place = (t: Target) => ({ ...topic(t), offset: String(commitLogOffsetOf(t.topicNumber, t.queueId, t.offset)) });
const pull = (t: Target) => ({ ...queue(t), ...group(t), queueOffset: t.offset, maxMsgNums: 32 });
const shortSend = (t: Target) => ({ a: 'producers', b: t.topic, e: t.queueId, n: t.brokerName });
const topicConfig = (t: Target) => ({ topicName: t.topic, readQueueNums: 2, writeQueueNums: 2, perm: 6 });
const groupConfig = (t: Target) => ({ groupName: t.group, consumeEnable: false });
const order = (t: Target) => ({ namespace: 'ORDER_TOPIC_CONFIG', key: t.topic, value: 'a:1' });
const locks = (t: Target) => ({
  body: {
    consumerGroup: t.group,
    clientId: CLIENT,
    mqSet: [{ topic: t.topic, brokerName: t.brokerName, queueId: t.queueId }],
  },
});

const PROBES: Channel['probes'] = {
  checkTransactionState: FROM_BROKERS,
  notifyConsumerIdsChanged: FROM_BROKERS,

  // It comes first: from then on, a producer gets the checks of its group's transactions.
  heartbeat: reads(() => ({ body: { clientID: CLIENT, producerDataSet: [{ groupName: PRODUCER_GROUP }] } })),
  pullMessage: reads(pull),
  litePullMessage: reads(pull),
  viewMessageById: reads(place),
  queryMessage: reads((t) => ({ ...topic(t), key: t.key, maxNum: 32, beginTimestamp: 0, endTimestamp: 2 ** 50 })),
  getMaxOffset: reads(queue),
  getMinOffset: reads(queue),
  searchOffsetByTimestamp: reads((t) => ({ ...queue(t), timestamp: 0 })),
  getRouteInfoByTopic: reads(topic),
  getTopicStatsInfo: reads(topic),
  getTopicConfig: reads(topic),
  // These only compare with what the topic is.
  getKvConfig: reads(order),
  putKvConfig: reads(order),
  deleteKvConfig: reads(order),
  deleteTopicInNameServer: reads(topic),
  queryTopicConsumeByWho: reads(topic),
  getConsumeStats: reads((t) => ({ ...topic(t), ...group(t) })),
  getConsumerListByGroup: reads(group),
  getConsumerConnectionList: reads(group),
  getAllTopicConfig: reads(cluster),
  getAllSubscriptionGroupConfig: reads(cluster),
  getAllTopicListFromNameServer: reads(cluster),
  getSystemTopicListFromNameServer: reads(cluster),
  getSystemTopicListFromBroker: reads(cluster),
  getBrokerRuntimeInfo: reads(cluster),
  getBrokerClusterInfo: reads(cluster),
  checkClientConfig: reads((t) => ({ body: { subscriptionData: { topic: t.topic, subString: '*' } } })),
  unregisterClient: reads((t) => ({ ...group(t), clientID: CLIENT })),
  queryConsumerOffset: consumes((t) => ({ ...queue(t), ...group(t) })),

  sendMessage: changes((t) => ({ ...queue(t), producerGroup: 'producers', body: 'text' })),
  sendMessageV2: changes((t) => ({ ...shortSend(t), body: 'text' })),
  sendBatchMessage: changes((t) => ({ ...shortSend(t), body: BATCH })),
  consumerSendMsgBack: changes((t) => ({ ...place(t), group: t.group, delayLevel: -1 })),
  endTransaction: changes((t) => ({
    producerGroup: PRODUCER_GROUP,
    tranStateTableOffset: t.transaction,
    commitLogOffset: String(unqueuedOffsetOf(t.id)),
    commitOrRollback: SysFlag.rolledBack,
  })),
  updateConsumerOffset: changes(
    (t) => ({ ...queue(t), ...group(t), commitOffset: t.offset }),
    (t) => ({ ...queue(t), consumerGroup: JOBS, commitOffset: t.offset }),
  ),
  invokeBrokerToResetOffset: changes((t) => ({ ...topic(t), group: t.group, timestamp: 0 })),
  lockBatchMq: changes(locks),
  unlockBatchMq: 'releases only the locks that its own connection has taken',
  updateAndCreateTopic: changes((t) => ({ ...topic(t), ...topicConfig(t) })),
  updateAndCreateTopicList: changes((t) => ({ ...cluster(t), body: { topicConfigList: [topicConfig(t)] } })),
  deleteTopicInBroker: changes(topic),
  updateAndCreateSubscriptionGroup: changes((t) => ({ ...cluster(t), body: groupConfig(t) })),
  updateAndCreateSubscriptionGroupList: changes((t) => ({
    ...cluster(t),
    body: { groupConfigList: [groupConfig(t)] },
  })),
  deleteSubscriptionGroup: changes((t) => ({ ...cluster(t), groupName: t.group })),
};

const textOf = ({ remark, fields, body }: Frame): string => remark + JSON.stringify(fields) + body.toString('latin1');

export const remoting: Channel = {
  requestNames: Object.keys(RequestCode),
  probes: PROBES,
  revealing: ['pullMessage', 'litePullMessage', 'viewMessageById', 'queryMessage', PUSH],

  async connect(company, user) {
    const client = new TestClient(company.port + 3, { login: [user, PASSWORD] });
    const ask = async (name: string, { body, ...fields }: Request): Promise<string> => {
      const answer = await client.ask(name as RequestName, fields as TestFields, body);
      if (FAILED.includes(answer.code) || answer.remark.includes('the broker failed'))
        throw new Error(`${name}: ${answer.remark}`);
      return textOf(answer);
    };
    const close = async (): Promise<string> => {
      await client[Symbol.asyncDispose]();
      return client.notified.map(textOf).join();
    };
    return { ask, close };
  },
};
