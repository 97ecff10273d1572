import * as fc from 'fast-check';
import { describe, expect, test, vi } from 'vitest';
import { atOnce, NO_LIMIT } from '../../../../src/base/task.ts';
import { NEWEST_FEATURE_LEVEL } from '../../../../src/broker/admin/settings/state/feature-level.ts';
import type { QueueState } from '../../../../src/broker/admin/topics/state/topics.ts';
import { type Command, encodeCommand, plainPackr } from '../../../../src/broker/state/commands.ts';
import { PackedWriter } from '../../../../src/broker/state/packed-writer.ts';
import { BrokerStateMachine } from '../../../../src/broker/state/state-machine.ts';
import { assignInSteps } from '../../../../src/broker/streams/groups/state/assignment/assign.ts';
import type {
  AssignableMember,
  AssignableQueue,
  AssignmentPlan,
} from '../../../../src/broker/streams/groups/state/assignment/types.ts';
import { Rebalance } from '../../../../src/broker/streams/groups/state/group-rebalance.ts';
import type { GroupState } from '../../../../src/broker/streams/groups/state/groups.ts';
import { UnitBatch } from '../../../../src/log/indexes/consume-queue-types.ts';
import { ALLOCATE_STRATEGIES, type AllocateStrategy } from '../../../../src/protocol/allocate-strategies.ts';
import type { Assignment } from '../../../../src/protocol/operations/groups.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../src/replica/types.ts';
import { consumerLags } from '../../../../src/server/monitoring/consumer-lag.ts';
import { create } from '../../../tools/support/commands.ts';
import { countingScheduler } from '../../../tools/support/counting-scheduler.ts';
import { BrokerHarness, makeBatch } from '../../../tools/support/fake-broker.ts';
import { MemoryIds, MemoryQueues } from '../../../tools/support/fake-stores.ts';
import { yieldEvery } from '../../../tools/support/pacing.ts';
import { releasedModule } from '../../../tools/support/released-module.ts';
import { ReleasedStateMachine } from '../../../tools/support/released-state-machine.ts';
import { addLargeUsers, recordsOf } from '../../../tools/support/users.ts';
import { FIRST_RELEASE } from '../../upgrade/builds.ts';

type Assign = (topic: string, queues: AssignableQueue[], members: AssignableMember[], plan: AssignmentPlan) => string[];

const { assign: releasedAssign } = await releasedModule<{ assign: Assign }>('broker/assignment/assign.js');

type Entry = Command | { readonly topicId: number; readonly queueId: number; readonly producerId: number };

/** Today's state machine and that of the first release. Both apply the same entries. */
class Pair {
  readonly today: BrokerStateMachine;
  readonly released = new ReleasedStateMachine({ brokerName: 'a', queues: new MemoryQueues(), ids: new MemoryIds() });

  constructor(level: number, rowsPerStep = 10_000) {
    this.today = new BrokerStateMachine({
      brokerName: 'a',
      queues: new MemoryQueues(),
      ids: new MemoryIds(),
      budget: yieldEvery(rowsPerStep),
    });
    if (level > 1) this.apply({ type: 'featureLevelRaise', level });
  }

  /** @param pause if given, today's machine prepares the entry, and calls this between the steps */
  apply(entry: Entry, pause?: () => void): void {
    const index = this.today.appliedIndex + 1;
    const place = { index, term: 1, position: 4096 * index, logTimeMs: 1_700_000_000_000 + index };
    const content =
      'type' in entry
        ? { type: EntryType.command, topicId: 0, queueId: 0, body: encodeCommand(entry) }
        : this.#batch(entry);
    const whole = { ...place, ...content };
    for (let steps = pause && this.today.prepare(whole); steps; steps = this.today.prepare(whole)) {
      do pause?.();
      while (steps.next().done !== true);
    }
    for (const machine of [this.today, this.released]) machine.apply(whole);
  }

  #batch({ topicId, queueId, producerId }: Exclude<Entry, Command>) {
    const sequence = this.today.topics.queue(topicId, queueId)?.producers.get(producerId)?.nextSequence ?? 0;
    return { type: EntryType.batch, topicId, queueId, body: makeBatch({ producerId, sequence }) };
  }
}

