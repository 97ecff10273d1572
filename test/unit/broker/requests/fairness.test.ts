import { expect, test } from 'vitest';
import { FairSlots } from '../../../../src/broker/requests/fair-slots.ts';
import { PendingSends, SendGather } from '../../../../src/broker/sending/produce/pending-sends.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { BrokerHarness, makeBatch } from '../../../tools/support/fake-broker.ts';
import { FakeSession } from '../../../tools/support/fake-session.ts';

test('a client that fills the pending sends leaves capacity for others', () => {
  const pending = new PendingSends(100);
  const [busy, other] = [new FakeSession(), new FakeSession()];
  const reports = { explain: String, answered: () => undefined };
  let index = 1;
  const fill = (session: FakeSession): number => {
    let taken = 0;
    for (; !pending.isFullFor(session); taken++) {
      const gather = new SendGather(session, taken, [{ topic: 'T', queueId: 0, sizeBytes: 1 }], 0, reports);
      pending.push({ index: index++, gather, part: 0, mode: 0 });
    }
    return taken;
  };
  expect([fill(busy), fill(other)]).toEqual([90, 10]);
  for (let i = 0; i < 5; i++) pending.shift();
  expect([fill(busy), fill(other)]).toEqual([0, 5]);
  while (pending.size > 0) pending.shift();
  expect(fill(other)).toBe(90);
});

test('a client that fills the parked pulls leaves capacity for others', () => {
  const broker = BrokerHarness.ready({ T: 1 }, { maxWaiters: 20 });
  const [busy, other] = [broker.session(), broker.session()];
  const parked = (session: FakeSession): number => {
    const before = broker.broker.gauges.waiters;
    for (let count = 0; count < 30; count++) broker.pull(session, { waitMs: 1_000 });
    return broker.broker.gauges.waiters - before;
  };
  expect([parked(busy), parked(other)]).toEqual([18, 2]);
  expect(broker.sent(other, 'T', 0, makeBatch())).toEqual([0, 0]);
});

test('clients alternate at reading old messages, and one cannot fill the queue', async () => {
  const slots = new FairSlots(1, 20, (waiting, own) => new LedgerError('TOO_MANY', `${own} of ${waiting}`));
  const [busy, other] = [{}, {}];
  const served: string[] = [];
  await slots.enter(busy);
  for (let count = 0; count < 18; count++) void slots.enter(busy).then(() => served.push('busy'));
  await expect(slots.enter(busy)).rejects.toThrow('18 of 18');
  for (let count = 0; count < 2; count++) void slots.enter(other).then(() => served.push('other'));
  for (let count = 0; count < 5; count++) {
    slots.leave();
    await Promise.resolve();
    await Promise.resolve();
  }
  expect(served).toEqual(['busy', 'other', 'busy', 'other', 'busy']);
});
