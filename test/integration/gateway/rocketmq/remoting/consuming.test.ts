import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { GatewayCluster } from '../../../../../src/gateway/rocketmq/cluster.ts';
import { BrokerAddresses } from '../../../../../src/gateway/rocketmq/remoting/addresses.ts';
import { ResponseCode } from '../../../../../src/gateway/rocketmq/remoting/codes.ts';
import { offsetMessageId } from '../../../../../src/gateway/rocketmq/remoting/commit-log-offset.ts';
import { Consuming } from '../../../../../src/gateway/rocketmq/remoting/consuming.ts';
import { Fields } from '../../../../../src/gateway/rocketmq/remoting/fields.ts';
import type { Frame } from '../../../../../src/gateway/rocketmq/remoting/frame.ts';
import { formatProperties } from '../../../../../src/gateway/rocketmq/remoting/properties.ts';
import type { RemotingRequest } from '../../../../../src/gateway/rocketmq/remoting/request.ts';
import { sendBack } from '../../../../../src/gateway/rocketmq/remoting/send-backs.ts';
import { LedgerClient } from '../../../../../src/index.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import {
  type ClientOptions,
  decodeMessages,
  type StoredMessage,
  TestClient,
  type TestFields,
} from '../../../../tools/support/gateway/test-client.ts';
import { metricValue } from '../../../../tools/support/server/group.ts';
import { OneBroker } from '../../../../tools/support/server/one-broker.ts';
import { until } from '../../../e2e/test-cluster.ts';

const PATIENT = { timeout: 30_000 };
const QUEUE = { topic: 'T', brokerName: 'a', queueId: 0 };
const COUNT = 100;
let broker: OneBroker;
let cluster: GatewayCluster;

beforeAll(async () => {
  broker = await OneBroker.start(() => ({ brokerName: 'a', autoCreateTopics: 'on' }));
  cluster = new GatewayCluster({ endpoints: broker.endpoint }, 'test');
  await using native = new LedgerClient({ endpoints: broker.endpoint });
  const messages = Array.from({ length: COUNT }, (_, n) => ({
    body: `${n}`,
    tag: n % 2 ? 'odd' : 'even',
    properties: { n: `${n}` },
  }));
  const producer = native.producer();
  await Promise.all(messages.map((message) => producer.send({ ...message, topic: 'T', queue: QUEUE })));
});
afterAll(async () => {
  cluster.close();
  await broker[Symbol.asyncDispose]();
});

class Consumer extends TestClient {
  readonly group: string;
  readonly id: string;

  constructor(group: string, id = 'c1', options: ClientOptions = {}) {
    super(broker.port + 3, options);
    this.group = group;
    this.id = id;
  }

  static async start(
    group: string,
    id?: string,
    subscription: TestFields = {},
    messageModel: string | number = 'CLUSTERING',
  ): Promise<Consumer> {
    const consumer = new Consumer(group, id);
    const subscriptionDataSet = [{ topic: 'T', subString: '*', ...subscription }];
    await consumer.ask(
      'heartbeat',
      {},
      { clientID: consumer.id, consumerDataSet: [{ groupName: group, messageModel, subscriptionDataSet }] },
    );
    await expect.poll(() => consumer.members(), PATIENT).toContain(consumer.id);
    return consumer;
  }

  about(name: Parameters<TestClient['ask']>[0], fields: TestFields = {}): Promise<Frame> {
    return this.ask(name, { consumerGroup: this.group, topic: 'T', queueId: 0, ...fields });
  }
  pull(queueOffset: number, fields: TestFields = {}): Promise<Frame> {
    return this.about('pullMessage', { queueOffset, maxMsgNums: 8, ...fields });
  }
  async first(topic: string, offset = 0): Promise<StoredMessage> {
    const pulled = async (): Promise<StoredMessage[]> => decodeMessages((await this.pull(offset, { topic })).body);
    await expect.poll(pulled, PATIENT).not.toEqual([]);
    return (await pulled())[0] as StoredMessage;
  }
  async members(): Promise<string[]> {
    const { code, body } = await this.about('getConsumerListByGroup');
    return code === 0 ? JSON.parse(body.toString()).consumerIdList : [];
  }
  async refusals(): Promise<unknown[]> {
    const { refusals = [] } = (await cluster.core.askLeader('a', Op.diagnose, {})).body;
    return refusals.filter(({ group }) => group === this.group);
  }
  lockBody(): object {
    return { consumerGroup: this.group, clientId: this.id, mqSet: [QUEUE] };
  }
  async lock(): Promise<unknown[]> {
    return JSON.parse((await this.ask('lockBatchMq', {}, this.lockBody())).body.toString()).lockOKMQSet;
  }
}

