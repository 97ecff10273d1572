import { Cron } from 'croner';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { encodeOccurrence, OCCURRENCE_PROPERTY } from '../../../../../src/protocol/occurrence.ts';
import { MAX_RECENT_RUNS, type ScheduleTiming } from '../../../../../src/protocol/operations/schedules.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { tagHash } from '../../../../../src/protocol/tag-hash.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { changedTopic, deletedTopic } from '../../../../tools/support/topic-requests.ts';
import { NAMED, SchedulingBroker, TEMPLATE } from './scheduling-broker.ts';

const REMOVE = { ...NAMED, isMoved: false };

/** A schedule that is due every second from one second after `startMs` on. */
function ticking(more: Partial<ScheduleTiming> = {}): {
  broker: SchedulingBroker;
  startMs: number;
  timing: ScheduleTiming;
} {
  const broker = new SchedulingBroker();
  const startMs = broker.nowMs;
  const timing = { everyMs: 1_000, startAtMs: startMs + 1_000, missed: 'once', ...more } as const;
  broker.set(timing);
  return { broker, startMs, timing };
}

describe('a schedule', () => {
  test('stores its message at each due time and not before, in the queue of its ordering key', () => {
    const { broker, startMs, timing } = ticking();
    const message = { tag: 'a', keys: ['k'], orderingKey: 'o-1', properties: [{ name: 'p', value: 'v' }] };
    broker.set(timing, message);
    expect(broker.shown()?.upcomingMs).toEqual([1, 2, 3, 4, 5].map((n) => startMs + n * 1_000));
    broker.run(900);
    expect(broker.placed).toEqual([]);
    broker.run(1_200);
    expect(broker.placed.map(({ schedule }) => schedule)).toEqual([
      { name: 's', dueAtMs: startMs + 1_000, previousDueAtMs: null, isExtra: false },
      { name: 's', dueAtMs: startMs + 2_000, previousDueAtMs: startMs + 1_000, isExtra: false },
    ]);
    const queueId = Math.abs((tagHash('o-1') | 0) % 4);
    expect(broker.placed[1]?.toJSON()).toMatchObject({
      body: 'go',
      tag: 'a',
      keys: ['k'],
      orderingKey: 'o-1',
      queueId,
    });
    expect(broker.placed[1]?.properties).toEqual({ p: 'v' });
    expect(new Set(broker.placed.map(({ msgId }) => msgId)).size).toBe(2);
  });

  test.each([
    ['once', [100_000]],
    ['all', [10_000, 20_000, 30_000, 40_000, 50_000, 60_000, 70_000, 80_000, 90_000, 100_000]],
    ['skip', [50_000, 60_000, 70_000, 80_000, 90_000, 100_000]],
  ] as const)('makes up for an outage by its policy: %s', (missed, expected) => {
    const broker = new SchedulingBroker();
    const startMs = broker.nowMs;
    broker.set({ everyMs: 10_000, startAtMs: startMs + 10_000, missed });
    broker.failOver(105_000);
    broker.run(1_000);
    expect(broker.dues(startMs)).toEqual(expected);
  });

  test('passes over an occurrence that is too late, and is not overdue then', () => {
    const { broker, startMs } = ticking({ everyMs: 600_000, missed: 'skip' });
    broker.failOver(300_000);
    broker.run(100);
    expect(broker.placed).toEqual([]);
    expect(broker.shown()).toMatchObject({ overdueMs: 0, lastDueMs: 0, nextDueMs: startMs + 601_000 });
  });

  test.each([true, false])(
    'stores one message if its leader fails with it in flight; the next leader has the entry: %s',
    (isKept) => {
      const { broker, startMs } = ticking();
      broker.wait(1_000);
      expect(broker.replica.allApplied()).toBe(false);
      if (!isKept) broker.replica.truncateFrom(broker.replica.appliedIndex() + 1);
      broker.failOver();
      broker.run(500);
      expect(broker.dues(startMs)).toEqual([1_000]);
    },
  );

  test('drops a message that is in the log twice, early, or from a producer', () => {
    const { broker, startMs } = ticking();
    broker.run(1_000);
    const { topicId, queueId, body } = broker.replica.entry(broker.replica.appliedIndex());
    const row = broker.machine.schedules.get(topicId, 's');
    const early = {
      name: 's',
      dueMs: startMs + 2_000,
      previousDueMs: 0,
      nextDueMs: 0,
      revision: row?.revision ?? 0,
      extraRun: 0,
    };
    const batch = makeBatch({ properties: [[[OCCURRENCE_PROPERTY, encodeOccurrence(early)]]] });
    for (const each of [body.slice(), batch]) broker.replica.propose(EntryType.guarded, topicId, queueId, 0, each);
    broker.replica.settle();
    broker.replica.passTime(1_000);
    broker.sent(broker.operator, 'T', 0, batch);
    expect(broker.machine.schedules.get(topicId, 's')).toBe(row);
    expect(broker.dues(startMs)).toEqual([1_000]);
  });

  test('waits for the clocks while log time is ahead of them', () => {
    const { broker, startMs } = ticking();
    broker.replica.aheadMs = 3_000;
    broker.run(3_900);
    expect(broker.placed).toEqual([]);
    broker.run(200);
    expect(broker.dues(startMs)).toEqual([1_000]);
  });

  test('waits while the log or its topic takes no messages, and says why', () => {
    const { broker, startMs } = ticking({ missed: 'all' });
    const allow = (perm: number): unknown =>
      broker.ask(broker.operator, Op.topicPut, changedTopic(broker, 'T', { perm }));
    broker.replica.refusal = 'tooManyUncommitted';
    broker.run(1_500);
    broker.replica.refusal = null;
    allow(4);
    broker.run(1_000);
    expect(broker.shown()).toMatchObject({ overdueMs: 1_500, problem: expect.stringContaining('not writable') });
    expect(broker.broker.scheduleSummary()).toEqual({ active: 1, paused: 0, longestOverdueMs: 1_500 });
    expect(broker.ask(broker.operator, Op.scheduleRun, NAMED)).toBe('BAD_REQUEST');
    allow(6);
    broker.run(1_200);
    expect(broker.dues(startMs)).toEqual([1_000, 2_000, 3_000]);
  });

  test('that the leader cannot evaluate is reported, and the others run', () => {
    const { broker, startMs } = ticking();
    const timing = JSON.stringify({ cron: '@daily', timeZone: 'Mars/Olympus', missed: 'once' });
    const definition = { topicId: 1, name: 'far', timing, message: JSON.stringify(TEMPLATE), nextDueMs: startMs };
    broker.replica.propose(EntryType.command, 0, 0, 0, encodeCommand({ type: 'scheduleSet', ...definition }));
    broker.run(1_500);
    expect(broker.shown('far')).toMatchObject({ overdueMs: 1_500, problem: expect.stringContaining('Mars/Olympus') });
    expect(broker.dues(startMs)).toEqual([1_000]);
  });

  test('stores nothing in a restored group until that is resumed', () => {
    const { broker, startMs } = ticking();
    broker.run(1_000);
    broker.replica.propose(EntryType.command, 0, 0, 0, encodeCommand({ type: 'restored' }));
    broker.failOver(60_000);
    broker.run(3_000);
    expect(broker.shown()).toMatchObject({
      lastDueMs: startMs + 1_000,
      problem: expect.stringContaining('cluster resume'),
    });
    broker.replica.propose(EntryType.command, 0, 0, 0, encodeCommand({ type: 'resume' }));
    broker.run(500);
    expect(broker.dues(startMs)).toEqual([1_000, 64_000]);
  });

  test('ends at its end, and goes with its topic', () => {
    const { broker, startMs, timing } = ticking();
    broker.set({ ...timing, endAtMs: startMs + 2_000 });
    broker.run(4_000);
    expect(broker.dues(startMs)).toEqual([1_000, 2_000]);
    expect(broker.shown()).toMatchObject({ nextDueMs: 0, upcomingMs: [], overdueMs: 0 });
    broker.ask(broker.operator, Op.topicPut, deletedTopic(broker, 'T'));
    expect(broker.machine.schedules.size).toBe(0);
  });
});

