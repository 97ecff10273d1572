/**
 * A trim of consumed segments follows every entry that was proposed before it, also those that its search has not seen.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { queueKey } from '../../../../../src/broker/admin/topics/state/topics.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { CrowdedDisk, SEGMENT } from './crowded-disk.ts';

type Action = (disk: CrowdedDisk) => unknown;

const KEY = { client: 1, number: 1, open: 1 };
const POP = {
  topic: 'T',
  queueId: 0,
  maxMessages: 1,
  maxBytes: 1 << 20,
  invisibleMs: 60_000,
  waitMs: 0,
  maxAttempts: 16,
  tagHashes: [],
};
const JOIN = { member: 'm', topics: ['T'], strategy: 'sticky', sessionTimeoutMs: 60_000 } as const;

const reset =
  (offset: number, group = 'g'): Action =>
  ({ broker, session }) =>
    broker.request(session, Op.groupResetOffset, { group, topic: 'T', queueId: 0, offset });
const commit =
  (group: string, offset: number): Action =>
  ({ broker, session }) =>
    broker.request(
      session,
      Op.offsetCommit,
      { group, member: '', epoch: 0, offsets: [{ topic: 'T', queueId: 0, offset }] },
      undefined,
      KEY,
    );
const pop =
  (group: string): Action =>
  ({ broker, session }) =>
    broker.request(session, Op.pop, { ...POP, group, from: 'first', ordered: false });
const join: Action = ({ broker, session }) =>
  broker.request(session, Op.groupJoin, { ...JOIN, group: 'new', begin: { from: 'first', timeMs: 0 } });

/** The group `g` has consumed the first 10 of 12 messages, and so two segments. */
function consumed(queuesOfU?: number): CrowdedDisk {
  const disk = new CrowdedDisk(queuesOfU);
  disk.fill(12);
  disk.broker.machine.groups.setOffset('g', 1, 0, 10);
  return disk;
}

/** @param action its entries are in flight during the search @returns the first offset after the check */
async function firstOffsetAfter(action: Action, disk = consumed()): Promise<number | undefined> {
  await action(disk);
  await nextTurn();
  expect(disk.broker.replica.allApplied()).toBe(false);
  await disk.check();
  return disk.firstOffset;
}

test.each<[string, Action]>([
  ['a reset to an earlier offset', reset(0)],
  ['a reset of a new group', reset(0, 'new')],
  ['the first commit of a group', commit('new', 0)],
  ['the first pop of a group', pop('new')],
  ['the join of a new group', join],
  [
    'the start offset of a group that has joined',
    (disk) => {
      join(disk);
      disk.broker.replica.commit();
    },
  ],
  [
    'the commit of a group that is being deleted',
    (disk) => {
      disk.broker.request(disk.session, Op.groupDelete, { group: 'g', deadLetters: false });
      commit('g', 0)(disk);
    },
  ],
])('no message is deleted as consumed while %s is not applied', async (_, action) => {
  expect(await firstOffsetAfter(action)).toBe(0);
});

test.each<[string, Action]>([
  ['a reset to a later offset', reset(11)],
  ['an ordinary commit', commit('g', 11)],
  ['a repeated commit', commit('g', 10)],
  ['an ordinary pop', pop('g')],
])('%s that is not applied does not delay the trim', async (_, action) => {
  expect(await firstOffsetAfter(action)).toBe(8);
});

test('a later check deletes the segments before the offset of the reset', async () => {
  const disk = consumed();
  expect(await firstOffsetAfter(reset(5), disk)).toBe(0);
  await disk.check();
  expect(disk.firstOffset).toBe(4);
});

test('a reset that is proposed during the last copy prevents the trim', async () => {
  const disk = new CrowdedDisk();
  const { broker, session } = disk;
  const { replica, clock } = broker;
  broker.sent(session, 'T', 0, makeBatch({ half: 'producers', producerId: 7 }));
  disk.fill(12);
  await disk.beginCheck();
  const hasMoved = (): boolean => !broker.machine.transactions.halfMessages.referBefore(SEGMENT);
  for (let turn = 0; turn < 50 && !hasMoved(); turn++) {
    await nextTurn();
    clock.runDeferred();
    replica.settle();
  }
  expect([hasMoved(), disk.firstOffset]).toEqual([true, 0]);
  reset(0)(disk);
  for (let turn = 0; turn < 20; turn++) {
    await nextTurn();
    clock.runDeferred();
  }
  await disk.settle();
  expect(disk.firstOffset).toBe(0);
});

test('a group whose member owns a queue and has no offset there yet has consumed nothing', async () => {
  const disk = consumed();
  disk.run({ type: 'groupJoin', group: 'new', address: '', ...JOIN });
  await disk.check();
  expect(disk.firstOffset).toBe(0);
});

test('a popped message that is not acknowledged is not consumed, even if a commit has passed it', async () => {
  const disk = consumed();
  disk.run({ type: 'popTake', group: 'p', topicId: 1, queueId: 0, from: 0, count: 2, invisibleMs: 60_000 });
  disk.run({ type: 'offsetCommit', commits: [['p', '', [[1, 0, 12, 0]]]] });
  await disk.check();
  expect(disk.firstOffset).toBe(0);
});

/** So many offsets make the search pause. */
const MANY = 15_000;

async function inPausedSearch(): Promise<CrowdedDisk> {
  const disk = consumed(MANY);
  for (let queueId = 0; queueId < MANY; queueId++) disk.broker.machine.groups.setOffset('g', 2, queueId, 0);
  await disk.beginCheck();
  expect(disk.broker.replica.allApplied()).toBe(true);
  return disk;
}

test('a join that is applied during the search prevents the trim', async () => {
  const disk = await inPausedSearch();
  disk.run({ type: 'groupJoin', group: 'a', address: '', ...JOIN });
  await disk.settle();
  expect(disk.firstOffset).toBe(0);
});

test.each([true, false])(
  'the reset of an earlier leadership prevents the trim; the leader is ready again: %s',
  async (isReady) => {
    const disk = await inPausedSearch();
    const { replica } = disk.broker;
    reset(0)(disk);
    replica.follow(2);
    replica.lead(3);
    if (isReady) replica.commit();
    await disk.settle();
    expect(disk.firstOffset).toBe(0);
  },
);

test('a reset that arrives in a snapshot during the search prevents the trim', async () => {
  const disk = await inPausedSearch();
  const { machine, replica } = disk.broker;
  replica.follow(2);
  const offsets = machine.groups.named('g')?.offsets;
  offsets?.set(queueKey(1, 0), 0);
  const snapshot = machine.snapshot();
  offsets?.set(queueKey(1, 0), 10);
  machine.restore(snapshot);
  replica.leadReady(3);
  await disk.settle();
  expect(disk.firstOffset).toBe(0);
});
