import * as fc from 'fast-check';
import { afterEach, expect, test, vi } from 'vitest';
import { atOnce } from '../../../../src/base/task.ts';
import { NEWEST_FEATURE_LEVEL } from '../../../../src/broker/admin/settings/state/feature-level.ts';
import type { QueueState } from '../../../../src/broker/admin/topics/state/topics.ts';
import { Broker } from '../../../../src/broker/broker.ts';
import { DEFAULT_BROKER_LIMITS, StateLimits } from '../../../../src/broker/limits.ts';
import { type AdminHooks, NO_METRICS } from '../../../../src/broker/ports.ts';
import type { DeliveryReference } from '../../../../src/broker/sending/references/state/delivery.ts';
import { type Command, encodeCommand, plainPackr } from '../../../../src/broker/state/commands.ts';
import { PackedReader } from '../../../../src/broker/state/packed-reader.ts';
import { BrokerStateMachine } from '../../../../src/broker/state/state-machine.ts';
import { ERRORS } from '../../../../src/protocol/errors.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { type AppliedEntry, EntryType } from '../../../../src/replica/types.ts';
import { countingScheduler } from '../../../tools/support/counting-scheduler.ts';
import { BrokerHarness, makeBatch } from '../../../tools/support/fake-broker.ts';
import { FakeClock } from '../../../tools/support/fake-clock.ts';
import { FakeReplica } from '../../../tools/support/fake-replica.ts';
import { FakeRoutes } from '../../../tools/support/fake-routes.ts';
import { MemoryIds, MemoryQueues } from '../../../tools/support/fake-stores.ts';
import { yieldEvery } from '../../../tools/support/pacing.ts';
import { deletedTopic } from '../../../tools/support/topic-requests.ts';

const times = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));
const bytesOf = (rows: number[][]): Uint8Array => new Uint8Array(Float64Array.from(rows.flat()).buffer);
const same = (a: Uint8Array, b: Uint8Array): boolean => Buffer.compare(a, b) === 0;

function entryOf(machine: BrokerStateMachine, command: Command): AppliedEntry {
  const index = machine.appliedIndex + 1;
  const place = { index, term: 1, position: 4096 * index, logTimeMs: 1_000 + index, topicId: 0, queueId: 0 };
  return { ...place, type: EntryType.command, body: encodeCommand(command) };
}

const apply = (machine: BrokerStateMachine, command: Command): void => machine.apply(entryOf(machine, command));

/** A state with about `rows` rows in each table. */
function machineWith(topic: string, rows: number, queues = new MemoryQueues()): BrokerStateMachine {
  const machine = new BrokerStateMachine({ brokerName: 'a', queues, ids: new MemoryIds(), budget: yieldEvery(5_000) });
  const each = <T>(make: (i: number) => T): T[] => times(rows, make);
  apply(machine, { type: 'featureLevelRaise', level: NEWEST_FEATURE_LEVEL });
  apply(machine, { type: 'topicCreate', name: topic, queues: rows, perm: 6, messageType: 'normal', replication: 2 });
  apply(machine, {
    type: 'groupJoin',
    group: topic,
    member: 'm',
    address: '',
    topics: [topic],
    strategy: 'sticky',
    sessionTimeoutMs: 1,
  });
  for (let i = 0; i < rows; i++) {
    const queue = machine.topics.queue(1, i) as QueueState;
    for (let batch = 0; batch <= i % 9; batch++) machine.producers.accept(queue, i, 0, batch, 1, batch, 1_000);
    machine.groups.resetOffset(topic, 1, i, 0, 3);
  }
  machine.onSegmentStart(4096 * rows);
  machine.groups.hangCounts.record(topic, 65_536, rows);
  machine.pop.unpack(each((i) => [topic, 1, i, 1, [[i, 0, 1, 5, 1, [0]]]]));
  machine.retries.unpack([[[topic, ...each((i) => [65_536 + i, 1, 2])]], [[topic, ...each((i) => [i, 1, 5])]]]);
  machine.deadLetterReasons.unpack(each((i) => [topic, i, 'm', `reason ${i}`]));
  machine.relocated.unpack([
    bytesOf(each((i) => [i, 2 ** 33 + i, 5])),
    [rows],
    [8_192, rows],
    bytesOf([each((i) => i)]),
  ]);
  machine.retained.unpack([[65_536, bytesOf(each((i) => [i, 1, i, i, 100, 0, 5]))]]);
  machine.timers.unpack([[[rows], [0], [0]], [rows, 1, 1, [[1, 0, rows]]], [0, rows], each((i) => [i, [0]])]);
  machine.users.unpack(each((i) => [`${topic}-${i}`, 1, false, true, 'salt', 4096, [], [], [], false]));
  machine.answers.unpack([
    [1, 0, 0, 1_000, each((i) => [i + 1, i, [i], [], null])],
    [2, 0, 0, 1_000, []],
  ]);
  const halves = [
    bytesOf(each((i) => [i, i, 100, 1, 0, 0, 0, 5, 0, 6])),
    [topic],
    each((i) => String(i).padStart(32, '0')).join(''),
  ];
  machine.transactions.unpack([halves, bytesOf(each((i) => [i * i, 1, 5, i, 0]))]);
  return machine;
}

