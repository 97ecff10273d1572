import { queryObjects } from 'node:v8';
import { expect, onTestFinished, test, vi } from 'vitest';
import { atOnce, NO_LIMIT } from '../../../../../../src/base/task.ts';
import { NEWEST_FEATURE_LEVEL } from '../../../../../../src/broker/admin/settings/state/feature-level.ts';
import type { QueueState, TopicState } from '../../../../../../src/broker/admin/topics/state/topics.ts';
import { StateLimits } from '../../../../../../src/broker/limits.ts';
import { type Command, encodeCommand, type PlainCommand } from '../../../../../../src/broker/state/commands.ts';
import { BrokerStateMachine } from '../../../../../../src/broker/state/state-machine.ts';
import { MemberAssignments } from '../../../../../../src/broker/streams/groups/member-assignments.ts';
import { Rebalance } from '../../../../../../src/broker/streams/groups/state/group-rebalance.ts';
import type { GroupState } from '../../../../../../src/broker/streams/groups/state/groups.ts';
import { type AppliedEntry, EntryType } from '../../../../../../src/replica/types.ts';
import { MemoryIds, MemoryQueues } from '../../../../../tools/support/fake-stores.ts';
import { yieldEvery } from '../../../../../tools/support/pacing.ts';

const QUEUES = 200;
/** Number of offsets that each group has in the topics `gone` and `kept`. */
const OFFSETS = { all: [QUEUES, 0], half: [50, 50], few: [2, QUEUES], one: [1, 100], none: [0, 10] };
const DELETE: Command = { type: 'topicDelete', name: 'gone' };

function entryOf(state: BrokerStateMachine, command: Command): AppliedEntry {
  const index = state.appliedIndex + 1;
  const place = { index, term: 1, position: 4096 * index, logTimeMs: index };
  return { ...place, type: EntryType.command, topicId: 0, queueId: 0, body: encodeCommand(command) };
}

function prepared(state: BrokerStateMachine, command: Command, pause = (): void => undefined): AppliedEntry {
  const entry = entryOf(state, command);
  for (let steps = state.prepare(entry); steps !== null; steps = state.prepare(entry)) {
    do pause();
    while (steps.next().done !== true);
  }
  return entry;
}

/** The offsets of even queues are preset. */
function filled(): BrokerStateMachine {
  const state = new BrokerStateMachine({
    brokerName: 'a',
    queues: new MemoryQueues(),
    ids: new MemoryIds(),
    budget: yieldEvery(50),
  });
  state.apply(entryOf(state, { type: 'featureLevelRaise', level: NEWEST_FEATURE_LEVEL }));
  for (const [at, name] of ['gone', 'kept'].entries()) {
    state.apply(
      entryOf(state, { type: 'topicCreate', name, queues: QUEUES, perm: 6, messageType: 'normal', replication: 2 }),
    );
    const { id, queues } = state.topics.named(name) as TopicState;
    for (const [group, counts] of Object.entries(OFFSETS)) {
      for (let queueId = 0; queueId < (counts[at] as number); queueId++) {
        (queues[queueId] as QueueState).nextOffset = QUEUES;
        if (queueId % 2 === 0) state.groups.resetOffset(group, id, queueId, queueId, 1);
        else state.groups.setOffset(group, id, queueId, queueId);
      }
    }
  }
  return state;
}

test('a prepared deletion of a topic gives the same state, and deletes few offsets one by one', () => {
  const [plain, state] = [filled(), filled()];
  const before = state.snapshot();
  let pauses = 0;
  const entry = prepared(state, DELETE, () => pauses++);
  expect(pauses).toBeGreaterThan(5);
  expect(state.snapshot()).toEqual(before);
  const deletions = state.groups.all().map(({ offsets }) => vi.spyOn(offsets, 'delete'));
  state.apply(entry);
  expect(state.groups.all().map(({ offsets }) => offsets.size)).toEqual([0, QUEUES, 50, 10, 100]);
  expect(deletions.map(({ mock }) => mock.calls.length)).toEqual([0, 2, 0, 0, 1]);
  plain.apply(entry);
  expect(state.snapshot()).toEqual(plain.snapshot());
});

