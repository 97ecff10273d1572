import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { type QueueState, queueKey } from '../../../../src/broker/admin/topics/state/topics.ts';
import { ConsumerRegistry } from '../../../../src/broker/jobs/pop/consumers/consumer-registry.ts';
import { groupDescription, groupLag } from '../../../../src/broker/streams/groups/describe.ts';
import type { GroupState } from '../../../../src/broker/streams/groups/state/groups.ts';
import type { Assignment, GroupLagResponse } from '../../../../src/protocol/operations/groups.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { BrokerHarness } from '../../../tools/support/fake-broker.ts';
import { yieldEvery } from '../../../tools/support/pacing.ts';
import { changedTopic } from '../../../tools/support/topic-requests.ts';

const QUEUES = 12_000;
const numbers = (length: number): number[] => Array.from({ length }, (_, i) => i);

/**
 * Each queue has two messages. The group owns those of T, and has consumed one message in each even queue of T, and in
 * U.
 */
function withGroup(): { leader: BrokerHarness; group: GroupState } {
  const leader = BrokerHarness.ready({ T: QUEUES, U: 1 });
  const { topics, groups } = leader.machine;
  leader.join(leader.session(), 'g', 'm');
  for (const queue of topics.all().flatMap(({ queues }): QueueState[] => queues)) {
    queue.nextOffset = 2;
    if (queue.queueId % 2 === 0) groups.setOffset('g', queue.topic.id, queue.queueId, 1);
  }
  leader.clock.runDeferred();
  return { leader, group: groups.named('g') as GroupState };
}

test('a large group is described in steps, each queue once and in order, also if one gets its first offset meanwhile', () => {
  const { leader, group } = withGroup();
  const sources = { state: leader.machine, replica: leader.replica, clock: leader.clock };
  const steps = groupDescription(group, sources, new ConsumerRegistry(leader.clock), yieldEvery(10_000));
  let count = 0;
  let step = steps.next();
  for (; step.done !== true; step = steps.next()) leader.machine.groups.setOffset('g', 1, 1 + 2 * count++, 1);
  expect(count).toBeGreaterThan(3);
  expect(step.value.queues.map(({ queueId }) => queueId)).toEqual([...numbers(QUEUES), 0]);
});

test('the lag of a large group is summed in steps', () => {
  const { leader, group } = withGroup();
  const steps = groupLag(group, leader.machine, yieldEvery(2_500));
  let count = 0;
  let step = steps.next();
  for (; step.done !== true; step = steps.next()) count++;
  expect([count > 5, step.value]).toEqual([true, 1.5 * QUEUES + 1]);
});

test('the backlog of a large group is read over several turns', async () => {
  const { leader } = withGroup();
  const session = leader.session();
  const id = leader.request(session, Op.groupLag, { group: 'g', topic: 'T' });
  let turns = 0;
  for (; !session.answers.has(id) && turns < 100; turns++) {
    leader.clock.endTurn();
    await nextTurn();
  }
  expect(turns).toBeGreaterThan(3);
  expect((session.answers.get(id) as GroupLagResponse).queues.map(({ lag }) => lag)).toEqual(
    numbers(QUEUES).map((i) => 1 + (i % 2)),
  );
});

test('the answer to a member that joins again costs no pass over the queues, until the group changes', async () => {
  const leader = BrokerHarness.ready({ T: 300 });
  const join = async (): Promise<Assignment> => {
    const session = leader.session();
    const request = { group: 'g', member: 'm', topics: ['T'], strategy: 'sticky', sessionTimeoutMs: 10_000 } as const;
    const id = leader.request(session, Op.groupJoin, { ...request, begin: { from: 'first', timeMs: 0 } });
    while (!session.answers.has(id)) {
      leader.replica.settle();
      await nextTurn();
    }
    return session.answers.get(id) as Assignment;
  };
  await join();
  const passes = vi.spyOn((leader.machine.groups.named('g') as GroupState).owned, 'values');
  expect((await join()).queues.length).toBe(300);
  expect(passes).not.toHaveBeenCalled();
  leader.ask(leader.session(), Op.topicPut, changedTopic(leader, 'T', { queues: 301 }));
  expect((await join()).queues.map(({ committedOffset }) => committedOffset)).toEqual(new Array(301).fill(0));
});

test('the search for start offsets in a large group has its own turns, before the commits and before the answer', async () => {
  const leader = BrokerHarness.ready({ T: QUEUES });
  const session = leader.session();
  const request = { group: 'g', member: 'm', topics: ['T'], strategy: 'sticky', sessionTimeoutMs: 10_000 } as const;
  const id = leader.request(session, Op.groupJoin, { ...request, begin: { from: 'first', timeMs: 0 } });
  const pauses = vi.spyOn(leader.scheduler, 'ownTurn').mock;
  const progress: unknown[] = [];
  for (let pause = 1; pause <= 3; pause++) {
    while (pauses.calls.length < pause && !session.answers.has(id)) {
      leader.clock.runDeferred();
      leader.replica.settle();
      await nextTurn();
    }
    progress.push([leader.machine.groups.named('g')?.offsets.size, session.answers.has(id)]);
  }
  expect(progress).toEqual([
    [0, false],
    [QUEUES, false],
    [QUEUES, true],
  ]);
});

