import * as fc from 'fast-check';
import { afterEach, expect, test, vi } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import type { QueueState, TopicState } from '../../../../../src/broker/admin/topics/state/topics.ts';
import { Reservations } from '../../../../../src/broker/jobs/pop/serving/reservations.ts';
import { PopSearch, REST_MS } from '../../../../../src/broker/jobs/pop/serving/search.ts';
import type { Checkpoint } from '../../../../../src/broker/jobs/pop/state/checkpoints.ts';
import { PopQueue } from '../../../../../src/broker/jobs/pop/state/pop-queue.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { encodeCommand, type PlainCommand } from '../../../../../src/broker/state/commands.ts';
import type { PopRequest } from '../../../../../src/protocol/operations/pops.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';

const WANTED = { group: 'g', topic: 'T', queueId: -1, maxBytes: 1_024, maxMessages: 1, tagHashes: [], ordered: false };
const POP: PopRequest = { ...WANTED, from: 'first', waitMs: 0, invisibleMs: 30_000, maxAttempts: 16 };
/** More than the first step of a search for abandoned pops. */
const QUEUES = 5_000;

afterEach(() => vi.restoreAllMocks());

function leaderWith(queues: number) {
  const leader = BrokerHarness.ready({ T: queues, small: 1 });
  const { machine, replica, clock } = leader;
  const session = leader.session();
  const propose = (command: PlainCommand) => replica.propose(EntryType.command, 0, 0, 0, encodeCommand(command));
  const apply = (command: PlainCommand): void => {
    propose(command);
    replica.settle();
  };
  apply({ type: 'featureLevelRaise', level: NEWEST_FEATURE_LEVEL });
  clock.runDeferred();
  const search = new PopSearch(machine, clock, new Reservations());
  return {
    leader,
    session,
    search,
    propose,
    apply,
    find: (ordered: boolean) =>
      search.find(machine.topics.named('T') as TopicState, { ...POP, ordered }, replica.logTimeMs()),
    join: () =>
      leader.request(session, Op.groupJoin, {
        group: 'g',
        member: 'm',
        topics: ['small'],
        strategy: 'sticky',
        sessionTimeoutMs: 0,
      }),
    finish(): void {
      do {
        replica.settle();
        clock.runDeferred();
      } while (!replica.allApplied());
    },
  };
}

/** The group has popped both messages of each queue, in one delivery each. */
function poppedLeader(invisibleMs: (queueId: number) => number) {
  const parts = leaderWith(QUEUES);
  parts.leader.turn.rows = 4_000;
  const { machine, replica } = parts.leader;
  const { queues } = machine.topics.named('T') as TopicState;
  const delivery = (id: number, offset: number) => [
    10_000 * (offset + 1) + id,
    offset,
    1,
    replica.logTimeMs() + invisibleMs(id),
    0,
    [],
  ];
  for (const queue of queues) queue.nextOffset = 2;
  machine.pop.unpack(queues.map(({ queueId }) => ['g', 1, queueId, 2, [delivery(queueId, 0), delivery(queueId, 1)]]));
  return parts;
}

const USED = [0, 2, 3];
const KINDS = [
  'send',
  'take',
  'take',
  'ack',
  'ack',
  'change',
  'return',
  'revive',
  'deadLetter',
  'forget',
  'reset',
  'time',
  'restore',
] as const;
const STEP = fc.tuple(fc.constantFrom(...KINDS), fc.constantFrom(...USED), fc.nat(5), fc.nat(3));

function take(
  parts: ReturnType<typeof leaderWith>,
  [kind, queueId, a, b]: readonly [(typeof KINDS)[number], number, number, number],
): void {
  const { leader, session, apply } = parts;
  const { machine } = leader;
  const place = { group: 'g', topicId: 1, queueId };
  const all = [...(machine.pop.queue('g', 1, queueId)?.checkpoints.values() ?? [])];
  const { id: checkpoint = 0, baseOffset = 0, count = 1 } = all[a % all.length] ?? {};
  const offset = baseOffset + (b % count);
  const receipt = ['g', 1, queueId, checkpoint, offset] as const;
  const invisibleMs = 10 * a;
  if (kind === 'send') leader.sent(session, 'T', queueId, makeBatch({ count: 1 + b }));
  else if (kind === 'take') {
    leader.sent(session, 'T', queueId, makeBatch({ count: 1 + b }));
    apply({ type: 'popTake', ...place, from: machine.pop.cursor('g', 1, queueId, 0), count: 1 + b, invisibleMs });
  } else if (kind === 'ack') apply({ type: 'popAck', receipts: [receipt] });
  else if (kind === 'change') apply({ type: 'popChange', receipt, invisibleMs });
  else if (kind === 'return')
    apply({ type: 'popReturn', ...place, checkpoint, from: offset, to: offset + 1, invisibleMs });
  else if (kind === 'revive') apply({ type: 'popRevive', ...place, checkpoint, upTo: offset + 1, invisibleMs });
  else if (kind === 'deadLetter') apply({ type: 'popBury', ...place, checkpoint });
  else if (kind === 'forget') apply({ type: 'popForget', ...place });
  else if (kind === 'reset')
    apply({
      type: 'groupResetOffset',
      ...place,
      offset: Math.max(0, (machine.topics.queue(1, queueId)?.nextOffset ?? 0) - b),
    });
  else if (kind === 'time') leader.replica.passTime(10 * b);
  else machine.restore(machine.snapshot());
}

