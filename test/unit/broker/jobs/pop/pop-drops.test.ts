import { expect, test, vi } from 'vitest';
import type { TopicState } from '../../../../../src/broker/admin/topics/state/topics.ts';
import { encodeCommand } from '../../../../../src/broker/state/commands.ts';
import type { BrokerStateMachine } from '../../../../../src/broker/state/state-machine.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { type AppliedEntry, EntryType } from '../../../../../src/replica/types.ts';
import { TimerHarness } from '../../../../tools/support/broker/timer-harness.ts';
import { newTopic } from '../../../../tools/support/topic-requests.ts';

const QUEUES = 1_100;
const HALVES = 10_000;

/** The packed form of open transactions in the topic. */
function halfMessagesOf({ id }: TopicState, nowMs: number): unknown {
  const rows = Array.from({ length: HALVES }, (_, i) => [4_096 * i, 4_096 * i, 100, id, 0, 0, 0, nowMs, 0, nowMs]);
  return [
    [new Uint8Array(Float64Array.from(rows.flat()).buffer), ['group'], 'a'.repeat(32 * HALVES)],
    new Uint8Array(0),
  ];
}

/** Both groups have popped all queues of T, and one of them also the queue of U. */
function popped(): BrokerStateMachine {
  const { machine } = new TimerHarness({ T: QUEUES, U: 1 }).broker;
  const rows = (group: string) => Array.from({ length: QUEUES }, (_, queueId) => [group, 1, queueId, 0, []]);
  machine.pop.unpack([...rows('both'), ['both', 2, 0, 0, []], ...rows('one')]);
  return machine;
}

function deletionOf({ appliedIndex, endPosition, logTimeMs }: BrokerStateMachine, name: string): AppliedEntry {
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

test('a repeated deletion leaves the topic that has the name by then, and keeps no prepared table', () => {
  const broker = new TimerHarness({ T: 1 }).broker;
  const { machine } = broker;
  const command = { type: 'topicDelete', name: 'T' } as const;
  const body = encodeCommand({ type: 'once', client: 1, number: 1, open: 1, redo: false, note: [], command });
  broker.replica.propose(EntryType.command, 0, 0, 0, body);
  broker.replica.settle();
  broker.ask(broker.session(), Op.topicPut, newTopic(broker, 'T', { queues: 2 * QUEUES }));
  const topic = machine.topics.named('T') as TopicState;
  machine.pop.unpack(topic.queues.map(({ queueId }) => ['g', topic.id, queueId, 0, []]));
  machine.transactions.unpack(halfMessagesOf(topic, machine.logTimeMs));
  const entry = { ...deletionOf(machine, 'T'), body };
  for (let steps = machine.prepare(entry); steps !== null; steps = machine.prepare(entry)) Array.from(steps);
  machine.apply(entry);
  expect(machine.topics.named('T')).toBe(topic);
  // Tables that still had their copies would adopt them, although this is another topic.
  const other = { ...topic, id: topic.id + 1 };
  machine.pop.topicDropped(other, entry.index);
  machine.transactions.topicDropped(other, entry.index);
  expect([machine.pop.all().length, machine.transactions.halfMessages.size]).toEqual([2 * QUEUES, HALVES]);
});

test('a prepared deletion of a topic leaves the same popped queues, and removes none one by one', () => {
  const [plain, machine] = [popped(), popped()];
  const entry = deletionOf(machine, 'T');
  for (let steps = machine.prepare(entry); steps !== null; steps = machine.prepare(entry)) Array.from(steps);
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
