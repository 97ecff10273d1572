/** A group needs the messages of a queue in which it has no offset, even if another group has consumed them. */
import { expect, test } from 'vitest';
import { Op } from '../../../../../src/protocol/operations.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { CrowdedDisk } from './crowded-disk.ts';

const POP = {
  queueId: -1,
  maxMessages: 1,
  maxBytes: 1 << 20,
  invisibleMs: 60_000,
  waitMs: 0,
  maxAttempts: 16,
  tagHashes: [],
};

/** Fills more than two segments with messages to one queue of U, which the group `g` consumes. */
function fillU({ broker, session }: CrowdedDisk, queueId: number): void {
  for (let i = 0; i < 12; i++) broker.sent(session, 'U', queueId, makeBatch({ bodyBytes: 14_000 }));
  broker.machine.groups.setOffset('g', 2, queueId, 12);
}

test('a group that has begun only other queues of the topic keeps the segments, until it has consumed them', async () => {
  const disk = new CrowdedDisk(2);
  const { groups } = disk.broker.machine;
  groups.setOffset('away', 2, 0, 0);
  fillU(disk, 1);
  await disk.check();
  expect(disk.deletedSegments).toBe(0);
  groups.setOffset('away', 2, 1, 12);
  await disk.check();
  expect(disk.deletedSegments).toBe(2);
});

test('a group of another topic, and an empty queue without an offset, keep no segment', async () => {
  const disk = new CrowdedDisk(2);
  disk.broker.machine.groups.setOffset('other', 1, 0, 0);
  fillU(disk, 1);
  await disk.check();
  expect(disk.deletedSegments).toBe(2);
});

test('the start of a pop group that a failover has interrupted keeps the young queues that it has not reached', async () => {
  const disk = new CrowdedDisk(4_500);
  const { broker, session } = disk;
  const { replica, machine } = broker;
  fillU(disk, 4_400);
  broker.request(session, Op.pop, { ...POP, group: 'p', topic: 'U', from: 'last', young: true, ordered: false });
  replica.commit();
  replica.follow(2);
  replica.leadReady(3);
  await disk.settle();
  const begun = machine.groups.named('p')?.offsets.size ?? 0;
  expect([begun > 0, begun < 4_400]).toEqual([true, true]);
  await disk.check();
  expect(disk.deletedSegments).toBe(0);
});

test('a broadcasting member keeps the segments of its topic, unless the broker has its offsets', async () => {
  const disk = new CrowdedDisk();
  const { broker, session } = disk;
  const join = {
    group: 'all',
    member: 'm',
    topics: ['U'],
    strategy: 'broadcasting',
    sessionTimeoutMs: 60_000,
  } as const;
  broker.ask(session, Op.groupJoin, join);
  expect(broker.machine.groups.named('all')?.members.size).toBe(1);
  fillU(disk, 0);
  await disk.check();
  expect(disk.deletedSegments).toBe(0);
  broker.machine.groups.setOffset('%BROADCAST%all%web-1', 2, 0, 12);
  await disk.check();
  expect(disk.deletedSegments).toBe(2);
});