describe('changes', () => {
  test('an equal definition changes nothing, and a new message loses no occurrence that is due', () => {
    const { broker, startMs, timing } = ticking();
    const row = broker.machine.schedules.get(1, 's');
    broker.replica.passTime(1_200);
    broker.set(timing);
    expect(broker.machine.schedules.get(1, 's')).toBe(row);
    broker.set(timing, { tag: 'b' });
    broker.run(100);
    expect(broker.dues(startMs)).toEqual([1_000]);
    expect(broker.placed[0]?.tag).toBe('b');
  });

  test('a pause or a removal also drops the message behind it in the log', () => {
    for (const op of [Op.schedulePause, Op.scheduleRemove]) {
      const { broker } = ticking();
      broker.request(broker.operator, op, REMOVE);
      broker.wait(1_000);
      expect(broker.replica.entry(broker.replica.appliedIndex() + 2).type).toBe(EntryType.guarded);
      broker.run(2_000);
      expect(broker.placed).toEqual([]);
    }
  });

  test('a pause outlasts a new definition, allows extra runs, and is not made up for', () => {
    const { broker, startMs, timing } = ticking();
    broker.ask(broker.operator, Op.schedulePause, NAMED);
    broker.set({ ...timing, missed: 'all' });
    expect(broker.shown()).toMatchObject({ isPaused: true, upcomingMs: [] });
    broker.run(2_500);
    for (const _ of [1, 2]) broker.ask(broker.operator, Op.scheduleRun, NAMED);
    broker.failOver();
    broker.ask(broker.operator, Op.scheduleResume, NAMED);
    broker.run(600);
    expect(broker.placed.map(({ schedule }) => schedule?.isExtra)).toEqual([true, true, false]);
    expect(broker.dues(startMs)).toEqual([2_500, 2_500, 3_000]);
    expect(new Set(broker.placed.map(({ msgId }) => msgId)).size).toBe(3);
  });

  test('it remembers its last extra runs, also in a snapshot, until its next occurrence', () => {
    const broker = new SchedulingBroker();
    broker.set({ everyMs: 10_000, startAtMs: broker.nowMs + 10_000 });
    for (let run = 0; run < 20; run++) broker.ask(broker.operator, Op.scheduleRun, NAMED);
    broker.run(500);
    broker.failOver();
    const numbers = broker.shown()?.recentRuns?.map(({ number }) => number) ?? [];
    expect(numbers).toEqual(Array.from({ length: MAX_RECENT_RUNS }, (_, i) => 21 - MAX_RECENT_RUNS + i));

    broker.run(10_000);
    expect(broker.shown()).not.toHaveProperty('recentRuns');
  });

  test('a stopped schedule stores nothing and refuses changes; its copy continues at its due time', () => {
    const { broker, startMs, timing } = ticking({ missed: 'all' });
    broker.run(1_500);
    broker.ask(broker.operator, Op.scheduleStop, NAMED);
    const schedule = broker.shown();
    broker.run(2_000);
    expect(broker.ask(broker.operator, Op.schedulePause, NAMED)).toBe('SCHEDULE_MOVING');
    expect(broker.ask(broker.operator, Op.scheduleRemove, REMOVE)).toBe('SCHEDULE_MOVING');
    expect(broker.set(timing)).toEqual({});
    expect(broker.shown()).toMatchObject({ isMoving: true, overdueMs: 1_500 });
    const moved = {
      isPaused: false,
      lastDueMs: schedule?.lastDueMs ?? 0,
      nextDueMs: schedule?.nextDueMs ?? 0,
      waitingRuns: 0,
    };
    for (const _ of ['first', 'repeated']) {
      broker.ask(broker.operator, Op.scheduleSet, { ...NAMED, timing, message: TEMPLATE, moved });
      broker.ask(broker.operator, Op.scheduleRemove, { ...NAMED, isMoved: true });
      broker.run(100);
    }
    expect(broker.dues(startMs)).toEqual([1_000, 2_000, 3_000]);
    expect(broker.shown()).toMatchObject({ isMoving: false });
  });

  test.each(['lastDueMs', 'nextDueMs'])(
    'a copy whose %s is no date is refused, so that schedules can still be listed',
    (field) => {
      const broker = new SchedulingBroker();
      const moved = { isPaused: false, lastDueMs: 0, nextDueMs: 0, waitingRuns: 0, [field]: Number.MAX_SAFE_INTEGER };
      const copy = { ...NAMED, timing: { cron: '0 5 * * *', missed: 'once' }, message: TEMPLATE, moved } as const;
      const answer = broker.ask(broker.operator, Op.scheduleSet, copy);
      expect(broker.ask(broker.operator, Op.scheduleList, { ...NAMED, after: '' })).toEqual({
        schedules: [],
        hasMore: false,
      });
      expect(answer).toBe('BAD_REQUEST');
    },
  );

  test('are refused with a reason', () => {
    const { broker, timing } = ticking();
    expect(broker.set({ cron: '0 25 * * *' })).toBe('BAD_REQUEST');
    expect(broker.set(timing, { priority: 1 })).toBe('BAD_REQUEST');
    expect(broker.set(timing, {}, 'a b')).toBe('BAD_NAME');
    expect(broker.set(timing, { properties: [{ name: OCCURRENCE_PROPERTY, value: '' }] })).toBe('BAD_NAME');
    expect(broker.set(timing, { bodyBase64: 'A'.repeat(22_000) })).toBe('MESSAGE_TOO_LARGE');
    expect(broker.ask(broker.operator, Op.scheduleResume, { ...NAMED, name: 'other' })).toBe('SCHEDULE_NOT_FOUND');
    expect(broker.ask(broker.operator, Op.schedulePause, { ...NAMED, topic: 'U' })).toBe('TOPIC_NOT_FOUND');
  });
});

