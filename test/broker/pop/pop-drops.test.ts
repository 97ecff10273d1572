import { expect, test, vi } from 'vitest';
import { encodeCommand } from '../../../src/broker/commands.ts';
import type { BrokerStateMachine } from '../../../src/broker/state-machine.ts';
import { type AppliedEntry, EntryType } from '../../../src/replica/types.ts';
import { TimerHarness } from '../delay/timer-harness.ts';

const QUEUES = 1_100;

/** Both groups have popped all queues of T, and one of them also the queue of U. */
function popped(): BrokerStateMachine {
  const { machine } = new TimerHarness({ T: QUEUES, U: 1 }).broker;
  const rows = (group: string) => Array.from({ length: QUEUES }, (_, queueId) => [group, 1, queueId, 0, []]);
  machine.pop.unpack([...rows('both'), ['both', 2, 0, 0, []], ...rows('one')]);
  return machine;
}

function deletionOf({ appliedIndex, endPosition, logTimeMs }: BrokerStateMachine, name: string): AppliedEntry {
  const body = encodeCommand({ type: 'topicDelete', name });
  return { index: appliedIndex + 1, term: 1, type: EntryType.command, position: endPosition, logTimeMs, topicId: 0, queueId: 0, body };
}

test('a prepared deletion of a topic leaves the same popped queues, and removes none one by one', () => {
  const [plain, machine] = [popped(), popped()];
  const entry = deletionOf(machine, 'T');
  for (let pieces = machine.prepare(entry); pieces !== null; pieces = machine.prepare(entry)) Array.from(pieces);
  expect(machine.pop.all()).toHaveLength(2 * QUEUES + 1);
  const deletions = vi.spyOn(Map.prototype, 'delete');
  machine.apply(entry);
  const deleted = deletions.mock.calls.length;
  deletions.mockRestore();
  expect(deleted).toBeLessThan(QUEUES);
  plain.apply(entry);
  expect(machine.pop.all().map(({ group, topicId }) => [group, topicId])).toEqual([['both', 2]]);
  expect(machine.snapshot()).toEqual(plain.snapshot());
});
