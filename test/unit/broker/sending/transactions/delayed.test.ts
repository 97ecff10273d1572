import { describe, expect, test } from 'vitest';
import { MAX_SEND_DELAY_MS } from '../../../../../src/base/delay-table.ts';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import type { Deferral } from '../../../../../src/protocol/half-delay.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { BatchFlag } from '../../../../../src/protocol/record-batch.ts';
import { DAY, FilledLog, HOUR, idOf, SEGMENT } from '../../../../tools/support/broker/filled-log.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';

const lasting = (delay: number): Deferral => ({ flag: BatchFlag.delayMs, delay });
const at = (delay: number): Deferral => ({ flag: BatchFlag.deliverAt, delay });

/** Messages are named by the low half of their id, which is also the last byte of their body. */
class Group extends FilledLog {
  readonly #transactions = new Map<number, number>();

  /** @returns the error number */
  begin(low: number, deferral: Deferral | null): unknown {
    const batch = makeBatch({ half: 'shop', idLow: low, producerId: low, immunity: '259200', deferral });
    const [error, transaction] = this.broker.sent(this.session, 'T', 0, batch);
    this.#transactions.set(low, transaction as number);
    return error;
  }

  end(low: number, outcome = 'commit'): Promise<unknown> {
    const transaction = this.#transactions.get(low);
    return this.ask(Op.transactionEnd, {
      transaction,
      messageId: idOf(low),
      producerGroup: 'shop',
      outcome,
      source: 'producer',
    });
  }

  cancel(low: number): Promise<unknown> {
    return this.ask(Op.delayCancel, { id: idOf(low), topic: 'T' });
  }

  get(low: number): Promise<unknown> {
    return this.ask(Op.messageGet, { id: idOf(low), topic: '', queueId: 0, offset: 0 });
  }
}

describe('a half message with a delay', () => {
  test.each([
    ['a duration', (): Deferral => lasting(10_000)],
    ['a time', (nowMs: number): Deferral => at(nowMs + 10_000)],
    ['a level', (): Deferral => ({ flag: BatchFlag.delayLevel, delay: 3 })],
  ])('by %s is delivered once, counted from its send', async (_, delayOf) => {
    const group = new Group();
    const dueMs = group.now + 10_000;
    expect(group.begin(1, delayOf(group.now))).toBe(0);
    await group.pass(4_000);
    expect([await group.end(1), await group.end(1)]).toEqual([{ offset: -1 }, { offset: -1 }]);
    expect(await group.end(1, 'rollback')).toBe('TRANSACTION_CONFLICT');
    await group.pass(5_999);
    expect([group.delivered(), await group.get(1)]).toMatchObject([0, { pendingUntilMs: dueMs }]);
    await group.pass(1);
    expect(await group.bodies()).toEqual([1]);
    expect(await group.get(1)).toMatchObject({ topic: 'T', baseOffset: 0 });
    expect(await group.cancel(1)).toBe('ALREADY_DELIVERED');
    expect(group.broker.machine.timers.referenceCounts.pack()).toEqual([]);
  });

  test('that is due waits for its commit, and is never delivered after a rollback', async () => {
    const group = new Group();
    for (const low of [1, 2]) group.begin(low, lasting(1_000));
    await group.pass(5_000);
    expect([group.delivered(), await group.get(1)]).toEqual([0, 'MESSAGE_NOT_FOUND']);
    await group.end(1, 'rollback');
    await group.end(2);
    await group.pass(1);
    expect(await group.bodies()).toEqual([2]);
  });

  test('can be cancelled after its commit, and not before', async () => {
    const group = new Group();
    for (const low of [1, 2]) group.begin(low, lasting(1_000));
    expect(await group.cancel(1)).toBe('BAD_REQUEST');
    for (const low of [1, 2]) await group.end(low);
    expect(await group.cancel(1)).toEqual({});
    await group.pass(1_000);
    expect(await group.bodies()).toEqual([2]);
    expect(group.broker.machine.timers.cancelled.messages).toBe(0);
  });

  test('is refused with too long a delay', () => {
    const group = new Group();
    expect(group.begin(1, at(group.now + MAX_SEND_DELAY_MS + 1))).toBe(ERRORS.BAD_DELAY.number);
    expect(group.broker.machine.transactions.halfMessages.size).toBe(0);
  });

  test('of years is found and cancelled after its commit', async () => {
    const group = new Group();
    const dueMs = group.now + 3_000 * DAY;
    expect(group.begin(1, at(dueMs))).toBe(0);
    await group.end(1);
    expect([await group.get(1), await group.cancel(1)]).toMatchObject([{ pendingUntilMs: dueMs }, {}]);
  });

  test('keeps its time through snapshots and relocations, before its commit and after it', async () => {
    const group = new Group();
    for (const low of [1, 2, 3, 4]) group.begin(low, low === 2 ? null : lasting(10 * DAY));
    group.command({ type: 'setSetting', name: 'retentionBytes', value: 3 * SEGMENT });
    for (let i = 0; i < 12; i++)
      group.broker.sent(group.session, 'U', 0, makeBatch({ bodyBytes: 8_000, idLow: 900 + i }));
    await group.pass(30_000, 10_000);
    expect(group.start).toBeGreaterThan(0);
    group.expectTheSameElsewhere();
    expect(await group.cancel(3)).toBe('BAD_REQUEST');
    for (const low of [1, 3, 4]) await group.end(low);
    await group.end(2, 'rollback');
    const committedAt = group.broker.machine.endPosition;
    await group.fill(9);
    expect(group.start).toBeGreaterThan(committedAt);
    group.expectTheSameElsewhere();
    expect([group.delivered(), await group.cancel(3)]).toEqual([0, {}]);
    await group.pass(DAY);
    expect(await group.bodies()).toEqual([1, 4]);
  });

  test.each([
    ['in memory', 0],
    ['in files', Number.POSITIVE_INFINITY],
  ])('%s, for a time that only log time has reached, waits for the clocks', async (_, hotFrom) => {
    const group = new Group();
    const { replica } = group.broker;
    replica.hotFrom = hotFrom;
    replica.aheadMs = 8 * HOUR;
    group.begin(1, at(group.now - HOUR));
    await group.end(1);
    await group.pass(10_000, 1_000);
    expect(group.delivered()).toBe(0);
    replica.aheadMs = 0;
    await group.pass(HOUR);
    expect(group.delivered()).toBe(1);
  });
});