test('a long search for start offsets pauses, and begins again if the group changes meanwhile', async () => {
  const leader = BrokerHarness.ready({ T: 40_000 });
  const { groups, topics } = leader.machine;
  const request = { group: 'g', member: 'm', topics: ['T'], strategy: 'sticky', sessionTimeoutMs: 10_000 } as const;
  for (const { topic, queueId } of topics.named('T')?.queues ?? []) groups.setOffset('g', topic.id, queueId, 0);
  const checks = vi.spyOn(groups, 'hasBegun');
  // The first queue has no offset, so the join needs a search.
  groups.named('g')?.offsets.delete(queueKey(1, 0));
  const session = leader.session();
  const id = leader.request(session, Op.groupJoin, { ...request, begin: { from: 'first', timeMs: 0 } });
  let turns = 0;
  const turn = async (): Promise<void> => {
    expect([++turns, session.answers.get(id)]).toEqual([Math.min(turns, 100), undefined]);
    leader.clock.runDeferred();
    leader.replica.settle();
    await nextTurn();
  };
  while (checks.mock.calls.length < 100) await turn();
  expect(checks.mock.calls.length).toBeLessThan(20_000);
  // The second search finds nothing in its first step. Then a queue of that step needs a start offset.
  while (checks.mock.calls.length < 41_000) await turn();
  const group = groups.named('g') as GroupState;
  group.offsets.delete(queueKey(1, 1));
  group.epoch++;
  checks.mockRestore();
  while (!session.answers.has(id)) await turn();
  expect(group.offsets.size).toBe(40_000);
});

/** A group of 60,000 queues, each with an offset, that has just changed. The leader has done nothing about it yet. */
function withChangedGroup() {
  const leader = BrokerHarness.ready({ T: 60_000 });
  const { groups, topics } = leader.machine;
  const session = leader.session();
  leader.join(session, 'g', 'm');
  leader.clock.runDeferred();
  for (const { topic, queueId } of topics.named('T')?.queues ?? []) groups.setOffset('g', topic.id, queueId, 0);
  const group = groups.named('g') as GroupState;
  group.epoch++;
  const deferred: (() => void)[] = [];
  leader.clock.defer = (resume) => void deferred.push(resume);
  /** @returns the number of turns until the condition holds */
  const turnsUntil = (condition: () => boolean): number => {
    let turns = 0;
    for (; turns < 100 && !condition(); turns++) for (const resume of deferred.splice(0)) resume();
    return turns;
  };
  return { leader, session, group, turnsUntil };
}

test('the passes over the queues for the first join of a large group take several turns, and later joins wait for them', () => {
  const { leader, turnsUntil } = withChangedGroup();
  const checks = vi.spyOn(leader.machine.groups, 'hasBegun');
  const request = { group: 'g', member: 'm', topics: ['T'], strategy: 'sticky', sessionTimeoutMs: 10_000 } as const;
  const session = leader.session();
  const ids = numbers(2).map(() =>
    leader.request(session, Op.groupJoin, { ...request, begin: { from: 'first', timeMs: 0 } }),
  );
  leader.replica.settle();
  expect(turnsUntil(() => checks.mock.calls.length > 0)).toBeGreaterThan(0);
  expect([checks.mock.calls.length < 20_000, session.answers.size]).toEqual([true, 0]);
  turnsUntil(() => session.answers.size === 2);
  expect([[...session.answers.keys()], checks.mock.calls.length]).toEqual([ids, 60_000]);
});

test('the queues of a large group are grouped by owner over several turns, and again if it changes meanwhile', () => {
  const { leader, session, group, turnsUntil } = withChangedGroup();
  const pushes = vi.spyOn(session, 'pushInSteps');
  leader.broker.onGroupChanged('g');
  leader.broker.onApplied();
  group.owned.delete(queueKey(1, 0));
  group.epoch++;
  expect(turnsUntil(() => pushes.mock.calls.length > 0)).toBeGreaterThan(1);
  expect((session.pushes.at(-1) as Assignment).queues.length).toBe(59_999);
});

test('a queue that is added in the turn between the last search and the answer gets its start offset first', async () => {
  const leader = BrokerHarness.ready({ T: QUEUES });
  const session = leader.session();
  const request = { group: 'g', member: 'm', topics: ['T'], strategy: 'sticky', sessionTimeoutMs: 10_000 } as const;
  const id = leader.request(session, Op.groupJoin, { ...request, begin: { from: 'first', timeMs: 0 } });
  const turn = async (): Promise<void> => {
    leader.clock.runDeferred();
    for (let commit = 0; commit < 4; commit++) {
      leader.replica.settle();
      await nextTurn();
    }
  };
  const pauses = vi.spyOn(leader.scheduler, 'ownTurn').mock;
  while (pauses.calls.length < 2 && !session.answers.has(id)) await turn();
  expect([leader.machine.groups.named('g')?.offsets.size, session.answers.has(id)]).toEqual([QUEUES, false]);
  leader.ask(leader.session(), Op.topicPut, changedTopic(leader, 'T', { queues: QUEUES + 1 }));
  for (let turns = 0; turns < 10; turns++) await turn();
  expect((session.answers.get(id) as Assignment).queues.at(-1)).toMatchObject({ queueId: QUEUES, committedOffset: 0 });
});

test('joins of a large group without a start position wait for the grouping by owner', () => {
  const { leader, turnsUntil } = withChangedGroup();
  const session = leader.session();
  const request = { group: 'g', member: 'm', topics: ['T'], strategy: 'sticky', sessionTimeoutMs: 10_000 } as const;
  const ids = numbers(3).map(() => leader.request(session, Op.groupJoin, request));
  leader.replica.settle();
  expect(turnsUntil(() => session.answers.size > 0)).toBeGreaterThan(1);
  expect(turnsUntil(() => session.answers.size === 3)).toBeLessThanOrEqual(2);
  const { queues, placed } = session.answers.get(ids[2] as number) as Assignment & { placed?: boolean };
  expect([queues.length, placed]).toEqual([60_000, undefined]);
});
