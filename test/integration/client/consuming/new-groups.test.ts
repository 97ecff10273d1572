import { randomBytes } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import type { LedgerClient, ReceivedMessage } from '../../../../src/index.ts';
import { type Cluster, simulate } from '../../jobs/cluster.ts';

const MIB = 2 ** 20;
const RETENTION = { retentionBytes: 32 * MIB };
const REFUSAL = /^BAD_REQUEST: consumer group billing is new in topic orders, .* 2 stored messages.*'first'.*'last'/;

interface Options {
  readonly group: string;
  readonly topics: readonly string[];
  readonly consumeFromWhere?: 'first' | 'last';
  readonly onError: (error: unknown) => void;
}
type Receive = (message: ReceivedMessage) => void;
/** Starts a reader. @returns when it has begun */
type Start = (cluster: Cluster, client: LedgerClient, options: Options, receive: Receive) => Promise<unknown>;

/** A reader that asks for its messages has begun when it has asked for a while without an error. */
const asking = ({ sleep }: Cluster, read: () => Promise<void>): Promise<void> => Promise.race([read(), sleep(8_000)]);

const KINDS: Readonly<Record<string, Start>> = {
  stream: (_, client, options, handler) => client.consumer({ ...options, handler }).start(),
  'pop consumer': (_, client, options, handler) => client.popConsumer({ ...options, handler }).start(),
  loop: (cluster, client, options, receive) =>
    asking(cluster, async () => {
      for await (const message of client.consumer(options)) {
        receive(message);
        await message.ack();
      }
    }),
  'caller of pop()': (cluster, client, options, receive) =>
    asking(cluster, async () => {
      const consumer = client.popConsumer(options);
      for (;;) {
        for (const message of await consumer.pop(10, 500)) {
          receive(message);
          await message.ack();
        }
      }
    }),
};

async function send({ client }: Cluster, brokerName: string, ...bodies: readonly string[]): Promise<void> {
  await using sender = client();
  const queue = { topic: 'orders', brokerName, queueId: 0 };
  for (const body of bodies) await sender.producer().send({ topic: 'orders', body, queue });
}

/** Lets retention delete a message of `orders` in broker group a. */
async function age(cluster: Cluster): Promise<void> {
  await using client = cluster.client();
  await client.admin().createTopic('traffic', { queues: 1 }, ['a']);
  await send(cluster, 'a', 'deleted');
  const producer = client.producer({ compressType: 'none' });
  for (let sent = 0; sent < 50; sent++) await producer.send({ topic: 'traffic', body: randomBytes(MIB) });

  const queue = { topic: 'orders', brokerName: 'a', queueId: 0 };
  while ((await client.pullConsumer().range(queue)).minOffset === 0) await cluster.sleep(5_000);
}

/** `orders` is young in broker group b. In a, it has two stored messages, and is old if `isOld`. */
function withOrders(isOld: boolean, run: (cluster: Cluster) => Promise<void>): Promise<void> {
  const application = async (cluster: Cluster): Promise<void> => {
    await cluster.client().admin().createTopic('orders', { queues: 1 });
    if (isOld) await age(cluster);
    await send(cluster, 'a', 'a1', 'a2');
    await send(cluster, 'b', 'b1');
    await run(cluster);
  };
  return simulate(1, ['a', 'b'], application, RETENTION);
}

describe.each(Object.entries(KINDS))('a %s of a new group', (_, start) => {
  /** Runs a reader for a while, and sends `later` after its start. @returns the bodies that it got, sorted */
  async function read(cluster: Cluster, more: Partial<Options> = {}, later: string[] = []): Promise<string[]> {
    const got: string[] = [];
    await using client = cluster.client();
    const options = { group: 'billing', topics: ['orders'], onError: () => {}, ...more };
    await start(cluster, client, options, (message) => void got.push(message.text()));
    await cluster.sleep(1_000);
    await send(cluster, 'a', ...later);
    await cluster.sleep(15_000);
    return got.sort((a, b) => a.localeCompare(b));
  }

  test('reads a young topic whole, also beside one that starts with it', () =>
    withOrders(false, async (cluster) => {
      const got = await Promise.all([read(cluster), read(cluster)]);

      expect(new Set(got.flat())).toEqual(new Set(['a1', 'a2', 'b1']));
    }));

  test('must say where it begins in an old topic, and only once', () =>
    withOrders(true, async (cluster) => {
      const admin = cluster.client().admin();
      await Promise.all([1, 2].map(() => expect(read(cluster)).rejects.toThrow(REFUSAL)));
      expect((await admin.listGroups()).groups).toEqual([]);

      await admin.createTopic('refunds');
      expect(await read(cluster, { topics: ['refunds'] })).toEqual([]);
      await expect(read(cluster, { topics: ['refunds', 'orders'] })).rejects.toThrow(REFUSAL);

      expect(await read(cluster, { group: 'all', consumeFromWhere: 'first' })).toEqual(['a1', 'a2', 'b1']);
      expect(await read(cluster, { consumeFromWhere: 'last' }, ['a3'])).toEqual(['a3']);
      await send(cluster, 'a', 'a4');
      expect(await read(cluster)).toEqual(['a4']);

      await admin.resetOffsets('preset', 'orders', 'last');
      await send(cluster, 'a', 'a5');
      expect(await read(cluster, { group: 'preset' })).toEqual(['a5']);
    }));
});

