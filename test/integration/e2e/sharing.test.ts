import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import {
  type AllocateMessageQueueStrategy,
  type Consumer,
  type ConsumerOptions,
  FileOffsetStore,
  type LedgerClient,
  type LedgerError,
  type MessageQueue,
} from '../../../src/index.ts';
import { dense, numbered, TestCluster, until } from './test-cluster.ts';

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.start();
});
afterAll(() => cluster.stop());

async function sendTo(queues: readonly MessageQueue[], bodies: readonly string[]): Promise<void> {
  const producer = cluster.client().producer();
  const { topic } = queues[0] as MessageQueue;
  await Promise.all(
    bodies.map((body, at) => producer.send({ topic, body, queue: queues[at % queues.length] as MessageQueue })),
  );
  await producer.close();
}

const client = (): LedgerClient => cluster.client();
const owned = (consumer: Consumer): number[] =>
  consumer.assignment.map(({ queueId }) => queueId).toSorted((a, b) => a - b);

describe('strategies', () => {
  async function member(topic: string, options: Partial<ConsumerOptions>, zone = ''): Promise<Consumer> {
    const consumer = cluster
      .client({ zone })
      .consumer({ group: topic, topics: [topic], handler: () => {}, ...options });
    await consumer.start();
    return consumer;
  }
  const queue = (topic: string, queueId: number) => ({ topic, brokerName: 'a', queueId });
  const zones = { brokerZones: { a: 'east' } };

  const cases: [AllocateMessageQueueStrategy, (topic: string) => Partial<ConsumerOptions>[], string[], number[][]][] = [
    ['averagely', () => [{}, {}], [], [dense(4), dense(3, 4)]],
    [
      'averagelyByCircle',
      () => [{}, {}],
      [],
      [
        [0, 2, 4, 6],
        [1, 3, 5],
      ],
    ],
    [
      'byConfig',
      (topic) => [{ messageQueueList: [queue(topic, 5), queue(topic, 1)] }, { messageQueueList: [queue(topic, 0)] }],
      [],
      [[1, 5], [0]],
    ],
    ['machineRoomNearby', () => [zones, zones], ['east', 'west'], [dense(7), []]],
    ['byMachineRoom', () => [{ ...zones, machineRooms: ['west'] }], [''], [[]]],
  ];
  test.each(cases)(
    '%s is what the members get; one that says otherwise is refused',
    async (strategy, optionsOf, memberZones, expected) => {
      const topic = `rebalance-${strategy}`;
      await cluster.createTopic(topic, 7);
      const members: Consumer[] = [];
      for (const [at, options] of optionsOf(topic).entries()) {
        members.push(await member(topic, { allocateMessageQueueStrategy: strategy, ...options }, memberZones[at]));
      }
      const admin = cluster.client().admin();
      await until(
        'all have joined',
        async () => (await admin.describeGroup(topic).catch(() => []))[0]?.members.length === members.length,
      );
      // The `averagely` strategies assign queues by member name, which is random.
      const byName = members.toSorted((a, b) => (a.member < b.member ? -1 : 1));
      const inOrder = strategy.startsWith('averagely') ? byName : members;
      await until('the shares', () => JSON.stringify(inOrder.map(owned)) === JSON.stringify(expected));
      const refusals: unknown[] = [];
      const other = await member(topic, { onError: (error) => void refusals.push(error) });
      await until('the mixed join is refused', () => refusals.length > 0);
      expect((refusals[0] as LedgerError).code).toBe('GROUP_MODE_CONFLICT');
      expect(inOrder.map(owned)).toEqual(expected);
      await Promise.all([other, ...members].map((consumer) => consumer.close()));
    },
  );

  test('consistentHash: every queue has one owner, and one that leaves moves only its own', async () => {
    const topic = 'rebalance-consistentHash';
    // The names of members are random. With few queues, the ring would now and then leave one of them without any.
    const QUEUES = 256;
    await cluster.createTopic(topic, QUEUES);
    const members: Consumer[] = [];
    for (let i = 0; i < 3; i++) members.push(await member(topic, { allocateMessageQueueStrategy: 'consistentHash' }));
    const [first, second, leaves] = members as [Consumer, Consumer, Consumer];
    const all = (): number[] => members.flatMap(owned).toSorted((a, b) => a - b);
    await until(
      'all are owned',
      () => members.every(({ assignment }) => assignment.length > 0) && all().length === QUEUES,
    );
    expect(all()).toEqual(dense(QUEUES));
    const [before1, before2] = [owned(first), owned(second)];
    await leaves.close();
    await until('its queues have moved', () => owned(first).length + owned(second).length === QUEUES);
    expect(owned(first)).toEqual(expect.arrayContaining(before1));
    expect(owned(second)).toEqual(expect.arrayContaining(before2));
    await Promise.all([first.close(), second.close()]);
  });

  test('options that a strategy does not use, or misses, are refused at once', () => {
    const mine = client();
    const bad = (options: Partial<ConsumerOptions>): unknown => {
      try {
        return mine.consumer({ group: 'g', topics: ['t'], ...options });
      } catch (error) {
        return (error as LedgerError).code;
      }
    };
    expect(bad({ allocateMessageQueueStrategy: 'byConfig' })).toBe('BAD_REQUEST');
    expect(bad({ messageQueueList: [] })).toBe('BAD_REQUEST');
    expect(bad({ allocateMessageQueueStrategy: 'machineRoomNearby' })).toBe('BAD_REQUEST');
    expect(bad({ allocateMessageQueueStrategy: 'machineRoomNearby', ...zones, machineRooms: [] })).toBe('BAD_REQUEST');
    expect(bad({ messageModel: 'broadcasting', allocateMessageQueueStrategy: 'averagely' })).toBe('BAD_REQUEST');
    expect(bad({ messageModel: 'broadcasting', offsetStore: 'broker' })).toBe('BAD_REQUEST');
    expect(bad({ messageModel: 'broadcasting', offsetStore: 'broker', instanceName: '../up' })).toBe('BAD_NAME');
    expect(
      bad({ messageModel: 'broadcasting', offsetStore: 'broker', instanceName: 'x', group: 'g'.repeat(108) }),
    ).toBe('BAD_NAME');
    expect(bad({ offsetStore: 'broker', instanceName: 'x' })).toBe('BAD_REQUEST');
    expect(bad({ concurrency: 0 })).toBe('BAD_REQUEST');
    expect(bad({ consumeMessageBatchMaxSize: 0 })).toBe('BAD_REQUEST');
  });
});

