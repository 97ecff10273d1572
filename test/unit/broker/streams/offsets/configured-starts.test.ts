import { expect, test } from 'vitest';
import { Op } from '../../../../../src/protocol/operations.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';

test('members that name their queues begin each of them where they ask', async () => {
  const broker = BrokerHarness.ready({ T: 4 });
  const session = broker.session();
  for (let queueId = 0; queueId < 4; queueId++) broker.sent(session, 'T', queueId, makeBatch({ count: 10 }));
  for (const queueId of [0, 1]) {
    const queues = [{ topic: 'T', brokerName: 'broker-a', queueId }];
    const begin = { from: 'last', timeMs: 0 };
    const member = {
      group: 'g',
      member: `m${queueId}@1`,
      topics: ['T'],
      strategy: 'byConfig',
      sessionTimeoutMs: 10_000,
      queues,
      begin,
    };
    broker.ask(session, Op.groupJoin, member as never);
    for (let i = 0; i < 6; i++) {
      await new Promise(setImmediate);
      broker.clock.runDeferred();
      broker.replica.settle();
    }
  }
  expect([...(broker.machine.groups.named('g')?.offsets.values() ?? [])]).toEqual([10, 10]);
});
