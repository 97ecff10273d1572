import { describe, expect, test } from 'vitest';
import type { PullResponse } from '../../../../../src/protocol/operations/pull.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { batchIdLow } from '../../../../../src/protocol/record-batch.ts';
import { DAY, FilledLog, HOUR, idOf } from '../../../../tools/support/broker/filled-log.ts';

const MINUTE = 60_000;

/** A group whose clocks can be set back. Its log time then runs at half speed, as that of LogClock does. */
class Clocks extends FilledLog {
  get wallMs(): number {
    return this.now - this.broker.replica.aheadMs;
  }

  setBack(ms: number): void {
    this.broker.replica.aheadMs += ms;
  }

  /** @param ms of real time */
  async live(ms: number, stepMs = ms): Promise<void> {
    const { replica, clock } = this.broker;
    for (let passed = 0; passed < ms; passed += stepMs) {
      const lostMs = Math.min(replica.aheadMs, Math.floor(stepMs / 2));
      replica.aheadMs -= lostMs;
      replica.passTime(stepMs - lostMs);
      clock.advance(stepMs);
      await this.settle();
    }
  }

  /** @returns the low halves of the ids of the messages in the queue, each of which has a reference of its own */
  async ids(): Promise<number[]> {
    const id = this.broker.pull(this.session, { topic: 'T', queueId: 0, offset: 0 });
    await this.settle();
    let at = 0;
    return (this.session.answers.get(id) as PullResponse).batches.map(({ sizeBytes, reference }) => {
      at += sizeBytes;
      return batchIdLow(this.session.raws.get(id) as Uint8Array, at - sizeBytes) + (reference?.messageIndex ?? 0);
    });
  }

  cancel(low: number): Promise<unknown> {
    return this.ask(Op.delayCancel, { id: idOf(low), topic: 'T' });
  }

  get(low: number): Promise<unknown> {
    return this.ask(Op.messageGet, { id: idOf(low), topic: '', queueId: 0, offset: 0 });
  }
}

describe('while log time is ahead of the clocks', () => {
  test.each([
    ['in memory', 0],
    ['in files', Number.POSITIVE_INFINITY],
  ])('a message %s for a time that only log time has reached waits for the clocks', async (_, hotFrom) => {
    const group = new Clocks();
    group.broker.replica.hotFrom = hotFrom;
    group.setBack(8 * HOUR);
    const deliverAt = group.wallMs + 30_000;
    expect(group.send({ deliverAt })).toEqual([0, -1]);
    expect(await group.get(0)).toMatchObject({ pendingUntilMs: deliverAt });
    await group.live(29_900, 100);
    expect(group.delivered()).toBe(0);
    expect(await group.get(0)).toMatchObject({ pendingUntilMs: deliverAt });
    await group.live(200, 100);
    expect(group.delivered()).toBe(1);
    expect(await group.cancel(0)).toBe('ALREADY_DELIVERED');
    expect(group.broker.machine.timers.referenceCounts.pack()).toEqual([]);
    group.expectTheSameElsewhere();
  });

  test('a message that was sent before waits too, over a change of leader, and costs few entries', async () => {
    const group = new Clocks();
    const { replica } = group.broker;
    group.send({ deliverAt: group.wallMs + 12 * HOUR });
    await group.pass(8 * HOUR);
    group.setBack(8 * HOUR);
    const entries = replica.positions.length;
    await group.live(10 * HOUR, 5 * MINUTE);
    replica.follow(5);
    replica.leadReady(6);
    await group.live(2 * HOUR - MINUTE, MINUTE);
    expect(group.delivered()).toBe(0);
    await group.live(MINUTE + 1_000, 1_000);
    expect(group.delivered()).toBe(1);
    expect(replica.positions.length - entries).toBeLessThan(40);
  });

  test('a past time is delivered at once, and delays pass the messages that wait for the clocks', async () => {
    const group = new Clocks();
    group.setBack(8 * HOUR);
    expect(group.send({ deliverAt: group.wallMs })).toEqual([0, 0]);
    group.send({ deliverAt: group.now + 1_000 }, {}, 1);
    group.send({ delayMs: 1_000 });
    group.send({ level: 1 });
    await group.live(2_000);
    expect([group.delivered(), group.delivered(1)]).toEqual([3, 0]);
  });

  test('a forced timer is in the snapshot that is taken between its command and its batch', () => {
    const group = new Clocks();
    group.command({ type: 'timerHold' });
    const { machine } = group.broker;
    const { forcedTimerIndex } = machine.timers.wheel;
    machine.restore(machine.snapshot());
    expect([forcedTimerIndex, machine.timers.wheel.forcedTimerIndex]).toEqual([
      machine.appliedIndex + 1,
      forcedTimerIndex,
    ]);
  });

  test('messages of a batch are cancelled before and after it is postponed', async () => {
    const group = new Clocks();
    group.setBack(8 * HOUR);
    group.send({ deliverAt: group.wallMs + HOUR }, { idLow: 10, count: 4 });
    expect(await group.cancel(10)).toEqual({});
    await group.live(30 * MINUTE, MINUTE);
    expect(await group.cancel(12)).toEqual({});
    await group.live(31 * MINUTE, MINUTE);
    expect(await group.ids()).toEqual([11, 13]);
    expect(group.broker.machine.timers.cancelled.messages).toBe(0);
  });

  test('a postponed message outlives its segment, and can still be cancelled', async () => {
    const group = new Clocks();
    group.setBack(30 * DAY);
    group.send({ deliverAt: group.wallMs + 20 * DAY }, { idLow: 10, count: 2 });
    const position = group.broker.replica.positions.at(-1) as number;
    await group.fill(10);
    expect(group.start).toBeGreaterThan(position);
    expect(group.delivered()).toBe(0);
    expect(await group.cancel(10)).toEqual({});
    group.broker.replica.aheadMs = 0;
    await group.live(11 * MINUTE, MINUTE);
    expect(await group.ids()).toEqual([11]);
    group.expectTheSameElsewhere();
  });

  test('clocks that are wrong for a minute make a message late by about a minute, not by their error', async () => {
    const group = new Clocks();
    group.send({ deliverAt: group.wallMs + 1_000 });
    group.setBack(8 * HOUR);
    await group.live(MINUTE, 1_000);
    expect(group.delivered()).toBe(0);
    group.broker.replica.aheadMs = 0;
    await group.live(MINUTE, 1_000);
    expect(group.delivered()).toBe(1);
  });

  test('by a few ms, timers wait for the clocks without further entries', async () => {
    const group = new Clocks();
    group.send({ deliverAt: group.wallMs + 1_000 });
    group.setBack(50);
    const entries = group.broker.replica.positions.length;
    await group.pass(1_049);
    expect(group.broker.replica.positions).toHaveLength(entries);
    await group.pass(1);
    expect(group.delivered()).toBe(1);
  });
});
