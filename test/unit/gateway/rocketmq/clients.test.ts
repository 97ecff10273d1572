import { create } from '@bufbuild/protobuf';
import { afterEach, expect, test } from 'vitest';
import type { GatewayCluster } from '../../../../src/gateway/rocketmq/cluster.ts';
import type { ClientCall } from '../../../../src/gateway/rocketmq/grpc/client-call.ts';
import { Clients } from '../../../../src/gateway/rocketmq/grpc/clients.ts';
import { ClientType, TelemetryCommandSchema } from '../../../../src/gateway/rocketmq/grpc/definition/rocketmq-v2_pb.ts';
import type { Request, Response } from '../../../../src/gateway/rocketmq/grpc/methods.ts';
import { FakeClock } from '../../../tools/support/fake-clock.ts';

const clock = new FakeClock();
const published: string[] = [];
const streams: AsyncGenerator<Response<'telemetry'>>[] = [];
const clients = new Clients(clock, {
  onPublisher: ({ cluster }, topics) => published.push(`${cluster.owner} ${topics}`),
});
afterEach(() => clients.close());

/** Opens the stream of a client that publishes to `orders`. */
async function open(owner: string): Promise<ClientCall> {
  const cluster = { owner } as GatewayCluster;
  const bare = { metadata: (name: string) => (name === 'x-mq-client-id' ? 'same-id' : undefined) } as ClientCall;
  const call = { ...bare, cluster, client: clients.of(bare, cluster) };
  const topics = [{ name: 'orders', resourceNamespace: '' }];
  const command = { case: 'settings', value: { pubSub: { case: 'publishing', value: { topics } } } };
  async function* requests(): AsyncGenerator<Request<'telemetry'>> {
    yield { command } as Request<'telemetry'>;
    await new Promise(() => undefined);
  }
  const stream = clients.telemetry(requests(), call);
  streams.push(stream);
  await stream.next();
  return call;
}

test('clients choose their ids, but get only what belongs to their own user', async () => {
  const [shop, thief] = [await open('shop'), await open('thief')];
  expect(thief.client).not.toBe(shop.client);
  expect(clients.publishersOf('orders', shop.cluster)).toEqual([shop.client]);
  await clients.notifyClientTermination({} as never, thief);
  expect(shop.client.gone.aborted).toBe(false);
  // Brokers ask the newest connection of the user about its transactions.
  const renewed = { ...shop, cluster: { owner: 'shop, again' } as GatewayCluster };
  await clients.heartbeat({} as never, renewed);
  expect(published).toEqual(['shop orders', 'thief orders', 'shop, again orders']);
});

test('a gateway that stops asks its clients to connect again, and ends their streams, for which it would wait otherwise', async () => {
  await open('shop');
  const stream = streams.at(-1);
  clients.sendElsewhere();
  expect(await stream?.next()).toMatchObject({ value: { command: { case: 'reconnectEndpointsCommand' } } });
  expect(await stream?.next()).toEqual({ done: true, value: undefined });
});

test('a running consumer of a fifo topic gets the changed settings of its group', async () => {
  const own = new Clients(clock, { onPublisher: () => undefined });
  let maxAttempts = 5;
  const cluster = {
    owner: '',
    isOrdered: async () => true,
    groupSettings: async () => ({ maxAttempts }),
  } as unknown as GatewayCluster;
  const bare = { metadata: (name: string) => (name === 'x-mq-client-id' ? 'id' : undefined) } as ClientCall;
  const value = { group: { name: 'g' }, subscriptions: [{ topic: { name: 'steps' } }] };
  async function* requests(): AsyncGenerator<Request<'telemetry'>> {
    const settings = { clientType: ClientType.PUSH_CONSUMER, pubSub: { case: 'subscription', value } } as const;
    yield create(TelemetryCommandSchema, { command: { case: 'settings', value: settings } });
    await new Promise(() => undefined);
  }
  const stream = own.telemetry(requests(), { ...bare, cluster, client: own.of(bare, cluster) });
  expect((await stream.next()).value).toMatchObject({ command: { value: { backoffPolicy: { maxAttempts: 5 } } } });
  maxAttempts = 2;
  clock.advance(30_000);
  expect((await stream.next()).value).toMatchObject({ command: { value: { backoffPolicy: { maxAttempts: 2 } } } });
  own.close();
});