function join(member: string, strategy: AllocateStrategy = 'sticky', zone = '', queueId = 0): Command {
  const wishes = { zone, queues: [['t0', 'a', queueId] as const], retries: queueId > 0, filterHash: 0 };
  const plan = { strategy, brokerZones: [['a', 'east'] as const], machineRooms: ['east'] };
  return {
    type: 'groupJoinBy',
    group: 'g0',
    member,
    address: 'x',
    topics: ['t0', 't1'],
    sessionTimeoutMs: 10_000,
    ...wishes,
    ...plan,
  };
}

const small = fc.nat({ max: 2 });
const topic = small.map((n) => `t${n}`);
const member = small.map((n) => `m${n}`);
const group = small.map((n) => `g${n}`);
const topicId = fc.integer({ min: 1, max: 4 });
const queues = fc.constantFrom(1, 2, 3, 520, 600);
const zone = fc.constantFrom('', 'east');
const strategy = fc.constantFrom(...ALLOCATE_STRATEGIES);

const entryOf = (usual: AllocateStrategy): fc.Arbitrary<Entry> =>
  fc.oneof(
    {
      weight: 6,
      arbitrary: fc.tuple(member, zone, small).map(([name, at, queueId]) => join(name, usual, at, queueId)),
    },
    { weight: 4, arbitrary: fc.record({ topicId, queueId: small, producerId: fc.integer({ min: 1, max: 2 }) }) },
    fc.tuple(member, strategy).map(([name, other]) => join(name, other)),
    fc.tuple(topic, queues).map(([name, count]) => create(name, count)),
    fc
      .tuple(topic, queues)
      .map(([name, count]): Command => ({ type: 'topicUpdate', name, queues: count, perm: -1, replication: -1 })),
    topic.map((name): Command => ({ type: 'topicDelete', name })),
    member.map((name): Command => ({ type: 'groupLeave', group: 'g0', member: name })),
    fc.constant<Command>({ type: 'retryTopicMake', group: 'g0', dead: false }),
    {
      weight: 5,
      arbitrary: fc.record({
        type: fc.constant('groupResetOffset' as const),
        group,
        topicId,
        queueId: small,
        offset: small,
      }),
    },
  );

