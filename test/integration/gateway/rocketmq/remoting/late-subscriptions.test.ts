/**
 * A running client for Java sends its heartbeat first, and gets the route of a new topic later. Only a notice after
 * that helps it.
 */
import { expect, test } from 'vitest';
import { GatewayCluster } from '../../../../../src/gateway/rocketmq/cluster.ts';
import { BrokerAddresses } from '../../../../../src/gateway/rocketmq/remoting/addresses.ts';
import { Consuming } from '../../../../../src/gateway/rocketmq/remoting/consuming.ts';
import { Fields } from '../../../../../src/gateway/rocketmq/remoting/fields.ts';
import type { RemotingRequest } from '../../../../../src/gateway/rocketmq/remoting/request.ts';
import { simulate } from '../../../jobs/cluster.ts';

/** Flink's source waits this long for its queues. */
const PATIENCE_MS = 6_000;

interface Scene {
  heartbeat(...topics: string[]): Promise<void>;
  /** Leaves out those that come before the client has a route. */
  laterNotices(): Promise<number>;
  readonly ends: Record<string, () => unknown>;
}

const withConsumer = (messageModel: string, run: (scene: Scene) => Promise<void>) =>
  simulate(1, ['a'], async ({ client, options, sleep }) => {
    for (const topic of ['orders', 'payments']) await client().admin().createTopic(topic);

    let notices = 0;
    const closed = Promise.withResolvers<void>();
    const connection = {
      remoteAddress: '127.0.0.1:1',
      whenClosed: (end: () => void) => closed.promise.then(end),
      notify: () => notices++,
    };
    const cluster = new GatewayCluster(options, 'test');
    const request = { cluster, brokerName: 'a', connection } as unknown as RemotingRequest;
    const gateway = new Consuming(options.io.clock, new BrokerAddresses('', 'a'));

    await run({
      heartbeat(...topics) {
        const subscriptionDataSet = topics.map((topic) => ({ topic, subString: '*' }));
        const consumers = [new Fields({ groupName: 'flink', messageModel, subscriptionDataSet })];
        return gateway.heartbeat({ clientId: 'task', producerGroups: [], consumers }, request);
      },
      async laterNotices() {
        await sleep(500);
        const early = notices;
        await sleep(PATIENCE_MS - 500);
        return notices - early;
      },
      ends: {
        connection: closed.resolve,
        gateway: () => gateway.close(),
        login: () => cluster.close(),
        consumer: () => gateway.unregister({ clientId: 'task', producerGroup: '', consumerGroup: 'flink' }, request),
      },
    });
  });

test.each(['CLUSTERING', 'BROADCASTING'])('only a new topic is followed by notices: %s', (messageModel) =>
  withConsumer(messageModel, async ({ heartbeat, laterNotices }) => {
    const counts: number[] = [];
    for (const topics of [['orders'], ['orders'], ['orders', 'payments'], ['payments']]) {
      await heartbeat(...topics);
      counts.push(await laterNotices());
    }
    expect(counts).toEqual([2, 0, 2, 0]);
  }),
);

test.each(['connection', 'gateway', 'login', 'consumer'])('the notices end with the %s', (what) =>
  withConsumer('CLUSTERING', async ({ heartbeat, laterNotices, ends }) => {
    await heartbeat('orders');
    await heartbeat('orders', 'payments');
    await ends[what]?.();
    expect(await laterNotices()).toBe(0);
  }),
);
