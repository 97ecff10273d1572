import * as v from 'valibot';
import { describe, expect, expectTypeOf, onTestFinished, test } from 'vitest';
import { z } from 'zod';
import {
  type BodyOf,
  type Consumer,
  type ConsumerOptions,
  type DataOf,
  defineTopic,
  type Handler,
  InvalidBodyError,
  idempotent,
  type LedgerClient,
  MemoryMarks,
  type Message,
  type PopConsumer,
  type PoppedMessage,
  type Producer,
  type ReceivedMessage,
  type SendResult,
} from '../../../../src/index.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

/** A value as plain JavaScript may pass it. */
const odd = (value: unknown): never => value as never;
const body = (text: string) => ({ text: () => text });

const ZOD = z.object({
  items: z.array(z.object({ price: z.number() })),
  at: z.string().transform((text) => new Date(text)),
});
const VALIBOT = v.object({
  items: v.array(v.object({ price: v.number() })),
  at: v.pipe(
    v.string(),
    v.transform((text) => new Date(text)),
  ),
});

function setUp(): { group: ScriptedGroup; client: LedgerClient; sent(message: unknown): Promise<unknown> } {
  const group = new ScriptedGroup();
  const client = group.client();
  onTestFinished(async () => void (await Promise.all([client.close(), group.clock.run(100)])));
  const sent = async (message: unknown): Promise<unknown> => {
    const outcome = client.producer().send(odd(message));
    const settled = outcome.then(
      () => group.bodies().at(-1),
      (error: unknown) => error,
    );
    await group.clock.run(100);
    return settled;
  };
  return { group, client, sent };
}

describe.each([
  ['Zod', defineTopic('t', ZOD)],
  ['Valibot', defineTopic('t', VALIBOT)],
])('a topic with a schema of %s', (_name, topic) => {
  test('the producer sends the input, and the receiver gets the output', async () => {
    const json = '{"items":[{"price":5}],"at":"2026-01-02"}';
    expect(await setUp().sent({ topic, body: JSON.parse(json) })).toBe(json);
    expect(topic.parse(body(json))).toEqual({ items: [{ price: 5 }], at: new Date('2026-01-02') });
  });

  test('an invalid send names the path of each issue, and sends nothing', async () => {
    const { group, sent } = setUp();
    const error = await sent({ topic, body: { items: [{ price: 1 }, { price: '2' }] } });
    expect(error).toBeInstanceOf(InvalidBodyError);
    expect(error).toMatchObject({ code: 'INVALID_BODY', issues: [{ path: ['items', 1, 'price'] }, { path: ['at'] }] });
    expect((error as Error).message).toMatch(
      /^INVALID_BODY: the body for t is not valid: items\[1\]\.price: .+; at: .+/,
    );
    expect(group.sent).toEqual([]);
  });

  test('the error of a body with many issues is bounded', async () => {
    const error = (await setUp().sent({
      topic,
      body: { at: '', items: Array(5_000).fill({ price: 'x'.repeat(500) }) },
    })) as InvalidBodyError;
    expect(error.issues).toHaveLength(100);
    expect(error.message).toMatch(/; and 4995 more$/);
    expect(error.message.length).toBeLessThan(1_200);
  });

  test('a body that is no JSON is invalid', () => {
    expect(() => topic.parse(body('hello'))).toThrow(/^INVALID_BODY: the body from t is not valid: SyntaxError/);
  });
});

