import { expect, test } from 'vitest';
import { MAX_POP_RECEIPTS, type PopResponse } from '../../../../../../src/protocol/operations/pops.ts';
import { Op, type RequestBody } from '../../../../../../src/protocol/operations.ts';
import { BY_KEY, INVISIBLE_MS, PopBroker, placesOf } from '../../../../../tools/support/pop-broker.ts';

const WAITING = { waitMs: 20_000 } as const;

/** @param ranges offset and count of each */
function rangesOf({ queueId, checkpoint }: PopResponse, ...ranges: [number, number][]): RequestBody<'popAckRanges'> {
  return {
    group: 'g',
    topic: 'T',
    mayWait: true,
    ranges: ranges.map(([offset, count]) => ({ queueId, checkpoint, offset, count })),
  };
}

async function holding(count: number) {
  const broker = new PopBroker();
  const worker = broker.session();
  broker.fill(count);
  return { broker, worker, popped: await broker.pop(worker) };
}

test('a range ends exactly its messages, and each has its own result', async () => {
  const { broker, worker, popped } = await holding(6);
  broker.ack(worker, popped, [2]);
  expect(broker.ask(worker, Op.popAckRanges, rangesOf(popped, [1, 3], [5, 2]))).toEqual({ expired: [1, 4] });
  broker.pass(INVISIBLE_MS);
  expect(placesOf(await broker.pop(worker))).toEqual(['0@0', '0@4']);
  expect(broker.ask(worker, Op.popAckRanges, rangesOf(popped, [0, 1]))).toEqual({ expired: [0] });
});

test('a range that ends beyond the largest offset has expired receipts', async () => {
  const { broker, worker, popped } = await holding(1);
  expect(broker.ask(worker, Op.popAckRanges, rangesOf(popped, [Number.MAX_SAFE_INTEGER, 3]))).toEqual({
    expired: [0, 1, 2],
  });
});

test('a skipped range that ends beyond the largest offset records no skipped job', async () => {
  const { broker, worker, popped } = await holding(1);
  const request = rangesOf(popped, [Number.MAX_SAFE_INTEGER, 6]);
  const ranges = request.ranges.map((range) => ({ ...range, isSkipped: true }));
  expect(broker.ask(worker, Op.popAckRanges, { ...request, ranges })).toEqual({ expired: [0, 1, 2, 3, 4, 5] });
  expect(broker.machine.pop.skipped.jobs.runCount).toBe(0);
});

test('ranges have a limit', async () => {
  const { broker, worker, popped } = await holding(1);
  expect(broker.ask(worker, Op.popAckRanges, rangesOf(popped, [0, MAX_POP_RECEIPTS], [0, 1]))).toBe('BAD_REQUEST');
});

test('a place under a limit is taken in the write group that frees it, and once if the acknowledgement comes twice', async () => {
  const { broker, worker, popped } = await holding(2);
  broker.limitConcurrency(2);
  broker.fill(5);
  const ids = [broker.beginPop(worker, WAITING), broker.beginPop(worker, WAITING)];
  for (let i = 0; i < 2; i++) broker.request(worker, Op.popAckRanges, rangesOf(popped, [0, 1]));
  broker.replica.commit();
  expect(placesOf(worker.answers.get(ids[0] as number) as PopResponse)).toEqual(['0@2']);
  expect(await broker.answer(worker, ids[1] as number)).toBeUndefined();
});

async function behindItsKey() {
  const broker = new PopBroker();
  const worker = broker.session();
  broker.fillKeys('aaa');
  const popped = await broker.pop(worker, BY_KEY);
  return { broker, worker, popped, id: broker.beginPop(worker, { ...BY_KEY, ...WAITING }) };
}

test('the next message of a key is taken in the write group that frees the key', async () => {
  const { broker, worker, popped, id } = await behindItsKey();
  broker.request(worker, Op.popAckRanges, rangesOf(popped, [0, 1]));
  broker.replica.commit();
  expect(placesOf(worker.answers.get(id) as PopResponse)).toEqual(['0@1']);
  expect(placesOf(await broker.pop(worker, BY_KEY))).toEqual([]);
});

test('it is not taken if that acknowledgement fails', async () => {
  const { broker, worker, popped, id } = await behindItsKey();
  const { queueId, checkpoint } = popped;
  const change = broker.request(worker, Op.popChange, {
    group: 'g',
    topic: 'T',
    queueId,
    checkpoint,
    offset: 0,
    invisibleMs: INVISIBLE_MS,
  });
  expect(broker.ask(worker, Op.popAckRanges, rangesOf(popped, [0, 1]))).toEqual({ expired: [0] });
  expect(await broker.answer(worker, id)).toBeUndefined();
  broker.ack(worker, { ...popped, ...(worker.answers.get(change) as { checkpoint: number }) });
  expect(placesOf(await broker.answer(worker, id))).toEqual(['0@1']);
});