const large = machineWith('large', 2_000);

afterEach(() => vi.restoreAllMocks());

test('a restore replaces all of the old state, and notifies listeners when the new one is whole', () => {
  const queues = new MemoryQueues();
  const machine = machineWith('old', 3, queues);
  machine.topics.queue(1, 0)?.openIndex();
  const after = large.snapshot();
  const notified: number[] = [];
  machine.users.onChange = () => notified.push(machine.appliedIndex * machine.topics.queueCount);
  expect(machine.restore(after)).toBe(true);
  expect(same(machine.snapshot(), after)).toBe(true);
  expect(notified).toEqual(times(2_000, () => 3 * 2_000));
  expect(new Set([...queues.open.values()].map(({ topic }) => topic))).toEqual(new Set(['large']));
  // Counts and indexes that a snapshot does not contain.
  const derived = ({ producers, retained, relocated, transactions, topics, pop, answers }: BrokerStateMachine) => [
    [producers.size, retained.size, relocated.nameAt(2 ** 33 + 1_999), topics.named('large')?.id],
    [transactions.halfMessages.ofGroup('large'), pop.checkpointCount, answers.size],
    // Only the older rows of a hash bucket are found through its chain.
    times(2_000, (i) => transactions.ended.get(i * i)),
  ];
  expect(derived(machine)).toEqual(derived(large));
  expect(machine.transactions.ended.get(7 * 7)?.offset).toBe(7);
});

const NO_REFERENCES = { references: [], referencePosition: () => 0 };

/** Each adds one row to a table of `machineWith('full', …)`. @returns the error number */
const ADD_ROW = {
  maxSentBack: (machine) => {
    const { epoch } = machine.groups.named('full') as { epoch: number };
    const command = {
      type: 'sendBack',
      group: 'full',
      member: 'm',
      topicId: 1,
      queueId: 0,
      epoch,
      messages: [[9, -1, 0]],
    } as const;
    const row = { topicId: 1, queueId: 1, position: 4096, sizeBytes: 100, count: 1, tagBloom: 0 } as DeliveryReference;
    return machine.retries.handle(command, entryOf(machine, command), {
      references: [row],
      referencePosition: () => 8192,
    }).results[0];
  },
  maxReplayMarks: (machine) => {
    apply(machine, { type: 'retryTopicMake', group: 'full', dead: true });
    (machine.topics.named('%DLQ%full')?.queues[0] as QueueState).nextOffset = 100;
    const command = { type: 'deadLetterMark', group: 'full', offsets: [99] } as const;
    return machine.retries.handle(command, entryOf(machine, command), NO_REFERENCES).results[0];
  },
  maxPopQueues: popFromAnotherGroup,
  maxPopCheckpoints: popFromAnotherGroup,
  maxOffsets: (machine) => (machine.groups.setOffset('other', 1, 0, 0) === 'TOO_MANY' ? ERRORS.TOO_MANY.number : 0),
} satisfies Record<string, (machine: BrokerStateMachine) => number | undefined>;

