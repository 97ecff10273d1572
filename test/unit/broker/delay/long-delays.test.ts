import { describe, expect, test } from 'vitest';
import { MAX_SEND_DELAY_MS } from '../../../../src/base/delay-table.ts';
import { StateLimits } from '../../../../src/broker/limits.ts';
import { delayCause } from '../../../../src/broker/refusals/delay-cause.ts';
import { FEATURE_LEVELS } from '../../../../src/broker/settings/state/feature-level.ts';
import { ERRORS } from '../../../../src/protocol/errors.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../src/replica/types.ts';
import { DAY, FilledLog, HOUR, idOf } from '../filled-log.ts';
import { TimerHarness } from './timer-harness.ts';

const REFUSED = ERRORS.BAD_DELAY.number;

function atLevel(level: number): TimerHarness {
  const timers = new TimerHarness();
  timers.command({ type: 'featureLevelRaise', level });
  return timers;
}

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
  test('is 40 days below feature level 13, and the refusal names the upgrade', () => {
    const timers = atLevel(FEATURE_LEVELS.v12);
    expect([0, 1].map((more) => errorOf(timers, timers.now + 40 * DAY + more))).toEqual([0, REFUSED]);
    expect(causeIn(timers)).toMatch(/more than 40 days .* `ledgermq cluster upgrade`/);
  });

  test('is ten years from level 13 on, and the message is not early', async () => {
    const timers = atLevel(FEATURE_LEVELS.v13);
    expect([0, 1].map((more) => timers.send({ delayMs: MAX_SEND_DELAY_MS + more })[0])).toEqual([0, REFUSED]);
    await skip(timers, MAX_SEND_DELAY_MS - 1);
    expect(timers.delivered()).toBe(0);
    await skip(timers, 1);
    expect(timers.delivered()).toBe(1);
  });
});

describe('with all far hours occupied', () => {
  test('only a message for a further far hour is refused, and the remedy works', async () => {
    const timers = atLevel(FEATURE_LEVELS.v13);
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
    const timers = atLevel(FEATURE_LEVELS.v13);
    const last = occupyFarHours(timers, StateLimits.maxFarHours);
    const { limits } = timers.broker.machine.timers;
    const further = Math.ceil(last / 24 + 1) * DAY + HOUR;
    const kinds = ['moved', 'half'] as const;
    expect(kinds.map((kind) => limits.allows(further, timers.now, kind))).toEqual([true, false]);
    expect([1, 2 * StateLimits.maxFarHours + 1].map((jobs) => limits.takesAnyMoved(jobs, timers.now))).toEqual([true, false]);
  });

  test('a new leader reads only the first of them, and few stay in memory', async () => {
    const timers = atLevel(FEATURE_LEVELS.v13);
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

describe('a reminder that retention has passed', () => {
  const cancel = (log: FilledLog, low: number) => log.ask(Op.delayCancel, { id: idOf(low), topic: 'T' });

  test('is found without a search of the other hours', async () => {
    const log = new FilledLog(FEATURE_LEVELS.v13);
    for (let low = 1; low <= 20; low++) log.send({ delayMs: 100 * DAY + low * HOUR }, { idLow: low });
    await log.fill(6);
    const { wheel } = log.broker.machine.timers;
    const { known } = wheel;
    const searched = new Set<number>();
    wheel.known = (bucket) => {
      searched.add(bucket);
      return known.call(wheel, bucket);
    };
    expect([await cancel(log, 20), searched.size]).toEqual([{}, 1]);
  });

  test('frees its hour if it was cancelled, and stays cancelled when that hour is used again', async () => {
    const log = new FilledLog(FEATURE_LEVELS.v13);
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

  test('does not pass for delivered between its last copy and the trim', async () => {
    const log = new FilledLog(FEATURE_LEVELS.v13);
    const { replica, machine } = log.broker;
    log.send({ delayMs: 100 * DAY }, { idLow: 1, count: 2 });
    await cancel(log, 1);
    const { propose } = replica;
    replica.propose = (...entry) => (entry[0] === EntryType.command ? 'tooManyUncommitted' : propose.apply(replica, entry));
    await log.fill(6);
    replica.propose = propose;

    expect([log.start, machine.timers.cancelled.messages]).toEqual([0, 0]);
    expect([await cancel(log, 1), await cancel(log, 2)]).toEqual(['MESSAGE_NOT_FOUND', {}]);
  });
});