test.each([
  ['all', {}, () => true],
  ['tags', { subString: 'odd || other' }, (n: number) => n % 2 === 1],
  ['sql', { subString: 'n >= 90', expressionType: 'SQL92' }, (n: number) => n >= 90],
])('small pulls get each message once and in order: %s', async (group, subscription, isWanted) => {
  await using consumer = await Consumer.start(group, 'c1', subscription);
  const bodies: number[] = [];
  let offset = Number((await consumer.about('queryConsumerOffset')).fields['offset']);
  while (offset < COUNT) {
    const { fields, body } = await consumer.pull(offset);
    expect(decodeMessages(body).length).toBeLessThanOrEqual(8);
    bodies.push(...decodeMessages(body).map((message) => Number(message.body)));
    offset = Number(fields['nextBeginOffset']);
  }
  expect(bodies).toEqual(Array.from({ length: COUNT }, (_, n) => n).filter(isWanted));
  expect((await consumer.pull(COUNT)).code).toBe(ResponseCode.PULL_NOT_FOUND);
  expect(await consumer.pull(COUNT + 1)).toMatchObject({
    code: ResponseCode.PULL_OFFSET_MOVED,
    fields: { nextBeginOffset: `${COUNT}` },
  });
});

test('members hear of each other, and a lock passes on with the last offset of its holder', async () => {
  await using one = await Consumer.start('orderly', 'c1');
  const before = one.notified.length;
  const two = await Consumer.start('orderly', 'c2');
  await expect.poll(() => one.notified.length, PATIENT).toBeGreaterThan(before);
  expect([await two.lock(), await one.lock()]).toEqual([[QUEUE], []]);
  expect((await one.pull(0)).remark).toContain('another member has locked');
  const { body } = await cluster.core.askLeader('a', Op.groupDescribe, { group: 'orderly' });
  expect(body).toMatchObject({ isByClients: true, members: [{ member: 'c1', topics: ['T'] }, { member: 'c2' }] });
  for (const commitOffset of [6, 7])
    two.tell('updateConsumerOffset', { consumerGroup: 'orderly', ...QUEUE, commitOffset });
  await two.ask('unlockBatchMq', {}, two.lockBody());
  expect(await one.lock()).toEqual([QUEUE]);
  expect((await one.about('queryConsumerOffset')).fields['offset']).toBe('7');
  await two[Symbol.asyncDispose]();
  await expect.poll(() => one.members(), PATIENT).toEqual(['c1']);
});

test.each([
  ['alone', false],
  ['behind a renewal', true],
])(
  'an unlock that arrives late, %s, does not end a lock that its client has taken at another gateway',
  async (_, hasRenewal) => {
    await using one = await Consumer.start(`late-${hasRenewal}`, 'c1');
    await using two = await Consumer.start(one.group, 'c2');
    const slow = new Consuming(cluster.core.io.clock, new BrokerAddresses('', 'a'));
    const request = {
      cluster,
      brokerName: 'a',
      connection: {},
      body: Buffer.from(JSON.stringify(one.lockBody())),
    } as RemotingRequest;
    const { unlockBatchMq, lockBatchMq } = slow.handlers;
    await lockBatchMq?.(request);
    expect(await one.lock()).toEqual([QUEUE]);
    await Promise.all([hasRenewal && lockBatchMq?.(request), unlockBatchMq?.(request)]);
    slow.close();
    expect(await two.lock()).toEqual([]);
  },
);

