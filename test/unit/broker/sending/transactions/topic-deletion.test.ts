import { expect, test, vi } from 'vitest';
import { Deadlines } from '../../../../../src/broker/requests/deadlines.ts';
import { HalfMessages } from '../../../../../src/broker/sending/transactions/state/half-messages.ts';
import { encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { type AppliedEntry, EntryType } from '../../../../../src/replica/types.ts';
import { GROUP, TransactionBroker } from '../../../../tools/support/transaction-broker.ts';

const CROWD = 2_500;

/** T has many open transactions, U has some between them, and one has ended while they began. */
function crowded(): TransactionBroker {
  const broker = new TransactionBroker();
  for (let i = 0; i < CROWD; i++) {
    const half = broker.half();
    if (i % 100 === 0) broker.half({}, 'U');
    if (i % 100 === 0) broker.harness.replica.passTime(1);
    if (i === CROWD / 2) broker.end(half, 'rollback');
  }
  return broker;
}

function deletionOf({ harness }: TransactionBroker, name: string): AppliedEntry {
  const { appliedIndex, endPosition, logTimeMs } = harness.machine;
  const body = encodeCommand({ type: 'topicDelete', name });
  return {
    index: appliedIndex + 1,
    term: 1,
    type: EntryType.command,
    position: endPosition,
    logTimeMs,
    topicId: 0,
    queueId: 0,
    body,
  };
}

function prepare({ harness: { machine } }: TransactionBroker, entry: AppliedEntry): void {
  for (let steps = machine.prepare(entry); steps !== null; steps = machine.prepare(entry)) Array.from(steps);
}

test('a prepared deletion of a topic gives the same state, and ends no transaction one by one', () => {
  const broker = crowded();
  const { machine } = broker.harness;
  const plain = broker.copies().replayed;
  const entry = deletionOf(broker, 'T');
  prepare(broker, entry);
  expect(Buffer.from(machine.snapshot()).equals(plain.snapshot())).toBe(true);
  const deletions = vi.spyOn(HalfMessages.prototype, 'delete');
  machine.apply(entry);
  expect(deletions).not.toHaveBeenCalled();
  deletions.mockRestore();
  plain.apply(entry);
  expect(Buffer.from(machine.snapshot()).equals(plain.snapshot())).toBe(true);
  expect(machine.transactions.halfMessages.ofGroup(GROUP)).toBe(CROWD / 100);
});

test('a deletion that was prepared but not applied has no effect on a later one', () => {
  const broker = crowded();
  const { machine } = broker.harness;
  prepare(broker, deletionOf(broker, 'T'));
  broker.half();
  machine.apply(deletionOf(broker, 'U'));
  expect(machine.transactions.halfMessages.size).toBe(CROWD);
});

test('the leader drops the checks of the deleted transactions over several turns', () => {
  const broker = crowded();
  const { machine, clock } = broker.harness;
  broker.lead();
  clock.advance(0);
  const removals = vi.spyOn(Deadlines.prototype, 'remove');
  const entry = deletionOf(broker, 'T');
  prepare(broker, entry);
  machine.apply(entry);
  expect(removals.mock.calls.length).toBeLessThan(CROWD - 1);
  clock.advance(0);
  expect(removals.mock.calls.length).toBe(CROWD - 1);
  removals.mockRestore();
});