describe('broadcasting', () => {
  const directory = mkdtempSync(join(tmpdir(), 'ledgermq-offsets-'));
  afterAll(() => rmSync(directory, { recursive: true, force: true }));

  test.each(['file', 'broker', 'memory'] as const)(
    'every member gets every message, also after it was away; offsets kept in: %s',
    async (kind) => {
      const topic = `members-${kind}`;
      const queues = await cluster.createTopic(topic, 3);
      const store = { file: new FileOffsetStore(directory), broker: 'broker', memory: 'memory' } as const;
      const start = async (instanceName: string, seen: string[]): Promise<Consumer> => {
        const consumer = cluster.client().consumer({
          group: topic,
          topics: [topic],
          messageModel: 'broadcasting',
          consumeFromWhere: 'first',
          offsetStore: store[kind],
          persistConsumerOffsetIntervalMs: 50,
          ...(kind === 'memory' ? {} : { instanceName }),
          handler: (message) => void seen.push(message.text()),
        });
        await consumer.start();
        return consumer;
      };
      const [first, second]: [string[], string[]] = [[], []];
      const one = await start('one', first);
      const two = await start('two', second);
      await sendTo(queues, numbered(300));
      await until('both have all', () => first.length >= 300 && second.length >= 300);
      for (const seen of [first, second]) expect(new Set(seen)).toEqual(new Set(numbered(300)));
      expect(one.assignment).toHaveLength(3);
      await two.close();
      await sendTo(queues, numbered(60, 300));
      await until('the one that stayed has the rest', () => first.length >= 360);
      const again: string[] = [];
      const back = await start('two', again);
      const missed = kind === 'memory' ? numbered(360) : numbered(60, 300);
      await until('the other one has what it missed', () => again.length >= missed.length);
      await sendTo(queues, numbered(3, 360));
      await until('and goes on', () => again.length >= missed.length + 3 && first.length >= 363);
      expect(new Set(again)).toEqual(new Set([...missed, ...numbered(3, 360)]));
      expect(again).toHaveLength(missed.length + 3);
      expect(first).toHaveLength(363);
      const admin = cluster.client().admin();
      // The group has no shared offsets in broadcasting mode.
      const [description] = await admin.describeGroup(topic);
      expect(description?.strategy).toBe('broadcasting');
      expect(description?.queues).toEqual([]);
      expect(description?.members).toHaveLength(2);
      await Promise.all([one.close(), back.close()]);
      if (kind === 'file') {
        const file = JSON.parse(readFileSync(join(directory, 'two', topic, 'offsets.json'), 'utf8')) as {
          offsets: { offset: number }[];
        };
        expect(file.offsets.map(({ offset }) => offset)).toEqual([121, 121, 121]);
      }
      if (kind === 'broker') expect(await admin.lag(`%BROADCAST%${topic}%two`)).toBe(0);
    },
  );

  test('a queue that is added is read by all, a message is given up after maxAttempts, a clustering member is refused', async () => {
    const topic = 'members-grows';
    await cluster.createTopic(topic, 1);
    const seen: string[][] = [[], []];
    const errors: string[] = [];
    const members: Consumer[] = [];
    for (const mine of seen) {
      const consumer = cluster.client().consumer({
        group: topic,
        topics: [topic],
        messageModel: 'broadcasting',
        consumeFromWhere: 'first',
        maxAttempts: 1,
        onError: (error) => void errors.push((error as Error).message),
        handler: (message) => {
          mine.push(`${message.queueId}/${message.offset}`);
          if (message.offset === 1) throw new Error(`no ${message.queueId}`);
        },
      });
      await consumer.start();
      members.push(consumer);
    }
    const refusals: unknown[] = [];
    const onError = (error: unknown): void => void refusals.push(error);
    const clustering = cluster.client().consumer({ group: topic, topics: [topic], handler: () => {}, onError });
    await until('both have joined', () => members.every(({ assignment }) => assignment.length === 1));
    await clustering.start();
    await until('the clustering one is refused', () => refusals.length > 0);
    expect((refusals[0] as LedgerError).code).toBe('GROUP_MODE_CONFLICT');
    await clustering.close();
    await cluster.json('topic', 'update', topic, '--queues', '2');
    await until('both have the new queue', () => members.every(({ assignment }) => assignment.length === 2));
    await sendTo(
      dense(2).map((queueId) => ({ topic, brokerName: 'a', queueId })),
      numbered(6),
    );
    await until('both have all', () => seen.every((mine) => mine.length >= 6));
    for (const mine of seen) expect(new Set(mine)).toEqual(new Set(['0/0', '0/1', '0/2', '1/0', '1/1', '1/2']));
    await until('failures were told', () => errors.length >= 4);
    expect(errors.toSorted((a, b) => (a < b ? -1 : 1))).toEqual(['no 0', 'no 0', 'no 1', 'no 1']);
    // Failed messages are dropped, so none waits for a retry.
    await until('nothing is held', () => members.every(({ heldMessages }) => heldMessages === 0));
    expect(seen.map((mine) => mine.length)).toEqual([6, 6]);
    await Promise.all(members.map((consumer) => consumer.close()));
  });
});

