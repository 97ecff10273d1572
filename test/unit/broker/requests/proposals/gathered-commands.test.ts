import { expect, test } from 'vitest';
import { MAX_REFERENCES } from '../../../../../src/broker/sending/references/state/delivery.ts';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import type { PopResponse } from '../../../../../src/protocol/operations/pops.ts';
import { MAX_OUTCOMES } from '../../../../../src/protocol/operations/transactions.ts';
import { Op, type Requests } from '../../../../../src/protocol/operations.ts';
import type { RequestKey } from '../../../../../src/protocol/request-key.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { GROUP, TransactionBroker } from '../../../../tools/support/transaction-broker.ts';

const MESSAGES = 10;

/** Pops messages of topic T. @returns requests that acknowledge one each, and a function that sends one */
function popped({ harness, session }: TransactionBroker) {
  harness.sent(session, 'T', 0, makeBatch({ count: MESSAGES }));
  const wanted = {
    queueId: 0,
    maxMessages: MESSAGES,
    maxBytes: 1 << 20,
    invisibleMs: 10_000,
    waitMs: 0,
    maxAttempts: 9,
  };
  const { checkpoint } = harness.ask(session, Op.pop, {
    ...{ group: 'g', topic: 'T', from: 'first', ordered: false, tagHashes: [] },
    ...wanted,
  }) as PopResponse;
  const acks = Array.from({ length: MESSAGES }, (_, offset): Requests[typeof Op.popAck] => {
    return { group: 'g', topic: 'T', receipts: [{ queueId: 0, checkpoint, offset }] };
  });
  const ack = (i: number, key?: RequestKey): number =>
    harness.request(session, Op.popAck, acks[i] as (typeof acks)[0], undefined, key);
  return { ack };
}

test('acknowledgements of many clients share an entry while others are in flight, and each has its own answer', () => {
  const broker = new TransactionBroker();
  const { harness, session } = broker;
  const { ack } = popped(broker);
  const keyOf = (number: number): RequestKey => ({ client: 7, number, open: 1 });
  const entries = harness.replica.positions.length;
  const ids = [...Array.from({ length: MESSAGES }, (_, i) => ack(i, keyOf(i + 1))), ack(8), ack(9, keyOf(10))];
  // The first three do not wait.
  expect(harness.replica.positions.length - entries).toBe(3);
  harness.replica.settle();
  expect(harness.replica.positions.length - entries).toBe(4);
  const errors = ids.map((id) => (session.answers.get(id) as { errors: number[] }).errors);
  // The last two repeat earlier acknowledgements: one without a key, and one that is the same request.
  expect(errors).toEqual([...Array(MESSAGES).fill([0]), [ERRORS.RECEIPT_EXPIRED.number], [0]]);
  const { replayed, restored } = broker.copies();
  expect([replayed.digest(), restored.digest()]).toEqual([harness.machine.digest(), harness.machine.digest()]);
});

test('outcomes of transactions share an entry: each message gets its own place', () => {
  const broker = new TransactionBroker();
  const { harness, session } = broker;
  const halves = Array.from({ length: MESSAGES }, (_, i) => broker.half({ idLow: i + 1 }, 'T', i % 2));
  const entries = harness.replica.positions.length;
  const ids = halves.map((half, i) =>
    harness.request(session, Op.transactionEnd, {
      ...half,
      outcome: i === 5 ? 'rollback' : 'commit',
      source: 'producer',
    }),
  );
  harness.replica.settle();
  expect(harness.replica.positions.length - entries).toBe(4);
  expect(ids.map((id) => (session.answers.get(id) as { offset: number }).offset)).toEqual([
    0, 0, 1, 1, 2, -1, 3, 2, 4, 3,
  ]);
  expect(broker.visible('T', 0).map(([, byte]) => byte)).toEqual([1, 3, 5, 7, 9]);
  expect(broker.visible('T', 1).map(([, byte]) => byte)).toEqual([2, 4, 8, 10]);
  expect(broker.copies().replayed.digest()).toBe(harness.machine.digest());
});

test('lists of outcomes share entries, none of which gets more references than it can hold', () => {
  const broker = new TransactionBroker();
  const { harness, session } = broker;
  // The first three lists get entries of their own. The others have more references than one entry.
  const halves = Array.from({ length: 5 + MAX_REFERENCES / MAX_OUTCOMES }, () => broker.half());
  const entries = harness.replica.positions.length;
  const ids = halves.map((half, i) => {
    const outcomes = Array(MAX_OUTCOMES - (i % 2)).fill({ ...half, commit: true });
    return harness.request(session, Op.transactionOutcomes, { producerGroup: GROUP, outcomes });
  });
  harness.replica.settle();
  expect(harness.replica.positions.length - entries).toBe(7);
  expect(ids.map((id) => session.answers.get(id))).toEqual(
    ids.map((_, i) => ({
      results: Array(MAX_OUTCOMES - (i % 2))
        .fill([0, i])
        .flat(),
    })),
  );
  expect(broker.visible().map(([, byte]) => byte)).toEqual(halves.map((_, i) => i + 1));
});

test('long lists of outcomes are refused with BUSY before the backlog has its maximum of requests, and acknowledgements are not', () => {
  // The backlog has room for 32 requests, or for two full lists.
  const broker = new TransactionBroker({ maxPendingCommands: 32 });
  const { harness, session } = broker;
  const { ack } = popped(broker);
  const outcomes = Array(MAX_OUTCOMES).fill({ ...broker.half(), commit: true });
  // The second round finds an empty backlog again.
  for (const round of [0, 1]) {
    const lists = Array.from({ length: 7 }, () =>
      harness.request(session, Op.transactionOutcomes, { producerGroup: GROUP, outcomes }),
    );
    const acked = ack(round);
    harness.replica.settle();
    const accepted = Array(3 + 2).fill({ results: expect.any(Array) });
    expect(lists.map((id) => session.answers.get(id))).toEqual([...accepted, 'BUSY', 'BUSY']);
    expect(session.answers.get(acked)).toEqual({ errors: [0] });
  }
});

test('a list of outcomes is accepted after a heartbeat', () => {
  const broker = new TransactionBroker();
  expect(broker.heartbeat(broker.session)).toEqual({});
  expect(broker.endAll([{ ...broker.half(), commit: true }])).toEqual([0]);
});

test('when the leader changes, requests that wait for an entry were not executed, and the others have an unknown outcome', () => {
  const broker = new TransactionBroker();
  const { harness, session } = broker;
  const { ack } = popped(broker);
  const ids = Array.from({ length: 5 }, (_, i) => ack(i));
  harness.replica.follow(9);
  const unknown = Array(3).fill('OUTCOME_UNKNOWN');
  expect(ids.map((id) => session.answers.get(id))).toEqual([...unknown, 'NOT_LEADER', 'NOT_LEADER']);
  // The limit on entries in flight starts again at 0.
  broker.lead();
  const again = Array.from({ length: 5 }, (_, i) => ack(i + 5));
  harness.replica.settle();
  expect(again.map((id) => session.answers.get(id))).toEqual(Array(5).fill({ errors: [0] }));
});
