import { expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { Perm } from '../../../../../src/protocol/perm.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';

function factsOf({ machine: { seals, loans, tokens, topics, appliedIndex } }: BrokerHarness) {
  return {
    seals: seals.all(),
    refusals: topics.public().flatMap((topic) => [1, 2].map((version) => seals.refusal(topic, version))),
    loans: loans.all(),
    tokens: [tokens.of(1), tokens.of(appliedIndex)],
  };
}

test('a snapshot has the seals, the loans and the lifted tokens, and replaces those of its replica', () => {
  const broker = new BrokerHarness(
    {},
    undefined,
    {},
    { featureLevel: { announcedLevel: () => NEWEST_FEATURE_LEVEL, autoRaise: true } },
  );
  broker.replica.leadReady();
  broker.replica.settle();
  const session = broker.session();
  const own = { brokerName: 'broker-a', queues: 1 };
  const other = { brokerName: 'broker-b', queues: 1 };
  const topic = { topic: 'T', topicId: 7, perm: 6, messageType: 'normal', replication: 2, deleted: false } as const;
  broker.ask(session, Op.topicPut, { ...topic, version: 1, placement: [own, other] });
  broker.sent(session, 'T', 0, makeBatch({ count: 3 }));
  for (const group of ['slow', 'hasty'])
    broker.ask(session, Op.groupResetOffset, { group, topic: 'T', queueId: 0, offset: 0 });
  broker.ask(session, Op.groupLimit, {
    group: 'slow',
    limit: { topic: 'T', messages: 0, perMs: 1, concurrency: 1, part: 0, parts: 1 },
  });
  const before = { snapshot: broker.machine.snapshot(), facts: factsOf(broker) };

  broker.ask(session, Op.topicSeal, { topic: 'T', topicId: 7, version: 1, purpose: 'move' });
  broker.ask(session, Op.topicPut, { ...topic, version: 2, placement: [own, { ...other, perm: Perm.read }] });
  broker.ask(session, Op.groupEndWait, { group: 'hasty' });
  broker.ask(session, Op.topicSeal, { topic: 'T', topicId: 7, version: 2, purpose: 'order' });
  expect(factsOf(broker)).toMatchObject({
    seals: [{ version: 1, ends: [3], peers: ['broker-b'], waiting: new Set(['slow']) }],
    refusals: ['ROUTE_CHANGED', 'QUEUES_CLOSED'],
    loans: [{ group: 'slow', borrower: 'broker-b' }],
  });
  expect(factsOf(broker).tokens[1]).toBeGreaterThan(broker.machine.appliedIndex);

  const restored = new BrokerHarness();
  restored.machine.restore(broker.machine.snapshot());
  expect([factsOf(restored), restored.machine.digest()]).toEqual([factsOf(broker), broker.machine.digest()]);
  restored.machine.restore(before.snapshot);
  expect(factsOf(restored)).toEqual(before.facts);
});
