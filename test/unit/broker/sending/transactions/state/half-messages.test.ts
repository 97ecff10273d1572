import { crc32 } from 'node:zlib';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { atOnce, NO_LIMIT } from '../../../../../../src/base/task.ts';
import { StateLimits } from '../../../../../../src/broker/limits.ts';
import {
  Ended,
  EndedTransactions,
  proofOf,
} from '../../../../../../src/broker/sending/transactions/state/ended-transactions.ts';
import {
  type HalfMessage,
  HalfMessages,
} from '../../../../../../src/broker/sending/transactions/state/half-messages.ts';
import { ERRORS } from '../../../../../../src/protocol/errors.ts';
import { GROUP, TransactionBroker } from '../../../../../tools/support/transaction-broker.ts';

const half = (transaction: number, producerGroup: string): HalfMessage => ({
  transaction,
  position: transaction,
  sizeBytes: 100,
  topicId: 1,
  queueId: 0,
  tagBloom: 0xffff_ffff,
  producerGroup,
  messageId: transaction.toString(16).toUpperCase().padStart(32, '0'),
  storedMs: 1_700_000_000_000,
  checks: 2,
  nextCheckMs: 1_700_000_006_000,
});

/**
 * Adds half messages for each group in rotation until none has capacity.
 * @returns the number of half messages of each group
 */
function fill(halfMessages: HalfMessages, groups: readonly string[]): number[] {
  for (let next = 1, stuck = 0; stuck < groups.length; next++) {
    const group = groups[next % groups.length] as string;
    if (halfMessages.hasCapacityFor(group)) halfMessages.add(half(next, group));
    stuck = halfMessages.hasCapacityFor(group) ? 0 : stuck + 1;
  }
  return groups.map((group) => halfMessages.ofGroup(group));
}

describe('the table of half messages', () => {
  const { maxHalfMessages } = StateLimits;

  test('one producer group fills half of it, two a third each: there is always capacity for another', () => {
    const halfMessages = new HalfMessages();
    expect(fill(halfMessages, ['a'])).toEqual([maxHalfMessages / 2]);
    expect(halfMessages.hasCapacityFor('b')).toBe(true);
    halfMessages.clear();
    for (const count of fill(halfMessages, ['a', 'b']))
      expect(Math.abs(count - maxHalfMessages / 3)).toBeLessThanOrEqual(1);
    expect(halfMessages.hasCapacityFor('c')).toBe(true);
    halfMessages.clear();
    expect(halfMessages.hasCapacityFor('a')).toBe(true);
    expect(halfMessages.ofGroup('a')).toBe(0);
  });

  test('beyond its share a group gets TOO_MANY, and its sequence has not moved', () => {
    const broker = new TransactionBroker();
    const { halfMessages } = broker.harness.machine.transactions;
    fill(halfMessages, [GROUP]);
    const first = { producerId: 5, idLow: 9 };
    expect(broker.sendHalf(first).ack[0]).toBe(ERRORS.TOO_MANY.number);
    expect(broker.sendHalf({ half: 'others' }).ack[0]).toBe(0);
    expect(broker.sendHalf(first).ack[0]).toBe(ERRORS.TOO_MANY.number);
    halfMessages.delete(halfMessages.all().next().value as HalfMessage);
    halfMessages.delete(halfMessages.all().next().value as HalfMessage);
    expect(broker.sendHalf(first).ack[0]).toBe(0);
    expect(broker.sendHalf({ ...first, idLow: 10, sequence: 1 }).ack[0]).toBe(0);
  });

  test('what lies before a position is found by the oldest', () => {
    const halfMessages = new HalfMessages();
    for (const transaction of [100, 200, 300]) halfMessages.add(half(transaction, 'a'));
    const refersBefore = (): boolean[] => [0, 100, 101, 200, 201].map((position) => halfMessages.referBefore(position));
    expect(refersBefore()).toEqual([false, false, true, true, true]);
    halfMessages.delete(halfMessages.get(100) as HalfMessage);
    expect(refersBefore()).toEqual([false, false, false, false, true]);
    // A half message that was relocated does not hide those behind it.
    (halfMessages.get(200) as HalfMessage).position = 400;
    expect([201, 300, 301, 401].map((position) => halfMessages.referBefore(position))).toEqual([
      false,
      false,
      true,
      true,
    ]);
  });

  test('a full table is packed and read again as it was', () => {
    const halfMessages = new HalfMessages();
    fill(halfMessages, ['a', 'b', 'c']);
    const other = new HalfMessages();
    other.unpack(structuredClone(atOnce(halfMessages.pack(NO_LIMIT))));
    expect(other.size).toBe(halfMessages.size);
    expect(other.ofGroup('b')).toBe(halfMessages.ofGroup('b'));
    const all = [...halfMessages.all()];
    for (const [i, each] of [...other.all()].entries()) if (i % 997 === 0) expect(each).toEqual(all[i]);
  });
});