describe('beside the first release', () => {
  test('every strategy gives the same owners', async () => {
    // The first two have the same hash, so their scores tie.
    const names = ['plumless', 'buckeroo', 'ü'.repeat(300), ...Array.from({ length: 150 }, (_, i) => `client-${i}`)];
    const counts = fc.tuple(fc.nat({ max: 200 }), fc.nat({ max: 20 }));
    await fc.assert(
      fc.property(
        strategy,
        fc.integer({ min: 0, max: names.length }),
        counts,
        fc.string(),
        (chosen, memberCount, [a, b], name) => {
          const members = names
            .slice(0, memberCount)
            .sort()
            .map(
              (each, i): AssignableMember => ({
                name: each,
                zone: i % 3 === 0 ? 'east' : '',
                queues: [[name, 'a', i >> 1]],
              }),
            );
          const plan: AssignmentPlan = { strategy: chosen, brokerZones: [['a', 'east']], machineRooms: ['east'] };
          // A broker group that occurs twice gives queues with equal scores.
          const placement = [
            { brokerName: 'a', queues: a },
            { brokerName: 'b', queues: b },
            { brokerName: 'a', queues: b },
          ];
          const all = placement.flatMap(({ brokerName, queues: length }) =>
            Array.from({ length }, (_, queueId) => ({ brokerName, queueId })),
          );
          const owners =
            atOnce(assignInSteps(NO_LIMIT, [{ name, placement }], members, plan)).topics.get(name)?.owners ?? [];
          expect(Array.from(owners, (at) => members[at]?.name ?? '')).toEqual(releasedAssign(name, all, members, plan));
        },
      ),
      { numRuns: 400 },
    );
  });

  test('the same entries give the same digest and bytes, also when snapshots are packed after later entries', async () => {
    const history = strategy.chain((usual) =>
      fc.array(fc.tuple(entryOf(usual), fc.boolean()), { minLength: 15, maxLength: 40 }),
    );
    await fc.assert(
      fc.property(history, fc.constantFrom(1, 250, 10_000), (entries, rowsPerStep) => {
        const pair = new Pair(FIRST_RELEASE.level, rowsPerStep);
        pair.apply(create('t0', 520));
        const begun = entries.map(([entry, isPrepared]) => {
          pair.apply(entry, isPrepared ? () => undefined : undefined);
          expect(pair.today.digest()).toBe(pair.released.digest());
          return { steps: pair.today.snapshotInSteps(), expected: pair.released.snapshot() };
        });
        for (const { steps, expected } of begun) expect(Buffer.compare(atOnce(steps), expected)).toBe(0);
      }),
      { numRuns: 60 },
    );
  });

  const joining = (name: string, other: object = {}): Command =>
    ({
      ...join(name, 'byConfig', '', Number(name.at(-1))),
      topics: ['%DLQ%g1', 't0', 't1'],
      retries: false,
      ...other,
    }) as Command;
  test.each<[string, Command[], Command]>([
    ['it wants other queues', [], joining('m0', { queues: [['t0', 'a', 4]] })],
    ['it handles retries', [], joining('m0', { retries: true })],
    [
      'it is alone and has another strategy',
      [{ type: 'groupLeave', group: 'g0', member: 'm1' }],
      joining('m0', { strategy: 'sticky' }),
    ],
    ['a topic of dead letters was made', [{ type: 'retryTopicMake', group: 'g1', dead: true }], joining('m0')],
  ])('a member that joins again moves queues if %s', (_, before, again) => {
    const pair = new Pair(FIRST_RELEASE.level);
    pair.apply(create('t0', 5));
    pair.apply({ type: 'groupResetOffset', group: 'g1', topicId: 1, queueId: 0, offset: 0 });
    for (const entry of [
      joining('m0'),
      { type: 'retryTopicMake', group: 'g0', dead: false } as const,
      joining('m1'),
      ...before,
    ])
      pair.apply(entry);
    pair.apply(again, () => undefined);
    expect(pair.today.groups.named('g0')?.epoch).toBe(pair.today.appliedIndex);
    expect(pair.today.digest()).toBe(pair.released.digest());
  });

  test('only the first of the members that join again unchanged costs a rebalance', () => {
    const pair = new Pair(FIRST_RELEASE.level);
    const names = ['m0', 'm1', 'm2', 'm3'];
    pair.apply(create('t0', 8));
    for (const name of names) pair.apply(join(name));
    pair.apply(create('t1', 8));
    using rebalances = vi.spyOn(Rebalance, 'of');
    for (const [i, name] of names.entries()) pair.apply(join(name), i % 2 === 0 ? () => undefined : undefined);
    expect(rebalances).toHaveBeenCalledTimes(1);
    expect(pair.today.digest()).toBe(pair.released.digest());
  });

  test.each([1, 2, 3, FIRST_RELEASE.level])(
    'a large state of level %i takes many steps, between which entries change nothing of it',
    (level) => {
      const QUEUES = 9_000;
      const pair = new Pair(level);
      pair.apply(create('t0', QUEUES));
      for (const name of ['m1', 'm0']) {
        pair.apply({
          type: 'groupJoin',
          group: 'g0',
          member: name,
          address: 'x',
          topics: ['t0'],
          strategy: 'sticky',
          sessionTimeoutMs: 1,
        });
      }
      const shuffled = Array.from({ length: QUEUES }, (_, i) => [1, (i * 7_919) % QUEUES, 0, 0] as const);
      pair.apply({
        type: 'offsetCommit',
        commits: [
          ['g2', '', shuffled],
          ['g1', '', shuffled],
        ],
      });
      for (let queueId = 0; queueId < 1_100; queueId++) pair.apply({ topicId: 1, queueId, producerId: 1 });
      const expected = pair.released.snapshot();
      const steps = pair.today.snapshotInSteps();
      let count = 0;
      let step = steps.next();
      for (; step.done !== true; step = steps.next()) {
        pair.apply({ topicId: 1, queueId: 1_099 - count, producerId: 1 });
        pair.apply({ type: 'offsetCommit', commits: [['g2', '', [[1, 1_099 - count, 1, 0]]]] });
        pair.apply({ type: 'groupLeave', group: 'g0', member: 'm0' });
        count++;
      }
      expect(count).toBeGreaterThan(4);
      expect(Buffer.compare(step.value, expected)).toBe(0);
      expect(Buffer.compare(pair.today.snapshot(), pair.released.snapshot())).toBe(0);
    },
  );

  test('many invisible and sent-back messages take many steps, between which acknowledgements change nothing', () => {
    const pair = new Pair(FIRST_RELEASE.level);
    const numbers = (length: number): number[] => Array.from({ length }, (_, i) => (i * 7_919) % length);
    const checkpoints = numbers(20_000).map((id) => [
      id,
      40 * id,
      id % 2 === 0 ? 1 : 40,
      2 ** 41,
      1,
      id % 2 === 0 ? [0] : [2 ** 31, 5],
    ]);
    const sentBack = ['h', 'g'].map((name) => [
      name,
      ...numbers(5).map((key) => [key, ...numbers(8_000).map((n) => n * 2 ** 20)]),
    ]);
    const marks = ['h', 'g'].map((name) => [name, ...numbers(100).map((offset) => [offset, 1, 2 ** 41])]);
    for (const { pop, retries } of [pair.today, pair.released]) {
      pop.unpack([
        ['g', 1, 0, 800_000, checkpoints],
        ['g', 1, 1, 0, []],
      ]);
      retries.unpack([sentBack, marks]);
    }
    const expected = pair.released.snapshot();
    const steps = pair.today.snapshotInSteps();
    // An entry ends the copy. The changes below stand for further entries.
    pair.apply(create('t0', 1));
    let count = 0;
    let step = steps.next();
    for (; step.done !== true; step = steps.next()) {
      for (const checkpoint of pair.today.pop.all()[0]?.checkpoints.values() ?? [])
        checkpoint.ack(checkpoint.baseOffset);
      pair.today.retries.clear();
      count++;
    }
    expect(count).toBeGreaterThan(8);
    expect(Buffer.compare(step.value, expected)).toBe(0);
  });

  test('large tables of retention, timers and transactions are copied in steps, to the same bytes', () => {
    const pair = new Pair(FIRST_RELEASE.level);
    pair.apply(create('t0', 2));
    const positions = Array.from({ length: 20_000 }, (_, i) => 2 ** 33 + ((i * 7_919) % 20_000));
    const bytesOf = (rows: number[][]): Uint8Array => new Uint8Array(Float64Array.from(rows.flat()).buffer);
    for (const { relocated, retained, timers, transactions } of [pair.today, pair.released]) {
      relocated.unpack([bytesOf(positions.map((at) => [at, 2 * at, 5])), [4_096], [8_192, 1], bytesOf([positions])]);
      retained.unpack(
        [1, 0].map((queueId) => [65_536 + queueId, bytesOf(positions.map((at, i) => [i, 1, at, at, 100, 0, 5]))]),
      );
      // As in a log, the entries lie further apart than they have messages.
      timers.cancelled.unpack(positions.map((at) => [128 * at, [0, 3]]));
      const halves = bytesOf(positions.map((at) => [at, at, 100, 1, 0, 0, at % 2, 5, 0, 6]));
      transactions.unpack([
        [halves, ['p', 'q'], 'a'.repeat(32 * positions.length)],
        bytesOf(positions.map((at) => [at, 1, 5, 0, 0])),
      ]);
    }
    const expected = pair.released.snapshot();
    const steps = pair.today.snapshotInSteps();
    let pauses = 0;
    pair.apply({ type: 'topicDelete', name: 't0' }, () => pauses++);
    expect(pauses).toBeGreaterThan(5);
    for (const table of [pair.today.relocated, pair.today.timers, pair.today.transactions]) table.clear();
    expect(Buffer.compare(atOnce(steps), expected)).toBe(0);
  });
});