test('a snapshot that began before the deletion has the deleted offsets', () => {
  const state = filled();
  const steps = state.snapshotInSteps();
  state.apply(prepared(state, DELETE));
  expect(atOnce(steps)).toEqual(atOnce(filled().snapshotInSteps()));
});

test('the offsets that were prepared for another entry are not used', () => {
  const [plain, state] = [filled(), filled()];
  atOnce(state.groups.prepareTopic('kept', undefined, state.appliedIndex, NO_LIMIT));
  for (const each of [plain, state]) each.apply(entryOf(each, DELETE));
  expect(state.snapshot()).toEqual(plain.snapshot());
});

test('an assignment that is built during the deletion has the later commits', () => {
  const state = filled();
  const member = { member: 'm', address: '', topics: ['kept'], sessionTimeoutMs: 10_000 };
  state.apply(entryOf(state, { type: 'groupJoin', group: 'half', strategy: 'sticky', ...member }));
  const assignment = new MemberAssignments(state).of(state.groups.named('half') as GroupState, 'm');
  state.apply(prepared(state, DELETE));
  state.groups.setOffset('half', (state.topics.named('kept') as TopicState).id, 0, 7);
  expect(atOnce(assignment.build(NO_LIMIT)).queues[0]?.committedOffset).toBe(7);
});

test('a deletion leaves no preset queue of the topic', () => {
  const state = filled();
  state.apply(prepared(state, DELETE));
  expect(state.groups.all().map(({ preset }) => preset.size)).toEqual([0, QUEUES / 2, 25, 5, 50]);
});

test('a deletion that was prepared and not applied takes no offsets, also when another topic is deleted', () => {
  const [plain, state] = [filled(), filled()];
  atOnce(state.groups.prepareTopic('kept', undefined, state.appliedIndex, NO_LIMIT));
  for (const each of [plain, state]) each.groups.setOffset('half', 2, 0, 7);
  plain.apply(entryOf(plain, DELETE));
  state.apply(prepared(state, DELETE));
  expect(state.snapshot()).toEqual(plain.snapshot());
});

test('two deletions free capacity for exactly their offsets', () => {
  const state = filled();
  for (const name of ['gone', 'kept']) state.apply(prepared(state, { type: 'topicDelete', name }));
  vi.spyOn(StateLimits as { maxOffsets: number }, 'maxOffsets', 'get').mockReturnValue(1);
  onTestFinished(() => void vi.restoreAllMocks());
  expect([0, 1].map((queueId) => state.groups.setOffset('few', 3, queueId, 0))).toEqual([null, 'TOO_MANY']);
  expect(state.groups.all().map(({ offsets }) => offsets.size)).toEqual([0, 1, 0, 0, 0]);
});

const once = (command: PlainCommand): Command => ({
  type: 'once',
  client: 1,
  number: 1,
  open: 1,
  redo: false,
  note: [],
  command,
});

test('a deletion that turns out to be a repetition leaves no copies of offsets in memory', () => {
  const state = filled();
  state.apply(prepared(state, once({ type: 'setSetting', name: 'retentionMs', value: 0 })));
  const before = queryObjects(Map, { format: 'count' });
  const entry = prepared(state, once({ type: 'topicDelete', name: 'gone' }));
  expect(queryObjects(Map, { format: 'count' })).toBeGreaterThan(before);
  state.apply(entry);
  expect(queryObjects(Map, { format: 'count' })).toBe(before);
  expect(state.groups.named('half')?.offsets.size).toBe(100);
});

test('a join that turns out to be a repetition leaves no rebalance in memory', () => {
  const state = filled();
  const join = once({
    type: 'groupJoin',
    group: 'g',
    strategy: 'sticky',
    member: 'm',
    address: '',
    topics: ['kept'],
    sessionTimeoutMs: 10_000,
  });
  state.apply(prepared(state, join));
  const before = queryObjects(Rebalance, { format: 'count' });
  const entry = prepared(state, join);
  expect(queryObjects(Rebalance, { format: 'count' })).toBe(before + 1);
  state.apply(entry);
  expect(queryObjects(Rebalance, { format: 'count' })).toBe(before);
});
