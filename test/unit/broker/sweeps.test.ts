/** Work over large tables: it must not grow with the product of two tables, and long work must pause. */

import { expect, test, vi } from 'vitest';
import { apply, entryOf, NOW_MS, queuesOf, stateWith, times } from '../../../bench/turns/states.ts';
import { atOnce, NO_LIMIT } from '../../../src/base/task.ts';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import { removeTopic } from '../../../src/broker/admin/topics/state/topic-keys.ts';
import { queueKey, type TopicState } from '../../../src/broker/admin/topics/state/topics.ts';
import { ProducerSessions } from '../../../src/broker/sending/transactions/producer-sessions.ts';
import { consumedUpTo } from '../../../src/broker/storage/retention/disk-thresholds.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { countingScheduler } from '../../tools/support/counting-scheduler.ts';
import { BrokerHarness, makeBatch } from '../../tools/support/fake-broker.ts';
import { FakeClock } from '../../tools/support/fake-clock.ts';
import { FakeSession } from '../../tools/support/fake-session.ts';
import { yieldEvery } from '../../tools/support/pacing.ts';

const SEGMENT = 2 ** 30;
const WAIT_MS = 10_000;
const POP = {
  topic: 'T',
  queueId: -1,
  maxMessages: 1,
  maxBytes: 1_024,
  invisibleMs: 60_000,
  waitMs: WAIT_MS,
  maxAttempts: 16,
};

/** In segment n, each queue grows to the offset n. */
function segmented(topics: number, queues: number, segments: number) {
  const state = stateWith(topics, queues);
  for (let segment = 1; segment <= segments; segment++) {
    for (const queue of queuesOf(state)) queue.nextOffset = segment;
    state.segments.note(segment * SEGMENT, NOW_MS);
  }
  return state;
}

/** @param invisible deliveries of the group `g` in each queue */
function holdingPops(queues: number, groups: readonly string[], invisible = 0) {
  const broker = BrokerHarness.ready({ T: queues });
  broker.featureLevel.announcedLevel = () => NEWEST_FEATURE_LEVEL;
  broker.broker.featureLevelAnnounced();
  broker.replica.settle();
  const checkpoints = times(invisible, (i) => [i + 1, i, 1, broker.replica.logTimeMs() + 2 * WAIT_MS, 1, [0]]);
  if (invisible > 0) broker.machine.pop.unpack(times(queues, (queueId) => ['g', 1, queueId, invisible, checkpoints]));
  const session = broker.session();
  for (const group of groups)
    broker.request(session, Op.pop, { ...POP, group, from: 'first', ordered: invisible > 0, tagHashes: [] });
  expect(session.answerCount).toBe(0);
  return { broker, session };
}

test('a trim and the list of extended retentions look up the retention of a queue a few times, not once for each retention', () => {
  const state = segmented(50, 1, 1);
  const unit = new Uint8Array(Float64Array.of(0, 1, 2 * SEGMENT, 2 * SEGMENT, 100, 0, NOW_MS).buffer);
  state.retentions.unpack(times(50, (i) => [`t${i}`, 1_000, i === 0 ? 99 : 100]));
  state.retained.unpack(times(50, (i) => [queueKey(i + 1, 0), unit]));
  const lookUps = vi.spyOn(state.retentions, 'of');
  state.retained.trim(
    atOnce(
      state.retained.after(
        { position: SEGMENT, logTimeMs: NOW_MS, logMinOffsetOf: () => 0, kept: new Map() },
        NO_LIMIT,
      ),
    ),
  );
  expect(state.retained.uses().map(({ keptBytes }) => keptBytes)).toEqual(times(50, (i) => (i === 0 ? 0 : 100)));
  expect(lookUps.mock.calls.length).toBeLessThanOrEqual(3 * 50);
});

test('the use of all quotas takes one pass over the topics', () => {
  const { machine, broker } = BrokerHarness.ready({ 'a%1': 1, 'a%2': 1, 'b%1': 1 });
  apply(machine, { type: 'featureLevelRaise', level: NEWEST_FEATURE_LEVEL });
  const limits = { each: false, bytesPerSecond: -1, messagesPerSecond: -1, connections: -1, topics: 5 };
  for (const name of ['a', 'b', 'c']) apply(machine, { type: 'quotaSet', kind: 'namespace', name, ...limits });
  const passes = vi.spyOn(machine.topics, 'all');
  expect(broker.quotaUse().map(({ used }) => used)).toEqual([2, 1, 0]);
  expect(passes).toHaveBeenCalledTimes(1);
});