describe('preparing an entry', () => {
  const put = {
    name: 't0',
    incarnation: 1,
    version: 100,
    perm: 6,
    messageType: 'normal',
    replication: 2,
    deleted: false,
  } as const;
  const changes: [string, Command][] = [
    ['a join', join('m9')],
    ['the first join', { ...join('m9'), group: 'another' } as Command],
    ['a leave', { type: 'groupLeave', group: 'g0', member: 'm0' }],
    ['an expiry', { type: 'groupExpire', group: 'g0', member: 'm0', joinIndex: 3 }],
    ['a new topic', create('t1', 5_000)],
    ['a retry topic', { type: 'retryTopicMake', group: 'g0', dead: false }],
    ['a deleted topic', { type: 'topicDelete', name: 't0' }],
    ['more queues', { type: 'topicUpdate', name: 't0', queues: 6_000, perm: -1, replication: -1 }],
    [
      'queues in another broker group',
      {
        type: 'topicPut',
        ...put,
        places: [
          ['a', 5_000, -1],
          ['b', 9, -1],
        ],
      },
    ],
  ];

  test.each(changes)(
    '%s: the steps change nothing, and leave neither an assignment to compute nor queues to add',
    (_, command) => {
      // A retry topic leaves the assignment of the other topics as it is, which is little work.
      const pair = new Pair(FIRST_RELEASE.level, command.type === 'retryTopicMake' ? 50 : 1_500);
      pair.apply(create('t0', 5_000));
      for (const name of ['m0', 'm1']) pair.apply(join(name));
      const before = pair.released.snapshot();
      const imul = vi.spyOn(Math, 'imul');
      const apply = pair.today.apply.bind(pair.today);
      let hashings = -1;
      let mapCalls = -1;
      pair.today.apply = (entry) => {
        imul.mockClear();
        const spies = (['get', 'set', 'delete'] as const).map((name) => vi.spyOn(Map.prototype, name));
        apply(entry);
        mapCalls = spies.reduce((sum, { mock }) => sum + mock.calls.length, 0);
        for (const spy of spies) spy.mockRestore();
        hashings = imul.mock.calls.length;
        imul.mockRestore();
      };
      let pauses = 0;
      pair.apply(command, () => {
        pauses++;
        expect(Buffer.compare(pair.today.snapshot(), before)).toBe(0);
      });
      expect(pauses).toBeGreaterThan(2);
      // The digest takes a few.
      expect(hashings).toBeLessThan(50);
      expect(mapCalls).toBeLessThan(100);
      expect(Buffer.compare(pair.today.snapshot(), pair.released.snapshot())).toBe(0);
    },
  );

  test('a topic with many subscribed groups: the steps change nothing, and the entry is quick for each group', () => {
    const pair = new Pair(FIRST_RELEASE.level);
    pair.apply(create('t0', 8));
    for (let i = 0; i < 300; i++) pair.apply({ ...join('m0'), group: `g${i}` } as Command);
    const before = pair.released.snapshot();
    const compute = vi.spyOn(Rebalance, 'of');
    let computed = 0;
    pair.apply({ type: 'topicUpdate', name: 't0', queues: 9, perm: -1, replication: -1 }, () => {
      computed = compute.mock.calls.length;
      expect(Buffer.compare(pair.today.snapshot(), before)).toBe(0);
    });
    expect([computed > 200, compute.mock.calls.length]).toEqual([true, 300]);
    compute.mockRestore();
    expect(Buffer.compare(pair.today.snapshot(), pair.released.snapshot())).toBe(0);
  });

  test('what was prepared for a refused entry is not used by the next one', () => {
    const pair = new Pair(FIRST_RELEASE.level);
    for (const each of [create('t0', 8), join('m0'), join('m1')]) pair.apply(each);
    pair.apply({ type: 'topicDelete', name: 't1' }, () => undefined);
    pair.apply({ type: 'groupLeave', group: 'g0', member: 'm0' });
    expect(Buffer.compare(pair.today.snapshot(), pair.released.snapshot())).toBe(0);
  });

  test.each<Command>([
    create('t1', 65_535),
    { type: 'topicUpdate', name: 't0', queues: 65_535, perm: -1, replication: -1 },
  ])('a $type that will be refused costs no assignment', (command) => {
    const pair = new Pair(FIRST_RELEASE.level, 300);
    for (const each of [create('t0', 8), create('other', 40_000), join('m0')]) pair.apply(each);
    const pause = vi.fn();
    pair.apply(command, pause);
    expect([pair.today.topics.queueCount, pause.mock.calls.length]).toEqual([40_008, 0]);
  });
});