test('an unlock on a connection that has taken no lock ends none', async () => {
  await using one = await Consumer.start('reconnecting', 'c1');
  await using two = await Consumer.start('reconnecting', 'c2');
  await using reconnected = new Consumer('reconnecting', 'c1');
  await one.lock();
  expect((await reconnected.ask('unlockBatchMq', {}, one.lockBody())).code).toBe(0);
  expect(await two.lock()).toEqual([]);
  await reconnected.lock();
  await reconnected.ask('unlockBatchMq', {}, one.lockBody());
  expect(await two.lock()).toEqual([QUEUE]);
});

test("a failed message is retried up to its group's limit, and a copy that is sent to the retry topic counts as a send-back", async () => {
  await using consumer = await Consumer.start('failing');
  await cluster.core.askLeader('a', Op.groupSettingsSet, {
    group: 'failing',
    settings: { maxAttempts: 2, retryDelaysMs: [1] },
  });
  const fail = ({
    commitLogOffset: offset,
    properties: { UNIQ_KEY: originMsgId = '' },
  }: StoredMessage): Promise<Frame> =>
    consumer.ask('consumerSendMsgBack', {
      group: 'failing',
      offset,
      originMsgId,
      delayLevel: 0,
      maxReconsumeTimes: 16,
    });
  await fail(await consumer.first('T', 3));
  const retry = await consumer.first('%RETRY%failing');
  expect(retry).toMatchObject({ body: '3', reconsumeTimes: 1, properties: { RETRY_TOPIC: 'T', TAGS: 'odd', n: '3' } });
  await fail(retry);
  expect((await consumer.first('%DLQ%failing')).body).toBe('3');

  const copy = { a: 'inner', b: '%RETRY%failing', j: 2, l: 2 };
  const properties = formatProperties(Object.entries((await consumer.first('T', 5)).properties));
  expect((await consumer.ask('sendMessageV2', { ...copy, i: properties }, '5')).code).toBe(0);
  expect((await consumer.first('%DLQ%failing', 1)).body).toBe('5');
  expect((await consumer.ask('sendMessageV2', copy, 'x')).code).toBe(ResponseCode.MESSAGE_ILLEGAL);
});

test('one job has a state in each group, and only its own group gets such a replay', async () => {
  const topic = 'J';
  await using native = new LedgerClient({ endpoints: broker.endpoint });
  const admin = native.admin();
  await admin.createTopic(topic, { queues: 1 });
  const { msgId } = await native.producer().send({ topic, body: 'job' });
  await using dead = await Consumer.start('dead', 'c1', { topic });
  await using later = await Consumer.start('later', 'c2', { topic });
  const { commitLogOffset: offset } = await dead.first(topic);
  await dead.ask('consumerSendMsgBack', { group: 'dead', offset, delayLevel: -1 });
  await later.ask('consumerSendMsgBack', { group: 'later', offset, delayLevel: 18 });
  expect((await admin.jobStates(topic, msgId))?.groups).toMatchObject([
    { state: 'deadLetter' },
    { state: 'retrying', attempts: 1 },
  ]);
  await admin.deadLetters('dead').replayAll({ ownGroupOnly: true });
  expect((await dead.first(topic, 1)).body).toBe('job');
  expect(await later.pull(1, { topic })).toMatchObject({
    code: ResponseCode.PULL_RETRY_IMMEDIATELY,
    fields: { nextBeginOffset: '2' },
  });
});

test('a send-back is refused if its id is that of another message', async () => {
  await using consumer = await Consumer.start('astray');
  const [one, two] = [await consumer.first('T', 1), await consumer.first('T', 2)];
  const bury = async ({ commitLogOffset: offset }: StoredMessage, originMsgId = ''): Promise<number> =>
    (await consumer.ask('consumerSendMsgBack', { group: 'astray', offset, originMsgId, delayLevel: -1 })).code;
  expect(await bury(one, two.properties['UNIQ_KEY'])).toBe(ResponseCode.SYSTEM_ERROR);
  expect(await bury(two, two.properties['UNIQ_KEY'])).toBe(0);
  expect((await consumer.first('%DLQ%astray')).body).toBe('2');
  expect(await bury(one, offsetMessageId(Buffer.alloc(8), one.commitLogOffset))).toBe(0);
  expect(await bury(await consumer.first('T', 3))).toBe(0);
});