describe('bodies', () => {
  test.each<[string, z.ZodType, unknown]>([
    ['a Date', z.date(), new Date(0)],
    ['a hole in a list', z.array(z.string().optional()), [undefined]],
  ])('%s is checked as it is after JSON', async (_name, schema, value) => {
    expect(await setUp().sent({ topic: defineTopic('t', schema), body: value })).toMatchObject({
      code: 'INVALID_BODY',
    });
  });

  test('Infinity is refused although the schema allows it', async () => {
    const topic = defineTopic('t', z.any());
    expect(await setUp().sent({ topic, body: Number.POSITIVE_INFINITY })).toMatchObject({ code: 'BAD_REQUEST' });
  });

  test.each([
    ['text', '"text"'],
    [5, '5'],
    [null, 'null'],
  ])('%s is sent as JSON', async (value, json) => {
    expect(await setUp().sent({ topic: defineTopic('t', z.unknown()), body: value })).toBe(json);
  });

  test.each([[undefined], [new Map([[1, 2]])], [Promise.resolve({})], [Buffer.from('x')], [5n], [() => 1]])(
    '%o is refused, even if the schema accepts everything',
    async (value) => {
      expect(await setUp().sent({ topic: defineTopic('t', z.unknown()), body: value })).toMatchObject({
        code: 'BAD_REQUEST',
      });
    },
  );

  test('every way to send checks the body', async () => {
    const { group, client } = setUp();
    const topic = defineTopic('t', z.number());
    const producer = client.producer();
    const bad = { topic, body: odd('1') };
    const invalid = { code: 'INVALID_BODY' };
    expect(() => producer.sendOneWay(bad)).toThrow(InvalidBodyError);
    await expect(producer.sendBatch([{ topic, body: 1 }, bad])).rejects.toMatchObject(invalid);
    await expect(producer.request(bad)).rejects.toMatchObject(invalid);
    const transactions = client.transactionProducer({ group: 'p', checkLocalTransaction: () => 'commit' });
    await expect(transactions.begin(bad)).rejects.toMatchObject(invalid);
    const errors: unknown[] = [];
    producer.send(bad, (error) => errors.push(error));
    await group.clock.run(100);
    expect(errors).toMatchObject([invalid]);
    expect(group.sent).toEqual([]);
  });
});

describe('refusals', () => {
  const topic = defineTopic('t', z.number());

  test.each<[string, (client: LedgerClient) => unknown]>([
    ['BAD_NAME', () => defineTopic('no name', z.number())],
    [
      'schema must be a Standard Schema, such as one of Zod, Valibot or ArkType, not an object',
      () => defineTopic('t', odd({ id: z.string() })),
    ],
    ['schema is asynchronous; use a synchronous schema', () => defineTopic('t', v.objectAsync({}))],
    ['reply is asynchronous', () => defineTopic('t', z.number(), { reply: v.objectAsync({}) })],
    ['queues: options of defineTopic() have no such field', () => defineTopic('t', z.number(), odd({ queues: 1 }))],
    [
      'topic must be a string or a result of defineTopic(), not a ZodNumber',
      (c) => c.popConsumer({ group: 'g', topic: odd(z.number()) }),
    ],
    ['typed topics cannot be combined with the name u', (c) => c.consumer({ group: 'g', topics: [topic, 'u'] })],
    [
      'typed topics cannot be combined with the name t',
      (c) => c.popConsumer({ group: 'g', topic, subscriptions: [{ topic: 't' }] }),
    ],
    [
      'topic t has two definitions',
      (c) => c.popConsumer({ group: 'g', topics: [topic, defineTopic('t', z.string())] }),
    ],
  ])('%s', (text, call) => {
    expect(() => call(setUp().client)).toThrow(text);
  });

  test.each([
    ['is asynchronous', z.number().refine(async () => true)],
    ['throws', z.number().transform(() => JSON.parse('{'))],
  ])('a schema of Zod that %s is refused at the send', async (_how, schema) => {
    expect(await setUp().sent({ topic: defineTopic('t', schema), body: 1 })).toMatchObject({
      code: 'BAD_REQUEST',
      detail: expect.stringContaining('is asynchronous, or one of its functions has thrown'),
    });
  });

  test('a consumer is paused by definition or name', () => {
    const consumer = setUp().client.popConsumer({ group: 'g', topic });
    consumer.pause(topic);
    expect(consumer.paused).toEqual(['t']);
    consumer.resume([topic]);
    expect(consumer.paused).toEqual([]);
  });
});