test('users with many permissions are packed in many steps, as they were when the snapshot began', () => {
  const machineOf = () =>
    new BrokerStateMachine({
      brokerName: 'a',
      queues: new MemoryQueues(),
      ids: new MemoryIds(),
      budget: yieldEvery(10_000),
    });
  const [machine, restored] = [machineOf(), machineOf()];
  const place = { index: 1, term: 1, position: 4096, logTimeMs: 1, topicId: 0, queueId: 0, type: EntryType.command };
  machine.apply({ ...place, body: encodeCommand({ type: 'featureLevelRaise', level: NEWEST_FEATURE_LEVEL }) });
  addLargeUsers(machine.users, 500);
  const expected = recordsOf(machine.users);
  const steps = machine.snapshotInSteps();
  machine.clear();
  let count = 0;
  let step = steps.next();
  for (; step.done !== true; step = steps.next()) count++;
  restored.restore(step.value);
  expect(count).toBeGreaterThan(10);
  expect(recordsOf(restored.users)).toEqual(expected);
});

test.each([0, 15, 16, 255, 256, 65_535, 65_536])(
  'a list and a binary of length %i are written as the packer writes them',
  (length) => {
    const out = new PackedWriter(NO_LIMIT);
    const numbers = Array.from({ length }, (_, i) => i);
    out.list(2);
    out.list(length);
    for (const number of numbers) out.value(number);
    out.binary(length);
    atOnce(out.packed(Uint8Array.from(numbers)));
    expect(Buffer.compare(atOnce(out.finish()), plainPackr.pack([numbers, Uint8Array.from(numbers)]))).toBe(0);
  },
);

