import { describe, expect, test } from 'vitest';
import { dedupProperties } from '../../../../../src/protocol/dedup.ts';
import type { PopRequest, PopResponse } from '../../../../../src/protocol/operations/pops.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { tagHash } from '../../../../../src/protocol/tag-hash.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { BY_KEY, INVISIBLE_MS, PopBroker, placesOf } from '../../../../tools/support/pop-broker.ts';
import { deletedTopic } from '../../../../tools/support/topic-requests.ts';

const MANY = { maxQueues: 64 } as const;
const WAITING = { ...MANY, waitMs: 20_000 } as const;

/** @param counts messages of each queue */
function brokerWith(counts: readonly number[]) {
  const broker = new PopBroker(counts.length);
  counts.forEach((count, queueId) => {
    if (count > 0) broker.fill(count, queueId);
  });
  const worker = broker.session();
  return {
    broker,
    worker,
    pop: async (wanted: Partial<PopRequest> = {}) => placesOf(await broker.pop(worker, { ...MANY, ...wanted })),
  };
}

function withPriorities(counts: readonly number[]) {
  const made = brokerWith([0]);
  const { broker, worker } = made;
  const placement = [{ brokerName: broker.machine.brokerName, queues: counts.length }];
  const record = {
    topic: 'T',
    topicId: 77,
    version: 1,
    perm: 6,
    messageType: 'normal',
    replication: 2,
    deleted: false,
  } as const;
  broker.ask(worker, Op.topicPut, deletedTopic(broker, 'T'));
  broker.ask(worker, Op.topicPut, { ...record, placement, priorities: counts.length });
  counts.forEach((count, queueId) => {
    if (count > 0) broker.fill(count, queueId);
  });
  return made;
}

