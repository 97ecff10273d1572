import { describe, expect, test, vi } from 'vitest';
import { BUCKET_MS } from '../../../../../../src/broker/sending/delay/state/timer-wheel.ts';
import { TimerHeap } from '../../../../../../src/broker/sending/delay/timer-heap.ts';
import { WHEEL_TOPIC } from '../../../../../../src/protocol/names.ts';
import { FilledLog } from '../../../../../tools/support/broker/filled-log.ts';
import { delayed, TimerHarness } from '../../../../../tools/support/broker/timer-harness.ts';

const HOUR = 3_600_000;
const DAY = 24 * HOUR;

describe('delivery at any time', () => {
  test('at its time, not before, once; by a time or by a delay from when it was stored', async () => {
    const timers = new TimerHarness();
    expect(timers.send({ deliverAt: timers.now + 1_500 }, { count: 2 })).toEqual([0, -1]);
    expect(timers.send({ delayMs: 1_501 })).toEqual([0, -1]);
    await timers.pass(1_499);
    expect(timers.delivered()).toBe(0);
    await timers.pass(1);
    expect(timers.delivered()).toBe(2);
    await timers.pass(1);
    expect(timers.delivered()).toBe(3);
    await timers.pass(DAY, HOUR);
    expect(timers.delivered()).toBe(3);
  });

  test('a time that is past is no delay: the message has its offset at once', () => {
    const timers = new TimerHarness();
    expect(timers.send({ deliverAt: timers.now })).toEqual([0, 0]);
    expect(timers.send({ deliverAt: 1 })).toEqual([0, 1]);
  });

  test('in the order of their times, whatever the order of the sends; those of one time in that of the sends', async () => {
    const timers = new TimerHarness();
    const start = timers.now;
    const dues = [500, 100, 300, 100, 200, 500, 100];
    dues.forEach((due, idLow) => {
      timers.send({ deliverAt: start + due }, { idLow });
    });
    const positions = timers.broker.replica.positions.slice(-dues.length);
    await timers.pass(1_000, 50);
    const expected = dues
      .map((due, i) => ({ due, i }))
      .sort((a, b) => a.due - b.due || a.i - b.i)
      .map(({ i }) => positions[i]);
    expect(timers.pulled().map(({ position }) => position - 64)).toEqual(expected);
  });

  test('what is over leaves nothing behind: its queue is the next bucket’s', async () => {
    const timers = new TimerHarness();
    const { wheel } = timers.broker.machine.timers;
    const queues = (): number => timers.broker.machine.topics.named(WHEEL_TOPIC)?.queues.length ?? 0;
    for (let round = 1; round <= 4; round++) {
      for (const hours of [0.1, 3, 7]) timers.send({ delayMs: hours * HOUR });
      expect(wheel.buckets().length).toBeLessThanOrEqual(4);
      expect(queues()).toBeLessThanOrEqual(4);
      await timers.pass(9 * HOUR, HOUR / 4);
      expect(timers.delivered()).toBe(3 * round);
      // The last bucket stays until the next timer, because nothing else checks it.
      expect(wheel.buckets().length).toBeLessThanOrEqual(1);
    }
  });

  test('one that comes later and is due earlier wakes the leader in time', async () => {
    const timers = new TimerHarness();
    timers.send({ delayMs: 10 * HOUR });
    await timers.pass(1_000);
    timers.send({ delayMs: 200 });
    await timers.pass(200);
    expect(timers.delivered()).toBe(1);
  });

  test('one that is on its way to the log while others are gathered is not jumped over', async () => {
    const timers = new TimerHarness();
    const { replica, clock } = timers.broker;
    timers.send({ delayMs: 100 });
    replica.passTime(99);
    clock.advance(99);
    // Proposed, not applied: due in a millisecond, like the one that waits.
    timers.broker.send(timers.session, 'T', 0, delayed({ delayMs: 1 }, { idLow: 9 }));
    replica.passTime(1);
    clock.advance(1);
    await new Promise(setImmediate);
    await timers.settle();
    await timers.pass(10, 1);
    expect(timers.delivered()).toBe(2);
  });

  test('a cursor that jumps over what its proposer did not know is refused at apply', async () => {
    const timers = new TimerHarness();
    const asOf = timers.broker.machine.appliedIndex;
    const asOfLogTimeMs = timers.now;
    timers.send({ delayMs: 1 });
    timers.broker.replica.passTime(2);
    const from = { fromDueMs: 0, fromPosition: 0, toPosition: 0, passed: [], cancelled: [], released: [] };
    timers.command({ type: 'timersDue', ...from, toDueMs: asOfLogTimeMs + 2, asOf, asOfLogTimeMs });
    expect(timers.broker.machine.timers.wheel.cursor.dueMs).toBe(0);
    await timers.pass(1);
    expect(timers.delivered()).toBe(1);
  });

  test('a new leader reads them from the buckets and goes on behind what is delivered', async () => {
    const timers = new TimerHarness();
    for (let i = 0; i < 50; i++) timers.send({ delayMs: 100 * (i + 1) }, { idLow: i });
    await timers.pass(2_000, 100);
    expect(timers.delivered()).toBe(20);
    timers.broker.replica.follow(9);
    timers.broker.replica.hotFrom = Number.POSITIVE_INFINITY;
    timers.broker.replica.passTime(1_000);
    timers.broker.clock.advance(1_000);
    timers.broker.replica.leadReady(10);
    await timers.settle();
    expect(timers.delivered()).toBe(30);
    await timers.pass(10_000, 100);
    expect(timers.delivered()).toBe(50);
  });

  test('a new leader reads what it needs of them from the files before they are due, in one pass', async () => {
    const timers = new TimerHarness();
    for (let i = 0; i < 50; i++) timers.send({ delayMs: 5_000 + i }, { idLow: i });
    const { replica } = timers.broker;
    replica.follow(9);
    replica.hotFrom = Number.POSITIVE_INFINITY;
    replica.leadReady(10);
    await timers.settle();
    await timers.settle();
    const { coldReads } = replica;
    expect(coldReads).toBeGreaterThan(0);
    await timers.pass(6_000);
    expect(timers.delivered()).toBe(50);
    expect(replica.coldReads).toBe(coldReads);
  });

  test('more than fit into memory: read in steps, the first ones first', async () => {
    const timers = new TimerHarness({ T: 2 }, undefined, { maxNearTimers: 64 });
    const { replica } = timers.broker;
    const count = 1_000;
    // Mixed due times: rising, falling, scattered, and many equal ones.
    for (let i = 0; i < count; i++) timers.send({ delayMs: 1_000 + ((i * 617) % 500) * 10 }, { idLow: i });
    await timers.settle();
    replica.follow(9);
    replica.leadReady(10);
    await timers.settle();
    let last = 0;
    for (let step = 0; step < 70; step++) {
      await timers.pass(100);
      // All that is due, nothing else.
      const due = Array.from({ length: count }, (_, i) => 1_000 + ((i * 617) % 500) * 10).filter(
        (at) => at <= (step + 1) * 100,
      ).length;
      expect(timers.delivered()).toBe(due);
      last = due;
    }
    expect(last).toBe(count);
  });

  test('what was forgotten for want of memory is read again when its time comes, by the same leader', async () => {
    const timers = new TimerHarness({ T: 2 }, undefined, { maxNearTimers: 64 });
    for (let i = 0; i < 300; i++) timers.send({ delayMs: 1_000 + ((i * 617) % 300) * 10 }, { idLow: i });
    await timers.pass(5_000, 100);
    expect(timers.delivered()).toBe(300);
  });

  test('an old leader’s entry that begins elsewhere than the state stands delivers nothing, whatever else it says', async () => {
    const timers = new TimerHarness();
    timers.send({ delayMs: 100 }, { idLow: 1 });
    const position = timers.broker.replica.positions.at(-1) as number;
    timers.send({ level: 1 }, { idLow: 2 });
    const later = timers.broker.replica.positions.at(-1) as number;
    await timers.pass(1_000, 100);
    expect(timers.delivered()).toBe(2);
    const origin = { attempts: 0, originTopicId: 0, originQueueId: 0, originOffset: 0, tagBloom: 0 };
    const reference = {
      position,
      sizeBytes: 200,
      messageIndex: 0xffff_ffff,
      count: 1,
      topicId: 1,
      queueId: 0,
      ...origin,
    };
    const nothing = { passed: [], cancelled: [], released: [] };
    const span = {
      fromDueMs: 0,
      fromPosition: 0,
      toDueMs: timers.now,
      toPosition: 1,
      asOf: timers.broker.machine.appliedIndex,
    };
    timers.command({ type: 'timersDue', ...span, asOfLogTimeMs: timers.now, ...nothing }, [reference]);
    const level = { level: 1, from: 0, to: 1, position: later, dueMs: timers.now, cancelled: [], released: [] };
    timers.command({ type: 'delayLevelDue', ...level }, [{ ...reference, position: later }]);
    expect(timers.delivered()).toBe(2);
  });

  test('all references are refused if a message was cancelled since they were gathered', () => {
    const timers = new TimerHarness();
    timers.send({ level: 1 }, { idLow: 1, count: 2 });
    const position = timers.broker.replica.positions.at(-1) as number;
    timers.command({ type: 'delayCancel', position, messageIndex: 1, level: 1, dueMs: 0 });
    timers.broker.replica.passTime(1_000);
    const origin = { attempts: 0, originTopicId: 0, originQueueId: 0, originOffset: 0, tagBloom: 0 };
    const reference = {
      position,
      sizeBytes: 200,
      messageIndex: 0xffff_ffff,
      count: 2,
      topicId: 1,
      queueId: 0,
      ...origin,
    };
    timers.command(
      { type: 'delayLevelDue', level: 1, from: 0, to: 2, position, dueMs: timers.now, cancelled: [], released: [] },
      [reference],
    );
    expect(timers.delivered()).toBe(0);
    expect(timers.broker.machine.timers.levels.delivered(1)).toBe(0);
  });

  test('a deleted topic: its timers are passed and counted, others are delivered', async () => {
    const timers = new TimerHarness({ T: 1, U: 1 });
    timers.send({ delayMs: 100 });
    timers.send({ delayMs: 100 }, {}, 0, 'U');
    timers.command({ type: 'topicDelete', name: 'T' });
    await timers.pass(100);
    expect(timers.delivered(0, 'U')).toBe(1);
    expect(timers.broker.machine.timers.droppedMessages).toBe(1);
    expect(timers.broker.machine.timers.wheel.pending).toBe(0);
  });

  test('a damaged header keeps its timer until it is repaired; nothing is skipped', async () => {
    const timers = new TimerHarness();
    const { replica } = timers.broker;
    timers.send({ delayMs: 1_000 });
    const position = replica.positions.at(-1) as number;
    replica.follow(9);
    replica.log[position + 40] = 0xee;
    replica.leadReady(10);
    await timers.pass(2_000, 100);
    expect(timers.delivered()).toBe(0);
    expect(timers.broker.damaged).toContain(position);
    replica.log[position + 40] = 1;
    await timers.pass(1_000, 100);
    expect(timers.delivered()).toBe(1);
  });

  test('a trim loses nothing that waits, nor what a retained delivery points at: its age counts from the delivery', async () => {
    const timers = new FilledLog();
    timers.send({ delayMs: 10 * DAY + 1 }, { idLow: 7 });
    const position = timers.broker.replica.positions.at(-1) as number;
    await timers.fill(10);
    expect(timers.start).toBeGreaterThan(position);
    expect(timers.delivered()).toBe(0);
    await timers.pass(1);
    expect(timers.delivered()).toBe(1);
    const referencePosition = timers.broker.replica.positions.at(-1) as number;
    // The message stays readable as long as its delivery is retained.
    await timers.fill(2);
    expect(timers.pulled()[0]?.position).toBeGreaterThan(timers.start);
    expect(await timers.bodies()).toEqual([7]);
    await timers.fill(4);
    expect(timers.start).toBeGreaterThan(referencePosition);
    expect(timers.pulled()).toEqual([]);
  });

  test('references are counted by segment and end with the delivery', async () => {
    const timers = new TimerHarness({ T: 1 }, 16_384);
    for (let i = 0; i < 40; i++) timers.send({ delayMs: 1_000 + i }, { bodyBytes: 2_000, idLow: i });
    const { referenceCounts: references } = timers.broker.machine.timers;
    const counts = references.pack();
    expect(counts.length).toBeGreaterThan(4);
    expect(counts.filter((_, i) => i % 2 === 1).reduce((sum, count) => sum + count, 0)).toBe(40);
    expect([0, 1, Number.MAX_SAFE_INTEGER].map((position) => references.referBefore(position))).toEqual([
      false,
      true,
      true,
    ]);
    await timers.pass(2_000, 10);
    expect(timers.delivered()).toBe(40);
    expect(references.referBefore(Number.MAX_SAFE_INTEGER)).toBe(false);
    expect(references.pack()).toEqual([]);
  });
});

