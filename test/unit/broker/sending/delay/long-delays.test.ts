import { createHash } from 'node:crypto';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { MAX_SEND_DELAY_MS } from '../../../../../src/base/delay-table.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { delayCause } from '../../../../../src/broker/requests/refusals/delay-cause.ts';
import { WaitingReferences } from '../../../../../src/broker/sending/delay/waiting-references.ts';
import type { DeliveryReference } from '../../../../../src/broker/sending/references/state/delivery.ts';
import { needOfTimer, reducedBytes } from '../../../../../src/broker/storage/retention/relocation/needs.ts';
import { ENTRY_HEADER_BYTES } from '../../../../../src/log/layout.ts';
import { compressor } from '../../../../../src/protocol/body-codecs.ts';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { BatchFlag } from '../../../../../src/protocol/record-batch.ts';
import { encodeBatch } from '../../../../../src/protocol/record-batch-encoder.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { DAY, FilledLog, HOUR, idOf } from '../../../../tools/support/broker/filled-log.ts';
import { TimerHarness } from '../../../../tools/support/broker/timer-harness.ts';
import { pulledIds } from '../../../../tools/support/pulled-ids.ts';
import { newTopic } from '../../../../tools/support/topic-requests.ts';

const REFUSED = ERRORS.BAD_DELAY.number;

/** Lets log time jump, which spares the periodic work of the time between. */
async function skip(timers: TimerHarness, ms: number): Promise<void> {
  timers.broker.replica.passTime(ms);
  timers.broker.clock.advance(5_000);
  await timers.settle();
}

const errorOf = (timers: TimerHarness, deliverAt: number) => timers.send({ deliverAt })[0];
const causeIn = ({ broker }: TimerHarness) => delayCause({ replica: broker.replica, state: broker.machine } as never);

/** The last hour of the far ones that are not midnights, after so many were occupied. */
function occupyFarHours(timers: TimerHarness, hours: number): number {
  let hour = Math.ceil(timers.now / HOUR) + 400 * 24;
  for (let left = hours; left > 0; left--) {
    hour += (hour + 1) % 24 === 0 ? 2 : 1;
    if (errorOf(timers, hour * HOUR) !== 0) expect.unreachable(`${left} hours are left`);
  }
  return hour;
}

describe('the longest delay', () => {
  test('is ten years, and the message is not early', async () => {
    const timers = new TimerHarness();
    expect([0, 1].map((more) => timers.send({ delayMs: MAX_SEND_DELAY_MS + more })[0])).toEqual([0, REFUSED]);
    await skip(timers, MAX_SEND_DELAY_MS - 1);
    expect(timers.delivered()).toBe(0);
    await skip(timers, 1);
    expect(timers.delivered()).toBe(1);
  });
});

test('a delivered message stays delivered when its level gets longer', async () => {
  const log = new FilledLog();
  log.send({ level: 1 }, { idLow: 1 });
  await log.pass(2_000, 500);
  log.command({ type: 'delayLevelsSet', delaysMs: [HOUR] });
  expect(await log.ask(Op.delayCancel, { id: idOf(1), topic: 'T' })).toBe('ALREADY_DELIVERED');
});

describe('with all far hours occupied', () => {
  test('only a message for a further far hour is refused, and the remedy works', async () => {
    const timers = new TimerHarness();
    const last = occupyFarHours(timers, StateLimits.maxFarHours);
    const midnight = Math.ceil(last / 24 + 1) * DAY;
    const times = [midnight + HOUR, last * HOUR + 5, timers.now + 400 * DAY];
    expect(times.map((timeMs) => errorOf(timers, timeMs))).toEqual([REFUSED, 0, 0]);
    expect(causeIn(timers)).toMatch(/round deliverAt to midnight in UTC/);
    expect(errorOf(timers, midnight)).toBe(0);

    // Some far hours have become near ones.
    await skip(timers, DAY);
    expect(errorOf(timers, midnight + HOUR)).toBe(0);
  });

  test('a moved job is taken, and a half message only if its commit could get an hour', () => {
    const timers = new TimerHarness();
    const last = occupyFarHours(timers, StateLimits.maxFarHours);
    const { limits } = timers.broker.machine.timers;
    const further = Math.ceil(last / 24 + 1) * DAY + HOUR;
    const kinds = ['moved', 'half'] as const;
    expect(kinds.map((kind) => limits.allows(further, timers.now, kind))).toEqual([true, false]);
    expect([1, 2 * StateLimits.maxFarHours + 1].map((jobs) => limits.takesAnyMoved(jobs, timers.now))).toEqual([
      true,
      false,
    ]);
  });

  test('a new leader reads only the first of them, and few stay in memory', async () => {
    const timers = new TimerHarness();
    const { broker, replica } = timers.broker;
    occupyFarHours(timers, 3_000);
    expect(broker.gauges.nearTimers).toBeLessThanOrEqual(1_024);

    replica.follow(replica.role().term + 1);
    replica.leadReady();
    await timers.settle();
    expect(broker.gauges.nearTimers).toBe(1);
    await skip(timers, 600 * DAY);
    for (let round = 0; round < 3_000 && timers.delivered() < 3_000; round++) await timers.settle();
    expect(timers.delivered()).toBe(3_000);
  });
});

