import { describe, expect, test } from 'vitest';
import { YOUNG_QUEUE_BYTES } from '../../../../../src/broker/streams/offsets/group-starts.ts';
import type { Assignment, GroupJoinRequest } from '../../../../../src/protocol/operations/groups.ts';
import { Op, type ResponseBody } from '../../../../../src/protocol/operations.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import type { FakeSession } from '../../../../tools/support/fake-session.ts';
import type { MemoryQueue } from '../../../../tools/support/fake-stores.ts';
import { changedTopic, deletedTopic, newTopic } from '../../../../tools/support/topic-requests.ts';

type From = 'young' | 'first' | 'last';

/** Two queues with five messages each. */
function start(): BrokerHarness {
  const broker = BrokerHarness.ready({ T: 2 });
  for (const queueId of [0, 1]) broker.sent(broker.session(), 'T', queueId, makeBatch({ count: 5 }));
  return broker;
}

const asked = (member: string, from: From, topics = ['T']): GroupJoinRequest => {
  return { group: 'g', member, topics, strategy: 'sticky', sessionTimeoutMs: 10_000, begin: { from, timeMs: 0 } };
};

/** Commits proposed entries until the request is answered. */
async function settled(broker: BrokerHarness, session: FakeSession, requestId: number): Promise<unknown> {
  for (let turn = 0; turn < 20 && !session.answers.has(requestId); turn++) {
    broker.replica.settle();
    await Promise.resolve();
  }
  return session.answers.get(requestId);
}

async function join(broker: BrokerHarness, member: string, from: From, topics = ['T']): Promise<Assignment> {
  const session = broker.session();
  return (await settled(
    broker,
    session,
    broker.request(session, Op.groupJoin, asked(member, from, topics)),
  )) as Assignment;
}

const offsetsOf = ({ queues }: Assignment): number[] => queues.map(({ committedOffset }) => committedOffset);
const stored = (broker: BrokerHarness, topic: string, queueId: number): MemoryQueue =>
  broker.queues.open.get(`${topic}/${queueId}`) as MemoryQueue;

