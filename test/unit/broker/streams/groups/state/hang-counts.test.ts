import { describe, expect, test } from 'vitest';
import { encodeCommand } from '../../../../../../src/broker/state/commands.ts';
import { BrokerStateMachine } from '../../../../../../src/broker/state/state-machine.ts';
import type { AssignedQueue } from '../../../../../../src/protocol/operations/groups.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../../../src/replica/types.ts';
import { BrokerHarness, makeBatch } from '../../../../../tools/support/fake-broker.ts';
import type { FakeSession } from '../../../../../tools/support/fake-session.ts';
import { MemoryIds, MemoryQueues } from '../../../../../tools/support/fake-stores.ts';
import { newTopic } from '../../../../../tools/support/topic-requests.ts';

/** A group whose offset is at the first of five messages. */
function start(): BrokerHarness {
  const broker = new BrokerHarness();
  broker.replica.leadReady();
  broker.replica.settle();
  const session = broker.session();
  broker.ask(session, Op.topicPut, newTopic(broker, 'T'));
  broker.sent(session, 'T', 0, makeBatch({ count: 5 }));
  broker.request(session, Op.offsetCommit, {
    group: 'g',
    member: '',
    epoch: 0,
    offsets: [{ topic: 'T', queueId: 0, offset: 0 }],
  });
  broker.clock.advance(100);
  broker.replica.settle();
  return broker;
}

const owned = (
  broker: BrokerHarness,
  member: string,
  session: FakeSession = broker.session(),
): AssignedQueue | undefined => broker.join(session, 'g', member).queues[0];

/** The member's session ends. */
function expire(broker: BrokerHarness): void {
  broker.clock.advance(10_000);
  broker.replica.settle();
}

/** What leaders of feature level 7 wrote for a member that hung. */
function silence({ machine, replica }: BrokerHarness, member: string): void {
  const joinIndex = machine.groups.named('g')?.members.get(member)?.joinIndex ?? 0;
  replica.propose(EntryType.command, 0, 0, 0, encodeCommand({ type: 'groupSilence', group: 'g', member, joinIndex }));
  replica.settle();
}

describe('members that hang at a message', () => {
  test('are counted from an old log while the group stands there, over new leaders and saved states too', () => {
    const broker = start();
    expect(owned(broker, 'a')?.silentOwners).toBeUndefined();
    silence(broker, 'a');
    expect(owned(broker, 'b')?.silentOwners).toBe(1);
    silence(broker, 'b');
    broker.replica.follow(5);
    broker.replica.leadReady(6);
    const queue = owned(broker, 'c');
    expect(queue?.silentOwners).toBe(2);
    const copy = new BrokerStateMachine({ brokerName: 'broker-a', queues: new MemoryQueues(), ids: new MemoryIds() });
    copy.restore(broker.machine.snapshot());
    expect(copy.groups.hangCounts.pack()).toEqual(broker.machine.groups.hangCounts.pack());
    const session = broker.session();
    const offsets = [{ topic: 'T', queueId: 0, offset: 1 }];
    broker.request(session, Op.offsetCommit, { group: 'g', member: 'c', epoch: queue?.epoch ?? 0, offsets });
    broker.clock.advance(100);
    broker.replica.settle();
    expect(owned(broker, 'c')?.silentOwners).toBeUndefined();
  });

  test('count as dead, so that only a message that ran alone is blamed', () => {
    const broker = start();
    owned(broker, 'a');
    expire(broker);
    const session = broker.session();
    const { silentOwners, deadOwners, isCause, epoch } = owned(broker, 'b', session) as AssignedQueue;
    expect([silentOwners, deadOwners, isCause]).toEqual([undefined, 1, undefined]);

    broker.ask(session, Op.groupIsolate, { group: 'g', member: 'b', topic: 'T', queueId: 0, epoch, offset: 0 });
    expire(broker);
    expect(owned(broker, 'c')).toMatchObject({ deadOwners: 2, isCause: true });
  });
});

