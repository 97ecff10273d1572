import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import {
  defineTopic,
  type LedgerClient,
  PartlySentError,
  type Producer,
  type SendResult,
} from '../../../../src/index.ts';
import { type Cluster, simulate } from '../../jobs/cluster.ts';

/** More than the first two parts of a bulk. */
const LONG = 5_000;
const EVENT = { topic: 'orders', orderingKey: 'acme', body: 'x' };

const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
const longList = () => range(LONG).map(() => EVENT);
const placeOf = ({ brokerName, queueId }: SendResult): string => `${brokerName}/${queueId}`;
const errorOf = (call: Promise<unknown>) => call.catch((error: unknown) => error) as Promise<PartlySentError>;

function scenario(
  run: (producer: Producer, app: LedgerClient, cluster: Cluster) => Promise<void>,
  brokerNames = ['a'],
): Promise<void> {
  return simulate(1, brokerNames, async (cluster) => {
    const app = cluster.client();
    for (const topic of ['orders', 'orders-replies', 'audit']) await app.admin().createTopic(topic, { queues: 4 });
    await app.pullConsumer().queues('orders');
    await run(app.producer(), app, cluster);
  });
}

describe('sendMany()', () => {
  test('stores 100,000 messages in three broker groups, once and in the order of each key, although one of them restarts', () =>
    scenario(
      async (producer, _app, cluster) => {
        const keys = 500;
        const eventOf = (n: number) => ({ topic: 'orders', orderingKey: `o-${n % keys}`, body: { n } });
        const single = await Promise.all(range(keys).map((n) => producer.send(eventOf(n))));

        const sending = producer.sendMany(range(100_000).map(eventOf).values());
        await cluster.sleep(20);
        expect(producer.bufferedBytes).toBeGreaterThan(0);
        cluster.kill('b');
        cluster.start('b');
        const many = await sending;

        expect(many).toHaveLength(100_000);
        expect(many.filter((result, n) => placeOf(result) !== placeOf(single[n % keys] as SendResult))).toEqual([]);
        const queues = [...Map.groupBy([...single, ...many], placeOf).values()];
        expect(queues.map((results) => results.findIndex(({ offset }, at) => offset !== at))).toEqual(
          Array(12).fill(-1),
        );
      },
      ['a', 'b', 'c'],
    ));

  test('takes several topics, typed ones and deduplication keys, and tells which messages have failed', () =>
    scenario(async (producer) => {
      const orders = defineTopic('orders', z.object({ total: z.number() }));
      const once = { topic: 'audit', body: 'x', dedupKey: 'k' };
      const invalid = { topic: orders, body: { total: '1' } };

      // @ts-expect-error The compiler knows the schema, too.
      await expect(producer.sendMany([invalid])).rejects.toThrow('INVALID_BODY');
      const error = await errorOf(producer.sendMany([invalid as never, once]));
      const results = await producer.sendMany([{ topic: orders, body: { total: 1 } }, once]);

      expect(error).toBeInstanceOf(PartlySentError);
      expect(error).toMatchObject({ code: 'INVALID_BODY', results: [{ status: 'rejected' }, { status: 'fulfilled' }] });
      expect(error.message).toMatch(/1 of 2 messages have failed.*messages\[0\]: the body for orders/);
      expect(results).toMatchObject([{ topic: 'orders' }, { topic: 'audit', duplicate: true }]);
    }));

  test('takes an empty list, and stores nothing of a list with other things than messages', () =>
    scenario(async (producer) => {
      expect(await producer.sendMany([])).toEqual([]);
      await expect(producer.sendMany(EVENT as never)).rejects.toThrow('messages must be a list of messages');
      await expect(producer.sendMany([EVENT, null as never])).rejects.toThrow(
        'messages[1] must be an object like { topic, body }',
      );
      expect(await producer.send(EVENT)).toMatchObject({ offset: 0 });
    }));

  test.each<[string, (producer: Producer) => Promise<unknown>]>([
    ['send()', (producer) => producer.send(EVENT)],
    ['send() with the key as its argument', (producer) => producer.send({ topic: 'orders', body: 'x' }, 'acme')],
    [
      'send() with a callback',
      (producer) => new Promise((resolve) => producer.send(EVENT, (_error, result) => resolve(result))),
    ],
    ['sendBatch()', (producer) => producer.sendBatch([EVENT])],
    ['sendMany()', (producer) => producer.sendMany([EVENT])],
    ['request()', (producer) => errorOf(producer.request(EVENT, { timeoutMs: 2_000 }))],
  ])('is not overtaken by %s', (_name, send) =>
    scenario(async (producer) => {
      const [many] = await Promise.all([producer.sendMany(longList()), send(producer)]);

      expect(many.at(-1)).toMatchObject({ offset: LONG - 1 });
      expect(await producer.send(EVENT)).toMatchObject({ offset: LONG + 1 });
    }),
  );

  test('lets a message with another key or topic pass, and an invalid one fail', () =>
    scenario(async (producer) => {
      const many = producer.sendMany([...longList(), ...longList(), ...longList()]);
      const others = [
        { ...EVENT, orderingKey: 'other' },
        { ...EVENT, topic: 'audit' },
        null as never,
        { ...EVENT, body: new Map() },
      ];

      const first = await Promise.race([many, Promise.allSettled(others.map((message) => producer.send(message)))]);

      const refused = { reason: { code: 'BAD_REQUEST' } };
      expect(first.slice(0, 5)).toMatchObject([{ status: 'fulfilled' }, { status: 'fulfilled' }, refused, refused]);
      await many;
    }));

  test.each(['producer', 'client'])('is finished, with the sends behind it, when its %s has closed', (closed) =>
    scenario(async (producer, app, cluster) => {
      const calls = Promise.all([producer.sendMany(longList()), producer.send(EVENT)]);

      await (closed === 'client' ? app : producer).close();
      cluster.kill('a');

      expect((await calls)[1]).toMatchObject({ offset: LONG });
      await expect(producer.sendMany([EVENT])).rejects.toMatchObject({ code: 'CLOSED' });
    }),
  );

  test('gives up its rest in an outage, and the sends behind it', () =>
    scenario(async (producer, _app, cluster) => {
      cluster.kill('a');
      const many = errorOf(producer.sendMany(longList()));
      const behind = await new Promise((resolve) => producer.send(EVENT, resolve));

      const reason = {
        code: 'RETRIES_EXHAUSTED',
        message: expect.stringContaining('an earlier message of sendMany() has failed'),
      };
      expect(behind).toMatchObject(reason);
      expect((await many).results.at(-1)).toMatchObject({ reason });
    }));
});

