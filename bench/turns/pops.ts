/** Pops that search many queues or invisible deliveries, and the end of many deliveries at once. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { StateLimits } from '../../src/broker/limits.ts';
import { MAX_POP_MESSAGES, type PopRequest } from '../../src/protocol/operations/pops.ts';
import { Op } from '../../src/protocol/operations.ts';
import { type BrokerHarness, makeBatch } from '../../test/support/fake-broker.ts';
import { queuesOf, times } from './states.ts';
import type { Work } from './stopwatch.ts';
import { leaderOf } from './works.ts';

const { maxPopCheckpoints, maxQueuesPerTopic } = StateLimits;
const ENTRIES_PER_RUN = 64;
const WANTED = { group: 'g', topic: 't0', queueId: -1, maxBytes: 1_024, maxMessages: 1, tagHashes: [], ordered: false };
const POP: PopRequest = { ...WANTED, from: 'first', waitMs: 15_000, invisibleMs: 30_000, maxAttempts: 1 };

/**
 * Measures an event and the turns that follow, each with its promise callbacks, until no work is left or `maxEntries` are applied.
 * A deferred call and a run of entries are a piece each.
 */
function following(build: () => BrokerHarness, event: (leader: BrokerHarness) => void, maxEntries = Number.POSITIVE_INFINITY): Work {
  return async (watch) => {
    const leader = build();
    const { clock, replica } = leader;
    clock.runDeferred();
    const deferred: (() => void)[] = [];
    clock.defer = (callback) => deferred.push(callback);
    const piece = async (work: () => void): Promise<void> => {
      watch.begin();
      work();
      await nextTurn();
      watch.end();
    };
    const lastIndex = replica.appliedIndex() + maxEntries;
    await piece(() => event(leader));
    while ((deferred.length > 0 || !replica.allApplied()) && replica.appliedIndex() < lastIndex) {
      for (const callback of deferred.splice(0)) await piece(callback);
      const upTo = Math.min(replica.appliedIndex() + ENTRIES_PER_RUN, replica.positions.length);
      if (!replica.allApplied()) await piece(() => replica.commit(upTo));
    }
  };
}

/** The group has `each` deliveries of `messages` in every queue. @param forMs how long they stay invisible */
function delivered(leader: BrokerHarness, each: number, messages: number, forMs: number): BrokerHarness {
  const untilMs = leader.replica.logTimeMs() + forMs;
  const rows = queuesOf(leader.machine).map((queue) => {
    queue.nextOffset = each * messages;
    const checkpoints = times(each, (i) => [2 ** 30 + queue.queueId * each + i, i * messages, messages, untilMs, 0, [0]]);
    return ['g', 1, queue.queueId, queue.nextOffset, checkpoints];
  });
  leader.machine.pop.unpack(rows);
  return leader;
}

/** Like delivered(), with stored messages that are visible again. */
function expired(queues: number, each: number, messages: number): BrokerHarness {
  const leader = leaderOf(1, queues);
  const log = new Uint8Array(64 * 2 ** 20);
  log.set(leader.replica.log);
  Object.defineProperty(leader.replica, 'log', { value: log });
  const batch = makeBatch({ count: each * messages });
  for (let queueId = 0; queueId < queues; queueId++) leader.sent(leader.session(), 't0', queueId, batch);
  return delivered(leader, each, messages, -1);
}

const arriving =
  (count: number, own: (i: number) => Partial<PopRequest> = () => ({})) =>
  (leader: BrokerHarness): void => {
    const session = leader.session();
    for (let i = 0; i < count; i++) leader.request(session, Op.pop, { ...POP, ...own(i) });
  };

function join(leader: BrokerHarness): void {
  leader.request(leader.session(), Op.groupJoin, { group: 'g', member: 'm', topics: ['t0'], strategy: 'sticky', sessionTimeoutMs: 10_000 });
}

/** Ends before the member's own entry, which the fake replica does not prepare in pieces. */
const forgetting = (queues: number): Work => following(() => delivered(leaderOf(1, queues), 3, 1, -1), join, queues);

/** Each of the pops fails in its own queue. The gateway would spread them over turns, as this does. */
function failing(leader: BrokerHarness): void {
  const session = leader.session();
  const from = (first: number): void => {
    for (let queueId = first; queueId < first + 200; queueId++) leader.request(session, Op.pop, { ...POP, queueId });
    if (first + 200 < 20_000) leader.clock.defer(() => from(first + 200));
  };
  from(0);
}

function full(): BrokerHarness {
  const leader = leaderOf(1, 20_000);
  const session = leader.session();
  const batch = makeBatch();
  for (let queueId = 0; queueId < 20_000; queueId++) leader.sent(session, 't0', queueId, batch);
  // A full table of deliveries rejects each take.
  leader.machine.pop.unpack([['other', 1, 0, 0, times(maxPopCheckpoints, (i) => [i, i, 1, 2 ** 50, 0, [0]])]]);
  return leader;
}

const largest = (): BrokerHarness => leaderOf(1, maxQueuesPerTopic);

export const POPS: Record<string, () => Work> = {
  'pop search: 200 arrive on 65,535 queues': () => following(largest, arriving(200)),
  'pop search: 200 arrive beside 200,000 invisible deliveries': () =>
    following(() => delivered(leaderOf(1, 50), maxPopCheckpoints / 50, 1, 60_000), arriving(200)),
  'pop search: 50 arrive on 65,535 queues with 3 invisible deliveries each': () =>
    following(() => delivered(largest(), 3, 1, 60_000), arriving(50)),
  'pop search: 50 begin at the end of 65,535 queues': () =>
    following(
      largest,
      arriving(50, () => ({ from: 'last' })),
    ),
  'pop search: 20,000 queues fail': () => following(full, failing),
  'pop end: 200 pops bury the first 4,000 of 200,000 deliveries': () =>
    following(() => expired(50, maxPopCheckpoints / 50, 1), arriving(200), 4_000),
  'pop end: 200 pops bury 200 of the largest deliveries': () => following(() => expired(200, 1, MAX_POP_MESSAGES), arriving(200)),
  'pop end: pops were abandoned in 5,000 queues': () => forgetting(5_000),
  'pop end: pops were abandoned in 65,535 queues': () => forgetting(maxQueuesPerTopic),
};