describe('where a new group begins', () => {
  test('at the first message while the queue is young, and at its end when the first was removed or lies far behind', async () => {
    const broker = start();
    expect(offsetsOf(await join(broker, 'm', 'young'))).toEqual([0, 0]);

    const cut = start();
    cut.machine.topics.named('T')?.queues[1]?.logBegins(2);
    expect(offsetsOf(await join(cut, 'm', 'young'))).toEqual([0, 5]);

    const old = start();
    old.markRead('T');
    for (const [queueId, behind] of [YOUNG_QUEUE_BYTES - 10_000, YOUNG_QUEUE_BYTES + 1].entries()) {
      const rows = stored(old, 'T', queueId).rows;
      rows[0] = { ...(rows[0] as (typeof rows)[number]), position: old.machine.endPosition - behind };
    }
    expect(offsetsOf(await join(old, 'm', 'young'))).toEqual([0, 5]);
  });

  test('`last` is the end of the queue, `first` the first retained message', async () => {
    const broker = start();
    expect(offsetsOf(await join(broker, 'm', 'last'))).toEqual([5, 5]);
    const cut = start();
    cut.machine.topics.named('T')?.queues[0]?.logBegins(2);
    expect(offsetsOf(await join(cut, 'm', 'first'))).toEqual([2, 0]);
  });

  test('the place is decided once: members that come later, and a new leader, find it', async () => {
    const broker = start();
    const first = broker.session();
    const second = broker.session();
    const ids = [
      broker.request(first, Op.groupJoin, asked('a', 'last')),
      broker.request(second, Op.groupJoin, asked('b', 'last')),
    ];
    broker.replica.settle();
    for (let turn = 0; turn < 20; turn++) await Promise.resolve();
    // Stored after the end offsets were looked up, and before any join was answered.
    broker.sent(broker.session(), 'T', 0, makeBatch({ count: 3 }));
    broker.sent(broker.session(), 'T', 1, makeBatch({ count: 3 }));
    const answers = [
      await settled(broker, first, ids[0] as number),
      await settled(broker, second, ids[1] as number),
    ] as Assignment[];
    expect(answers.map(({ placed }) => placed)).toEqual([true, true]);
    expect([...(broker.machine.groups.named('g')?.offsets.values() ?? [])]).toEqual([5, 5]);
    broker.replica.follow(2);
    broker.replica.leadReady(3);
    expect(new Set(offsetsOf(await join(broker, 'c', 'last')))).toEqual(new Set());
    expect([...(broker.machine.groups.named('g')?.offsets.values() ?? [])]).toEqual([5, 5]);
  });

  test('queues that were added while the whole group was stopped are read from their first message', async () => {
    const broker = start();
    await join(broker, 'm', 'last');
    const session = broker.session();
    broker.ask(session, Op.groupLeave, { group: 'g', member: 'm' });
    broker.ask(session, Op.topicPut, changedTopic(broker, 'T', { queues: 3 }));
    broker.sent(session, 'T', 2, makeBatch({ count: 4 }));
    expect(offsetsOf(await join(broker, 'm', 'last'))).toEqual([5, 5, 0]);
  });

  describe('after an operator set the offset of one queue', () => {
    const reset = (broker: BrokerHarness, queueId: number, offset: number): unknown =>
      broker.ask(broker.session(), Op.groupResetOffset, { group: 'g', topic: 'T', queueId, offset });
    const leave = (broker: BrokerHarness): unknown =>
      broker.ask(broker.session(), Op.groupLeave, { group: 'g', member: 'm' });
    const addQueue = (broker: BrokerHarness, queues: number): void => {
      broker.ask(broker.session(), Op.topicPut, changedTopic(broker, 'T', { queues }));
      broker.sent(broker.session(), 'T', queues - 1, makeBatch({ count: 4 }));
    };

    test('a new group begins in the others where it asks', async () => {
      for (const restarted of [false, true]) {
        const broker = start();
        reset(broker, 0, 2);
        if (restarted) broker.machine.restore(broker.machine.snapshot());
        expect(offsetsOf(await join(broker, 'm', 'last'))).toEqual([2, 5]);
      }
    });

    test('a group that has begun, even if it committed nothing since, gets all messages of queues that are added', async () => {
      const broker = start();
      for (const queueId of [0, 1]) reset(broker, queueId, 5);
      await join(broker, 'm', 'last');
      leave(broker);
      addQueue(broker, 3);
      expect(offsetsOf(await join(broker, 'm', 'last'))).toEqual([5, 5, 0]);
    });

    test('a stopped group gets all messages of the other queues that were added meanwhile', async () => {
      const broker = start();
      await join(broker, 'm', 'last');
      leave(broker);
      addQueue(broker, 3);
      addQueue(broker, 4);
      reset(broker, 3, 1);
      expect(offsetsOf(await join(broker, 'm', 'last'))).toEqual([5, 5, 0, 1]);
    });

    test('a topic that was created again is a new one', async () => {
      const broker = start();
      reset(broker, 0, 5);
      broker.ask(broker.session(), Op.topicPut, deletedTopic(broker, 'T'));
      broker.ask(broker.session(), Op.topicPut, newTopic(broker, 'T', { queues: 2 }));
      broker.sent(broker.session(), 'T', 1, makeBatch({ count: 3 }));
      expect(offsetsOf(await join(broker, 'm', 'last'))).toEqual([0, 3]);
    });
  });

  test('a member of an older release is left to find its places itself', () => {
    const broker = start();
    const answer = broker.join(broker.session(), 'g', 'm');
    expect([answer.placed, offsetsOf(answer)]).toEqual([undefined, [-1, -1]]);
  });

  test('who asks for the range of a queue hears where a new group would begin', () => {
    const broker = start();
    const ask = () =>
      broker.ask(broker.session(), Op.queueRange, {
        topic: 'T',
        queueId: 0,
        timeMs: 0,
        young: true,
      }) as ResponseBody<'queueRange'>;
    expect(ask().youngOffset).toBe(0);
    broker.machine.topics.named('T')?.queues[0]?.logBegins(1);
    expect(ask().youngOffset).toBe(5);
  });
});