test('a far timer that makes room for another does not load due ones again that are being read', async () => {
  const timers = new TimerHarness();
  const { broker, session } = timers;
  const { replica, clock } = broker;
  const turns = async () => {
    for (let turn = 0; turn < 20; turn++) {
      await new Promise(setImmediate);
      clock.runDeferred();
    }
  };
  const deliverAt = timers.now + 1_000;
  for (let i = 0; i < 4_096; i++) timers.send({ deliverAt });
  timers.send({ delayMs: 30 * DAY });

  // The headers for the second entry of deliveries are read slowly.
  const slowFrom = replica.positions.at(-2_049) as number;
  const slowRead = Promise.withResolvers<void>();
  const { of } = WaitingReferences.prototype;
  const reads = vi.spyOn(WaitingReferences.prototype, 'of').mockImplementation(function (
    this: WaitingReferences,
    units,
  ) {
    return units.some(({ position }) => position >= slowFrom)
      ? slowRead.promise.then(() => of.call(this, units))
      : of.call(this, units);
  });
  onTestFinished(() => reads.mockRestore());
  replica.follow(replica.role().term + 1);
  replica.leadReady();
  await timers.settle();
  await timers.pass(999);

  // A cancellation is in flight, so the first entry is refused, and its timers return to the heap.
  replica.passTime(1);
  broker.request(session, Op.topicPut, newTopic(broker, 'other', { replication: 0 }));
  broker.request(session, Op.delayCancel, { id: idOf(0), topic: 'T' });
  await turns();
  clock.advance(1);
  for (let entries = 0; entries < 2; entries++) {
    await turns();
    replica.commit(replica.appliedIndex() + 1);
  }
  await turns();
  replica.settle();
  await turns();
  timers.send({ delayMs: 60_000 });
  await turns();
  slowRead.resolve();
  await timers.pass(120_000, 5_000);

  const ids: number[] = [];
  while (ids.length < timers.delivered())
    ids.push(...pulledIds(session, broker.pull(session, { topic: 'T', offset: ids.length })));
  expect([ids.length, new Set(ids).size]).toEqual([4_096, 4_096]);
});