function popFromAnotherGroup(machine: BrokerStateMachine): number {
  (machine.topics.queue(1, 0) as QueueState).nextOffset = 1;
  const command = {
    type: 'popTake',
    group: 'other',
    topicId: 1,
    queueId: 0,
    from: 0,
    count: 1,
    invisibleMs: 1,
  } as const;
  return machine.pop.handle(command, entryOf(machine, command), NO_REFERENCES).error;
}

test.each([
  ['maxSentBack', 20],
  ['maxReplayMarks', 10],
  ['maxPopQueues', 10],
  ['maxPopCheckpoints', 10],
  ['maxOffsets', 10],
] as const)('restored rows count towards %s', (limit, rows) => {
  const snapshot = machineWith('full', 10).snapshot();
  const errors = [rows, rows + 1].map((max) => {
    const machine = machineWith('old', 3);
    machine.restore(snapshot);
    vi.spyOn(StateLimits as Record<typeof limit, number>, limit, 'get').mockReturnValue(max);
    vi.spyOn(StateLimits as { popCheckpointFloor: number }, 'popCheckpointFloor', 'get').mockReturnValue(0);
    return ADD_ROW[limit](machine);
  });
  expect(errors).toEqual([ERRORS.TOO_MANY.number, 0]);
});

test('a snapshot that cannot be read to its end leaves the old state', () => {
  const machine = machineWith('old', 3);
  const before = machine.snapshot();
  const packed = plainPackr.unpack(large.snapshot()) as unknown[][];
  expect(() => machine.restore(large.snapshot().subarray(0, -1))).toThrow('ends within a value');
  expect(() => machine.restore(plainPackr.pack([...packed, 1]))).toThrow('values that are not known');
  packed.at(-1)?.push(['wishes', []]);
  expect(() => machine.restore(plainPackr.pack(packed))).toThrow('not known to this release: wishes');
  expect(same(machine.snapshot(), before)).toBe(true);
});

test('a snapshot whose tables contradict each other leaves an empty state, and is not announced', () => {
  const { machine, routing } = following(BrokerHarness.ready());
  const publish = vi.spyOn(routing, 'publishTopic');
  const packed = plainPackr.unpack(large.snapshot()) as unknown[];
  packed[3] = bytesOf([[2, 0, 0, 0, 0, 0, 0]]);
  expect(() => machine.restore(plainPackr.pack(packed))).toThrow('a producer of a queue that does not exist');
  const empty = new BrokerStateMachine({ brokerName: 'a', queues: new MemoryQueues(), ids: new MemoryIds() });
  expect([same(machine.snapshot(), empty.snapshot()), publish.mock.calls]).toEqual([true, []]);
});

test('a snapshot that is begun after a restore has the producers as they were then', () => {
  const machine = machineWith('old', 3);
  const expected = large.snapshot();
  machine.restore(expected);
  const steps = machine.snapshotInSteps();
  apply(machine, { type: 'offsetCommit', commits: [] });
  machine.producers.accept(machine.topics.queue(1, 1_998) as QueueState, 1_998, 0, 1, 1, 1, 2_000);
  expect(same(atOnce(steps), expected)).toBe(true);
});

const TOPICS = times(500, (i) => `t${i}`);
const withTopics = (): BrokerHarness => BrokerHarness.ready(Object.fromEntries(TOPICS.map((name) => [name, 1])));
const routed = (routes: FakeRoutes): number => routes.route(TOPICS).topics.length;

