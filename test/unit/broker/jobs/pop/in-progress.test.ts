import { expect, test } from 'vitest';
import type { BrokerStateMachine } from '../../../../../src/broker/state/state-machine.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { INVISIBLE_MS, PopBroker } from '../../../../tools/support/pop-broker.ts';
import { deletedTopic } from '../../../../tools/support/topic-requests.ts';

const inProgress = (broker: PopBroker, state: BrokerStateMachine = broker.machine): number =>
  state.pop.inProgress('g', 1, broker.replica.logTimeMs()).messages;

function restored(broker: PopBroker): BrokerStateMachine {
  const copy = new PopBroker().machine;
  copy.restore(broker.machine.snapshot());
  return copy;
}

test.each([
  ['an acknowledgement', null, 3],
  ['a renewal', { state: 'working', invisibleMs: 1_000 }, 4],
  ['a failure', { state: 'failed', invisibleMs: 2 * INVISIBLE_MS }, 3],
  ['a return', { begun: false }, 3],
  ['a longer time from a client that gives no state', { invisibleMs: 2 * INVISIBLE_MS }, 4],
  ['a shorter time from such a client', { invisibleMs: 1_000 }, 3],
] as const)('messages in progress after %s, also in a snapshot', async (_name, how, expected) => {
  const broker = new PopBroker();
  broker.fill(4);
  const session = broker.session();
  const popped = await broker.pop(session);
  if (how === null) broker.ack(session, popped, [1]);
  else broker.change(session, popped, 1, how);
  expect([inProgress(broker), inProgress(broker, restored(broker))]).toEqual([expected, expected]);
});

test('a message is in progress until its invisible time ends, and again from its next delivery on', async () => {
  const broker = new PopBroker(2);
  broker.fill(2, 0);
  broker.fill(3, 1);
  const session = broker.session();
  await broker.pop(session);
  await broker.pop(session, { invisibleMs: 2 * INVISIBLE_MS });
  expect(inProgress(broker)).toBe(5);
  broker.pass(INVISIBLE_MS);
  expect(inProgress(broker)).toBe(3);
  await broker.pop(session, { maxMessages: 1 });
  expect(inProgress(broker)).toBe(4);
  broker.ask(session, Op.groupResetOffset, { group: 'g', topic: 'T', queueId: 1, offset: 0 });
  expect(inProgress(broker)).toBe(1);
  broker.ask(session, Op.topicPut, deletedTopic(broker, 'T'));
  expect(inProgress(broker)).toBe(0);
});