test('a queue gets its index with its first message, and a reader of a deleted queue leaves that of its successor alone', () => {
  const broker = BrokerHarness.ready({ T: 1_000 });
  const session = broker.session();
  const deleted = broker.machine.topics.queue(1, 0) as QueueState;
  expect(broker.queues.open.size).toBe(0);
  for (const command of [{ type: 'topicDelete', name: 'T' } as const, create('T', 2)])
    broker.replica.propose(EntryType.command, 0, 0, 0, encodeCommand(command));
  broker.replica.settle();
  expect(broker.sent(session, 'T', 0, makeBatch())).toEqual([0, 0]);
  expect([deleted.readUnits(0, 1, new UnitBatch(1)), deleted.offsetAtTime(0)]).toEqual([0, 0]);
  expect([...broker.queues.open.values()]).toMatchObject([{ topicId: 2, nextOffset: 1 }]);
});

describe('the leader of a large group', () => {
  function largeGroup() {
    const broker = BrokerHarness.ready({ T: 20_000 });
    const sessions = Array.from({ length: 8 }, () => broker.session());
    const enter = (member: string, session = broker.session()) =>
      broker.ask(session, Op.groupJoin, {
        group: 'g',
        member,
        topics: ['T'],
        strategy: 'averagely',
        sessionTimeoutMs: 60_000,
      });
    broker.replica.propose(
      EntryType.command,
      0,
      0,
      0,
      encodeCommand({ type: 'featureLevelRaise', level: FIRST_RELEASE.level }),
    );
    broker.replica.settle();
    sessions.forEach((session, i) => {
      enter(`m${i}`, session);
    });
    broker.clock.runDeferred();
    // As if all had released their queues.
    for (const queue of broker.machine.groups.named('g')?.owned.values() ?? []) queue.owner = queue.target;
    for (const session of sessions) session.pushes.length = 0;
    return { broker, sessions, enter };
  }

  test('tells its members over several turns, and each gets the last change whole', () => {
    const { broker, sessions, enter } = largeGroup();
    broker.turn.steps = 4;
    let told = 0;
    broker.clock.afterTurn = () => {
      if (told > 0) return;
      told = sessions.filter(({ pushes }) => pushes.length > 0).length;
      if (told > 0) broker.ask(broker.session(), Op.groupLeave, { group: 'g', member: 'm7' });
    };
    enter('a');
    broker.clock.runDeferred();
    expect([told > 0, told < sessions.length]).toEqual([true, true]);
    const group = broker.machine.groups.named('g') as GroupState;
    sessions.slice(0, 7).forEach(({ pushes }, i) => {
      const { epoch, queues: own } = pushes.at(-1) as Assignment;
      expect(epoch).toBe(group.epoch);
      expect(own.map(({ queueId }) => queueId)).toEqual(
        [...group.owned.values()].filter(({ owner }) => owner === `m${i}`).map(({ queueId }) => queueId),
      );
    });
  });

  test('times a member out that expired, joined again and lost its connection while the leader notified another group', () => {
    const broker = BrokerHarness.ready({ T: 4, large: 65_535 });
    const request = { member: 'm', strategy: 'sticky', sessionTimeoutMs: 10_000 } as const;
    const members = (): number | undefined => broker.machine.groups.named('g')?.members.size;
    broker.join(broker.session(), 'g', 'm');
    broker.clock.advance(9_000);
    broker.request(broker.session(), Op.groupJoin, { ...request, group: 'other', topics: ['large'] });
    broker.clock.advance(1_500);
    broker.replica.commit();
    expect(members()).toBe(0);
    const session = broker.session();
    broker.request(session, Op.groupJoin, { ...request, group: 'g', topics: ['T'] });
    session.closed = true;
    broker.broker.closed(session);
    broker.replica.commit();
    expect(members()).toBe(1);
    broker.clock.advance(10_500);
    broker.replica.commit();
    expect(members()).toBe(0);
  });

  test('stops telling when it no longer leads', () => {
    const { broker, sessions, enter } = largeGroup();
    enter('a');
    broker.replica.follow(5);
    const before = sessions.map(({ pushes }) => pushes.length);
    const proposed = vi.spyOn(broker.replica, 'propose');
    broker.clock.advance(120_000);
    expect(sessions.map(({ pushes }) => pushes.length)).toEqual(before);
    expect(broker.events).not.toContain('group member expired');
    expect(proposed).not.toHaveBeenCalled();
  });
});