describe.each(['stream', 'pop consumer'])('a %s without consumeFromWhere', (kind) => {
  /** Starts it, and collects its messages and all errors. */
  function run(cluster: Cluster): { readonly got: string[]; readonly errors: string[] } {
    const got: string[] = [];
    const errors: string[] = [];
    const onError = (error: unknown): void => void errors.push((error as Error).message);
    const options = { group: 'billing', topics: ['orders'], onError };
    KINDS[kind]?.(cluster, cluster.client(), options, (message) => void got.push(message.text())).catch(onError);
    return { got, errors };
  }

  test('starts in an old topic that has nothing to skip', () =>
    simulate(
      1,
      ['a'],
      async (cluster) => {
        await cluster.client().admin().createTopic('orders', { queues: 1 });
        await age(cluster);
        const { got, errors } = run(cluster);
        await cluster.sleep(1_000);
        await send(cluster, 'a', 'new');
        await cluster.sleep(1_000);

        expect({ got, errors }).toEqual({ got: ['new'], errors: [] });
      },
      RETENTION,
    ));

  test('skips nothing in a broker group that is away at the start', () =>
    withOrders(true, async (cluster) => {
      cluster.kill('a');
      const { got } = run(cluster);
      await cluster.sleep(30_000);
      expect(got).toEqual(['b1']);

      cluster.start('a');
      await cluster.sleep(30_000);
      expect(got).toEqual(['b1', 'a1', 'a2']);
    }));

  test('is refused when the only broker group of an old topic returns', () =>
    simulate(
      1,
      ['a', 'b'],
      async (cluster) => {
        await cluster.client().admin().createTopic('orders', { queues: 1 }, ['a']);
        await age(cluster);
        await send(cluster, 'a', 'a1', 'a2');
        cluster.kill('a');
        const { got, errors } = run(cluster);
        await cluster.sleep(30_000);
        cluster.start('a');
        await cluster.sleep(30_000);

        expect(errors.at(-1)).toMatch(REFUSAL);
        expect(got).toEqual([]);
      },
      RETENTION,
    ));
});

describe('start() of a stream', () => {
  const STREAM = { group: 'billing', topic: 'orders', consumeFromWhere: 'first', onError: () => {} } as const;

  test('resolves when the consumer is a member in all broker groups', () =>
    withOrders(false, async (cluster) => {
      cluster.setRoundTrip('b', 400);
      const consumer = cluster.client().consumer({ ...STREAM, handler: () => {} });
      await consumer.start();

      expect(consumer.assignment).toHaveLength(2);
    }));

  test('waits for a join as long as the outage lasts', () =>
    simulate(1, ['a', 'b'], async (cluster) => {
      const client = cluster.client();
      await client.admin().createTopic('orders', { queues: 1 }, ['a']);
      await cluster.sleep(2_000);
      cluster.kill('a');
      const consumer = client.consumer({ ...STREAM, handler: () => {} });
      const starting = consumer.start().then(() => consumer.assignment.length);
      await cluster.sleep(60_000);
      cluster.start('a');

      expect(await starting).toBe(1);
    }));

  test('does not wait for a missing topic, and then reads it whole', () =>
    simulate(1, ['a'], async (cluster) => {
      const client = cluster.client();
      const got: string[] = [];
      const handler = (message: ReceivedMessage): void => void got.push(message.text());
      await client.consumer({ group: 'billing', topic: 'orders', handler, onError: () => {} }).start();
      await client.admin().createTopic('orders');
      await send(cluster, 'a', 'early');
      await cluster.sleep(5_000);

      expect(got).toEqual(['early']);
    }));
});
