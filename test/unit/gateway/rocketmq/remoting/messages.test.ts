import { expect, test } from 'vitest';
import type { ReceivedMessage } from '../../../../../src/client/messages/message.ts';
import type { GatewayCluster } from '../../../../../src/gateway/rocketmq/cluster.ts';
import {
  commitLogOffsetOf,
  placeOf,
  unqueuedOffsetOf,
} from '../../../../../src/gateway/rocketmq/remoting/commit-log-offset.ts';
import { outgoing } from '../../../../../src/gateway/rocketmq/remoting/outgoing.ts';
import type { RemotingRequest, Send } from '../../../../../src/gateway/rocketmq/remoting/request.ts';
import { encodeMessage } from '../../../../../src/gateway/rocketmq/remoting/stored-message.ts';
import { decodeMessages } from '../../../../tools/support/gateway/test-client.ts';

test('the layout of commit-log offsets never changes: applications store them', () => {
  expect(commitLogOffsetOf(2 ** 19 - 1, 5, 2 ** 32 + 7).toString(16)).toBe('3ffff80500000007');
  // SHA-256 of "abc" begins with ba7816bf8f01cfea.
  expect(unqueuedOffsetOf('abc')).toBe((1n << 62n) | (0xba7816bf8f01cfean >> 2n));
});

test('an offset beyond 32 bits is completed from the range of its queue, unless that allows two', async () => {
  const find = (minOffset: number, maxOffset: number, offset: number) => {
    const topics = [{ topic: 't', number: 3, queues: [{ minOffset, maxOffset }] }];
    const cluster = { core: { askLeader: async () => ({ body: { topics } }) } } as unknown as GatewayCluster;
    return placeOf(cluster, 'a', commitLogOffsetOf(3, 0, offset));
  };
  const wrap = 3 * 2 ** 32;
  for (const offset of [wrap - 10, wrap, wrap + 9])
    expect((await find(wrap - 10, wrap + 10, offset)).offset).toBe(offset);
  await expect(find(wrap - 10, wrap + 10, wrap - 11)).rejects.toThrow('was deleted');
  await expect(find(0, wrap, 5)).rejects.toThrow('several');
});

test.each([
  [{ DELAY: '3', TIMER_DELAY_SEC: '1' }, { delayTimeLevel: 3 }],
  [{ DELAY: '0', TIMER_DELAY_SEC: '2', TIMER_DELAY_MS: '1' }, { delayMs: 2_000 }],
  [{ TIMER_DELAY_MS: '5', TIMER_DELIVER_MS: '1' }, { delayMs: 5 }],
  [{ TIMER_DELIVER_MS: '1700000000000' }, { deliverAt: 1_700_000_000_000 }],
])('the delay of %o', (properties, delay) => {
  const send = {
    topic: 't',
    body: Buffer.of(1),
    flag: 0,
    bornTimeMs: 1,
    properties: new Map(Object.entries(properties)),
  } as unknown as Send;
  const queue = { topic: 't', brokerName: 'a', queueId: 0 };
  const { message } = outgoing(send, send, {}, queue, { connection: { remoteAddress: '' } } as RemotingRequest);
  expect(message).toEqual({ topic: 't', body: send.body, queue, properties: {}, ...delay });
});

function propertiesOf(
  queueTopic: string,
  properties: Record<string, string>,
): Readonly<Record<string, string>> | undefined {
  const fields = {
    bodyView: Buffer.of(1),
    offset: 0,
    bornTimeMs: 1,
    storeTimeMs: 1,
    reconsumeTimes: 1,
    keys: [],
    msgId: 'ID',
  };
  const message = {
    ...fields,
    topic: 'orders',
    queue: { topic: queueTopic, queueId: 0 },
    properties,
    property: () => undefined,
  };
  const record = encodeMessage(message as unknown as ReceivedMessage, {
    commitLogOffset: 0n,
    storeHost: Buffer.alloc(8),
  });
  return decodeMessages(record)[0]?.properties;
}

test('retries and dead letters name their topic', () => {
  expect(propertiesOf('orders', {})).toEqual({ UNIQ_KEY: 'ID', TRACE_ON: 'false' });
  expect(propertiesOf('%RETRY%g', {})).toMatchObject({ RETRY_TOPIC: 'orders', ORIGIN_MESSAGE_ID: 'ID' });
  expect(propertiesOf('%DLQ%g', {})).toMatchObject({ RETRY_TOPIC: 'orders', DLQ_ORIGIN_TOPIC: 'orders' });
});

test('a message whose own properties fill the limit keeps its id, and says how many were left out', () => {
  const properties = propertiesOf('orders', { large: 'x'.repeat(32_750), small: 'y' });
  expect(properties).toEqual({ small: 'y', UNIQ_KEY: 'ID', TRACE_ON: 'false', LEDGERMQ_OMITTED_PROPERTIES: '1' });
});