/** The compiler checks these functions. Nothing calls them. */
describe('types', () => {
  const orders = defineTopic('orders', ZOD, { reply: z.object({ total: z.string().transform(Number) }) });
  const refunds = defineTopic('refunds', v.object({ amount: v.number() }));
  type Order = { items: { price: number }[]; at: Date };

  test('producers take the input of the schema', () => {
    expectTypeOf<BodyOf<typeof orders>['at']>().toEqualTypeOf<string>();
    void (async (producer: Producer, client: LedgerClient) => {
      expectTypeOf(await producer.send({ topic: refunds, body: { amount: 1 }, tag: 'a' })).toEqualTypeOf<SendResult>();
      await producer.sendBatch([{ topic: refunds, body: { amount: 1 } }]);
      // @ts-expect-error: the wrong type
      await producer.send({ topic: refunds, body: { amount: '1' } });
      // @ts-expect-error: the output in place of the input
      await producer.send({ topic: orders, body: { items: [], at: new Date() } });
      // @ts-expect-error: the body of another topic
      producer.sendOneWay({ topic: orders, body: { amount: 1 } });
      // @ts-expect-error: a field is missing
      await producer.sendBatch([{ topic: refunds, body: {} }]);
      // @ts-expect-error: a field is missing
      await client.transactionProducer(odd({})).begin({ topic: refunds, body: {} });
      expectTypeOf((await producer.request({ topic: orders, body: { items: [], at: '' } })).data).toEqualTypeOf<{
        total: number;
      }>();
      expectTypeOf((await producer.request({ topic: refunds, body: { amount: 1 } })).data).toBeUnknown();
      expectTypeOf((await producer.request({ topic: 'plain', body: 'text' })).data).toBeUnknown();
      // @ts-expect-error: a request has no delay
      await producer.request({ topic: 'plain', body: 'text', delayMs: 5 });
    });
  });

  test('consumers get the output of the schema', () => {
    expectTypeOf<DataOf<typeof orders>>().toEqualTypeOf<Order>();
    void (async (client: LedgerClient) => {
      client.popConsumer({
        group: 'g',
        topic: orders,
        filter: ({ data }) => data.items.length > 0,
        handler: async ({ message, data, reply }) => {
          expectTypeOf(message.data).toEqualTypeOf<Order>();
          expectTypeOf(data).toEqualTypeOf<Order>();
          await reply({ total: '5' });
          // @ts-expect-error: the output in place of the input
          await reply({ total: 5 });
        },
      });
      client.consumer({
        group: 'g',
        topic: orders,
        batchHandler: (all) => expectTypeOf(all[0]?.data).toEqualTypeOf<Order | undefined>(),
      });
      client.consumer({
        group: 'g',
        subscriptions: [{ topic: orders }],
        handler: ({ data }) => expectTypeOf(data).toEqualTypeOf<Order>(),
      });
      for await (const { data } of client.consumer({ group: 'g', topics: [orders, refunds] }))
        expectTypeOf(data).toEqualTypeOf<Order | { amount: number }>();
      for (const { data } of await client.popConsumer({ group: 'g', topic: orders }).pop())
        expectTypeOf(data).toEqualTypeOf<Order>();
      const once = idempotent({ store: new MemoryMarks() }, ({ data }: ReceivedMessage<Order>) => data.at);
      client.popConsumer({ group: 'g', topic: orders, handler: once });
      const annotated = (popped: PoppedMessage<Order>): Date => popped.data.at;
      client.popConsumer({ group: 'g', topic: orders, handler: annotated });
      // @ts-expect-error: nothing checks the messages of a name
      client.popConsumer({ group: 'g', topic: 'orders', handler: annotated });
      // @ts-expect-error: the handler of another topic
      client.popConsumer({ group: 'g', topic: refunds, handler: annotated });
    });
  });

  test('programs without typed topics keep their types', () => {
    expectTypeOf<Message['topic']>().toEqualTypeOf<string>();
    expectTypeOf<ConsumerOptions['topic']>().toEqualTypeOf<string | undefined>();
    void (<Name extends string>(client: LedgerClient, name: Name, branded: string & { brand: 1 }, handler: Handler) => {
      expectTypeOf(client.consumer({ group: 'g', topic: 'a', topics: ['b'], handler })).toEqualTypeOf<Consumer>();
      expectTypeOf(client.popConsumer({ group: 'g', topic: name, handler })).toExtend<PopConsumer>();
      client.consumer({ group: 'g', subscriptions: [{ topic: branded }, { topic: 'b' }, { topic: name }] });
      void client.producer().send({ topic: name, body: { any: 'object' } });
      // Typed ones fit where the program has the plain types.
      const all: (Consumer | PopConsumer)[] = [client.consumer({ group: 'g', topic: orders, handler })];
      all.push(client.popConsumer({ group: 'g', topic: orders, handler }));
    });
  });
});