function following(harness = BrokerHarness.ready({})): BrokerHarness {
  harness.replica.follow(5);
  return harness;
}

test('a follower publishes the topics of a restored state', () => {
  const follower = following();
  follower.machine.restore(withTopics().machine.snapshot());
  expect(routed(follower.routing)).toBe(500);
});

test('a broker that starts on a restored state publishes its topics', () => {
  const ids = new MemoryIds();
  const state = new BrokerStateMachine({ brokerName: 'broker-a', queues: new MemoryQueues(), ids });
  state.restore(withTopics().machine.snapshot());
  const routes = new FakeRoutes('broker-a');
  const ports = {
    clock: new FakeClock(),
    replica: new FakeReplica({ machine: state }),
    hooks: {} as AdminHooks,
    metrics: NO_METRICS,
  };
  new Broker({
    clusterId: 'test',
    brokerName: 'broker-a',
    state,
    ids,
    routes,
    limits: DEFAULT_BROKER_LIMITS,
    ...ports,
    scheduler: countingScheduler(ports.clock),
  });
  expect(routed(routes)).toBe(500);
});

test('a replica that wins an election after a restore has published every topic when it is ready', () => {
  const { machine, replica, broker, routing } = following();
  machine.restore(withTopics().machine.snapshot());
  replica.setRole({ role: 'leader', term: 6, leader: replica.id });
  machine.apply({ ...replica.entry(1), index: machine.appliedIndex + 1, term: 6, position: 2 ** 20 });
  machine.applied();
  expect([broker.ready, routed(routing)]).toEqual([true, 500]);
});

test('a second restore deletes a topic that the first one published', () => {
  const source = withTopics();
  const follower = following();
  follower.machine.restore(source.machine.snapshot());
  source.ask(source.session(), Op.topicPut, deletedTopic(source, 't499'));
  source.clock.runDeferred();
  expect(source.machine.topics.record('t499')).toBeNull();
  follower.machine.restore(source.machine.snapshot());
  expect([routed(follower.routing), follower.routing.route(['t499']).topics]).toEqual([499, []]);
});

test('a closed broker does not publish the topics of a restore', () => {
  const snapshot = withTopics().machine.snapshot();
  const follower = following();
  follower.broker.close();
  const publish = vi.spyOn(follower.routing, 'publishTopic');
  follower.machine.restore(snapshot);
  expect(publish.mock.calls.length).toBe(0);
});

test('a follower whose indexes were emptied for a snapshot does not report its messages as missing', async () => {
  const follower = BrokerHarness.ready();
  const session = follower.session();
  follower.sent(session, 'T', 0, makeBatch({ keys: [['k'], ['k'], ['k']] }));
  following(follower).queues.truncateFrom(0);
  const requests = [
    follower.pull(session, { offset: 0, waitMs: 10_000 }),
    follower.pull(session, { offset: 2, tagHashes: [1] }),
    follower.request(session, Op.messageGet, { id: '', topic: 'T', queueId: 0, offset: 0 }),
    follower.request(session, Op.messageQuery, { topic: 'T', key: 'k', fromTimeMs: 0, toTimeMs: 2 ** 50, max: 10 }),
    follower.request(session, Op.queueRange, { topic: 'T', queueId: 0, timeMs: 1 }),
  ];
  const atEnd = follower.pull(session, { offset: 3 });
  await vi.waitFor(() => expect(requests.every((id) => session.answers.has(id))).toBe(true));
  expect(requests.map((id) => session.answers.get(id))).toEqual([
    'NOT_READY',
    'NOT_READY',
    'NOT_LEADER',
    'NOT_LEADER',
    'NOT_LEADER',
  ]);
  expect(session.answers.get(atEnd)).toMatchObject({ nextOffset: 3, batches: [] });
});