describe('global order', () => {
  test('one queue in all: whoever consumes, before and after a member and the leader went, all messages come in one order', async () => {
    const topic = 'order-global';
    const [queue] = (await cluster.createTopic(topic, 1)) as [MessageQueue];
    const handled: { offset: number; text: string; member: string }[] = [];
    const leaving = Promise.withResolvers<void>();
    const members: Consumer[] = [];
    for (let i = 0; i < 3; i++) {
      const consumer: Consumer = cluster.client().consumer({
        group: topic,
        topics: [topic],
        consumeFromWhere: 'first',
        ordered: true,
        handler: async (message) => {
          const { offset } = message;
          // The first owner must not finish before it is closed.
          if (offset === 50) await leaving.promise;
          // Durations vary, so that concurrent handlers would finish out of order.
          for (let turns = 3 - (offset % 3); turns > 0; turns--)
            await new Promise<void>((resolve) => setImmediate(resolve));
          handled.push({ offset, text: message.text(), member: consumer.member });
        },
      });
      members.push(consumer);
      await consumer.start();
    }
    const owner = (): Consumer | undefined => members.find(({ assignment }) => assignment.length === 1);
    await until('it has an owner', () => owner() !== undefined);
    const producers = [cluster.client().producer(), cluster.client().producer()];
    const EACH = 400;
    const sends = producers.flatMap((producer, p) =>
      numbered(EACH).map((body) => producer.send({ topic, body: `${p}/${body}` })),
    );
    await until('some are handled', () => handled.length >= 50);
    const first = owner() as Consumer;
    const closed = first.close();
    leaving.resolve();
    await Promise.all([closed, cluster.cli('raft', 'transfer')]);
    await Promise.all(sends);
    await until('all are handled', () => handled.length >= 2 * EACH);
    expect(handled.map(({ offset }) => offset)).toEqual(dense(2 * EACH));
    expect(new Set(handled.map(({ member }) => member)).size).toBe(2);
    // Pipelined sends of one producer keep their order, whatever other producers send in between.
    for (const p of [0, 1]) {
      const own = handled.filter(({ text }) => text.startsWith(`${p}/`)).map(({ text }) => text.slice(2));
      expect(own).toEqual(numbered(EACH));
    }
    expect(await client().pullConsumer().range(queue)).toMatchObject({ maxOffset: 2 * EACH });
    await Promise.all([...members, ...producers].map((one) => one.close()));
  });
});