describe('stored messages', () => {
  test('one entry takes from several queues, and the answer has their batches in order', async () => {
    const { broker, worker, pop } = brokerWith([0, 0, 0, 0]);
    await pop();
    for (const queueId of [0, 2, 3]) broker.fill(1, queueId);
    const entries = broker.replica.positions.length;
    const id = broker.beginPop(worker, MANY);
    expect(placesOf(await broker.answer(worker, id))).toEqual(['0@0', '2@0', '3@0']);
    expect(broker.replica.positions.length - entries).toBe(1);
    expect([...(worker.raws.get(id) ?? [])]).toEqual([0, 1, 2].flatMap((idLow) => [...makeBatch({ idLow })]));
  });

  test('the next pop goes on where a full one has stopped', async () => {
    const { pop } = brokerWith([2, 2, 2]);
    expect(await pop({ maxMessages: 3 })).toEqual(['0@0', '0@1', '1@0']);
    expect(await pop({ maxMessages: 3 })).toEqual(['2@0', '2@1', '1@1']);
  });

  test.each([
    ['maxQueues', { maxQueues: 2 }, ['0@0', '1@0']],
    ['maxBytes', { maxBytes: 2.5 * makeBatch().length }, ['0@0', '1@0']],
    ['order by queue', { ordered: true }, ['0@0']],
    ['a queue that it names', { queueId: 1 }, ['1@0']],
  ])('%s bounds the answer', async (_, wanted, places) => {
    expect(await brokerWith([1, 1, 1]).pop(wanted)).toEqual(places);
  });

  test('a pop without maxQueues gets one queue', async () => {
    const { broker, worker } = brokerWith([1, 1]);
    const answer = await broker.pop(worker);
    expect([placesOf(answer), answer.hasRanges]).toEqual([['0@0'], undefined]);
  });

  test('a queue that must be read from files has the next turn', async () => {
    const { broker, pop } = brokerWith([0, 1, 0]);
    broker.replica.hotFrom = broker.replica.endPosition();
    for (const queueId of [0, 2]) broker.fill(1, queueId);
    expect(await pop()).toEqual(['0@0']);
    broker.fill(1, 0);
    expect(await pop()).toEqual(['1@0', '2@0', '0@1']);
  });

  test('messages that a filter rejects do not count as wanted, and an answer spans 1,024 at most', async () => {
    const { broker, worker, pop } = brokerWith([0, 0, 0]);
    const tags = [...Array<string>(399).fill('other'), 'wanted'];
    for (const queueId of [0, 1, 2]) broker.sent(worker, 'T', queueId, makeBatch({ tags }));
    const places = await pop({ maxMessages: 3, tagHashes: [tagHash('wanted')] });
    expect([places.length, places.at(-1)]).toEqual([1_024, '2@223']);
  });

  test('a lower priority follows only when the higher ones are empty', async () => {
    const { broker, worker, pop } = withPriorities([2, 1, 0]);
    for (let i = 0; i < 2; i++) broker.sent(worker, 'T', 2, makeBatch({ bodyBytes: 1_000 }));
    expect(await pop({ maxBytes: 2_000 })).toEqual(['2@0']);
    expect(await pop({ maxMessages: 3 })).toEqual(['2@1', '1@0', '0@0']);
  });

  test('a due retry goes before the new messages of a lower priority', async () => {
    const { broker, pop } = withPriorities([0, 1, 0]);
    await pop();
    broker.pass(INVISIBLE_MS);
    for (const queueId of [0, 2]) broker.fill(1, queueId);
    expect([await pop(), await pop(), await pop()]).toEqual([['2@0'], ['1@0'], ['0@0']]);
  });

  test('the queues of an expired answer come again side by side, before a lower priority', async () => {
    const { broker, worker, pop } = withPriorities([0, 1, 1]);
    await pop();
    broker.pass(INVISIBLE_MS);
    broker.fill(1, 0);
    const ids = [broker.beginPop(worker, MANY), broker.beginPop(worker, MANY)];
    broker.replica.settle();
    expect(ids.map((id) => placesOf(worker.answers.get(id) as PopResponse))).toEqual([['2@0'], ['1@0']]);
  });

  test('a concurrency limit counts over all queues', async () => {
    const { broker, pop } = brokerWith([2, 2, 2]);
    broker.limitConcurrency(3);
    expect([await pop(), await pop()]).toEqual([['0@0', '0@1', '1@0'], []]);
  });

  test('by key, each queue gives only the first message of each key', async () => {
    const { broker, worker } = brokerWith([0, 0]);
    for (const queueId of [0, 1]) broker.fillKeys('aab', queueId);
    const firsts = [await broker.pop(worker, BY_KEY), await broker.pop(worker, BY_KEY)];
    for (const popped of firsts) broker.ack(worker, popped);
    expect(placesOf(await broker.pop(worker, { ...BY_KEY, ...MANY }))).toEqual(['0@1', '1@1']);
  });

  test('a repeated pop gets the messages of all its queues, also from a new leader', async () => {
    const { broker, worker } = brokerWith([1, 2, 1]);
    const key = { client: 7, number: 1, open: 1 };
    const first = await broker.answer<PopResponse>(worker, broker.beginPop(worker, MANY, key));
    broker.replica.follow(5);
    broker.replica.leadReady();
    const other = broker.session();
    expect(placesOf(first)).toHaveLength(4);
    expect(await broker.answer(other, broker.beginPop(other, MANY, key))).toEqual(first);
  });

  test('all are returned without an attempt if the consumer is gone', async () => {
    const { broker, worker } = brokerWith([1, 1]);
    broker.beginPop(worker, MANY);
    broker.kill(worker);
    broker.replica.settle();
    const other = broker.session();
    for (const queueId of [0, 1]) expect(await broker.pop(other, { queueId })).toMatchObject({ count: 1, attempts: 0 });
  });
});

