import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { GatewayCluster } from '../../../../src/gateway/rocketmq/cluster.ts';
import type { ClientCall } from '../../../../src/gateway/rocketmq/grpc/client-call.ts';
import {
  AckMessageRequestSchema,
  Code,
  ReceiveMessageRequestSchema,
} from '../../../../src/gateway/rocketmq/grpc/definition/rocketmq-v2_pb.ts';
import { Receiving } from '../../../../src/gateway/rocketmq/grpc/receiving.ts';
import { duration } from '../../../../src/gateway/rocketmq/grpc/times.ts';
import { type Cluster, simulate } from '../../jobs/cluster.ts';

const GROUPS = ['a', 'b', 'c'];
const POLL_MS = 15_000;

/** A simple consumer that always names the broker group `a`. Its receive() acknowledges what it gets. */
async function start({ client, options }: Cluster, messageType: 'normal' | 'fifo' = 'normal') {
  const app = client();
  await app.admin().createTopic('orders', { queues: 1, messageType });
  const { signal } = new AbortController();
  const call: ClientCall = {
    remoteAddress: '127.0.0.1:1',
    isEncrypted: false,
    timeoutMs: POLL_MS + 3_000,
    metadata: () => undefined,
    received: async () => true,
    signal,
    client: { clientId: 'client', settings: null, heardMs: 0, gone: signal, command: () => false },
    cluster: new GatewayCluster(options, 'test'),
  };
  const receiving = new Receiving(options.io.clock);
  const [group, topic] = [{ name: 'billing' }, { name: 'orders' }];
  const poll = { batchSize: 1, longPollingTimeout: duration(POLL_MS), invisibleDuration: duration(30_000) };
  const request = create(ReceiveMessageRequestSchema, {
    group,
    messageQueue: { topic, id: 0, broker: { name: 'a' } },
    ...poll,
  });
  const receive = async (): Promise<string[]> => {
    const texts: string[] = [];
    for await (const { content } of receiving.receiveMessage(request, call)) {
      if (content?.case !== 'message') continue;
      texts.push(Buffer.from(content.value.body ?? []).toString());
      const entries = [{ receiptHandle: content.value.systemProperties?.receiptHandle ?? '' }];
      expect(
        (await receiving.ackMessage(create(AckMessageRequestSchema, { group, topic, entries }), call)).status?.code,
      ).toBe(Code.OK);
    }
    return texts;
  };
  const producer = app.producer();
  const send = (brokerName: string) =>
    producer.send({ topic: 'orders', body: brokerName, queue: { topic: 'orders', brokerName, queueId: 0 } });
  return { app, receive, send };
}

test('a waiting simple consumer gets and acknowledges a message of any broker group', () =>
  simulate(1, GROUPS, async (cluster) => {
    const { app, receive, send } = await start(cluster);
    for (const brokerName of GROUPS) {
      const received = receive();
      await cluster.sleep(2_200);
      await send(brokerName);
      const sentMs = cluster.nowMs();
      expect(await received).toEqual([brokerName]);
      expect(cluster.nowMs() - sentMs).toBeLessThan(1_500);
    }
    expect(await receive()).toEqual([]);
    expect(await app.admin().lag('billing')).toBe(0);
  }));

test('a backlog in one broker group does not starve the others', () =>
  simulate(1, GROUPS, async (cluster) => {
    const { receive, send } = await start(cluster);
    await Promise.all(GROUPS.flatMap((brokerName) => Array.from({ length: 30 }, () => send(brokerName))));
    const got = new Set<string>();
    for (let calls = 0; calls < 30; calls++) for (const text of await receive()) got.add(text);
    expect(got).toEqual(new Set(GROUPS));
  }));

test('a broker group that is down does not hold up the messages of the others', () =>
  simulate(1, GROUPS, async (cluster) => {
    const { receive, send } = await start(cluster);
    await receive();
    cluster.kill('a');
    await Promise.all(Array.from({ length: 10 }, () => send('b')));
    await cluster.sleep(1_000);
    const beganMs = cluster.nowMs();
    for (let calls = 0; calls < 10; calls++) expect(await receive()).toEqual(['b']);
    expect(cluster.nowMs() - beganMs).toBeLessThan(1_000);
  }));

test('an ordered topic is read in the broker group that the consumer names', () =>
  simulate(1, GROUPS, async (cluster) => {
    const { receive, send } = await start(cluster, 'fifo');
    await Promise.all([send('a'), send('b')]);
    expect([await receive(), await receive()]).toEqual([['a'], []]);
  }));