describe('throughput', () => {
  test('concurrency changed live, and scale-out from 1 to 4 members, on a slow handler', async () => {
    const topic = 'scaling-scale';
    const queues = await cluster.createTopic(topic, 8);
    const WINDOW_MS = 1_000;
    // Long enough that delays of a busy machine hardly matter.
    const HANDLER_MS = 20;
    await sendTo(queues, numbered(1_600));
    let handled = 0;
    const join = async (): Promise<Consumer> => {
      const consumer = client().consumer({
        group: topic,
        topics: [topic],
        consumeFromWhere: 'first',
        concurrency: 1,
        handler: async () => {
          await sleep(HANDLER_MS);
          handled += 1;
        },
      });
      await consumer.start();
      return consumer;
    };
    const rate = async (): Promise<number> => {
      const [startMs, before] = [performance.now(), handled];
      await sleep(WINDOW_MS);
      return (handled - before) / ((performance.now() - startMs) / 1_000);
    };
    const one = await join();
    await until('it owns all', () => one.assignment.length === 8 && handled > 0);
    const single = await rate();
    one.setConcurrency(4);
    const wider = await rate();
    one.setConcurrency(1);
    const members = [one, await join(), await join(), await join()];
    await until('two queues each', () => members.every(({ assignment }) => assignment.length === 2));
    const scaled = await rate();
    console.log(
      `slow handler (${HANDLER_MS} ms): 1 member ${single.toFixed(0)}/s; concurrency 4: ${(wider / single).toFixed(2)} times as much; 4 members: ${(scaled / single).toFixed(2)} times (aim 3.5)`,
    );
    // The ideal factor is 4; a busy machine may reduce it.
    expect(wider / single).toBeGreaterThan(2.5);
    expect(scaled / single).toBeGreaterThan(2.5);
    const [statistics] = one.handlerStatistics();
    expect(statistics).toMatchObject({ group: topic, topic, failures: 0 });
    expect(statistics?.sumMs).toBeGreaterThan((statistics?.count ?? 0) * (HANDLER_MS - 1));
    await Promise.all(members.map((member) => member.close()));
  });
});
