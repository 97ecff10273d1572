import { queryObjects } from 'node:v8';
import { describe, expect, test } from 'vitest';
import type { Consumer } from '../../../../src/client/consuming/consumer.ts';
import { ProcessQueue } from '../../../../src/client/consuming/process-queue.ts';
import type { LedgerClient } from '../../../../src/client/ledger-client.ts';
import { ReceivedBatch, type ReceivedMessage } from '../../../../src/client/messages/message.ts';
import type { ConsumerOptions } from '../../../../src/client/options.ts';
import type { ConsumeContext } from '../../../../src/client/types.ts';
import type { LedgerError } from '../../../../src/protocol/errors.ts';
import type { Assignment, GroupJoinRequest } from '../../../../src/protocol/operations/groups.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

function assignment(
  epoch: number,
  queues: readonly { queueId: number; committedOffset: number; epoch?: number }[],
  revoking: number[] = [],
): Assignment {
  return {
    group: 'cg',
    member: 'test@1',
    epoch,
    queues: queues.map(({ queueId, committedOffset, epoch: own = 1 }) => ({
      topic: 't',
      queueId,
      committedOffset,
      epoch: own,
    })),
    revoking: revoking.map((queueId) => ({ topic: 't', queueId })),
  };
}

interface Setup {
  readonly group: ScriptedGroup;
  readonly client: LedgerClient;
  produce(bodies: readonly string[], queueId?: number): Promise<void>;
  consumer(options: Partial<ConsumerOptions>): Promise<Consumer>;
}
async function setup(first: Assignment, queues = 1): Promise<Setup> {
  const group = new ScriptedGroup();
  group.queues = queues;
  group.assignment = first;
  const client = group.client();
  const producer = client.producer();
  return {
    group,
    client,
    async produce(bodies, queueId = 0) {
      for (const body of bodies)
        void producer.send({ topic: 't', body, queue: { topic: 't', brokerName: 'g', queueId } });
      await group.clock.run(50);
    },
    async consumer(options) {
      const consumer = client.consumer({ group: 'cg', topics: ['t'], consumeFromWhere: 'first', ...options });
      const started = consumer.start();
      await group.clock.run(100);
      await started;
      return consumer;
    },
  };
}
const numbered = (count: number, from = 0): string[] => Array.from({ length: count }, (_, i) => `m${from + i}`);