test('a new leader puts many timers on its heap over several turns, and delivers none before all are there', async () => {
  const timers = new TimerHarness();
  const { replica, clock, machine } = timers.broker;
  const count = 10_000;
  const startMs = (Math.floor(timers.now / BUCKET_MS) + 2) * BUCKET_MS;
  // The last in the log are due first.
  for (let i = 0; i < count; i++) timers.send({ deliverAt: startMs + (i < count - 100 ? 20 : 10) });
  replica.follow(9);
  replica.passTime(startMs + 30 - timers.now);
  const turns: (() => void)[] = [];
  clock.defer = (resume) => void turns.push(resume);
  const pushes = vi.spyOn(TimerHeap.prototype, 'push');
  replica.leadReady(10);
  let added = 0;
  let pushed = 0;
  for (let turn = 0; turn < 40; turn++) {
    for (const resume of turns.splice(0)) resume();
    await timers.settle();
    expect(pushes.mock.calls.length).toBeLessThan(count);
    pushed += pushes.mock.calls.length;
    pushes.mockClear();
    // A timer of the same bucket wakes the delivery.
    if (machine.timers.wheel.cursor.dueMs < startMs) timers.send({ delayMs: 1 + added++ }, {}, 1);
    await timers.settle();
    if (pushed < count) expect(timers.delivered()).toBe(0);
  }
  pushes.mockRestore();
  expect(timers.delivered()).toBe(count);
});

