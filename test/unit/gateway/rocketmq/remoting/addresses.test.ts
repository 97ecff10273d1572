import { expect, test } from 'vitest';
import { resolveConfig } from '../../../../../src/config.ts';
import { BrokerAddresses, WARM_UP_MS } from '../../../../../src/gateway/rocketmq/remoting/addresses.ts';
import type { RemotingRequest } from '../../../../../src/gateway/rocketmq/remoting/request.ts';

/** A client of a cluster with the groups a and b. @param dead the replica of each group that cannot be reached */
function asker(remoteAddress: string, dead = 0, nowMs = 0): RemotingRequest {
  const replicasOf = (name: string) =>
    [1, 2, 3].map((replicaId) => ({ replicaId, endpoint: `ws://${name}${replicaId}:7460` }));
  const brokers = ['a', 'b'].map((brokerName) => ({ brokerName, replicas: replicasOf(brokerName) }));
  const router = { brokers, replica: (_: string, replicaId: number) => ({ failedDials: Number(replicaId === dead) }) };
  return {
    cluster: { core: { router, io: { clock: { monotonicMs: () => nowMs } } } },
    connection: { remoteAddress, localAddress: '10.0.0.9:7463' },
  } as unknown as RemotingRequest;
}

test('all brokers name the same replica to a host, and only the clients of a dead replica move', () => {
  const hosts = Array.from({ length: 30 }, (_, i) => `192.0.2.${i}`);
  const chosen = (asked: string, port: number, dead = 0) =>
    hosts.map((host) => new BrokerAddresses('', asked).addressOf('a', asker(`${host}:${port}`, dead)));
  const before = chosen('a', 1);
  expect(new Set(before)).toEqual(new Set(['a1:7463', 'a2:7463', 'a3:7463']));
  expect(chosen('b', 2)).toEqual(before);
  expect(chosen('a', 1, 2)).toEqual(
    before.map((address) => (address === 'a2:7463' ? expect.stringMatching(/^a[13]:/) : address)),
  );
});

test('a replica that has restarted gets its clients back only when it is warm', () => {
  const addresses = new BrokerAddresses('', 'a');
  const replicaAt = (nowMs: number, dead = 0) =>
    Number(addresses.addressOf('a', asker('192.0.2.1:5', dead, nowMs))?.[1]);
  const own = replicaAt(0);
  const other = replicaAt(1, own);
  expect(other).not.toBe(own);
  expect([2, 1 + WARM_UP_MS, 2 + WARM_UP_MS].map((nowMs) => replicaAt(nowMs))).toEqual([other, other, own]);
});

test.each([
  ['localhost:17463', ['localhost:17463', expect.stringMatching(/^b\d:7463$/), null]],
  ['b=[::1]:27463, a=mq:17463', ['mq:17463', '[::1]:27463', null]],
  ['mq-{group}.shop:7463,b=other:1', ['mq-a.shop:7463', 'other:1', 'mq-c.shop:7463']],
])('remotingAddresses=%s', (given, expected) => {
  const addresses = new BrokerAddresses(resolveConfig({ flags: { remotingAddresses: given } }).remotingAddresses, 'a');
  expect(['a', 'b', 'c'].map((name) => addresses.addressOf(name, asker('192.0.2.1:5')))).toEqual(expected);
});

test.each(['mq', 'tcp://mq:7463', 'mq:70000', 'a=mq:1;b=mq:2'])(
  'remotingAddresses=%s is refused',
  (remotingAddresses) => {
    expect(() => resolveConfig({ flags: { remotingAddresses } })).toThrow('GROUP=HOST:PORT');
  },
);

test('message ids have the address of the broker group, or that of the connection in place of a name', () => {
  const storeHost = (setting: string) =>
    new BrokerAddresses(setting, 'a').storeHost('a', asker('192.0.2.1:5')).toString('hex');
  expect(['localhost:1', '10.1.2.3:2', 'mq:3'].map(storeHost)).toEqual([
    '7f00000100000001',
    '0a01020300000002',
    '0a00000900001d27',
  ]);
});