describe('sendBatch() stores its messages in one queue', () => {
  const inQueue = (queueId: number) => ({ queue: { topic: 'orders', brokerName: 'a', queueId } });
  const [ann, bob] = [{ orderingKey: 'ann' }, { orderingKey: 'bob' }];

  const batchOf = (fields: readonly object[]) => fields.map((each) => ({ topic: 'orders', body: 'x', ...each }));

  test.each([
    ['one key', [ann, ann, {}]],
    ['keys in a chosen queue', [ann, bob].map((key) => ({ ...key, ...inQueue(1) }))],
  ])('and takes %s', (_title, fields) =>
    scenario(async (producer) => {
      expect(new Set((await producer.sendBatch(batchOf(fields))).map(placeOf)).size).toBe(1);
    }),
  );

  test.each([
    ['several keys', [ann, ann, bob], 'the orderingKey "ann" and another the orderingKey "bob"'],
    ['a key that the first message lacks', [{}, bob], 'no orderingKey and another the orderingKey "bob"'],
    ['several queues', [inQueue(0), inQueue(1)], 'the queue a/0 and another the queue a/1'],
    ['a key behind a chosen queue', [inQueue(0), bob], 'the queue a/0 and another the orderingKey "bob"'],
  ])('and refuses %s', (_title, fields, text) =>
    scenario(async (producer) => {
      await expect(producer.sendBatch(batchOf(fields))).rejects.toThrow(`the first has ${text}: use sendMany()`);
    }),
  );
});
