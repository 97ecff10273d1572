import { afterAll, beforeAll, expect, test } from 'vitest';
import { ResponseCode } from '../../../../../src/gateway/rocketmq/remoting/codes.ts';
import type { Frame } from '../../../../../src/gateway/rocketmq/remoting/frame.ts';
import { type Admin, LedgerClient } from '../../../../../src/index.ts';
import { TestClient, type TestFields } from '../../../../tools/support/gateway/test-client.ts';
import { OneBroker } from '../../../../tools/support/server/one-broker.ts';

const QUEUES = { readQueueNums: 2, writeQueueNums: 2, perm: 6 };
let broker: OneBroker;
let native: LedgerClient;
let admin: Admin;
let client: TestClient;

beforeAll(async () => {
  broker = await OneBroker.start(() => ({ brokerName: 'a' }));
  native = new LedgerClient({ endpoints: broker.endpoint });
  admin = native.admin();
  client = new TestClient(broker.port + 3);
});
afterAll(async () => {
  await native.close();
  await broker[Symbol.asyncDispose]();
});

const update = (topic: string, fields: TestFields): Promise<Frame> =>
  client.ask('updateAndCreateTopic', { topic, ...QUEUES, ...fields });
const importTopics = (topicConfigList: readonly object[]): Promise<Frame> =>
  client.ask('updateAndCreateTopicList', {}, { topicConfigList });

test('attributes that only choose the storage of RocketMQ are ignored', async () => {
  const typeAfter = async (attributes: string): Promise<unknown> => {
    expect(await update('stored', { attributes })).toMatchObject({ code: 0 });
    return (await admin.topics(['stored']))[0]?.messageType;
  };
  expect(await typeAfter('+queue.type=BatchCQ')).toBe('normal');
  expect(await typeAfter('+cleanup.policy=DELETE,+message.type=FIFO,+reserve.time=-1')).toBe('fifo');
  expect(await typeAfter('+queue.type=SimpleCQ,-reserve.time')).toBe('fifo');
  expect(await typeAfter('-message.type')).toBe('normal');
});

test.each([
  ['+cleanup.policy=COMPACTION', 'not compacted'],
  ['+reserve.time=720', 'ledgermq retention set'],
  ['+message.type=LITE', 'the types are FIFO'],
  ['+queue.type=BatchCQ,+mesage.type=FIFO', '"mesage.type=FIFO" is not supported'],
])('an attribute that asks for other behaviour is refused: %s', async (attributes, remedy) => {
  expect(await update('refused', { attributes })).toMatchObject({ code: 29, remark: expect.stringContaining(remedy) });
  expect(await admin.topics(['refused'])).toEqual([]);
});

test("the name server's entry for an ordered topic is its placement, and no other entry can be made", async () => {
  const entry = { namespace: 'ORDER_TOPIC_CONFIG', key: 'ordered' };
  expect(await update('ordered', { order: true })).toMatchObject({ code: 0 });
  expect(await client.ask('getKvConfig', entry)).toMatchObject({ code: 0, fields: { value: 'a:2' } });
  expect(await client.ask('putKvConfig', { ...entry, value: 'a:2' })).toMatchObject({ code: 0 });
  expect((await client.ask('putKvConfig', { ...entry, value: 'a:1' })).remark).toContain('which are a:2');
  expect((await client.ask('putKvConfig', { ...entry, namespace: 'own', value: 'a:2' })).code).toBe(
    ResponseCode.REQUEST_CODE_NOT_SUPPORTED,
  );
});

test('a list creates and changes topics, and leaves those that are as wanted', async () => {
  const names = Array.from({ length: 100 }, (_, n) => `listed-${n}`);
  const list = names.map((topicName) => ({ topicName, ...QUEUES, attributes: { 'message.type': 'FIFO' } }));
  expect(await importTopics(list)).toMatchObject({ code: 0 });
  const changes = [{ readQueueNums: 3, writeQueueNums: 3 }, { perm: 4 }, { attributes: { '+message.type': 'NORMAL' } }];
  expect(await importTopics(list.map((config, at) => ({ ...config, ...changes[at] })))).toMatchObject({ code: 0 });
  const described = new Map((await admin.topics(names)).map((each) => [each.topic, each]));
  expect(names.map((name) => described.get(name))).toMatchObject([
    { queues: { length: 3 } },
    { perm: 4 },
    { messageType: 'normal' },
    ...names.slice(changes.length).map(() => ({ version: 1, messageType: 'fifo', queues: { length: 2 } })),
  ]);
});

test('the refused entries of a list are named, and the others take effect', async () => {
  const list = [{ topicName: 'two words' }, { topicName: 'uneven', readQueueNums: 8 }, { topicName: 'good' }];
  const { code, remark } = await importTopics(list.map((config) => ({ ...QUEUES, ...config })));
  expect(code).toBe(ResponseCode.INVALID_PARAMETER);
  for (const part of ['2 of 3 entries were refused', '"two words": ', '"uneven": a topic has the same queues'])
    expect(remark).toContain(part);
  expect(await admin.topics(['uneven', 'good'])).toMatchObject([{ topic: 'good' }]);
});

test('a list gives groups their settings', async () => {
  const groupConfigList = [
    { groupName: 'patient', retryMaxTimes: 3, groupRetryPolicy: { type: 'CUSTOMIZED' } },
    { groupName: 'endless', retryMaxTimes: 2 ** 31 - 1 },
    { groupName: 'stopped', consumeEnable: false },
  ];
  expect((await client.ask('updateAndCreateSubscriptionGroupList', {}, { groupConfigList })).remark).toMatch(
    /^1 of 3 .*\n"endless": /,
  );
  expect((await admin.groupControls()).groups).toMatchObject([
    { group: 'patient', settings: { maxAttempts: 4 }, pause: null },
    { group: 'stopped', pause: { leftMs: null } },
  ]);
});

test('an export gets the system topics of a broker, to leave them out', async () => {
  expect(JSON.parse((await client.ask('getSystemTopicListFromBroker')).body.toString())).toEqual({ topicList: [] });
});

test("deleteSubGroup is refused for a job queue's own group while its topic exists", async () => {
  const remove = (): Promise<Frame> => client.ask('deleteSubscriptionGroup', { groupName: 'mails' });
  await native.jobs('mails').create();
  await native.jobs('mails').add('x');
  expect(await remove()).toMatchObject({ code: 29, remark: expect.stringContaining('group delete mails --force') });
  expect(await admin.lag('mails')).toBe(1);

  await admin.deleteTopic('mails');
  expect(await remove()).toMatchObject({ code: 0 });
});
