import { describe, expect, test, vi } from 'vitest';
import {
  type BatchGuard,
  type GuardVerdict,
  proposeGuarded,
} from '../../../../../../src/broker/sending/produce/state/guards.ts';
import { BrokerStateMachine } from '../../../../../../src/broker/state/state-machine.ts';
import { isIntactBatchEntry } from '../../../../../../src/broker/streams/pull/intact-entries.ts';
import { ENTRY_HEADER_BYTES } from '../../../../../../src/log/layout.ts';
import { ERRORS } from '../../../../../../src/protocol/errors.ts';
import { DROPPED } from '../../../../../../src/protocol/operations/send.ts';
import { BatchFlag } from '../../../../../../src/protocol/record-batch.ts';
import { type BatchOptions, BrokerHarness, makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { MemoryIds, MemoryQueues } from '../../../../../tools/support/fake-stores.ts';

/** The value of its property is its verdict. */
class ObedientGuard implements BatchGuard {
  readonly property: string;
  /** Positions of the entries. */
  readonly stored: number[] = [];
  checks = 0;

  constructor(property: string) {
    this.property = property;
  }
  check(_entry: unknown, value: Uint8Array): GuardVerdict {
    this.checks++;
    return Buffer.from(value).toString() as GuardVerdict;
  }
  admitted({ position }: { position: number }): void {
    this.stored.push(position);
  }
}

const saying = (verdict: GuardVerdict, more: BatchOptions = {}): Uint8Array =>
  makeBatch({ properties: [[['A', verdict]]], ...more });

function setUp() {
  const harness = BrokerHarness.ready({ T: 1 });
  const guard = new ObedientGuard('A');
  harness.machine.guards.add(guard);
  harness.machine.guards.add(new ObedientGuard('B'));
  const onBatch = vi.spyOn(harness.broker, 'onBatch');
  const topic = harness.machine.topics.named('T');
  /** @returns [error, base offset] */
  const apply = (batch: Uint8Array): unknown[] => {
    proposeGuarded(harness.replica, topic?.id ?? 0, 0, batch);
    harness.replica.settle();
    return onBatch.mock.lastCall?.slice(1, 3) ?? [];
  };
  return { harness, guard, apply, stored: () => topic?.queues[0]?.nextOffset };
}

describe('a guarded batch', () => {
  test('is placed, dropped or refused as its guard says', () => {
    const { guard, apply, stored } = setUp();
    expect((['admit', 'drop', 'TOO_MANY', 'admit'] as const).map((verdict) => apply(saying(verdict)))).toEqual([
      [0, 0],
      [0, DROPPED],
      [ERRORS.TOO_MANY.number, -1],
      [0, 1],
    ]);
    expect([stored(), guard.stored.length]).toEqual([2, 2]);
  });

  test('is read like any other batch', () => {
    const { harness, guard, apply } = setUp();
    const batch = saying('admit');
    apply(batch);
    const position = guard.stored[0] as number;
    expect(
      isIntactBatchEntry(harness.replica.readHot(position, ENTRY_HEADER_BYTES + batch.length) as Uint8Array, position),
    ).toBe(true);
  });

  test('advances its sequence when it is dropped, and a resend gets the first answer', () => {
    const { harness, guard, apply } = setUp();
    const dropped = saying('drop', { producerId: 7 });
    expect([apply(dropped), apply(dropped), guard.checks]).toEqual([[0, DROPPED], [0, DROPPED], 1]);
    expect(apply(saying('TOO_MANY', { producerId: 7, sequence: 1 }))).toEqual([ERRORS.TOO_MANY.number, -1]);
    expect(apply(saying('admit', { producerId: 7, sequence: 1 }))).toEqual([0, 0]);
    const restored = new BrokerStateMachine({
      brokerName: 'broker-a',
      queues: new MemoryQueues(),
      ids: new MemoryIds(),
    });
    restored.restore(harness.machine.snapshot());
    const queue = restored.topics.named('T')?.queues[0];
    expect(queue && restored.producers.check(queue, 7, 0, 0, 1)).toMatchObject({
      duplicate: true,
      baseOffset: DROPPED,
    });
  });

  test('is not reported to its guard as stored when its delay is refused', () => {
    const { guard, apply } = setUp();
    const delayed = (delay: number): Uint8Array => saying('admit', { deferral: { flag: BatchFlag.delayMs, delay } });
    expect([apply(delayed(2 ** 50)), guard.stored.length]).toEqual([[ERRORS.BAD_DELAY.number, -1], 0]);
    expect([apply(delayed(1_000)), guard.stored.length]).toEqual([[0, -1], 1]);
  });

  test('is refused unless it has one message and names exactly one guard', () => {
    const { guard, apply, stored } = setUp();
    const [a, b] = [['A', 'admit'] as const, ['B', 'admit'] as const];
    for (const properties of [[[]], [[a, b]], [[a], [a]]])
      expect(apply(makeBatch({ properties }))).toEqual([ERRORS.BAD_REQUEST.number, -1]);
    expect([stored(), guard.checks]).toEqual([0, 0]);
  });

  test('has no guard in an ordinary send', () => {
    const { harness, guard } = setUp();
    expect([harness.sent(harness.session(), 'T', 0, saying('drop')), guard.checks]).toEqual([[0, 0], 0]);
  });
});
