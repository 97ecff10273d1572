import { describe, expect, test, vi } from 'vitest';
import type { QueueState } from '../../../src/broker/admin/topics/state/topics.ts';
import { bucketOf } from '../../../src/broker/sending/delay/state/timer-wheel.ts';
import { TimerHarness } from '../../tools/support/broker/timer-harness.ts';
import { BrokerHarness, makeBatch } from '../../tools/support/fake-broker.ts';
import { TransactionBroker } from '../../tools/support/transaction-broker.ts';

const SEGMENT = 64 * 1024;
const DAY = 86_400_000;

describe('what the broker reports to its metrics', () => {
  test('timers: what begins to wait and what got its place, by topic; a follower counts neither', async () => {
    const timers = new TimerHarness({ T: 1, U: 1 });
    timers.send({ level: 1 }, { count: 3 });
    timers.send({ delayMs: 5_000 }, { count: 2 }, 0, 'U');
    timers.send({ deliverAt: timers.now }, { count: 7 });
    expect(timers.broker.counted).toEqual({ 'enqueued T': 3, 'enqueued U': 2 });
    await timers.pass(1_000);
    expect(timers.broker.counted).toEqual({ 'enqueued T': 3, 'enqueued U': 2, 'dequeued T': 3, delivered: 3 });
    await timers.pass(4_000);
    expect(timers.broker.counted).toEqual({
      'enqueued T': 3,
      'enqueued U': 2,
      'dequeued T': 3,
      'dequeued U': 2,
      delivered: 5,
    });
    const { replica } = timers.broker;
    timers.send({ level: 1 });
    replica.passTime(1_000);
    timers.broker.clock.advance(1_000);
    await new Promise(setImmediate);
    // The delivery is proposed, and the leader is deposed before the entry is applied.
    replica.follow(5);
    replica.settle();
    expect(timers.delivered(0, 'T')).toBe(11);
    expect(timers.broker.counted['dequeued T']).toBe(3);
  });

  test('timers: when the first of what waits is due, over levels and times; nothing waits, nothing is due', async () => {
    const timers = new TimerHarness();
    const nextDueMs = (): number => timers.broker.broker.gauges.nextDueMs;
    const { now } = timers;
    expect(nextDueMs()).toBe(-1);
    timers.send({ level: 3 });
    await timers.settle();
    expect(nextDueMs()).toBe(now + 10_000);
    timers.send({ delayMs: 4_000 });
    await timers.settle();
    expect(nextDueMs()).toBe(now + 4_000);
    await timers.pass(4_000);
    expect(nextDueMs()).toBe(now + 10_000);
    await timers.pass(6_000);
    expect(nextDueMs()).toBe(-1);
  });

  test('timers: those of a bucket that cannot be read count as overdue, until they are delivered', async () => {
    const timers = new TimerHarness();
    const { broker, machine, replica } = timers.broker;
    const dueMs = timers.now + 4_000;
    timers.send({ deliverAt: dueMs });
    const { index } = machine.timers.wheel.known(bucketOf(dueMs)) as QueueState;
    const reads = vi.spyOn(index, 'readUnits').mockRejectedValue(new Error('EIO'));
    replica.follow(replica.role().term + 1);
    replica.leadReady();

    await timers.pass(10_000, 500);
    expect(timers.delivered()).toBe(0);
    expect(broker.gauges.nextDueMs).toSatisfy((ms: number) => ms >= 0 && ms <= dueMs);

    reads.mockRestore();
    await timers.pass(2_000, 500);
    expect([timers.delivered(), broker.gauges.nextDueMs]).toEqual([1, -1]);
  });

  test('transactions with an unknown outcome are counted when they are rolled back', () => {
    const broker = new TransactionBroker(
      {},
      { transactionCheckMax: 1, transactionCheckIntervalMs: 1_000, transactionTimeoutMs: 1_000 },
    );
    broker.half();
    broker.half();
    broker.end(broker.half(), 'rollback');
    broker.pass(1_000);
    expect(broker.harness.counted['discarded']).toBeUndefined();
    broker.answerUnknown();
    broker.pass(1_000);
    expect(broker.harness.counted['discarded']).toBe(2);
  });

  test('bytes that retention would remove and may not, because something that waits refers to them', async () => {
    const timers = new TimerHarness({ T: 1 }, SEGMENT);
    const { broker } = timers;
    const pinned = (): number => broker.broker.gauges.pinnedBytes;
    const fill = (): void => {
      for (let i = 0; i < 10; i++) broker.sent(timers.session, 'T', 0, makeBatch({ bodyBytes: 14_000 }));
    };
    // Retention copies a few waiting messages, but not a log that is full of them.
    for (let i = 0; i < 20; i++) timers.send({ delayMs: DAY / 24 }, { bodyBytes: 14_000 });
    timers.command({ type: 'setSetting', name: 'retentionMs', value: 1 });
    await timers.pass(60_000);
    const newest = Math.floor(broker.machine.endPosition / SEGMENT) * SEGMENT;
    expect(broker.machine.startPosition()).toBe(0);
    expect(pinned()).toBe(newest);
    // After 90 minutes, the leader would end the open segment by its age.
    await timers.pass(DAY / 24, DAY / 48);
    await timers.pass(60_000);
    // Delivered by reference: the bytes are pinned until the segment of the delivery is deleted, and that one is still
    // being written.
    expect(pinned()).toBe(newest);
    fill();
    await timers.pass(60_000);
    await timers.pass(60_000);
    expect(pinned()).toBe(0);
    broker.replica.follow(9);
    expect(pinned()).toBe(0);
  });

  test('the digest at the last minute of log time: two replicas that are at different entries show the same', () => {
    const ahead = BrokerHarness.ready({ T: 1 });
    const session = ahead.session();
    const send = (): unknown => ahead.sent(session, 'T', 0, makeBatch());
    ahead.replica.passTime(60_000);
    send();
    const first = ahead.machine.digestCheckpoint;
    const behind = ahead.machine.snapshot();
    ahead.replica.passTime(60_000);
    const index = ahead.machine.appliedIndex;
    const digest = ahead.machine.digest();
    send();
    send();
    expect(first?.index).toBeLessThan(index);
    expect(ahead.machine.digestCheckpoint).toEqual({ index, digest });
    // The digest of the previous state says nothing about the restored one.
    ahead.machine.restore(behind);
    expect(ahead.machine.digestCheckpoint).toBeNull();
  });
});