/** What a search must find, from the checkpoints alone. */
function expected({ machine, replica }: BrokerHarness, ordered: boolean): unknown {
  const least = (all: Checkpoint[], of: (checkpoint: Checkpoint) => number) =>
    all.toSorted((a, b) => of(a) - of(b) || a.id - b.id)[0];
  const queues = USED.map((queueId) => {
    const all = [...(machine.pop.queue('g', 1, queueId)?.checkpoints.values() ?? [])];
    const undone = ordered ? all.filter(({ left }) => left > 0) : [];
    const first = least(undone, (each) => each.firstLeft());
    const next = first ?? least(all, (each) => each.invisibleUntilMs);
    const from = machine.pop.cursor('g', 1, queueId, 0);
    const hasMore = first === undefined && from < (machine.topics.queue(1, queueId) as QueueState).nextOffset;
    return { queueId, next, from, hasMore, visibleMs: next?.invisibleUntilMs ?? Number.POSITIVE_INFINITY };
  });
  const due = queues.find(({ visibleMs }) => visibleMs <= replica.logTimeMs());
  if (due !== undefined) return [due.queueId, 0, due.next?.id];
  const fresh = queues.find(({ hasMore }) => hasMore);
  return fresh === undefined
    ? Math.min(...queues.map(({ visibleMs }) => visibleMs))
    : [fresh.queueId, fresh.from, undefined];
}

test('after any commands, a search finds what the checkpoints say', async () => {
  const property = fc.property(fc.array(STEP, { minLength: 40, maxLength: 40 }), (steps) => {
    const parts = leaderWith(5);
    const { machine, replica } = parts.leader;
    for (const step of steps) {
      take(parts, step);
      for (const ordered of [false, true]) {
        parts.search.clear();
        const found = parts.find(ordered);
        const reported = typeof found === 'number' ? found : [found.queue.queueId, found.from, found.checkpoint?.id];
        expect(reported).toEqual(expected(parts.leader, ordered));
      }
      const all = machine.pop.all().flatMap(({ checkpoints }) => [...checkpoints.values()]);
      const nowMs = replica.logTimeMs();
      for (const queue of machine.pop.all())
        expect(queue.doneOffset()).toBe(
          Math.min(queue.cursor, ...[...queue.checkpoints.values()].map((each) => each.firstLeft())),
        );
      expect(machine.pop.isPopping('g')).toBe(all.length > 0);
      expect(machine.pop.hasInvisible('g', nowMs)).toBe(all.some(({ invisibleUntilMs }) => invisibleUntilMs > nowMs));
    }
  });
  await fc.assert(property, { numRuns: 50 });
});

test('the queues of a large topic serve pops in rotation', () => {
  const { leader, session, find } = leaderWith(QUEUES);
  for (const queueId of [3, 700, QUEUES - 1]) leader.sent(session, 'T', queueId, makeBatch());
  const found = Array.from({ length: 4 }, () => find(false));
  expect(found).toMatchObject([3, 700, QUEUES - 1, 3].map((queueId) => ({ queue: { queueId } })));
});

test('the leader forgets its rotation when the group is deleted', () => {
  const { leader, session, search, find } = leaderWith(4);
  const { groups } = leader.machine;
  for (const queueId of [0, 1, 2]) leader.sent(session, 'T', queueId, makeBatch());
  groups.setOffset('g', 1, 0, 0);
  find(false);
  search.forgetIfMissing('g');
  const second = find(false);
  groups.delete('g');
  search.forgetIfMissing('g');
  expect([second, find(false)]).toMatchObject([1, 0].map((queueId) => ({ queue: { queueId } })));
});

test('a postponed message becomes the first in order when the one before it is acknowledged', () => {
  const { leader, session, apply, find } = leaderWith(200);
  const { replica } = leader;
  leader.sent(session, 'T', 150, makeBatch({ count: 3 }));
  apply({ type: 'popTake', group: 'g', topicId: 1, queueId: 150, from: 0, count: 3, invisibleMs: 100 });
  const taken = leader.machine.tokens.of(replica.appliedIndex());
  apply({ type: 'popChange', receipt: ['g', 1, 150, taken, 1], invisibleMs: 500 });
  expect(find(true)).toBe(replica.logTimeMs() + 100);
  apply({ type: 'popAck', receipts: [['g', 1, 150, taken, 0]] });
  expect(find(true)).toBe(replica.logTimeMs() + 500);
});