// The log is emptied before the indexes. The units of retained messages are in the state, and outlive both.
test('a follower whose log was emptied for a snapshot does not report its messages as damaged', async () => {
  const follower = BrokerHarness.ready();
  const session = follower.session();
  follower.sent(session, 'T', 0, makeBatch());
  const { replica } = following(follower);
  replica.hotFrom = 2 ** 20;
  replica.startPosition = () => 2 ** 20;
  replica.readCold = () => Promise.resolve(0);
  const pull = follower.pull(session, { offset: 0 });
  await vi.waitFor(() => expect(session.answers.has(pull)).toBe(true));
  expect([session.answers.get(pull), follower.damaged]).toEqual(['NOT_READY', []]);
});

test.each([
  ['is deleted', 'TOPIC_NOT_FOUND'],
  ['loses its messages to retention', expect.objectContaining({ minOffset: 3, batches: [] })],
])('a pull that finds no units because its topic %s during the read is not told to wait', async (change, expected) => {
  const leader = BrokerHarness.ready();
  const session = leader.session();
  leader.sent(session, 'T', 0, makeBatch({ count: 3 }));
  const queue = leader.machine.topics.queue(1, 0) as QueueState;
  vi.spyOn(queue, 'readUnits').mockResolvedValueOnce(0);
  const pull = leader.pull(session, { offset: 0 });
  if (change === 'is deleted') leader.ask(session, Op.topicPut, deletedTopic(leader, 'T'));
  else queue.logBegins(3);
  await vi.waitFor(() => expect(session.answers.has(pull)).toBe(true));
  expect(session.answers.get(pull)).toEqual(expected);
});

test('the reader finds the ends of all kinds of values', async () => {
  const length = fc.constantFrom(0, 15, 16, 31, 32, 255, 256, 65_535, 65_536);
  const sized = length.chain((n) => fc.constantFrom<unknown>('x'.repeat(n), Buffer.alloc(n), new Array(n).fill(1)));
  const numbers = fc.constantFrom(200, 60_000, 2 ** 31, 2 ** 53, -1, -100, -30_000, -(2 ** 30), 0.5);
  const value = fc.oneof(
    sized,
    numbers,
    fc.string({ unit: 'grapheme' }),
    fc.constantFrom(null, undefined, true, false, { a: [1] }),
  );
  await fc.assert(
    fc.property(fc.array(value, { maxLength: 20 }), (values) => {
      const bytes = Buffer.from(plainPackr.pack([values, 'end']));
      const from = new PackedReader(bytes);
      const read: unknown[] = [];
      from.tuple(2);
      from.rows((rows) => read.push(...rows));
      expect(same(Buffer.from(plainPackr.pack([read, from.value()])), bytes)).toBe(true);
    }),
  );
});

test('a trim searches many relocated batches in steps, and has the same effect without them', () => {
  const position = 2 ** 33 + 2_000;
  const [prepared, direct] = times(2, () => {
    const machine = machineWith('t', 3);
    const places = times(10_000, (i) => [100 + i, 2 ** 33 + 100 + i, 5]);
    machine.relocated.unpack([bytesOf(places), [], [], bytesOf([[position - 1, position + 1]])]);
    machine.segments.note(position, 1_000);
    return machine;
  }) as [BrokerStateMachine, BrokerStateMachine];
  const entry = entryOf(prepared, { type: 'cutCarried', position, expired: position, asOf: 1_000 });
  const before = prepared.relocated.size;
  expect(Array.from(prepared.prepare(entry) ?? [], () => prepared.relocated.size).slice(0, 1)).toEqual([before]);
  for (const machine of [prepared, direct]) machine.apply(entry);
  const { relocated } = prepared;
  expect([relocated.size, relocated.nameAt(position - 1), relocated.nameAt(position)?.name]).toEqual([
    8_100,
    undefined,
    2_000,
  ]);
  expect([StateLimits.maxRelocatedBatches - relocated.freeUnitRows, relocated.isMoved(position + 1)]).toEqual([
    1,
    true,
  ]);
  expect(same(prepared.snapshot(), direct.snapshot())).toBe(true);
});
