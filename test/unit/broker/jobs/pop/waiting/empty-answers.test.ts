import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import type { BrokerLimits } from '../../../../../../src/broker/limits.ts';
import { encodeCommand } from '../../../../../../src/broker/state/commands.ts';
import type { PopRequest, PopResponse } from '../../../../../../src/protocol/operations/pops.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { Property } from '../../../../../../src/protocol/properties.ts';
import { EntryType } from '../../../../../../src/replica/types.ts';
import { makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { BY_KEY, INVISIBLE_MS, PopBroker, placesOf } from '../../../../../tools/support/pop-broker.ts';
import { newTopic } from '../../../../../tools/support/topic-requests.ts';

const JOBS_PER_QUEUE = 12;
const NO_LIMIT = { topic: 'T', messages: 0, perMs: 1_000, concurrency: 0, part: 0, parts: 1 } as const;

/** Each case is one choice from each list. */
const CHOICES = {
  order: ['none', 'queue', 'key'],
  control: ['none', 'fair', 'concurrency', 'rate'],
  queues: ['one', 'three', 'priorities'],
  // `looked`: a pop by key has moved the cursor past the jobs.
  jobs: ['new', 'expired', 'looked'],
  place: ['memory', 'files'],
  // `bytes`: the pop asks for many jobs, but only a few fit into its answer.
  size: ['one', 'bytes'],
} as const;
type Case = { readonly [Name in keyof typeof CHOICES]: (typeof CHOICES)[Name][number] };

const CASES = Object.entries(CHOICES).reduce<object[]>(
  (cases, [name, values]) => cases.flatMap((partial) => values.map((value) => ({ ...partial, [name]: value }))),
  [{}],
) as Case[];
/** One case in so many is run. No list's length shares a factor with it, so the sample mixes all choices. */
const STRIDE = 5;

/** Commits and reads until nothing is left to do. */
async function settle(broker: PopBroker): Promise<void> {
  for (let before = -1; before !== broker.machine.appliedIndex;) {
    before = broker.machine.appliedIndex;
    await nextTurn();
    broker.replica.settle();
  }
}

/** Each job has a key and a batch of its own. */
async function backlogFor({ control, queues, jobs, place }: Case): Promise<PopBroker> {
  const queueCount = queues === 'one' ? 1 : 3;
  const broker = new PopBroker(queueCount);
  const session = broker.session();
  if (queues === 'priorities')
    broker.ask(session, Op.topicPut, { ...newTopic(broker, 'P', { queues: 3 }), priorities: 3 });
  const topic = topicOf(queues);
  for (let job = 0; job < JOBS_PER_QUEUE * queueCount; job++) {
    const batch = makeBatch({ idLow: job, bodyBytes: 300, properties: [[[Property.shardingKey, `${job}`]]] });
    broker.sent(session, topic, job % queueCount, batch);
  }

  const earlier = jobs === 'expired' ? { maxMessages: JOBS_PER_QUEUE } : { ...BY_KEY, byKey: { maxMessages: 1 } };
  if (jobs !== 'new') {
    for (let queueId = 0; queueId < queueCount; queueId++) await broker.pop(session, { topic, queueId, ...earlier });
    broker.ask(session, Op.popEnd, { group: 'g', topic });
    broker.pass(INVISIBLE_MS);
  }

  const limit = { ...NO_LIMIT, topic };
  const perKey = { concurrency: 0, messages: 0, perMs: 1_000 };
  if (control === 'fair') broker.ask(session, Op.groupFairLimit, { group: 'g', limit: { ...limit, perKey } });
  if (control === 'concurrency')
    broker.ask(session, Op.groupLimit, { group: 'g', limit: { ...limit, concurrency: 9 } });
  if (control === 'rate') broker.ask(session, Op.groupLimit, { group: 'g', limit: { ...limit, messages: 90 } });
  if (place === 'files') broker.replica.hotFrom = Number.POSITIVE_INFINITY;
  return broker;
}

const topicOf = (queues: Case['queues']): string => (queues === 'priorities' ? 'P' : 'T');

function requestFor({ order, queues, size }: Case): Partial<PopRequest> {
  const maxMessages = size === 'one' ? 1 : 64;
  const common = { topic: topicOf(queues), maxBytes: 1_000 };
  if (order === 'key') return { ...common, ...BY_KEY, byKey: { maxMessages } };
  return { ...common, maxMessages, ordered: order === 'queue' };
}

test('of pops that come together and do not wait, none gets an empty answer while a later pop finds a job', async () => {
  const wrong: string[] = [];
  for (const one of CASES.filter((_, at) => at % STRIDE === 0)) {
    const broker = await backlogFor(one);
    const worker = broker.session();
    const popAll = async (count: number): Promise<number[]> => {
      const ids = Array.from({ length: count }, () => broker.beginPop(worker, requestFor(one)));
      await settle(broker);
      const answers = ids.map((id) => worker.answers.get(id) as PopResponse);
      for (const answer of answers) expect(answer, JSON.stringify(one)).toHaveProperty('count');
      return answers.map((answer) => placesOf(answer).length);
    };

    const counts = await popAll(8);
    const [later = 0] = await popAll(1);
    expect(Math.max(...counts), JSON.stringify(one)).toBeGreaterThan(0);
    if (counts.includes(0) && later > 0) wrong.push(Object.values(one).join(' '));
  }
  expect(wrong).toEqual([]);
});

/** The read of a first pop keeps the only queue, until it is released. */
function slowDisk(limits: Partial<BrokerLimits> = {}) {
  const broker = new PopBroker(1, undefined, limits);
  broker.fill(100);
  broker.replica.hotFrom = Number.POSITIVE_INFINITY;

  const { promise, resolve: release } = Promise.withResolvers<void>();
  const read = broker.replica.readCold.bind(broker.replica);
  vi.spyOn(broker.replica, 'readCold').mockImplementation((into, at) => promise.then(() => read(into, at)));
  const worker = broker.session();
  broker.beginPop(worker);
  return { broker, worker, release };
}

test.each([0, 100])('a pop with a wait of %i ms outlasts a slow read', async (waitMs) => {
  const { broker, worker, release } = slowDisk();
  const id = broker.beginPop(worker, { waitMs });
  broker.pass(1_500);
  release();
  await settle(broker);
  expect(worker.answers.get(id)).toMatchObject({ baseOffset: 8, count: 8 });
});

test.each([
  { when: 'its client would give up', limits: {}, event: (broker: PopBroker) => broker.pass(2_500) },
  { when: 'too many pops are parked', limits: { maxWaiters: 1 }, event: () => {} },
  { when: 'the broker stops', limits: {}, event: (broker: PopBroker) => broker.broker.drain() },
])('a pop behind a read is refused if $when', async ({ limits, event }) => {
  const { broker, worker } = slowDisk(limits);
  broker.beginPop(worker, { waitMs: 10_000 });
  const id = broker.beginPop(worker);
  event(broker);
  expect(await broker.answer(worker, id)).toBe('BUSY');
});

test('a pop waits for a queue that rests after the failed read of another pop', async () => {
  const broker = new PopBroker();
  broker.fill(100);
  broker.replica.hotFrom = Number.POSITIVE_INFINITY;
  vi.spyOn(broker.replica, 'readCold').mockRejectedValueOnce(new Error('EMFILE'));
  const worker = broker.session();
  expect(await broker.pop(worker)).toBe('INTERNAL');

  const id = broker.beginPop(worker);
  broker.pass(1_000);
  expect(await broker.answer(worker, id)).toMatchObject({ count: 8 });
});

test('a pop by key finds the one free job behind hundreds of queues with blocked keys', async () => {
  const queues = 200;
  const broker = new PopBroker(queues);
  const worker = broker.session();
  for (let queueId = 0; queueId < queues; queueId++) {
    broker.fillKeys('a', queueId);
    await broker.pop(worker, { ...BY_KEY, queueId });
    broker.fillKeys('a', queueId);
  }
  broker.fillKeys('b', queues - 1);

  const id = broker.beginPop(worker, BY_KEY);
  for (let round = 0; round < 2 * queues && !worker.answers.has(id); round++) {
    broker.clock.advance(1);
    await settle(broker);
  }
  expect(worker.answers.get(id)).toMatchObject({ queueId: queues - 1, baseOffset: 2 });
});

test.each([
  { what: 'jobs that other pops take', wanted: {}, keyOf: (round: number) => `${round % 10}` },
  { what: 'jobs of a blocked key', wanted: BY_KEY, keyOf: () => 'a' },
])('a steady flow of $what does not keep a pop waiting', async ({ wanted, keyOf }) => {
  const broker = new PopBroker();
  const worker = broker.session();
  broker.fillKeys('a');
  await broker.pop(worker, wanted);
  for (let pops = 0; pops < 30; pops++) broker.beginPop(worker, { ...wanted, waitMs: 20_000 });

  let id = -1;
  for (let round = 0; round < 10; round++) {
    broker.send(worker, 'T', 0, makeBatch({ properties: [[[Property.shardingKey, keyOf(round)]]] }));
    await nextTurn();
    if (round === 5) id = broker.beginPop(worker, wanted);
    broker.replica.settle();
  }
  expect(worker.answers.get(id)).toHaveProperty('count');
});

// Under a limit that many consumers exhaust, some delivery is always pending.
test.each([{ concurrency: 5 }, { messages: 1_000 }])(
  'a pop does not wait for deliveries that use all of %o',
  (limit) => {
    const broker = new PopBroker();
    const worker = broker.session();
    broker.fill(500);
    broker.ask(worker, Op.groupLimit, { group: 'g', limit: { ...NO_LIMIT, ...limit } });

    broker.beginPop(worker, { maxMessages: 500 });
    const id = broker.beginPop(worker);
    expect(worker.answers.get(id)).toMatchObject({ count: 0 });
  },
);

test('a pop waits for a delivery that leaves a part of the limit unused, because one of its jobs is removed', async () => {
  const broker = new PopBroker();
  const worker = broker.session();
  broker.fill(1);
  broker.ack(worker, await broker.pop(worker));
  broker.fill(3);
  broker.limitConcurrency(2);
  const removal = encodeCommand({ type: 'popRemove', group: 'g', topicId: 1, queueId: 0, offset: 2 });
  broker.replica.propose(EntryType.command, 0, 0, 0, removal);
  await settle(broker);

  broker.beginPop(worker, { maxMessages: 2 });
  const id = broker.beginPop(worker, { maxMessages: 1 });
  await settle(broker);
  expect(placesOf(worker.answers.get(id) as PopResponse)).toHaveLength(1);
});
