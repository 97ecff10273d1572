import { describe, expect, test } from 'vitest';
import type { ReceivedMessage } from '../../../../src/client/messages/message.ts';
import type { Assignment, GroupJoinRequest } from '../../../../src/protocol/operations/groups.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

const assignment = (revoking: boolean): Assignment => {
  const queue = { topic: 't', queueId: 0 };
  return {
    group: 'cg',
    member: '',
    epoch: 1,
    queues: [{ ...queue, committedOffset: -1, epoch: 1 }],
    revoking: revoking ? [queue] : [],
  };
};

const FROM_LAST = { group: 'cg', topics: ['t'], consumeFromWhere: 'last' } as const;

describe('a new group that begins at the end', () => {
  test.each(['clustering', 'broadcasting'] as const)(
    '%s: what is sent right after start() comes, what was sent before does not',
    async (messageModel) => {
      const group = new ScriptedGroup();
      group.assignment = assignment(false);
      const client = group.client();
      const producer = client.producer();
      void producer.send({ topic: 't', body: 'before' });
      await group.clock.run(50);
      const seen: string[] = [];
      const consumer = client.consumer({
        ...FROM_LAST,
        messageModel,
        handler: (message) => void seen.push(message.text()),
      });
      void consumer.start().then(() => producer.send({ topic: 't', body: 'after' }));
      await group.clock.run(1_000);
      expect(seen).toEqual(['after']);
    },
  );

  test('start() waits for the place as long as a session lasts, and not for a consumer that closes', async () => {
    for (const closes of [false, true]) {
      const group = new ScriptedGroup();
      group.assignment = assignment(false);
      group.refuseRanges = 'NOT_READY';
      const consumer = group.client().consumer({ ...FROM_LAST, handler: () => {}, sessionTimeoutMs: 4_000 });
      let started = false;
      void consumer.start().then(() => {
        started = true;
      });
      await group.clock.run(3_000);
      expect(started).toBe(false);
      if (closes) void consumer.close();
      await group.clock.run(closes ? 0 : 1_500);
      expect(started).toBe(true);
    }
  });

  test('a queue that moves on before its place is known takes the place with it: the next owner would begin behind what was sent meanwhile', async () => {
    const group = new ScriptedGroup();
    group.assignment = assignment(true);
    const client = group.client();
    void client.producer().send({ topic: 't', body: 'before' });
    await group.clock.run(50);
    void client.consumer({ ...FROM_LAST, handler: () => {} }).start();
    await group.clock.run(500);
    expect(group.committed.get(0)).toBe(1);
  });

  test('a queue that was to move on and stays while its place is looked for is read', async () => {
    const group = new ScriptedGroup();
    group.assignment = assignment(false);
    group.refuseRanges = 'NO_PERMISSION';
    const client = group.client();
    const seen: string[] = [];
    void client.consumer({ ...FROM_LAST, handler: (message) => void seen.push(message.text()) }).start();
    await group.clock.run(500);
    group.assign(assignment(true));
    await group.clock.run(1_000);
    group.refuseRanges = null;
    group.assign(assignment(false));
    await group.clock.run(1_000);
    void client.producer().send({ topic: 't', body: 'after' });
    await group.clock.run(100);
    expect(seen).toEqual(['after']);
  });
});

describe('queues that are made while a consumer runs are read from their first message', () => {
  const owned = (...committed: number[]): Assignment => ({
    group: 'cg',
    member: '',
    epoch: 1 + committed.length,
    queues: committed.map((committedOffset, queueId) => ({ topic: 't', queueId, committedOffset, epoch: 1 })),
    revoking: [],
    placed: true,
  });

  test.each([undefined, 'last'] as const)('clustering, consumeFromWhere %s: also right after start()', async (from) => {
    const group = new ScriptedGroup();
    group.queues = 2;
    group.assignment = owned(0);
    const client = group.client();
    const seen: string[] = [];
    const handler = (message: ReceivedMessage): void => void seen.push(message.text());
    void client.consumer({ group: 'cg', topics: ['t'], handler, ...(from && { consumeFromWhere: from }) }).start();
    await group.clock.run(50);
    void client.producer().send({
      topic: 't',
      body: 'sent before the member hears of the queue',
      queue: { topic: 't', brokerName: 'g', queueId: 1 },
    });
    await group.clock.run(50);
    group.assign(owned(0, -1));
    await group.clock.run(500);
    expect(seen).toEqual(['sent before the member hears of the queue']);
    expect(group.committed.get(1)).toBe(1);
  });

  test('broadcasting', async () => {
    const group = new ScriptedGroup();
    group.assignment = { ...owned(), placed: false };
    const client = group.client({ routeRefreshMs: 1_000 });
    const seen: string[] = [];
    const consumer = client.consumer({
      group: 'cg',
      topics: ['t'],
      messageModel: 'broadcasting',
      handler: (m) => void seen.push(m.text()),
    });
    void consumer.start();
    await group.clock.run(50);
    group.queues = 2;
    void group
      .client()
      .producer()
      .send({ topic: 't', body: 'early', queue: { topic: 't', brokerName: 'g', queueId: 1 } });
    group.topicVersion = 2;
    await group.clock.run(2_000);
    expect(seen).toEqual(['early']);
  });

  test('the first join says where the group begins, a later one that everything is to come', async () => {
    const group = new ScriptedGroup();
    group.assignment = owned(0);
    void group
      .client()
      .consumer({ group: 'cg', topics: ['t'], consumeFromWhere: 'last', handler: () => {} })
      .start();
    await group.clock.run(100);
    group.elect(2);
    await group.clock.run(10_000);
    const joins = group.requests
      .filter(({ op }) => op === Op.groupJoin)
      .map(({ body }) => (body as GroupJoinRequest).begin?.from);
    expect([joins[0], joins.at(-1)]).toEqual(['last', 'first']);
  });
});