test('a delivery without messages left holds back the done offset until it ends', () => {
  const queue = PopQueue.unpack([
    'g',
    1,
    0,
    9,
    [
      [1, 0, 2, 50, 0, [3]],
      [2, 4, 2, 10, 0, []],
      [3, 6, 2, 90, 0, []],
    ],
  ]);
  expect(queue.doneOffset()).toBe(2);
  queue.remove(queue.checkpoints.get(1) as Checkpoint);
  expect(queue.doneOffset()).toBe(4);
});

test('rested queues are forgotten, at most once a second, although no pop asks for them again', () => {
  const { leader, search } = leaderWith(4);
  const [a, b, c, d] = (leader.machine.topics.named('T') as TopicState).queues as [
    QueueState,
    QueueState,
    QueueState,
    QueueState,
  ];
  const counts = (
    [
      [0, a],
      [600, b],
      [400, c],
      [700, d],
      [300, a],
    ] as const
  ).map(([afterMs, queue]) => {
    leader.clock.advance(afterMs);
    search.rest('g', queue);
    return search.restingCount;
  });
  // The passes at 1,000 and 2,000 ms remove a, and b and c. The rest of b is over at 1,700 ms already.
  expect(counts).toEqual([1, 2, 2, 3, 2]);
});

test.each([3, 700])('a pop that is parked while queue %i rests gets its message when the rest is over', (queueId) => {
  const { leader, session, finish } = leaderWith(1_000);
  const limits = StateLimits as { maxPopCheckpoints: number };
  const { maxPopCheckpoints } = limits;
  leader.sent(session, 'T', queueId, makeBatch());
  limits.maxPopCheckpoints = 0;
  try {
    const failed = leader.request(session, Op.pop, POP);
    finish();
    expect(session.answers.get(failed)).toBe('TOO_MANY');
  } finally {
    limits.maxPopCheckpoints = maxPopCheckpoints;
  }
  const parked = leader.request(session, Op.pop, { ...POP, waitMs: 15_000 });
  finish();
  expect(session.answers.get(parked)).toBeUndefined();
  leader.clock.advance(REST_MS);
  finish();
  expect(session.answers.get(parked)).toMatchObject({ queueId, count: 1 });
});

test('a search skips resting queues, and reports when the first rest is over', () => {
  const { leader, search, find } = poppedLeader(() => -1);
  const { machine, clock, replica } = leader;
  const { queues } = machine.topics.named('T') as TopicState;
  search.rest('g', queues[900] as QueueState);
  clock.advance(400);
  for (const queue of queues) if (queue.queueId !== 900) search.rest('g', queue);
  expect(find(false)).toBe(replica.logTimeMs() + REST_MS - 400);
  clock.advance(REST_MS - 400);
  expect(find(false)).toMatchObject({ queue: { queueId: 900 } });
});

test('abandoned pops are searched over several turns, and not again for each round', () => {
  const { leader, join, finish } = poppedLeader(() => -1);
  const reads = vi.spyOn(PopQueue.prototype, 'hasExpired');
  join();
  expect(reads.mock.calls.length).toBeLessThan(QUEUES);
  finish();
  expect(leader.machine.groups.named('g')?.members.size).toBe(1);
  expect(reads).toHaveBeenCalledTimes(2 * QUEUES);
});

test('no pops are forgotten while one is invisible, and all after it is acknowledged', () => {
  const last = QUEUES - 1;
  const { leader, apply, join, finish } = poppedLeader((queueId) => (queueId === last ? 1_000 : -1));
  join();
  finish();
  expect(leader.machine.pop.checkpointCount).toBe(2 * QUEUES);
  apply({
    type: 'popAck',
    receipts: [0, 1].map((offset) => ['g', 1, last, 10_000 * (offset + 1) + last, offset] as const),
  });
  join();
  finish();
  expect(leader.machine.pop.checkpointCount).toBe(0);
});

test.each([0, 1])(
  'forgetting ends when a consumer extends an invisible time in a queue that was searched (after %i rounds)',
  (rounds) => {
    const { leader, session, propose, join, finish } = poppedLeader(() => -1);
    const id = join();
    if (rounds === 1) leader.clock.runDeferred();
    propose({ type: 'popChange', receipt: ['g', 1, 2_000, 12_000, 0], invisibleMs: 1_000 });
    finish();
    expect(session.answers.get(id)).toBe('GROUP_MODE_CONFLICT');
    expect(leader.machine.pop.checkpointCount).toBe(2 * (QUEUES - 512 * rounds));
  },
);

test('a closed broker searches no more for abandoned pops', () => {
  const { leader, join } = poppedLeader(() => -1);
  join();
  leader.broker.close();
  const reads = vi.spyOn(PopQueue.prototype, 'hasExpired');
  leader.clock.runDeferred();
  expect(reads).not.toHaveBeenCalled();
});
