import { expect, onTestFinished, test, vi } from 'vitest';
import { PopSearch } from '../../../../../src/broker/jobs/pop/serving/search.ts';
import { dedupProperties } from '../../../../../src/protocol/dedup.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { PopBroker } from '../../../../tools/support/pop-broker.ts';

/** A group has caught up, and one of its pops is parked. */
async function caughtUp() {
  const broker = new PopBroker();
  const worker = broker.session();
  const send = (sequence: number) => broker.send(broker.session(), 'T', 0, makeBatch({ producerId: 7, sequence }));
  send(0);
  broker.replica.settle();
  broker.ack(worker, await broker.pop(worker));
  return { broker, worker, send, id: broker.beginPop(worker, { waitMs: 20_000 }) };
}

test('a parked pop is answered by the commit that stores its message', async () => {
  const { broker, worker, send, id } = await caughtUp();
  send(1);
  expect(worker.answers.has(id)).toBe(false);
  broker.replica.commit();
  expect(worker.answers.get(id)).toMatchObject({ baseOffset: 1, count: 1, batches: [{ baseOffset: 1 }] });
});

test('the other pops search once for that commit, and stay parked for the next send', async () => {
  const { broker, worker, send } = await caughtUp();
  const other = broker.beginPop(worker, { waitMs: 20_000 });
  const searches = vi.spyOn(PopSearch.prototype, 'find');
  onTestFinished(() => searches.mockRestore());

  send(1);
  broker.replica.commit();
  expect(searches).toHaveBeenCalledTimes(1);

  send(2);
  expect(await broker.answer(worker, other)).toMatchObject({ baseOffset: 2, count: 1 });
});

test('it is parked again after each send that stores nothing', async () => {
  const { broker, worker, send, id } = await caughtUp();
  for (let repetition = 0; repetition < 4; repetition++) {
    send(0);
    expect(await broker.answer(worker, id)).toBeUndefined();
  }
  send(1);
  expect(await broker.answer(worker, id)).toMatchObject({ baseOffset: 1, count: 1, attempts: 0 });
});

test('a pause before the send in the log keeps the message, without an attempt', async () => {
  const { broker, worker, send, id } = await caughtUp();
  broker.request(worker, Op.groupPause, { group: 'g', forMs: 0 });
  send(1);
  expect(await broker.answer(worker, id)).toMatchObject({ count: 0 });
  broker.ask(worker, Op.groupResume, { group: 'g' });
  expect(await broker.pop(worker)).toMatchObject({ baseOffset: 1, count: 1, attempts: 0 });
});

function sendKeyed(broker: PopBroker, key: string): void {
  const batch = makeBatch({ properties: [dedupProperties(key, 60_000)] });
  const parts = [{ topic: 'T', queueId: 0, sizeBytes: batch.length }];
  broker.request(broker.session(), Op.sendDeduplicated, { oneWay: false, replication: 0, parts }, batch);
}

test('a duplicate causes no take, and a new key among duplicates needs one commit', async () => {
  const { broker, worker, id } = await caughtUp();
  const next = broker.beginPop(worker, { waitMs: 20_000 });
  const entriesFor = (keys: string): number => {
    const before = broker.replica.appliedIndex();
    for (const key of keys) sendKeyed(broker, key);
    broker.replica.commit();
    return broker.replica.appliedIndex() - before;
  };
  expect(['a', 'aaa', 'aba'].map(entriesFor)).toEqual([1 + 1, 3, 3 + 1]);
  expect([id, next].map((each) => worker.answers.get(each))).toMatchObject(
    [1, 2].map((baseOffset) => ({ baseOffset, count: 1 })),
  );
});

test('a key that is sent twice in one write group is delivered once', async () => {
  const { broker, worker, id } = await caughtUp();
  for (const key of 'aab') sendKeyed(broker, key);
  expect(await broker.answer(worker, id)).toMatchObject({ baseOffset: 1, count: 2, attempts: 0 });
});