describe('members that die at a message', () => {
  /** Joins, and dies. @returns the queue as the member got it */
  function die(broker: BrokerHarness, member: string, isolates = false): AssignedQueue | undefined {
    const session = broker.session();
    const queue = owned(broker, member, session);
    if (isolates)
      broker.ask(session, Op.groupIsolate, {
        group: 'g',
        member,
        topic: 'T',
        queueId: 0,
        epoch: queue?.epoch ?? 0,
        offset: 0,
      });
    session.closed = true;
    broker.broker.closed(session);
    expire(broker);
    return queue;
  }

  test('are counted, and the message is the cause only after a death in isolation, also in a snapshot', () => {
    const broker = start();
    const got = [die(broker, 'a'), die(broker, 'b'), die(broker, 'c', true), die(broker, 'd')];
    expect(got.map((queue) => [queue?.deadOwners ?? 0, queue?.isCause ?? false])).toEqual([
      [0, false],
      [1, false],
      [2, false],
      [3, true],
    ]);
    const copy = new BrokerStateMachine({ brokerName: 'broker-a', queues: new MemoryQueues(), ids: new MemoryIds() });
    copy.restore(broker.machine.snapshot());
    expect(copy.groups.deathCounts.at('g', 65_536, 0)).toEqual({
      owners: 4,
      isIsolated: false,
      isCause: true,
      isSuspect: false,
    });
    expect(copy.groups.deathCounts.at('g', 65_536, 1).owners).toBe(0);
  });

  describe.each(['leaves', 'releases the queue'])('when an owner %s', (how) => {
    function handOver(broker: BrokerHarness, member: string, isolates = false): void {
      const session = broker.session();
      const queue = { topic: 'T', queueId: 0, epoch: owned(broker, member, session)?.epoch ?? 0, offset: 0 };
      if (isolates) broker.ask(session, Op.groupIsolate, { group: 'g', member, ...queue });
      if (how !== 'leaves') {
        owned(broker, 'next');
        broker.ask(session, Op.groupRelease, { group: 'g', member, queues: [queue] });
      }
      broker.ask(session, Op.groupLeave, { group: 'g', member });
    }

    test('the next one tries the message alone, so that short-lived owners do not wait at it for ever', () => {
      const broker = start();
      for (const member of ['a', 'b', 'c']) die(broker, member, member === 'c');
      handOver(broker, 'd');
      const queue = die(broker, 'next', true);
      expect([queue?.deadOwners, queue?.isCause]).toEqual([3, undefined]);
      expect(owned(broker, 'last')).toMatchObject({ deadOwners: 4, isCause: true });
    });

    test('a message that was blamed after a single death is still a suspect', () => {
      const broker = start();
      die(broker, 'a', true);
      handOver(broker, 'b');
      const queue = owned(broker, 'next');
      expect([queue?.deadOwners, queue?.isCause, queue?.isSuspect]).toEqual([1, undefined, true]);
    });

    test('its report does not blame the message for the death of the next one', () => {
      const broker = start();
      for (const member of ['a', 'b']) die(broker, member);
      handOver(broker, 'c', true);
      die(broker, 'next');
      const queue = owned(broker, 'last');
      expect([queue?.deadOwners, queue?.isCause]).toEqual([3, undefined]);
    });
  });

  test('the message stays the cause when a member leaves that does not own the queue', () => {
    const broker = start();
    for (const member of ['a', 'b', 'c']) die(broker, member, member === 'c');
    owned(broker, 'owner');
    owned(broker, 'other');
    broker.ask(broker.session(), Op.groupLeave, { group: 'g', member: 'other' });
    expect(owned(broker, 'owner')?.isCause).toBe(true);
  });

  test('a message whose report was withdrawn is not the cause', () => {
    const broker = start();
    const session = broker.session();
    const report = {
      group: 'g',
      member: 'a',
      topic: 'T',
      queueId: 0,
      epoch: owned(broker, 'a', session)?.epoch ?? 0,
      offset: 0,
    };
    broker.ask(session, Op.groupIsolate, report);
    broker.ask(session, Op.groupIsolate, { ...report, isOver: true });
    expire(broker);
    const queue = owned(broker, 'b');
    expect([queue?.deadOwners, queue?.isCause]).toEqual([1, undefined]);
  });

  test('only the owner can isolate, and only the message at the committed offset', () => {
    const broker = start();
    const session = broker.session();
    const request = {
      group: 'g',
      member: 'a',
      topic: 'T',
      queueId: 0,
      epoch: owned(broker, 'a', session)?.epoch ?? 0,
      offset: 0,
    };
    const ids = [{ offset: 1 }, { member: 'b' }].map((other) =>
      broker.request(session, Op.groupIsolate, { ...request, ...other }),
    );
    broker.replica.settle();
    expect(ids.map((id) => session.answers.get(id))).toEqual(['FENCED', 'UNKNOWN_MEMBER']);
  });
});