test('schedules with one pattern share its evaluation, also if each has an end of its own', () => {
  const broker = new SchedulingBroker();
  const searches = vi.spyOn(Cron.prototype, 'nextRun');
  onTestFinished(() => searches.mockRestore());
  const endAtMs = broker.nowMs + 3_600_000;
  for (let i = 0; i < 100; i++)
    broker.set({ cron: '* * * * *', timeZone: 'Asia/Tokyo', endAtMs: endAtMs + i }, {}, `s${i}`);
  broker.run(60_000, 1_000);
  expect(broker.placed).toHaveLength(100);
  expect(searches.mock.calls.length).toBeLessThan(10);
});

test('a full table refuses another schedule, stores all that are due together, and is listed in parts', async () => {
  const { broker, startMs, timing } = ticking({ everyMs: 60_000 });
  for (let i = 1; i < StateLimits.maxSchedules; i++) broker.set(timing, {}, `s${i}`);
  expect(broker.set(timing, {}, 'more')).toBe('TOO_MANY');
  broker.run(2_000, 20);
  expect(broker.dues(startMs)).toEqual(Array(StateLimits.maxSchedules).fill(1_000));
  const requestId = broker.request(broker.operator, Op.scheduleList, { topic: '', name: '', after: 'T s9499' });
  while (!broker.operator.answers.has(requestId)) await Promise.resolve(broker.run(1, 1));
  expect(broker.operator.answers.get(requestId)).toMatchObject({
    hasMore: true,
    schedules: { length: 500, 0: { name: 's95' } },
  });
});
