import { expect, test } from 'vitest';
import { ENTRY_HEADER_BYTES } from '../../../../../../src/log/layout.ts';
import type { Diagnosis } from '../../../../../../src/protocol/operations/diagnosis.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../../../src/replica/types.ts';
import { DAY, FilledLog, HOUR, idOf, ManualDisk, SEGMENT } from '../../../../../tools/support/broker/filled-log.ts';
import { makeBatch } from '../../../../../tools/support/fake-broker.ts';

/** Reminders 1…count, due in three buckets of the wheel. */
function remind(log: FilledLog, count: number): void {
  for (let low = 1; low <= count; low++) log.send({ delayMs: 12 * DAY + (low % 3) * HOUR }, { idLow: low });
}

test('reminders take no rows, however often they are relocated, and each arrives once', async () => {
  const log = new FilledLog();
  const { relocated } = log.broker.machine;
  const freeRows = relocated.freeUnitRows;
  const { trim } = relocated;
  const used = new Set<number>();
  relocated.trim = (position) => {
    used.add(freeRows - relocated.freeUnitRows + relocated.size);
    trim.call(relocated, position);
  };
  remind(log, 6);
  const sentBytes = 6 * (ENTRY_HEADER_BYTES + makeBatch().length);
  await log.fill(11);
  expect([...used]).toEqual([0]);
  expect(log.broker.broker.gauges.relocatedBytes).toBe(2 * sentBytes);
  log.expectTheSameElsewhere();
  await log.fill(2);
  expect(await log.bodies()).toEqual([3, 6, 1, 4, 2, 5]);
  expect(log.broker.machine.timers.referenceCounts.pack()).toEqual([]);
});

test('a cancellation that meets the second relocation of its message holds', async () => {
  const log = new FilledLog();
  const { replica } = log.broker;
  remind(log, 2);
  await log.fill(6);
  const { propose } = replica;
  let request: number | null = null;
  // The search finds the old timer, because the move is proposed and not applied.
  replica.propose = (...entry) => {
    const index = propose.apply(replica, entry);
    if (entry[0] === EntryType.delivery)
      request ??= log.broker.request(log.session, Op.delayCancel, { id: idOf(1), topic: 'T' });
    return index;
  };
  await log.fill(5);
  expect(log.session.answers.get(request ?? -1)).toEqual({});
  await log.fill(2);
  expect([await log.bodies(), log.broker.machine.timers.cancelled.messages]).toEqual([[2], 0]);
});

test('reminders that pin the log are named, and deleting their topic frees it without a copy', async () => {
  const log = new FilledLog();
  const { broker, machine } = log.broker;
  for (let low = 0; low < 12; low++) log.send({ delayMs: 30 * DAY }, { idLow: low, bodyBytes: 5_000 });
  await log.pass(4 * DAY, DAY);
  expect(broker.gauges).toMatchObject({ retentionWait: 'delayedMessages', pinnedBytes: 5 * SEGMENT });
  log.command({ type: 'topicDelete', name: 'T' });
  await log.pass(20_000, 10_000);
  expect([log.start, broker.gauges.relocatedBytes, machine.timers.droppedMessages]).toEqual([5 * SEGMENT, 0, 10]);
  await log.pass(27 * DAY, 9 * DAY);
  expect([machine.timers.wheel.pending, machine.timers.referenceCounts.pack()]).toEqual([0, []]);
  log.expectTheSameElsewhere();
});

test('reminders that delay erasure are reported before its 7 days end, and until the log is trimmed', async () => {
  const log = new FilledLog(Object.assign(new ManualDisk(), { totalBytes: 20 * SEGMENT, freeBytes: 15 * SEGMENT }));
  const erasureWait = async (): Promise<unknown> => ((await log.ask(Op.diagnose, {})) as Diagnosis).erasureWait;
  for (let low = 0; low < 24; low++) log.send({ delayMs: 30 * DAY }, { idLow: low, bodyBytes: 11_000 });
  await log.pass(6 * DAY + HOUR, 29 * HOUR);
  expect(await erasureWait()).toBeUndefined();

  await log.pass(9 * HOUR);
  expect(await erasureWait()).toEqual({ reason: 'delayedMessages', cause: expect.stringContaining('for T') });

  log.command({ type: 'topicDelete', name: 'T' });
  await log.pass(20_000, 10_000);
  expect(await erasureWait()).toBeUndefined();
});

test('copies are read and proposed together', async () => {
  const log = new FilledLog();
  const { replica } = log.broker;
  remind(log, 20);
  replica.hotFrom = Number.POSITIVE_INFINITY;
  const { readCold, propose } = replica;
  let reads = 0;
  const readsAtCopies: number[] = [];
  replica.readCold = (into, position) => {
    reads++;
    return readCold.call(replica, into, position);
  };
  replica.propose = (...entry) => {
    if (entry[0] === EntryType.relocated) readsAtCopies.push(reads);
    return propose.apply(replica, entry);
  };
  await log.fill(5);
  expect([readsAtCopies.length, new Set(readsAtCopies).size]).toEqual([20, 1]);
});

test.each([1, 2, 3, 4])('timers arrive once, although each later leader fails after %i entries', async (entries) => {
  const log = new FilledLog();
  remind(log, 6);
  await log.fill(5);
  expect(await log.ask(Op.delayCancel, { id: idOf(1), topic: 'T' })).toEqual({});
  const { relocatedBytes } = log.broker.broker.gauges;
  for (let halfDay = 0; halfDay < 11; halfDay++) await log.loseLeadershipAfter(entries, 100 + halfDay);
  await log.fill(1);
  expect(log.broker.broker.gauges.relocatedBytes).toBeGreaterThan(relocatedBytes);
  expect(await log.ask(Op.delayCancel, { id: idOf(2), topic: 'T' })).toEqual({});
  log.expectTheSameElsewhere();
  await log.fill(2);
  const { referenceCounts, cancelled } = log.broker.machine.timers;
  expect([await log.bodies(), referenceCounts.pack(), cancelled.messages]).toEqual([[3, 6, 4, 5], [], 0]);
});