test.each([true, false])(
  'a trim of many segments gives the same first offsets, prepared in steps: %s',
  (isPrepared) => {
    const state = segmented(1, 5_000, 8);
    const entry = entryOf(state, {
      type: 'cutCarried',
      position: 4 * SEGMENT,
      expired: 6 * SEGMENT,
      asOf: state.appliedIndex,
    });
    if (isPrepared) {
      const rest = state.prepare(entry);
      expect(rest).not.toBeNull();
      if (rest !== null) atOnce(rest);
    }
    const scans = vi.spyOn(state.segments, 'offsetsAt');
    state.apply(entry);
    expect(scans.mock.calls.length === 0).toBe(isPrepared);
    expect(new Set(queuesOf(state).map(({ minOffset }) => minOffset))).toEqual(new Set([6]));
  },
);

test('a trim does not use what was prepared for another position, and queues of delayed messages begin at its own', () => {
  const state = segmented(2, 1, 8);
  atOnce(state.segments.prepareTrim(SEGMENT, 2 * SEGMENT, NO_LIMIT));
  state.segments.trimRelocated(4 * SEGMENT, 6 * SEGMENT, ({ name }) => name === 't0');
  expect(queuesOf(state).map(({ minOffset }) => minOffset)).toEqual([4, 6]);
});

test('the search for consumed segments reads each note once, and pauses', () => {
  const state = segmented(1, 1_000, 30);
  for (let queueId = 0; queueId < 1_000; queueId++) state.groups.setOffset('g', 1, queueId, queueId === 999 ? 25 : 30);
  const lookUps = vi.spyOn(state.topics, 'queue');
  const search = consumedUpTo(state, 30 * SEGMENT, yieldEvery(10_000));
  expect(search.next().done).toBe(false);
  expect(atOnce(search)).toBe(25 * SEGMENT);
  expect(lookUps).toHaveBeenCalledTimes(26_000);
});

test('a message wakes the pops of many groups over several turns, and a take wakes only those of its own group', () => {
  const GROUPS = 600;
  const { broker, session } = holdingPops(
    1,
    times(2 * GROUPS, (i) => `g${i >> 1}`),
  );
  const searches = vi.spyOn(broker.machine.pop, 'queue');
  const groupSearches = vi.spyOn(broker.machine.pop, 'queuesOf');
  broker.sent(broker.session(), 'T', 0, makeBatch());
  expect(session.answerCount).toBeLessThan(GROUPS / 2);
  broker.clock.runDeferred();
  broker.replica.settle();
  expect(session.answerCount).toBe(GROUPS);
  expect(searches.mock.calls.length).toBeLessThan(50 * GROUPS);
  expect(groupSearches.mock.calls.length).toBeLessThan(50 * GROUPS);
});

test('pops that time out beside many invisible deliveries do not read them', () => {
  const { broker, session } = holdingPops(
    25,
    times(20, () => 'g'),
    4_000,
  );
  const reads = broker.machine.pop.all().map(({ checkpoints }) => vi.spyOn(checkpoints, 'values'));
  broker.clock.advance(WAIT_MS + 1);
  expect([session.answerCount, reads.length, reads.flatMap(({ mock }) => mock.calls).length]).toEqual([20, 25, 0]);
});

test('pops that search many queues time out a few in a turn', () => {
  const { broker, session } = holdingPops(
    10_000,
    times(20, () => 'g'),
  );
  broker.turn.steps = 4;
  const counts = [0];
  broker.clock.afterTurn = () => void counts.push(session.answerCount);
  broker.clock.advance(WAIT_MS + 1);
  expect(session.answerCount).toBe(20);
  expect(Math.max(...counts.map((count, at) => count - (counts[at - 1] ?? 0)))).toBeLessThan(10);
});

test('producer sessions are asked in rotation after one has left, and each at most once for a check', () => {
  const producers = new ProducerSessions(new FakeClock(), countingScheduler(new FakeClock()), 1_000, 100);
  const sessions = times(3, () => new FakeSession());
  for (const session of sessions) producers.heard('g', session);
  producers.left('g', sessions[1] as FakeSession);
  expect(times(3, () => sessions.indexOf(producers.pick('g') as FakeSession))).toEqual([0, 2, 0]);
  const mayAsk = vi.fn(() => false);
  expect(producers.pick('g', mayAsk)).toBeNull();
  expect(mayAsk).toHaveBeenCalledTimes(2);
});

test.each([2, 5])('a topic with %i queues is removed from a map of 3', (queues) => {
  const byQueue = new Map([queueKey(1, 1), queueKey(2, 1), queueKey(3, 0)].map((key, at) => [key, at]));
  const removed: number[] = [];
  removeTopic(byQueue, stateWith(2, queues).topics.withId(2) as TopicState, (value) => removed.push(value));
  expect([removed, [...byQueue.values()]]).toEqual([[1], [0, 2]]);
});