describe('outcomes that are remembered', () => {
  test('at the bound the oldest is forgotten', () => {
    const ended = new EndedTransactions();
    const one = { how: Ended.committed, endedMs: 5, offset: 7, proof: 1 };
    for (let i = 0; i < StateLimits.maxEndedTransactions; i++) ended.add(i, one);
    expect(ended.get(0)).toEqual(one);
    ended.add(StateLimits.maxEndedTransactions, { ...one, endedMs: 6 });
    expect([ended.get(0), ended.get(1)]).toEqual([undefined, one]);
    expect(ended.size).toBe(StateLimits.maxEndedTransactions);
  });
});

describe('outcomes against a plain list', () => {
  test('after the table has turned over twice, exactly the newest are found, also at positions above 2^32', () => {
    const { maxEndedTransactions: max } = StateLimits;
    const ended = new EndedTransactions();
    const positionOf = (i: number): number => i * 2 ** 20;
    for (let i = 0; i < 3 * max; i++)
      ended.add(positionOf(i), { how: Ended.committed, endedMs: 5, offset: i, proof: 1 });
    let wrong = 0;
    for (let i = 0; i < 3 * max; i++) if (ended.get(positionOf(i))?.offset !== (i < 2 * max ? undefined : i)) wrong++;
    expect(wrong).toBe(0);
  });

  test('after any additions, expiries and restores, both have the same outcomes and pack to the same numbers', async () => {
    const step = fc.oneof(
      fc.record({ add: fc.integer({ min: 1, max: 150 }) }),
      fc.constantFrom('half a day', 'restore'),
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 20 }), (steps) => {
        const ended = new EndedTransactions();
        let list: number[][] = [];
        let nowMs = 1;
        let next = 0;
        for (const each of steps) {
          if (each === 'half a day') {
            nowMs += StateLimits.endedTransactionMs / 2;
            ended.expire(nowMs);
            list = list.filter(([, , endedMs]) => (endedMs as number) + StateLimits.endedTransactionMs >= nowMs);
          } else if (each === 'restore') {
            const packed = ended.pack();
            ended.clear();
            ended.unpack(packed);
          } else {
            for (let i = 0; i < each.add; i++, next++) {
              ended.add(next, { how: Ended.rolledBack, endedMs: nowMs, offset: -next, proof: 3 * next });
              list.push([next, Ended.rolledBack, nowMs, -next, 3 * next]);
            }
          }
        }
        expect([...new Float64Array(ended.pack().buffer)]).toEqual(list.flat());
        expect(ended.newestMs).toBe(list.at(-1)?.[2] ?? 0);
        const known = Array.from({ length: next }, (_, transaction) => ended.get(transaction)?.proof).filter(
          (proof) => proof !== undefined,
        );
        expect(known).toEqual(list.map((row) => row[4]));
      }),
    );
  });

  test('the proof is the CRC-32 of message id and producer group in UTF-8, whatever their length', () => {
    for (const group of ['g', 'g'.repeat(5_000), 'gr\u00fcppe \ud800', '\u20ac'.repeat(2_000)])
      expect(proofOf('0A', group)).toBe(crc32(new TextEncoder().encode(`0A ${group}`)));
  });
});
