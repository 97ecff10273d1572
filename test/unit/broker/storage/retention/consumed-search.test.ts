/** The search for consumed segments takes several turns, and entries are applied between them. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import { type Command, encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';

const SEGMENT = 64 * 1024;
const HOUR = 3_600_000;
/** Offsets in so many queues make the search pause. */
const OTHER_QUEUES = 15_000;

/**
 * The disk is 80 % full, and the group `g` has consumed all of the topic T.
 * @param meanwhile applied in the first pause of the search
 * @param whileCopying true: T has a half message that must be copied, and `meanwhile` is applied with that copy
 * @returns the first offset of T after the check
 */
async function firstOffsetAfter(
  meanwhile: Command,
  before: readonly Command[] = [],
  whileCopying = false,
): Promise<number | undefined> {
  const space = () => Promise.resolve({ freeBytes: 20_000_000, totalBytes: 100_000_000 });
  const broker = BrokerHarness.ready({ T: 1, U: OTHER_QUEUES }, {}, SEGMENT, {
    diskWatermark: { percent: null, space },
  });
  const { machine, replica, clock } = broker;
  const run = (command: Command): void => {
    replica.propose(EntryType.command, 0, 0, 0, encodeCommand(command));
    replica.settle();
  };
  run({ type: 'featureLevelRaise', level: NEWEST_FEATURE_LEVEL });
  for (const command of before) run(command);
  const session = broker.session();
  if (whileCopying) broker.sent(session, 'T', 0, makeBatch({ half: 'producers', producerId: 7 }));
  for (let i = 0; i < 12; i++) {
    if (i === 5) replica.passTime(2 * HOUR);
    broker.sent(session, 'T', 0, makeBatch({ bodyBytes: 14_000 }));
  }
  machine.groups.setOffset('g', 1, 0, 12);
  for (let queueId = 0; queueId < OTHER_QUEUES; queueId++) machine.groups.setOffset('g', 2, queueId, 0);
  clock.advance(1_000);
  await nextTurn();
  expect(broker.events).not.toContain('log cut proposed');
  const { propose } = replica;
  replica.propose = (...entry) => {
    const index = propose.apply(replica, entry);
    if (entry[0] === EntryType.relocated) queueMicrotask(() => run(meanwhile));
    return index;
  };
  if (!whileCopying) run(meanwhile);
  for (let turn = 0; turn < 50; turn++) {
    clock.runDeferred();
    replica.settle();
    await nextTurn();
  }
  return machine.topics.queue(1, 0)?.minOffset;
}

const commit = (group: string, offset: number): Command => ({
  type: 'offsetCommit',
  commits: [[group, '', [[1, 0, offset, 0]]]],
});
const retainFor = (value: number): Command => ({ type: 'setSetting', name: 'retentionMs', value });
const RESET: Command = { type: 'groupResetOffset', group: 'g', topicId: 1, queueId: 0, offset: 0 };
const POP: Command = { type: 'popTake', group: 'new', topicId: 1, queueId: 0, from: 0, count: 1, invisibleMs: 1_000 };

test('an ordinary commit during the search does not prevent the trim', async () => {
  expect(await firstOffsetAfter(commit('g', 12))).toBe(8);
});

test.each([
  ['an offset is reset backwards', RESET],
  ['a new group commits its first offset', commit('new', 0)],
  ['a new group pops', POP],
])('no message is deleted as consumed if %s during the search', async (_, command) => {
  expect(await firstOffsetAfter(command)).toBe(0);
});

test('a reset while a half message is copied prevents the trim, and a commit does not', async () => {
  expect(await firstOffsetAfter(commit('g', 12), [], true)).toBe(8);
  expect(await firstOffsetAfter(RESET, [], true)).toBe(0);
});

test('with the policy drop, segments that are too old are deleted although an offset is reset during the search', async () => {
  expect(
    await firstOffsetAfter(RESET, [retainFor(HOUR), { type: 'backlogPolicySet', topic: '*', policy: 'drop' }]),
  ).toBe(4);
  expect(await firstOffsetAfter(RESET, [retainFor(HOUR)])).toBe(0);
});

test('a retention that is raised during the search counts', async () => {
  expect(await firstOffsetAfter(retainFor(72 * HOUR), [retainFor(HOUR), commit('slow', 0)])).toBe(0);
});

test('segments that are too old are deleted although a new group interrupts the copies of every check', async () => {
  const space = () => Promise.resolve({ freeBytes: 20_000_000, totalBytes: 100_000_000 });
  const broker = BrokerHarness.ready({ T: 1, U: 1, K: 2_000 }, {}, SEGMENT, {
    diskWatermark: { percent: null, space },
  });
  const { machine, replica, clock } = broker;
  const run = (command: Command): void => {
    replica.propose(EntryType.command, 0, 0, 0, encodeCommand(command));
    replica.settle();
  };
  run({ type: 'featureLevelRaise', level: NEWEST_FEATURE_LEVEL });
  run(retainFor(HOUR));
  run({ type: 'retentionSet', name: 'K', retentionMs: 100 * HOUR, maxBytes: 1_000_000 });
  const session = broker.session();
  broker.sent(session, 'K', 0, makeBatch({ bodyBytes: 100 }));
  for (let i = 0; i < 12; i++) {
    if (i === 5) replica.passTime(2 * HOUR);
    broker.sent(session, 'T', 0, makeBatch({ bodyBytes: 14_000 }));
  }
  machine.groups.setOffset('g', 1, 0, 12);
  machine.groups.setOffset('g', 3, 0, 1);
  const { propose } = replica;
  replica.propose = (...entry) => {
    const index = propose.apply(replica, entry);
    if (entry[0] === EntryType.relocated)
      queueMicrotask(() => run({ type: 'offsetCommit', commits: [[`new${index}`, '', [[2, 0, 0, 0]]]] }));
    return index;
  };
  const firstOffsets = [];
  for (const waitMs of [1_000, 10_000]) {
    clock.advance(waitMs);
    await nextTurn();
    for (let turn = 0; turn < 50; turn++) {
      clock.runDeferred();
      replica.settle();
      await nextTurn();
    }
    firstOffsets.push(machine.topics.queue(1, 0)?.minOffset);
  }
  expect(firstOffsets).toEqual([0, 4]);
});