describe('between two steps of loading the heap', () => {
  const COUNT = 8_900;

  /** A leader that was just elected has loaded the first step. `event` happens, and then it may finish. */
  async function interrupted(areDue: boolean, event: (timers: TimerHarness, startMs: number) => void) {
    const timers = new TimerHarness({ T: 2 }, undefined, { maxNearTimers: COUNT + 100 });
    const { replica, clock } = timers.broker;
    const startMs = (Math.floor(timers.now / BUCKET_MS) + 2) * BUCKET_MS;
    for (let i = 0; i < COUNT; i++) timers.send({ deliverAt: startMs + 100 + ((i * 7_919) % 500) });
    replica.follow(9);
    if (areDue) replica.passTime(startMs + 1_000 - timers.now);
    clock.runDeferred();
    timers.broker.turn.rows = 4_000;
    const { defer } = clock;
    const turns: (() => void)[] = [];
    clock.defer = (resume) => void turns.push(resume);
    const turn = async (): Promise<void> => {
      for (const resume of turns.splice(0)) resume();
      await new Promise(setImmediate);
    };
    const pushes = vi.spyOn(TimerHeap.prototype, 'push');
    replica.leadReady(10);
    for (let i = 0; i < 30 && pushes.mock.calls.length === 0; i++) await turn();
    const loaded = pushes.mock.calls.length;
    pushes.mockRestore();
    expect([loaded > 0, loaded < COUNT]).toEqual([true, true]);
    const entries = replica.positions.length;
    event(timers, startMs);
    for (let i = 0; i < 20; i++) await turn();
    clock.defer = defer;
    for (const resume of turns) clock.defer(resume);
    return { timers, startMs, proposed: replica.positions.length - entries };
  }

  test('the broker closes: it proposes nothing', async () => {
    expect((await interrupted(true, ({ broker }) => broker.broker.close())).proposed).toBe(0);
  });

  const overflow = (timers: TimerHarness, startMs: number): void => {
    for (let i = 0; i < 3_000; i++) timers.send({ deliverAt: startMs + (i % 300) });
  };
  const leadAgain = ({ broker: { replica } }: TimerHarness): void => {
    replica.follow(11);
    replica.leadReady(12);
  };
  test.each([
    ['earlier timers overflow the heap', overflow, COUNT + 3_000],
    ['the leader steps down and is elected again', leadAgain, COUNT],
  ])('%s: each timer is delivered once, and none early', async (_, event, count) => {
    const { timers, startMs } = await interrupted(false, event);
    await timers.pass(startMs - 1 - timers.now);
    expect(timers.delivered()).toBe(0);
    await timers.pass(2_000, 200);
    for (let i = 0; i < 10; i++) await timers.settle();
    expect(timers.delivered()).toBe(count);
  });
});

test('a broker that closes during a burst of due messages proposes no more of them', async () => {
  const timers = new TimerHarness();
  const { replica, clock, broker } = timers.broker;
  for (let i = 0; i < 5_000; i++) timers.send({ level: 1 });
  await timers.settle();
  replica.passTime(1_000);
  clock.advance(1_000);
  await new Promise(setImmediate);
  replica.settle();
  expect(timers.delivered()).toBeLessThan(5_000);
  const entries = replica.positions.length;
  broker.close();
  for (let turn = 0; turn < 3; turn++) {
    clock.runDeferred();
    await new Promise(setImmediate);
  }
  expect(replica.positions.length).toBe(entries);
});
