import { once } from 'node:events';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { GatewayCluster } from '../../../../../src/gateway/rocketmq/cluster.ts';
import {
  commitLogOffsetOf,
  placeOf,
  topicNumberOf,
} from '../../../../../src/gateway/rocketmq/remoting/commit-log-offset.ts';
import { LedgerClient } from '../../../../../src/index.ts';
import { cli } from '../../../../tools/support/cli/run.ts';
import { TestClient } from '../../../../tools/support/gateway/test-client.ts';
import { metricValue } from '../../../../tools/support/server/group.ts';
import { OneBroker } from '../../../../tools/support/server/one-broker.ts';

let broker: OneBroker;
let native: LedgerClient;
let client: TestClient;

beforeAll(async () => {
  broker = await OneBroker.start(() => ({ brokerName: 'a', clusterId: 'shop' }));
  native = new LedgerClient({ endpoints: broker.endpoint });
  await native.admin().createTopic('orders', { queues: 3 });
  client = new TestClient(broker.port + 3);
});
afterAll(async () => {
  await native.close();
  await broker[Symbol.asyncDispose]();
});

const route = async (topic: string, asking = client) => {
  const { code, remark, body } = await asking.ask('getRouteInfoByTopic', { topic });
  return code === 0 ? JSON.parse(body.toString()) : `${code} ${remark}`;
};

test.each([{}, { isBinary: true }, { tls: true }])(
  'a route names the queues and the port for this protocol: %o',
  async (options) => {
    await using asking = new TestClient(broker.port + 3, options);
    expect(await route('orders', asking)).toEqual({
      queueDatas: [{ brokerName: 'a', readQueueNums: 3, writeQueueNums: 3, perm: 6, topicSysFlag: 0 }],
      brokerDatas: [{ cluster: 'shop', brokerName: 'a', brokerAddrs: { 0: `127.0.0.1:${broker.port + 3}` } }],
      filterServerTable: {},
    });
  },
);

test('cluster status shows the port of the name server', async () => {
  const { stdout } = await cli(['cluster', 'status', '--endpoint', broker.endpoint]);
  expect(stdout).toMatch(new RegExp(`ROCKETMQ +NAMESRV +VERSION\\n.* ${broker.port + 4} +${broker.port + 3} `));
});

test('retries, dead letters and traces have routes before they exist; other topics do not', async () => {
  const queues = async (topic: string) => (await route(topic)).queueDatas;
  expect(await queues('%RETRY%billing')).toMatchObject([{ readQueueNums: 1, perm: 6 }]);
  expect(await queues('%DLQ%billing')).toMatchObject([{ readQueueNums: 1, perm: 6 }]);
  expect(await queues('RMQ_SYS_TRACE_TOPIC')).toHaveLength(1);
  expect(await route('missing')).toMatch(/^17 .*no topic "missing"/);
  expect(await route('TBW102')).toMatch(/^17 .*autoCreateTopics/);
  expect(await route('two words')).toMatch(/^29 .*characters/);
});

test.each(['shop', 'a'])(
  'the name of the cluster or a broker group leads to its brokers, unless a topic has it: %s',
  async (name) => {
    expect((await route(name)).brokerDatas).toMatchObject([{ brokerName: 'a' }]);
    await native.admin().createTopic(name, { queues: 7 });
    expect((await route(name)).queueDatas).toMatchObject([{ writeQueueNums: 7 }]);
  },
);

test('a script may make dead letters readable, but not unreadable', async () => {
  const update = (perm: number) =>
    client.ask('updateAndCreateTopic', { topic: '%DLQ%billing', readQueueNums: 1, writeQueueNums: 1, perm });
  expect([await update(6), await update(2)]).toMatchObject([{ code: 0 }, { code: 29 }]);
});

test("RocketMQ's dashboard gets its lists of topics", async () => {
  const [configs, system] = [
    await client.ask('getAllTopicConfig'),
    await client.ask('getSystemTopicListFromNameServer'),
  ];
  expect(JSON.parse(configs.body.toString()).topicConfigTable.orders).toMatchObject({
    topicName: 'orders',
    readQueueNums: 3,
    perm: 6,
  });
  expect(JSON.parse(system.body.toString())).toEqual({ topicList: [] });
});