test('groups are listed by name, in whichever order they come and go', async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.boolean(), fc.constantFrom('a', 'ab', 'B', 'c', '%d'))), (changes) => {
      const { groups } = new Pair(1).today;
      for (const [comes, name] of changes) {
        if (comes) groups.setOffset(name, 1, 0, 0);
        else groups.delete(name);
        expect(groups.all()).toEqual([...groups.names()].sort().map((each) => groups.named(each)));
      }
    }),
  );
});

test('a member that joins again as it was costs no new assignment', () => {
  const pair = new Pair(FIRST_RELEASE.level);
  pair.apply(create('t0', 600));
  for (const name of ['m0', 'm1']) pair.apply(join(name));
  const command = join('m0') as Extract<Command, { type: 'groupJoinBy' }>;
  const imul = vi.spyOn(Math, 'imul');
  pair.today.groups.join(command, 10);
  const again = imul.mock.calls.length;
  pair.today.groups.join({ ...command, member: 'm2' }, 11);
  const withNewcomer = imul.mock.calls.length;
  imul.mockRestore();
  expect(again).toBe(0);
  expect(withNewcomer).toBeGreaterThan(600);
});

test('the lag of one large group is summed over several turns', async () => {
  const pair = new Pair(FIRST_RELEASE.level);
  pair.apply(create('t0', 5_000));
  pair.apply(join('m0'));
  for (const queueId of [0, 2_500, 4_999]) pair.apply({ topicId: 1, queueId, producerId: 1 });
  const scheduler = countingScheduler({ defer: setImmediate }, 1_000);
  const pause = vi.spyOn(scheduler, 'pause');
  expect(await consumerLags(pair.today, scheduler, 0)).toMatchObject([{ group: 'g0', topic: 't0', messages: 3 }]);
  expect(pause.mock.calls.length).toBeGreaterThan(3);
});