describe('push consumer', () => {
  test('the retry queue is read from its first message on, wherever a new group starts in its topics', async () => {
    const queues = ['%RETRY%cg', 't'].map((topic, queueId) => ({ topic, queueId, committedOffset: -1, epoch: 1 }));
    const { group, produce, consumer } = await setup({ ...assignment(1, []), queues }, 2);
    await produce(numbered(3), 0);
    await produce(numbered(3), 1);
    const seen: string[] = [];
    await consumer({
      consumeFromWhere: 'last',
      handler: ({ queue, offset }) => void seen.push(`${queue.topic}@${offset}`),
    });
    await group.clock.run(500);
    expect(seen).toEqual(['%RETRY%cg@0', '%RETRY%cg@1', '%RETRY%cg@2']);
  });

  // Beginning at the end that the topic has when the consumer finds it would skip the messages sent before.
  test('what is sent to a topic that is made just after a consumer started is skipped by no default', async () => {
    const group = new ScriptedGroup();
    const { route } = group;
    const missing: string[] = [];
    group.route = () => ({ ...route.call(group), topics: [] });
    group.assignment = assignment(1, [{ queueId: 0, committedOffset: -1 }]);
    const seen: string[] = [];
    const consumer = group.client().consumer({
      group: 'cg',
      topics: ['t'],
      handler: (message) => void seen.push(message.text()),
      onError: (error) => void missing.push((error as LedgerError).code),
    });
    const started = consumer.start();
    await group.clock.run(500);
    await started;
    expect(missing).toEqual(['TOPIC_NOT_FOUND']);
    group.route = route;
    const producer = group.client({ clientId: 'other' }).producer();
    for (const body of numbered(3)) void producer.send({ topic: 't', body });
    await group.clock.run(4_000);
    expect(seen).toEqual(numbered(3));
  });

  // Beginning at the end that the queue has when the consumer learns of it would skip the messages sent before.
  test('what is sent to a queue that is added while a consumer runs is skipped by no default', async () => {
    const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: -1 }]), 3);
    await produce(['old'], 0);
    await produce(['old'], 2);
    await group.clock.run(1_000);
    const seen: string[] = [];
    await consumer({
      consumeFromWhere: 'last',
      handler: ({ queue, offset }) => void seen.push(`${queue.queueId}@${offset}`),
    });
    await group.clock.run(10_000);
    await produce(numbered(3), 1);
    await produce(numbered(2), 2);
    group.assign(
      assignment(
        2,
        [0, 1, 2].map((queueId) => ({ queueId, committedOffset: -1 })),
      ),
    );
    await group.clock.run(1_000);
    expect([...seen].sort((a, b) => (a < b ? -1 : 1))).toEqual(['1@0', '1@1', '1@2', '2@1', '2@2']);
  });

  test('a listener gets every message in order; offsets are committed', async () => {
    const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: -1 }]));
    const seen: string[] = [];
    await consumer({ handler: (message) => void seen.push(message.text()) });
    await produce(numbered(50));
    await produce(numbered(50, 50));
    await group.clock.run(500);
    expect(seen).toEqual(numbered(100));
    expect(group.committed.get(0)).toBe(100);
  });

  test('an idle queue is one parked pull, not a loop', async () => {
    const { group, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
    await consumer({ handler: () => {} });
    await group.clock.run(10_000);
    expect(group.requests.filter(({ op }) => op === Op.pull)).toHaveLength(1);
  });

  test('nothing is committed before the handler is done', async () => {
    const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
    const done: (() => void)[] = [];
    await consumer({ handler: () => new Promise<void>((resolve) => done.push(resolve)), concurrency: 3 });
    await produce(numbered(5));
    await group.clock.run(1_000);
    expect(done).toHaveLength(3);
    expect(group.committed.get(0)).toBeUndefined();
    done[1]?.();
    await group.clock.run(1_000);
    expect(group.committed.get(0)).toBeUndefined();
    done[0]?.();
    await group.clock.run(1_000);
    expect(group.committed.get(0)).toBe(2);
  });

  test('a loop commits what it has acknowledged, and not the message that it was left on', async () => {
    const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
    const iterated = await consumer({});
    await produce(numbered(3));
    const seen: string[] = [];
    const loop = (async () => {
      for await (const message of iterated) {
        seen.push(message.text());
        if (seen.length === 3) break;
        await message.ack();
      }
    })();
    await group.clock.run(500);
    await loop;
    await group.clock.run(500);
    expect(seen).toEqual(numbered(3));
    expect(group.committed.get(0)).toBe(2);
  });

  test.each([false, true])(
    'a loop that is begun again has the message that the last one was left on, and goes on (ordered: %s)',
    async (ordered) => {
      const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
      const iterated = await consumer({ ordered, prefetchMessagesPerQueue: 10, pullBatchSize: 5 });
      for (const body of numbered(40)) await produce([body]);
      const seen: string[] = [];
      const loop = async (): Promise<void> => {
        for await (const message of iterated) {
          seen.push(message.text());
          if (seen.length === 1) throw new Error('left');
          await message.ack();
        }
      };
      const left = loop().catch(() => loop());
      await group.clock.run(2_000);
      expect(seen[0]).toBe('m0');
      expect(seen.slice(1)).toEqual(numbered(40));
      expect(group.committed.get(0)).toBeGreaterThanOrEqual(39);
      const closed = iterated.close();
      await group.clock.run(100);
      await Promise.all([closed, left]);
    },
  );

  test('a leader that takes no entry for a moment, as it hands over: what is done is committed, and the group left', async () => {
    const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
    const made = await consumer({ handler: () => {}, commitIntervalMs: 60_000 });
    await produce(numbered(5));
    group.refuseCommands = 'BUSY';
    const closed = made.close();
    await group.clock.run(100);
    expect(group.committed.get(0)).toBeUndefined();
    group.refuseCommands = null;
    await group.clock.run(1_000);
    await closed;
    expect(group.committed.get(0)).toBe(5);
  });

  test('a failed handler is called again with the same message; its offset stays', async () => {
    const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
    const attempts: number[] = [];
    const seen: string[] = [];
    await consumer({
      handler: (message, context) => {
        if (message.offset === 1) {
          attempts.push(context.reconsumeTimes);
          if (attempts.length < 3) throw new Error('not yet');
        }
        seen.push(message.text());
      },
    });
    await produce(numbered(4));
    expect(seen).toEqual(['m0', 'm2', 'm3']);
    expect(group.committed.get(0) ?? 0).toBeLessThanOrEqual(1);
    await group.clock.run(10_000);
    expect(attempts).toEqual([0, 1, 2]);
    expect(seen).toEqual(['m0', 'm2', 'm3', 'm1']);
    expect(group.committed.get(0)).toBe(4);
  });

  test('prefetch stops at its bounds and goes on when messages are done', async () => {
    const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
    const done: (() => void)[] = [];
    const made = await consumer({
      handler: () => new Promise<void>((resolve) => done.push(resolve)),
      concurrency: 1,
      prefetchMessagesPerQueue: 10,
      pullBatchSize: 5,
    });
    for (let i = 0; i < 40; i++) await produce([`m${i}`]);
    expect(made.heldMessages).toBe(10);
    for (let i = 0; i < 40; i++) {
      done[i]?.();
      await group.clock.run(20);
    }
    expect(done).toHaveLength(40);
    expect(made.heldMessages).toBe(0);
  });

  test('a rate cap holds within 10 %, and nothing is lost', async () => {
    const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
    let seen = 0;
    await produce(numbered(3_000));
    await consumer({ handler: () => void seen++, maxMessagesPerSecond: 500 });
    const before = seen;
    await group.clock.run(4_000);
    expect(seen - before).toBeGreaterThanOrEqual(1_800);
    expect(seen - before).toBeLessThanOrEqual(2_200);
    await group.clock.run(4_000);
    expect(seen).toBe(3_000);
  });

  test('a batch handler gets up to consumeMessageBatchMaxSize', async () => {
    const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
    const sizes: number[] = [];
    await produce(numbered(10));
    await consumer({ batchHandler: (messages) => void sizes.push(messages.length), consumerMessageBatchMaxSize: 4 });
    await group.clock.run(200);
    expect(sizes).toEqual([4, 4, 2]);
  });

  test('a revoked queue is released with its final offset once its handler is done; nothing new starts', async () => {
    const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
    const done: (() => void)[] = [];
    const made = await consumer({ handler: () => new Promise<void>((resolve) => done.push(resolve)), concurrency: 1 });
    await produce(numbered(5));
    group.assign(assignment(2, [{ queueId: 0, committedOffset: 0 }], [0]));
    await group.clock.run(500);
    const releases = (): unknown[] => group.requests.filter(({ op }) => op === Op.groupRelease).map(({ body }) => body);
    expect(releases()).toEqual([]);
    done[0]?.();
    await group.clock.run(500);
    expect(releases()).toEqual([
      { group: 'cg', member: made.member, queues: [{ topic: 't', queueId: 0, epoch: 1, offset: 1 }] },
    ]);
    expect(done).toHaveLength(1);
    expect(made.assignment).toEqual([]);
    expect(made.heldMessages).toBe(0);
  });

  test('a queue that moves on while its start is looked for is not kept', async () => {
    const { group, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]), 2);
    const made = await consumer({ handler: () => {} });
    const before = queryObjects(ProcessQueue, { format: 'count' });
    const lookups = (): number => group.requests.filter(({ op }) => op === Op.queueRange).length;
    for (let epoch = 2; epoch < 12; epoch++) {
      const kept = { queueId: 0, committedOffset: 0 };
      group.assign(assignment(epoch, epoch % 2 === 0 ? [kept, { queueId: 1, committedOffset: -1, epoch }] : [kept]));
    }
    await group.clock.run(1_000);
    expect(lookups()).toBe(5);
    expect(made.assignment.map(({ queueId }) => queueId)).toEqual([0]);
    expect(queryObjects(ProcessQueue, { format: 'count' })).toBeLessThanOrEqual(before);
  });

  test('what is done is let go: an idle queue keeps no messages alive', async () => {
    const { produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
    let handled = 0;
    const before = queryObjects(ReceivedBatch, { format: 'count' });
    await consumer({ handler: () => void handled++ });
    for (const body of numbered(30)) await produce([body]);
    expect(handled).toBe(30);
    expect(queryObjects(ReceivedBatch, { format: 'count' }) - before).toBeLessThan(3);
  });

  test('an older assignment does not undo a newer one', async () => {
    const { group, consumer } = await setup(assignment(5, [{ queueId: 0, committedOffset: 0 }]), 2);
    const made = await consumer({ handler: () => {} });
    group.assign(assignment(4, [{ queueId: 1, committedOffset: 0 }]));
    await group.clock.run(100);
    expect(made.assignment.map(({ queueId }) => queueId)).toEqual([0]);
    group.assign(assignment(6, [{ queueId: 1, committedOffset: 0, epoch: 6 }]));
    await group.clock.run(100);
    expect(made.assignment.map(({ queueId }) => queueId)).toEqual([1]);
  });

  test.each([
    ['native', {}, 10_000, 3_000],
    ["RocketMQ's", { sessionTimeoutMs: 120_000, heartbeatIntervalMs: 30_000 }, 120_000, 30_000],
  ])(
    '%s session times: the join says them, heartbeats keep them',
    async (_whose, options, sessionTimeoutMs, heartbeatMs) => {
      const { group, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
      await consumer({ handler: () => {}, ...options });
      await group.clock.run(5 * heartbeatMs + 1_000);
      const joins = group.requests.filter(({ op }) => op === Op.groupJoin).map(({ body }) => body as GroupJoinRequest);
      expect(joins.map((join) => join.sessionTimeoutMs)).toEqual([sessionTimeoutMs]);
      const beats = group.requests.filter(({ op }) => op === Op.groupHeartbeat).map(({ atMs }) => atMs);
      expect(beats).toHaveLength(5);
      for (let i = 1; i < beats.length; i++)
        expect(Math.abs((beats[i] as number) - (beats[i - 1] as number) - heartbeatMs)).toBeLessThan(50);
    },
  );

  test('a new leader: the member joins it, nothing is delivered twice, commits go on', async () => {
    const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
    const seen: string[] = [];
    await consumer({ handler: (message) => void seen.push(message.text()) });
    await produce(numbered(20));
    group.kill(1);
    await group.clock.run(300);
    group.elect(2);
    await group.clock.run(3_000);
    await produce(numbered(20, 20));
    await group.clock.run(3_000);
    expect(seen).toEqual(numbered(40));
    expect(group.committed.get(0)).toBe(40);
  });

  test('refused ownership drops what no handler has started, and goes on after the next join', async () => {
    const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
    const seen: string[] = [];
    await consumer({ handler: (message) => void seen.push(message.text()) });
    const joins = (): number => group.requests.filter(({ op }) => op === Op.groupJoin).length;
    const before = joins();
    group.refusePulls = 'NOT_OWNER';
    await produce(numbered(3));
    await group.clock.run(2_000);
    expect(joins()).toBeGreaterThan(before);
    group.refusePulls = null;
    await produce(numbered(3, 3));
    await group.clock.run(3_000);
    expect(seen).toEqual(numbered(6));
  });

  test('close() waits for the handler, commits what is done and leaves', async () => {
    const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
    const done: (() => void)[] = [];
    const made = await consumer({ handler: () => new Promise<void>((resolve) => done.push(resolve)), concurrency: 1 });
    await produce(numbered(3));
    const closed = made.close();
    await group.clock.run(100);
    expect(group.requests.some(({ op }) => op === Op.groupLeave)).toBe(false);
    done[0]?.();
    await group.clock.run(100);
    await closed;
    expect(group.committed.get(0)).toBe(1);
    expect(group.requests.at(-1)?.op).toBe(Op.groupLeave);
  });

  test.each(['done', 'thrown'])(
    'close() notifies handlers at its beginning, so that they can end early: %s',
    async (how) => {
      const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
      const handler = (_message: ReceivedMessage, { signal }: ConsumeContext): Promise<void> =>
        new Promise((resolve, reject) =>
          signal.addEventListener('abort', () => (how === 'done' ? resolve() : reject(signal.reason))),
        );
      const made = await consumer({ handler, maxReconsumeTimes: 0 });
      await produce(['m0']);
      let closed = false;
      void made.close().then(() => {
        closed = true;
      });
      await group.clock.run(100);
      expect(closed).toBe(true);
      expect(group.committed.get(0) ?? 0).toBe(how === 'done' ? 1 : 0);
      // A send-back would make it a dead letter, because maxReconsumeTimes is 0.
      expect(group.requests.filter(({ op }) => op === Op.sendBack)).toEqual([]);
    },
  );

  test('closed while nobody leads, it is no member of the next leader: its queues would wait for its session to end', async () => {
    for (let closedMs = 0; closedMs < 1_000; closedMs += 50) {
      const { group, produce, client } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
      await produce(['m0']);
      const { leader } = group;
      group.leader = 0;
      const made = client.consumer({ group: 'cg', topics: ['t'], handler: () => {}, onError: () => {} });
      void made.start();
      await group.clock.run(100 + closedMs);
      void made.close();
      await group.clock.run(700);
      const from = group.requests.length;
      group.elect(leader);
      await group.clock.run(10_000);
      const asked = group.requests.slice(from).map(({ op }) => op);
      expect(asked.lastIndexOf(Op.groupLeave)).toBeGreaterThanOrEqual(asked.lastIndexOf(Op.groupJoin));
    }
  });

  test.each(['close', 'revoke'])(
    '%s: a message that waits for its next attempt is in no handler, and nobody waits for it',
    async (how) => {
      const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
      const handler = ({ offset }: ReceivedMessage): void => {
        if (offset === 1) throw new Error('not yet');
      };
      const made = await consumer({ ordered: true, suspendCurrentQueueTimeMillis: 30_000, handler, onError: () => {} });
      await produce(numbered(3));
      if (how === 'close') void made.close();
      else group.assign(assignment(2, [{ queueId: 0, committedOffset: 0 }], [0]));
      await group.clock.run(200);
      expect(group.requests.at(-1)?.op).toBe(how === 'close' ? Op.groupLeave : Op.groupRelease);
      expect(group.committed.get(0)).toBe(1);
    },
  );

  test('nor for one whose next attempt is due and finds no handler free', async () => {
    const both = [0, 1].map((queueId) => ({ queueId, committedOffset: 0 }));
    const { group, produce, consumer } = await setup(assignment(1, both), 2);
    const handler = ({ queueId }: ReceivedMessage): Promise<void> => {
      if (queueId === 0) throw new Error('not yet');
      return new Promise(() => {});
    };
    await consumer({ handler, concurrency: 1, reconsumeBackoffBaseMs: 500, onError: () => {} });
    await produce(['m0'], 0);
    await produce(['m1'], 1);
    await group.clock.run(1_000);
    group.assign(assignment(2, both, [0]));
    await group.clock.run(200);
    expect(group.requests.at(-1)?.op).toBe(Op.groupRelease);
  });

  test('ordered: one handler at a time for a queue', async () => {
    const { group, produce, consumer } = await setup(
      assignment(
        1,
        [0, 1].map((queueId) => ({ queueId, committedOffset: 0 })),
      ),
      2,
    );
    const running: number[] = [];
    let most = 0;
    const done: (() => void)[] = [];
    await consumer({
      ordered: true,
      handler: async ({ queueId }) => {
        running.push(queueId);
        most = Math.max(most, running.length);
        expect(new Set(running).size).toBe(running.length);
        await new Promise<void>((resolve) => done.push(resolve));
        running.splice(running.indexOf(queueId), 1);
      },
    });
    await produce(numbered(5), 0);
    await produce(numbered(5), 1);
    for (let i = 0; i < 10; i++) {
      done[i]?.();
      await group.clock.run(20);
    }
    expect(most).toBe(2);
    expect(group.committed.size).toBeGreaterThan(0);
  });

  test('ordered: a queue whose first message fails and fails keeps no other one from going on, however full it is', async () => {
    const both = [0, 1].map((queueId) => ({ queueId, committedOffset: 0 }));
    const { group, produce, consumer } = await setup(assignment(1, both), 2);
    let handled = 0;
    const handler = ({ queueId }: ReceivedMessage): void => {
      if (queueId === 0) throw new Error('not yet');
      handled++;
    };
    await consumer({ ordered: true, prefetchMessages: 10, pullBatchSize: 5, handler });
    for (const body of numbered(40)) await produce([body], 0);
    for (const body of numbered(20)) await produce([body], 1);
    await group.clock.run(1_000);
    expect(handled).toBe(20);
  });

  test('what is done behind a message in work is counted once when its queue goes', async () => {
    const { group, produce, consumer } = await setup(assignment(1, [{ queueId: 0, committedOffset: 0 }]));
    const handler = ({ offset }: ReceivedMessage): Promise<void> | void =>
      offset === 0 ? new Promise(() => {}) : undefined;
    const made = await consumer({ handler, concurrency: 4 });
    await produce(numbered(10));
    group.assign(assignment(2, []));
    await group.clock.run(100);
    expect([made.heldMessages, made.heldBytes]).toEqual([0, 0]);
  });
});

describe('pull consumer', () => {
  test('pulls at an offset and says where to go on', async () => {
    const { group, client, produce } = await setup(assignment(1, []));
    await produce(numbered(10));
    const puller = client.pullConsumer();
    const queue = { topic: 't', brokerName: 'g', queueId: 0 };
    const pulled = puller.pull(queue, 4);
    const range = puller.range(queue);
    await group.clock.run(50);
    expect((await pulled).messages.map((message) => message.text())).toEqual(numbered(6, 4));
    expect((await pulled).nextOffset).toBe(10);
    expect((await range).maxOffset).toBe(10);
  });
});