describe('a reminder that retention has passed', () => {
  const cancel = (log: FilledLog, low: number) => log.ask(Op.delayCancel, { id: idOf(low), topic: 'T' });

  test('is found without a search of the other hours', async () => {
    const log = new FilledLog();
    for (let low = 1; low <= 20; low++) log.send({ delayMs: 100 * DAY + low * HOUR }, { idLow: low });
    const { endPosition } = log.broker.machine;
    await log.fill(9);
    expect(log.start).toBeGreaterThan(endPosition);

    const { wheel } = log.broker.machine.timers;
    const { known } = wheel;
    const searched = new Set<number>();
    wheel.known = (bucket) => {
      searched.add(bucket);
      return known.call(wheel, bucket);
    };
    expect([await cancel(log, 20), searched.size]).toEqual([{}, 1]);
  });

  test.each([1, 2, 3, 4])('is found although a trim overtakes read %i of the search', async (slowRead) => {
    const log = new FilledLog();
    const { replica, machine } = log.broker;
    log.send({ delayMs: 100 * DAY }, { idLow: 1 });
    await log.fill(6);

    const trimmed = Promise.withResolvers<void>();
    const { readCold } = replica;
    let reads = 0;
    replica.hotFrom = Number.POSITIVE_INFINITY;
    replica.readCold = async (into, position) => {
      if (++reads === slowRead) await trimmed.promise;
      return readCold.call(replica, into, position);
    };
    const request = log.broker.request(log.session, Op.delayCancel, { id: idOf(1), topic: 'T' });
    await log.settle();
    await log.fill(6);
    trimmed.resolve();
    await log.settle();
    expect([log.session.answers.get(request), machine.timers.sends.byTopicId.size]).toEqual([{}, 0]);
  });

  test('frees its hour if it was cancelled, and stays cancelled when that hour is used again', async () => {
    const log = new FilledLog();
    const { timers } = log.broker.machine;
    const deliverAt = log.now + 100 * DAY;
    log.send({ deliverAt }, { idLow: 1 });
    log.send({ deliverAt: deliverAt + DAY }, { idLow: 2 });
    await cancel(log, 1);
    await log.fill(6);
    expect([timers.cancelled.messages, timers.wheel.buckets().length]).toEqual([0, 1]);

    log.send({ deliverAt }, { idLow: 3 });
    log.expectTheSameElsewhere();
    await skip(log, 96 * DAY);
    expect([await log.bodies(), timers.referenceCounts.pack()]).toEqual([[3, 2], []]);
  });

  /** Twenty reminders. */
  function compressedBatch(bornTimeMs: number): Uint8Array {
    const noise = (i: number) => createHash('sha512').update(`${i}`).digest();
    const messages = Array.from({ length: 20 }, (_, i) => ({
      body: Buffer.concat([noise(i), Buffer.alloc(300)]),
      bornTimeMs,
    }));
    const deferral = { flag: BatchFlag.delayMs, delay: 100 * DAY };
    const header = {
      producerId: 0,
      producerEpoch: 0,
      firstSequence: 0,
      idHigh: Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8),
      idLow: 0,
      deferral,
    };
    return encodeBatch(messages, header, 0, 0, 20, undefined, compressor(1)).bytes.slice();
  }

  test.each([
    [1, true],
    [10, false],
  ])('stays in its compressed batch on crowded disks until half is cancelled: %i of 20, %s', (cancelled, isWhole) => {
    const batch = compressedBatch(1);
    const reference = { sizeBytes: ENTRY_HEADER_BYTES + batch.length, count: 20 } as DeliveryReference;
    const need = needOfTimer(reference, [...Array(cancelled).keys()]);
    expect(reducedBytes([need], batch, false) === null).toBe(isWhole);
  });

  test.each([1, 10])('leaves its compressed batch on disks with room: %i of 20 are cancelled', async (cancelled) => {
    const log = new FilledLog();
    log.broker.sent(log.session, 'T', 0, compressedBatch(log.now));
    for (let low = 0; low < cancelled; low++) await cancel(log, low);
    await log.fill(6);
    expect([log.start > 0, log.broker.machine.timers.cancelled.messages]).toEqual([true, 0]);
    await skip(log, 100 * DAY);
    expect(log.delivered()).toBe(20 - cancelled);
  });

  test('does not pass for delivered because of a copy that was never used', async () => {
    const log = new FilledLog();
    const { replica } = log.broker;
    log.send({ delayMs: 100 * DAY }, { idLow: 1 });
    const { propose } = replica;
    replica.propose = (...entry) =>
      entry[0] === EntryType.delivery ? 'tooManyUncommitted' : propose.apply(replica, entry);
    await log.fill(5);
    await cancel(log, 1);
    replica.propose = propose;
    await log.fill(1);
    expect(await cancel(log, 1)).toBe('MESSAGE_NOT_FOUND');
  });

  test('does not pass for delivered between its last copy and the trim', async () => {
    const log = new FilledLog();
    const { replica, machine } = log.broker;
    log.send({ delayMs: 100 * DAY }, { idLow: 1, count: 2 });
    await cancel(log, 1);
    const { propose } = replica;
    replica.propose = (...entry) =>
      entry[0] === EntryType.command ? 'tooManyUncommitted' : propose.apply(replica, entry);
    await log.fill(6);
    replica.propose = propose;

    expect([log.start, machine.timers.cancelled.messages]).toEqual([0, 0]);
    expect([await cancel(log, 1), await cancel(log, 2)]).toEqual(['MESSAGE_NOT_FOUND', {}]);
  });
});
