import { setTimeout as sleep } from 'node:timers/promises';
import {
  ConsumeResult,
  FilterExpression,
  type MessageView,
  Producer,
  PushConsumer,
  SimpleConsumer,
} from 'rocketmq-client-nodejs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { startTestGateway, type TestGateway } from '../../../tools/support/gateway/test-gateway.ts';

/** Consumers of RocketMQ's own client for Node.js. */
const LATE_MS = 60_000;

let gateway: TestGateway;
let producer: Producer;

beforeAll(async () => {
  gateway = await startTestGateway({ tags: 2, retried: 2, mixed: 1 }, { steps: 4, stuck: 1 });
  producer = new Producer({ ...gateway.options, topics: ['tags', 'retried', 'steps', 'stuck', 'mixed'] });
  await producer.startup();
});

afterAll(async () => {
  await producer.shutdown();
  await gateway.stop();
});

type Consume = (message: MessageView) => Promise<ConsumeResult> | ConsumeResult;

async function push(consumerGroup: string, topic: string, consume: Consume): Promise<PushConsumer> {
  const messageListener = { consume: async (message: MessageView) => consume(message) };
  const consumer = new PushConsumer({
    ...gateway.options,
    consumerGroup,
    subscriptions: new Map([[topic, '*']]),
    messageListener,
  });
  await consumer.startup();
  return consumer;
}

test.concurrent(
  'each message group is consumed in order while members join, leave and fail',
  async () => {
    const [groups, steps] = [12, 60];
    const seen = new Map<string, number[]>();
    const [begun, all] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    let left = groups * steps;
    const failed = new Set<string>();
    const running = new Set<string>();
    const consume = async (message: MessageView): Promise<ConsumeResult> => {
      const name = message.messageGroup ?? '';
      const step = Number(message.body.toString());
      begun.resolve();
      // Two members that handle messages of one group at the same time would break its order.
      expect(running.has(name)).toBe(false);
      running.add(name);
      await sleep(1);
      running.delete(name);
      if (step === 30 && name === 'group 3' && !failed.has(name)) {
        failed.add(name);
        return ConsumeResult.FAILURE;
      }
      const done = seen.get(name) ?? [];
      seen.set(name, done);
      done.push(step);
      if (--left === 0) all.resolve();
      return ConsumeResult.SUCCESS;
    };
    const members = [await push('steps', 'steps', consume), await push('steps', 'steps', consume)];
    const sent = Array.from({ length: groups }, async (_, group) => {
      for (let step = 0; step < steps; step++)
        await producer.send({ topic: 'steps', messageGroup: `group ${group}`, body: Buffer.from(`${step}`) });
    });
    await begun.promise;
    members.push(await push('steps', 'steps', consume));
    await members.shift()?.shutdown();
    await Promise.all(sent);
    await all.promise;
    await Promise.all(members.map((member) => member.shutdown()));
    const expected = Array.from({ length: steps }, (_, step) => step);
    expect(Object.fromEntries(seen)).toEqual(
      Object.fromEntries(Array.from({ length: groups }, (_, group) => [`group ${group}`, expected])),
    );
    expect(failed.size).toBe(1);
  },
  LATE_MS,
);

test.concurrent(
  'a failed message comes again after its delay, with a higher attempt',
  async () => {
    const attempts: [attempt: number | undefined, atMs: number][] = [];
    const done = Promise.withResolvers<void>();
    const consumer = await push('retried', 'retried', (message) => {
      attempts.push([message.deliveryAttempt, performance.now()]);
      if (attempts.length < 2) return ConsumeResult.FAILURE;
      done.resolve();
      return ConsumeResult.SUCCESS;
    });
    await producer.send({ topic: 'retried', body: Buffer.from('x') });
    await done.promise;
    await consumer.shutdown();
    const [[first, firstMs], [second, secondMs]] = attempts as [[number, number], [number, number]];
    expect([first, second]).toEqual([1, 2]);
    expect(secondMs - firstMs).toBeGreaterThanOrEqual(9_900);
  },
  LATE_MS,
);

test.concurrent(
  'consumers filter by tags and by SQL92',
  async () => {
    const [byTag, bySql] = [
      new FilterExpression('red || blue'),
      new FilterExpression("amount > 5 AND region = 'eu'", 2),
    ].map(
      (filter, i) =>
        new SimpleConsumer({
          ...gateway.options,
          consumerGroup: `filter-${i}`,
          subscriptions: new Map([['tags', filter]]),
          awaitDuration: 5_000,
        }),
    ) as [SimpleConsumer, SimpleConsumer];
    await Promise.all([byTag.startup(), bySql.startup()]);
    for (const [i, tag] of ['red', 'green', 'blue', 'black'].entries()) {
      const properties = new Map([
        ['amount', `${4 + i}`],
        ['region', 'eu'],
      ]);
      await producer.send({ topic: 'tags', tag, properties, body: Buffer.from(tag) });
    }
    const got = async (consumer: SimpleConsumer, count: number): Promise<Set<string>> => {
      const bodies: string[] = [];
      while (bodies.length < count) {
        for (const message of await consumer.receive(10, 20_000)) {
          bodies.push(message.body.toString());
          await consumer.ack(message);
        }
      }
      return new Set(bodies);
    };
    expect(await Promise.all([got(byTag, 2), got(bySql, 2)])).toEqual([
      new Set(['blue', 'red']),
      new Set(['black', 'blue']),
    ]);
    await Promise.all([byTag.shutdown(), bySql.shutdown()]);
  },
  LATE_MS,
);

test.concurrent(
  'a group of native members refuses RocketMQ consumers, and says what to do',
  async () => {
    const member = gateway.native.consumer({ group: 'mixed', topics: ['mixed'], handler: () => undefined });
    await member.start();
    const subscriptions = new Map([['mixed', '*']]);
    const consumer = new SimpleConsumer({
      ...gateway.options,
      consumerGroup: 'mixed',
      subscriptions,
      awaitDuration: 5_000,
    });
    await consumer.startup();
    await expect(consumer.receive(1, 10_000)).rejects.toThrow(/consumer group mixed has members .* use another group/);
    await member.close();
    await producer.send({ topic: 'mixed', body: Buffer.from('now') });
    const [message] = (await consumer.receive(1, 10_000)) as [MessageView];
    expect(message.body.toString()).toBe('now');
    const refused = Promise.withResolvers<unknown>();
    const late = gateway.native.consumer({
      group: 'mixed',
      topics: ['mixed'],
      handler: () => undefined,
      onError: refused.resolve,
    });
    await late.start();
    expect(await refused.promise).toMatchObject({
      message: expect.stringMatching(/RocketMQ's gRPC clients .* use another group/),
    });
    await late.close();
    await consumer.ack(message);
    await consumer.shutdown();
  },
  LATE_MS,
);