test('a reset moves a running consumer, whose earlier commits do not undo it', async () => {
  await using consumer = await Consumer.start('reset');
  await cluster.core.askLeader('a', Op.groupResetOffset, { group: 'reset', topic: 'T', queueId: 0, offset: 2 });
  await consumer.about('updateConsumerOffset', { commitOffset: 50 });
  expect(await consumer.pull(50)).toMatchObject({
    code: ResponseCode.PULL_OFFSET_MOVED,
    fields: { nextBeginOffset: '2' },
  });
  expect((await consumer.first('T', 2)).body).toBe('2');
});

test('the last commit wins, from a member and from a tool', async () => {
  await using consumer = await Consumer.start('seeking');
  await using tool = new Consumer('seeking');
  for (const [client, commitOffset] of [
    [consumer, 50],
    [consumer, 5],
    [tool, 0],
  ] as const) {
    expect((await client.about('updateConsumerOffset', { commitOffset })).code).toBe(0);
    expect((await client.about('queryConsumerOffset')).fields['offset']).toBe(`${commitOffset}`);
  }
});

test.each(['CLUSTERING', 'BROADCASTING'])('a pause holds the pulls of a group: %s', async (model) => {
  await using consumer = await Consumer.start(model, 'c1', {}, model);
  await cluster.core.askLeader('a', Op.groupPause, { group: model, forMs: 0 });
  expect((await consumer.pull(0)).code).toBe(ResponseCode.PULL_NOT_FOUND);
  await cluster.core.askLeader('a', Op.groupResume, { group: model });
  expect((await consumer.pull(0)).code).toBe(0);
  await using reconnected = new Consumer(model);
  expect((await reconnected.pull(0)).code).toBe(0);
});

test('updateSubGroup ends a pause that it could have begun, but none that has a time', async () => {
  await using admin = new TestClient(broker.port + 3);
  const pauseAfter = async (consumeEnable: boolean): Promise<unknown> => {
    expect(
      (await admin.ask('updateAndCreateSubscriptionGroup', {}, { groupName: 'managed', consumeEnable })).code,
    ).toBe(0);
    return (await cluster.core.askLeader('a', Op.groupControls, { group: 'managed', after: '' })).body.groups[0]?.pause;
  };
  expect([await pauseAfter(false), await pauseAfter(true)]).toEqual([{ isBackOff: false }, undefined]);
  await cluster.core.askLeader('a', Op.groupBackOff, { group: 'managed', forMs: 600_000 });
  expect(await pauseAfter(true)).toMatchObject({ isBackOff: true });
  await cluster.core.askLeader('a', Op.groupPause, { group: 'managed', forMs: 600_000 });
  expect(await pauseAfter(true)).toEqual({ isBackOff: false, leftMs: expect.any(Number) });
});

test('a group with a limit, and an expression that is not valid, are refused with the reason', async () => {
  const limit = { topic: 'T', messages: 1, perMs: 1_000, concurrency: 0, part: 0, parts: 1 };
  await cluster.core.askLeader('a', Op.groupLimit, { group: 'limited', limit });
  await using consumer = new Consumer('limited');
  await consumer.ask('heartbeat', {}, { clientID: 'c1', consumerDataSet: [{ groupName: 'limited' }] });
  await expect.poll(async () => (await consumer.pull(0)).remark, PATIENT).toContain('has a limit');
  const checked = await consumer.ask(
    'checkClientConfig',
    {},
    { subscriptionData: { subString: 'n >', expressionType: 'SQL92' } },
  );
  expect(checked.code).toBe(ResponseCode.SUBSCRIPTION_PARSE_FAILED);
});

test("RocketMQ's tools can pull after their heartbeat", async () => {
  await using tool = new Consumer('TOOLS_CONSUMER');
  expect((await tool.ask('heartbeat', {}, { clientID: 'c1', consumerDataSet: [{ groupName: tool.group }] })).code).toBe(
    0,
  );
  expect((await tool.pull(0)).code).toBe(0);
});