test('a client on the VIP channel reaches the port for Raft, and the log names the remedy', async () => {
  const vip = new TestClient(broker.port + 1);
  // Whatever that port sends is no frame of this protocol.
  vip.socket.removeAllListeners('data').resume();
  await expect(vip.ask('sendMessageV2', { b: 'orders' }, 'x')).rejects.toThrow('closed');
  expect(broker.events).toContainEqual([
    'peer link refused',
    expect.objectContaining({ reason: expect.stringContaining('VIP channel') }),
  ]);
});

test('a deleted topic loses its route, and its commit-log offsets never name a message of its successor', async () => {
  const cluster = new GatewayCluster({ endpoints: broker.endpoint }, 'test');
  const producer = native.producer();
  const fill = async (): Promise<bigint> => {
    await native.admin().createTopic('brief', { queues: 2 });
    await producer.send({ topic: 'brief', body: 'x', queue: { topic: 'brief', brokerName: 'a', queueId: 1 } });
    await cluster.core.router.findBrokers(30_000);
    await cluster.core.router.find('brief', 30_000);
    await cluster.core.router.isGone('brief');
    return commitLogOffsetOf(await topicNumberOf(cluster, 'a', 'brief'), 1, 0);
  };
  const first = await fill();
  const place = { topic: 'brief', brokerName: 'a', queueId: 1, offset: 0 };
  expect(await placeOf(cluster, 'a', first)).toEqual(place);
  await expect(placeOf(cluster, 'a', first + 1n)).rejects.toThrow('MESSAGE_NOT_FOUND');
  expect(await route('brief')).toHaveProperty('queueDatas');
  await native.admin().deleteTopic('brief');
  await expect.poll(() => route('brief'), { timeout: 30_000 }).toMatch(/^17 /);
  const second = await fill();
  await expect(placeOf(cluster, 'a', first)).rejects.toThrow('MESSAGE_NOT_FOUND');
  expect(await placeOf(cluster, 'a', second)).toEqual(place);
  cluster.close();
});

test('a request that is not served, or lacks a field, is refused with the reason', async () => {
  expect(await client.ask(200_050)).toMatchObject({
    code: 3,
    remark: expect.stringContaining('request type 200050 not supported'),
  });
  expect(await client.ask('getRouteInfoByTopic')).toMatchObject({ code: 29, remark: 'the request has no field topic' });
  expect(await client.ask('heartbeat', {}, '[')).toMatchObject({
    code: 29,
    remark: expect.stringContaining('not valid JSON'),
  });
});

test('clients and their requests are counted', async () => {
  const heartbeat = { clientID: 'one', producerDataSet: [{ groupName: 'shop' }] };
  expect(await client.ask('heartbeat', {}, heartbeat)).toMatchObject({ code: 0, version: 479 });
  const value = async (name: string, labels: Record<string, string>) =>
    metricValue(await (await fetch(`http://127.0.0.1:${broker.port + 2}/metrics`)).text(), name, labels);
  await expect
    .poll(() => value('ledgermq_rocketmq_clients', { kind: 'remoting_producer', language: 'java' }), {
      timeout: 30_000,
    })
    .toBe(1);
  expect(await value('ledgermq_rocketmq_call_milliseconds_count', { method: 'heartbeat', code: 'SUCCESS' })).toBe(1);
  expect(await client.ask('unregisterClient', { clientID: 'one', producerGroup: 'shop' })).toMatchObject({ code: 0 });
});

test('a client of another protocol is disconnected, and the log says why', async () => {
  const stranger = new TestClient(broker.port + 3);
  stranger.socket.write('GET / HTTP/1.1\r\n\r\n');
  await once(stranger.socket, 'close');
  const reasons = () => broker.events.filter(([name]) => name === 'connection refused').map(([, { reason }]) => reason);
  await expect
    .poll(reasons, { timeout: 30_000 })
    .toEqual([expect.stringContaining("does not speak RocketMQ's remoting protocol")]);
});