describe('messages whose sends are not committed', () => {
  /** Parks pops, proposes the sends, and commits one write group. @returns the answers */
  async function afterOneGroup(
    { broker, worker, pop }: ReturnType<typeof brokerWith>,
    pops: Partial<PopRequest>[],
    sends: [number, Uint8Array][],
  ) {
    await pop();
    const ids = pops.map((wanted) => broker.beginPop(worker, { ...WAITING, ...wanted }));
    for (const [queueId, batch] of sends) broker.send(worker, 'T', queueId, batch);
    broker.replica.commit();
    return ids
      .map((id) => worker.answers.get(id) as PopResponse | undefined)
      .map((answer) => answer && placesOf(answer));
  }
  const batchOf = (count: number): Uint8Array => makeBatch({ count });

  test('parked pops share the batches of all queues, oldest pop first', async () => {
    const sends: [number, Uint8Array][] = [0, 1, 0].map((queueId) => [queueId, batchOf(2)]);
    expect(await afterOneGroup(brokerWith([0, 0]), [{ maxMessages: 3 }, {}, {}], sends)).toEqual([
      ['0@0', '0@1', '0@2'],
      ['0@3', '1@0', '1@1'],
      undefined,
    ]);
  });

  test('the highest priority goes first', async () => {
    const sends: [number, Uint8Array][] = [0, 2, 1].map((queueId) => [queueId, batchOf(1)]);
    expect(await afterOneGroup(withPriorities([0, 0, 0]), [{ maxMessages: 2 }], sends)).toEqual([['2@0', '1@0']]);
  });

  test('a higher priority that was sent before the pop came is not overtaken', async () => {
    const { broker, worker, pop } = withPriorities([0, 0]);
    await pop();
    broker.send(worker, 'T', 1, batchOf(1));
    const id = broker.beginPop(worker, { ...WAITING, maxMessages: 1 });
    broker.send(worker, 'T', 0, batchOf(1));
    expect(placesOf(await broker.answer(worker, id))).toEqual(['1@0']);
  });

  test('nor is one with a deduplication key', async () => {
    const { broker, worker, pop } = withPriorities([0, 0]);
    await pop();
    const id = broker.beginPop(worker, { ...WAITING, maxMessages: 1 });
    const batch = makeBatch({ properties: [dedupProperties('key', 1_000)] });
    const parts = [{ topic: 'T', queueId: 1, sizeBytes: batch.length }];
    broker.request(worker, Op.sendDeduplicated, { oneWay: false, replication: 0, parts }, batch);
    broker.send(worker, 'T', 0, batchOf(1));
    expect(placesOf(await broker.answer(worker, id))).toEqual(['1@0']);
  });

  test('a concurrency limit holds', async () => {
    const made = brokerWith([0]);
    made.broker.limitConcurrency(3);
    expect(await afterOneGroup(made, [{ maxMessages: 2 }, {}, {}], [[0, batchOf(5)]])).toEqual([
      ['0@0', '0@1'],
      ['0@2'],
      undefined,
    ]);
  });

  test('a send that stores nothing does not hold up the other queues', async () => {
    const made = brokerWith([0, 0]);
    const repeated = makeBatch({ producerId: 7 });
    made.broker.sent(made.worker, 'T', 0, repeated);
    const sends: [number, Uint8Array][] = [repeated, batchOf(1)].map((batch, queueId) => [queueId, batch]);
    expect(await afterOneGroup(made, [{}], sends)).toEqual([['1@0']]);
  });

  test('messages that are larger than expected are returned without an attempt', async () => {
    const { broker, worker, pop } = brokerWith([0]);
    await pop();
    // No pop waits yet, so the leader does not note these two.
    for (let i = 0; i < 2; i++) broker.send(worker, 'T', 0, makeBatch({ bodyBytes: 1_000 }));
    const id = broker.beginPop(worker, { ...WAITING, maxBytes: 1_500 });
    broker.send(worker, 'T', 0, batchOf(2));
    expect(placesOf(await broker.answer(worker, id))).toEqual(['0@0']);
    const rest = [await broker.pop(worker), await broker.pop(worker)];
    expect([rest.flatMap(placesOf).sort(), rest.map(({ attempts }) => attempts)]).toEqual([
      ['0@1', '0@2', '0@3'],
      [0, 0],
    ]);
  });
});