test('the list of groups has those that consume, and the settings that a tool has made', async () => {
  await using consumer = await Consumer.start('listed');
  const groupRetryPolicy = { type: 'CUSTOMIZED', customizedRetryPolicy: { next: [0, 0, 1_000, 2_000] } };
  const planned = {
    groupName: 'planned',
    consumeEnable: false,
    consumeMessageOrderly: true,
    retryMaxTimes: 3,
    groupRetryPolicy,
  };
  await consumer.ask('updateAndCreateSubscriptionGroup', {}, planned);
  const { subscriptionGroupTable } = JSON.parse((await consumer.ask('getAllSubscriptionGroupConfig')).body.toString());
  expect(subscriptionGroupTable).toMatchObject({ planned, listed: { consumeEnable: true, retryMaxTimes: 16 } });
});

test.each(['%RETRY%flawless', '%DLQ%flawless'])('%s is empty before its first message', async (topic) => {
  await using consumer = new Consumer('early');
  expect(await consumer.about('getMaxOffset', { topic })).toMatchObject({ code: 0, fields: { offset: '0' } });
  expect(await consumer.about('queryConsumerOffset', { topic })).toMatchObject({ code: 0, fields: { offset: '0' } });
  expect((await consumer.about('updateConsumerOffset', { topic, commitOffset: 0 })).code).toBe(0);
  expect((await consumer.pull(0, { topic })).code).toBe(ResponseCode.PULL_NOT_FOUND);
});

test.concurrent.each([
  ['queryConsumerOffset', { version: 409 }],
  ['consumerSendMsgBack', { language: 'GO' }],
  ['getConsumerListByGroup', { language: 'GO' }],
] as const)(
  '%s gets no error while no leader answers, if its client would take that for an answer: %o',
  async (method, options) => {
    const fields = { bname: 'down', group: 'leaderless', offset: 0 };
    const consumer = new Consumer('leaderless', 'c1', options);
    await using java5 = new Consumer('leaderless');
    const asked = consumer.about(method, fields).then(({ remark }) => remark, String);
    expect((await java5.about(method, fields)).code).toBe(ResponseCode.SERVICE_NOT_AVAILABLE);
    const failures = async (): Promise<number> => {
      const metrics = await (await fetch(`http://127.0.0.1:${broker.port + 2}/metrics`)).text();
      return metricValue(metrics, 'ledgermq_rocketmq_call_milliseconds_count', {
        method,
        code: 'SERVICE_NOT_AVAILABLE',
      });
    };
    await until('both requests have failed', async () => (await failures()) === 2, PATIENT.timeout);
    expect((await consumer.about('queryConsumerOffset')).code).toBe(0);
    consumer.socket.destroy();
    expect(await asked).toContain('the connection has closed');
  },
);

test('the client for C++, which takes errors and timeouts for a missing offset, is told that the offset is unknown', async () => {
  await using consumer = new Consumer('leaderless', 'c1', { language: 'CPP' });
  expect(await consumer.about('queryConsumerOffset', { queueId: 'none' })).toMatchObject({
    code: 0,
    fields: { offset: '-2' },
  });
});

test.each([
  [0, 'broadcasting'],
  [1, 'byClients'],
])('the client for C++ gives its message model as a number: %i', async (model, strategy) => {
  await using consumer = await Consumer.start(`model-${model}`, 'c1', {}, model);
  expect((await cluster.core.askLeader('a', Op.groupDescribe, { group: consumer.group })).body).toMatchObject(
    strategy === 'broadcasting' ? { strategy } : { isByClients: true },
  );
});

test('a message that is sent back after its commit is retried, also as a copy', async () => {
  await using consumer = await Consumer.start('afterwards');
  await cluster.core.askLeader('a', Op.groupSettingsSet, { group: consumer.group, settings: { retryDelaysMs: [1] } });
  const [one, two] = [await consumer.first('T', 1), await consumer.first('T', 2)];
  await consumer.about('updateConsumerOffset', { commitOffset: 3 });
  await consumer.ask('consumerSendMsgBack', { group: consumer.group, offset: one.commitLogOffset });
  expect((await consumer.first('%RETRY%afterwards')).body).toBe('1');
  await consumer.ask(
    'sendMessageV2',
    { a: 'inner', b: '%RETRY%afterwards', j: 1, i: formatProperties(Object.entries(two.properties)) },
    '2',
  );
  expect((await consumer.first('%RETRY%afterwards', 1)).body).toBe('2');
});

