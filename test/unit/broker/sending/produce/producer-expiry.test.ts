import { expect, test } from 'vitest';
import { apply as applyCommand, NOW_MS, queuesOf, stateWith } from '../../../../../bench/turns/states.ts';
import type { QueueState } from '../../../../../src/broker/admin/topics/state/topics.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { BrokerStateMachine } from '../../../../../src/broker/state/state-machine.ts';
import { type AppliedEntry, EntryType } from '../../../../../src/replica/types.ts';
import { create } from '../../../../tools/support/commands.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { MemoryIds, MemoryQueues } from '../../../../tools/support/fake-stores.ts';
import { releasedModule } from '../../../../tools/support/released-module.ts';

const released = await releasedModule<{ BrokerStateMachine: typeof BrokerStateMachine }>('broker/state-machine.js');
const CROWD = 3_000;
const options = () => ({ brokerName: 'a', queues: new MemoryQueues(), ids: new MemoryIds() });

test('producers expire with the same results and snapshots as in the first release', () => {
  const today = new BrokerStateMachine(options());
  const first = new released.BrokerStateMachine(options());
  let logTimeMs = 1_700_000_000_000;
  const apply = (content: Pick<AppliedEntry, 'type' | 'topicId' | 'body'>): void => {
    const index = today.appliedIndex + 1;
    for (const machine of [today, first])
      machine.apply({ index, term: 1, position: 4_096 * index, logTimeMs, queueId: 0, ...content });
    expect(today.digest()).toBe(first.digest());
  };
  const send = (producerId: number, sequence: number, epoch = 1): void =>
    apply({ type: EntryType.batch, topicId: 1, body: makeBatch({ producerId, sequence, epoch }) });
  apply({ type: EntryType.command, topicId: 0, body: encodeCommand(create('T', 1)) });
  for (let id = 1; id <= CROWD; id++) send(id, 0);
  logTimeMs++;
  send(CROWD + 1, 0);
  logTimeMs += StateLimits.producerExpiryMs;
  // With their states, these would be the next batch, a duplicate, a fenced batch, and the next batch again.
  send(CROWD, 1);
  send(CROWD - 1, 0);
  send(CROWD - 2, 0, 0);
  send(CROWD + 1, 1);
  expect(Buffer.from(today.snapshot()).equals(first.snapshot())).toBe(true);
  expect(today.producers.size).toBe(3);
});

test('the producers of a deleted topic free their places, and evict no other', () => {
  const state = stateWith(2, 1);
  const { producers } = state;
  const [stays, goes] = queuesOf(state) as [QueueState, QueueState];
  const add = (queue: QueueState, from: number, to: number): void => {
    for (let id = from; id < to; id++) producers.accept(queue, id, 0, 0, 1, 0, NOW_MS);
  };
  add(stays, 0, 10);
  add(goes, 0, StateLimits.maxProducerStates - 10);
  applyCommand(state, { type: 'topicDelete', name: 't1' });
  expect(producers.size).toBe(10);
  add(stays, 10, 5_000);
  expect(stays.producers.size).toBe(5_000);
  producers.expire(NOW_MS + StateLimits.producerExpiryMs + 1);
  expect([producers.size, stays.producers.size]).toEqual([0, 0]);
});
