import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { Op } from '../../../../../src/protocol/operations.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import { changedTopic } from '../../../../tools/support/topic-requests.ts';

/** Three entries of start offsets. The next leader still commits the second one. */
const QUEUES = 8_100;
const JOIN = {
  group: 'g',
  member: 'm',
  topics: ['T'],
  strategy: 'sticky',
  sessionTimeoutMs: 10_000,
  begin: { from: 'last', timeMs: 0 },
};

const offsetsOf = (broker: BrokerHarness): number => broker.machine.groups.named('g')?.offsets.size ?? 0;

async function until(broker: BrokerHarness, isReached: () => boolean): Promise<void> {
  for (let turn = 0; turn < 100; turn++) {
    broker.replica.settle();
    await nextTurn();
    if (isReached()) return;
    broker.clock.runDeferred();
  }
  throw new Error('not reached');
}

/**
 * The leader changes after the first entry of start offsets, and the member joins again.
 * @returns the start offsets of `queueIds`
 */
async function joinAcrossFailover(broker: BrokerHarness, queueIds: number[]): Promise<unknown[]> {
  for (const queueId of queueIds) broker.sent(broker.session(), 'T', queueId, makeBatch({ count: 5 }));
  const before = offsetsOf(broker);
  broker.request(broker.session(), Op.groupJoin, JOIN as never);
  await until(broker, () => offsetsOf(broker) > before);
  broker.replica.follow(2);
  await nextTurn();
  broker.replica.leadReady(3);
  expect(offsetsOf(broker)).toBeLessThan(QUEUES);
  const session = broker.session();
  const id = broker.request(session, Op.groupJoin, JOIN as never);
  await until(broker, () => session.answers.has(id));
  const { queues } = session.answers.get(id) as { queues: { queueId: number; committedOffset: number }[] };
  return queueIds.map((queueId) => queues.find((queue) => queue.queueId === queueId)?.committedOffset);
}

test('a group begins at the end of every queue, also if the leader changes while its start offsets are committed', async () => {
  expect(await joinAcrossFailover(BrokerHarness.ready({ T: QUEUES }), [0, QUEUES - 2, QUEUES - 1])).toEqual([5, 5, 5]);
});

test('it still gets all messages of queues that were added after it began', async () => {
  const broker = BrokerHarness.ready({ T: 1 });
  broker.machine.groups.setOffset('g', 1, 0, 0);
  broker.ask(broker.session(), Op.topicPut, changedTopic(broker, 'T', { queues: QUEUES }));
  expect(await joinAcrossFailover(broker, [1, QUEUES - 2, QUEUES - 1])).toEqual([0, 0, 0]);
});