test('a consumer that asks for members and locks before its first heartbeat is not refused', async () => {
  await using consumer = new Consumer('hasty');
  const members = consumer.members();
  expect(await consumer.lock()).toEqual([]);
  await consumer.ask('heartbeat', {}, { clientID: consumer.id, consumerDataSet: [{ groupName: consumer.group }] });
  expect(await members).toEqual([consumer.id]);
  expect(await consumer.refusals()).toEqual([]);
});

test('a lock or commit of the retry queue before the first join has created it is no refusal, unlike that of another missing queue', async () => {
  await using consumer = new Consumer('unjoined');
  const lock = (topic: string) =>
    consumer.ask('lockBatchMq', {}, { ...consumer.lockBody(), mqSet: [QUEUE, { ...QUEUE, topic }] });
  for (const topic of ['T', '%RETRY%unjoined'])
    await consumer.about('updateConsumerOffset', { topic, commitOffset: 0 });
  expect(JSON.parse((await lock('%RETRY%unjoined')).body.toString())).toEqual({ lockOKMQSet: [QUEUE] });
  expect(await consumer.refusals()).toEqual([]);
  await lock('missing');
  expect(await consumer.refusals()).toMatchObject([{ code: 'QUEUE_NOT_FOUND' }]);
});

test.each([
  ['pullMessage', ResponseCode.PULL_NOT_FOUND],
  ['consumerSendMsgBack', ResponseCode.SUCCESS],
] as const)('%s is not refused if the leave of its consumer overtakes it', async (method, code) => {
  await using consumer = new Consumer(`leaving-${method}`);
  const offset = String((await consumer.first('T')).commitLogOffset);
  const { group: consumerGroup, id: clientId } = consumer;
  const gateway = new Consuming(cluster.core.io.clock, new BrokerAddresses('', 'a'));
  const connection = { remoteAddress: '127.0.0.1:1', whenClosed: () => {}, notify: () => {} };
  const fields = new Fields({ ...QUEUE, consumerGroup, group: consumerGroup, offset, queueOffset: 0, maxMsgNums: 1 });
  const request = { cluster, brokerName: 'a', language: 'JAVA', connection, fields } as unknown as RemotingRequest;
  await gateway.heartbeat(
    { clientId, producerGroups: [], consumers: [new Fields({ groupName: consumerGroup })] },
    request,
  );
  // Both requests begin with a look-up of the topic.
  using _ = vi.spyOn(cluster.core, 'askLeader').mockImplementationOnce(async (...lookUp) => {
    await gateway.unregister({ clientId, producerGroup: '', consumerGroup }, request);
    return cluster.core.askLeader(...lookUp);
  });
  expect((await gateway.handlers[method]?.(request))?.code ?? ResponseCode.SUCCESS).toBe(code);
  gateway.close();
  expect(await consumer.refusals()).toEqual([]);
});

test('a send-back that reaches the leader after the leave of its consumer is stored', async () => {
  await using consumer = new Consumer('left');
  await consumer.about('updateConsumerOffset', { commitOffset: 1 });
  const message = { offset: 0, delayLevel: 0, delayMs: 3_600_000, attempts: 1, mayBeLate: true };
  await sendBack({ cluster, brokerName: 'a', group: consumer.group, member: consumer.id }, QUEUE, message, 16);
  expect((await cluster.core.askLeader('a', Op.groupLag, { group: consumer.group, topic: '' })).body.retrying).toBe(1);
});

test('SQL that a pull calls a list of tags, as those of the client for Go do, is still SQL', async () => {
  await using consumer = await Consumer.start('posted', 'c1', { subString: 'n = 1', expressionType: 'SQL92' });
  const { body } = await consumer.pull(0, { sysFlag: 4, subscription: 'n = 1', expressionType: 'TAG' });
  expect(decodeMessages(body)).toMatchObject([{ body: '1' }]);
});

test('a very long list of tags is refused', async () => {
  await using consumer = new Consumer('long');
  const checked = await consumer.ask(
    'checkClientConfig',
    {},
    { subscriptionData: { subString: 'tag || '.repeat(3_000) } },
  );
  expect(checked).toMatchObject({
    code: ResponseCode.SUBSCRIPTION_PARSE_FAILED,
    remark: expect.stringContaining('21000 characters'),
  });
});
