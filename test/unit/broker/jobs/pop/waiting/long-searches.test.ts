import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, expect, test, vi } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../../../src/broker/admin/settings/state/feature-level.ts';
import { PopSearch } from '../../../../../../src/broker/jobs/pop/serving/search.ts';
import { Checkpoint } from '../../../../../../src/broker/jobs/pop/state/checkpoints.ts';
import { PopQueue } from '../../../../../../src/broker/jobs/pop/state/pop-queue.ts';
import { ParkedPops } from '../../../../../../src/broker/jobs/pop/waiting/parked-pops.ts';
import type { BrokerLimits } from '../../../../../../src/broker/limits.ts';
import { encodeCommand } from '../../../../../../src/broker/state/commands.ts';
import type { PopRequest } from '../../../../../../src/protocol/operations/pops.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../../../src/replica/types.ts';
import { BrokerHarness, makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { deletedTopic, newTopic } from '../../../../../tools/support/topic-requests.ts';

const WANTED = {
  group: 'g',
  topic: 'large',
  queueId: -1,
  maxBytes: 1_024,
  maxMessages: 1,
  tagHashes: [],
  ordered: false,
};
const POP: PopRequest = { ...WANTED, from: 'first', waitMs: 0, invisibleMs: 30_000, maxAttempts: 1 };
const QUEUES = 10_000;

afterEach(() => vi.restoreAllMocks());

function leaderWith(queues = QUEUES, limits: Partial<BrokerLimits> = {}) {
  const leader = BrokerHarness.ready({ large: queues, small: 8 }, limits);
  leader.replica.propose(
    EntryType.command,
    0,
    0,
    0,
    encodeCommand({ type: 'featureLevelRaise', level: NEWEST_FEATURE_LEVEL }),
  );
  leader.replica.settle();
  leader.clock.runDeferred();
  // Two searches begin at once.
  leader.turn.steps = 3;
  const session = leader.session();
  const pop = (count: number, own: Partial<PopRequest> = {}): number[] =>
    Array.from({ length: count }, () => leader.request(session, Op.pop, { ...POP, ...own }));
  return { leader, session, pop, searches: vi.spyOn(PopSearch.prototype, 'find').mock };
}

test('pops that arrive together search a large topic over several turns, and those of a small topic do not wait', () => {
  const { leader, session, pop, searches } = leaderWith();
  const ids = pop(10);
  expect(session.answers.size).toBe(2);
  pop(500, { topic: 'small' });
  expect(session.answers.size).toBe(502);
  const totals: number[] = [];
  leader.clock.afterTurn = () => totals.push(searches.calls.length - 500);
  leader.clock.runDeferred();
  expect([...new Set(totals)]).toEqual([3, 6, 9, 10]);
  expect([...session.answers.keys()].filter((id) => ids.includes(id))).toEqual(ids);
});

test('a pop that waits for its search does not get the messages of a later topic with the same name', () => {
  const { leader, session, pop } = leaderWith();
  const id = pop(3)[2] as number;
  leader.ask(session, Op.topicPut, deletedTopic(leader, 'large'));
  leader.ask(session, Op.topicPut, newTopic(leader, 'large'));
  leader.sent(session, 'large', 0, makeBatch());
  leader.clock.runDeferred();
  expect(session.answers.get(id)).toBe('TOPIC_NOT_FOUND');
});

test('pops that wait for their search are rejected when the leader steps down', () => {
  const { leader, session, pop } = leaderWith();
  const ids = pop(5).slice(2);
  leader.replica.follow(9);
  leader.clock.runDeferred();
  expect(ids.map((id) => session.answers.get(id))).toEqual(ids.map(() => 'NOT_LEADER'));
});

test('too many pops that wait for their search are rejected, and one topic leaves capacity for the others', () => {
  const { leader, session, pop } = leaderWith(QUEUES, { maxQueuedPopSearches: 20 });
  leader.ask(session, Op.topicPut, newTopic(leader, 'second', { queues: QUEUES }));
  leader.clock.runDeferred();
  const rejected = (ids: number[]): number => ids.filter((id) => session.answers.get(id) === 'BUSY').length;
  for (let round = 0; round < 2; round++) {
    // Two are served at once, and 18 wait.
    expect(rejected(pop(25))).toBe(5);
    expect(rejected(pop(5, { topic: 'second' }))).toBe(3);
    expect(rejected(pop(5, { topic: 'small' }))).toBe(0);
    leader.clock.runDeferred();
  }
});

test('a closed broker searches no more', () => {
  const { leader, pop, searches } = leaderWith();
  pop(5);
  leader.broker.close();
  leader.clock.runDeferred();
  expect(searches.calls).toHaveLength(2);
});

test('a message wakes few of many equal pops, although the budget is used up', () => {
  const { leader, session, pop, searches } = leaderWith();
  pop(30, { waitMs: 10_000 });
  leader.clock.runDeferred();
  pop(2, { group: 'other' });
  const before = searches.calls.length;
  leader.sent(session, 'large', 7, makeBatch());
  leader.clock.runDeferred();
  leader.replica.settle();
  expect(leader.machine.pop.checkpointCount).toBe(1);
  expect(searches.calls.length - before).toBeLessThan(5);
});

test('large deliveries are dead-lettered over several turns', async () => {
  const { leader, session, pop } = leaderWith(5);
  for (let queueId = 0; queueId < 5; queueId++) {
    leader.sent(session, 'large', queueId, makeBatch({ count: 1_024 }));
    leader.machine.pop.unpack([['g', 1, queueId, 1_024, [[1_000 + queueId, 0, 1_024, 0, 0, []]]]]);
  }
  const left = async (): Promise<number> => {
    await nextTurn();
    leader.replica.settle();
    return leader.machine.pop.checkpointCount;
  };
  pop(5);
  leader.clock.endTurn();
  expect(await left()).toBe(4);
  leader.clock.runDeferred();
  expect(await left()).toBe(0);
});

test('abandoned pops in many queues are forgotten in few rounds, and once for members that join together', () => {
  const { leader, session } = leaderWith(1_000);
  const { replica, machine } = leader;
  machine.pop.unpack(
    Array.from({ length: 1_000 }, (_, queueId) => ['g', 1, queueId, 1, [[1_000 + queueId, 0, 1, 0, 0, []]]]),
  );
  const before = replica.positions.length;
  for (const member of ['a', 'b'])
    leader.request(session, Op.groupJoin, {
      group: 'g',
      member,
      topics: ['large'],
      strategy: 'sticky',
      sessionTimeoutMs: 10_000,
    });
  for (let round = 0; round < 2; round++) replica.commit(replica.positions.length);
  expect(machine.pop.checkpointCount).toBe(0);
  expect(replica.positions.length - before).toBe(1_002);
});

test('a queue knows its earliest invisible time after each change', () => {
  const queue = new PopQueue('g', 1, 0, 0);
  const [late, early, equal] = [30, 10, 10].map((untilMs, id) => new Checkpoint(id, id, 1, untilMs, 0)) as [
    Checkpoint,
    Checkpoint,
    Checkpoint,
  ];
  for (const checkpoint of [late, early, equal]) queue.put(checkpoint);
  expect(queue.expired(9, new Set())).toBeNull();
  expect(queue.expired(10, new Set())).toBe(early);
  expect(queue.expired(10, new Set([early.id]))).toBe(equal);
  expect(queue.expired(10, new Set([early.id, equal.id]))).toBeNull();
  queue.remove(early);
  queue.remove(equal);
  expect(queue.nextVisibleMs(false, new Set())).toBe(30);
  queue.remove(late);
  expect(queue.hasExpired(99)).toBe(false);
});

test('a pop that is repeated while it waits for its search, and once more, is parked once', () => {
  const { leader, pop } = leaderWith();
  pop(2);
  const attempt = (): number =>
    leader.request(leader.session(), Op.pop, { ...POP, waitMs: 20_000 }, undefined, { client: 7, number: 1, open: 1 });
  attempt();
  attempt();
  leader.clock.runDeferred();
  const holds = vi.spyOn(ParkedPops.prototype, 'park');
  attempt();
  leader.clock.runDeferred();
  expect(holds).toHaveBeenCalledTimes(1);
});
