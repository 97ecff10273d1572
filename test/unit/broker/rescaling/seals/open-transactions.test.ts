import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { BatchFlag } from '../../../../../src/protocol/record-batch.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';

test('a seal meets a transaction that the leader has accepted before it applied the seal', async () => {
  const featureLevel = { announcedLevel: () => NEWEST_FEATURE_LEVEL, autoRaise: true };
  const broker = new BrokerHarness({}, undefined, {}, { featureLevel });
  broker.replica.leadReady();
  broker.replica.settle();
  const session = broker.session();
  const topic = { topic: 'T', topicId: 7, perm: 6, messageType: 'normal', replication: 2, deleted: false } as const;
  broker.ask(session, Op.topicPut, { ...topic, version: 1, placement: [{ brokerName: 'broker-a', queues: 1 }] });

  const id = broker.request(session, Op.topicSeal, { topic: 'T', topicId: 7, version: 1, purpose: 'order' });
  const sent = broker.send(
    session,
    'T',
    0,
    makeBatch({ half: 'shop', producerId: 1, deferral: { flag: BatchFlag.delayMs, delay: 1_000 } }),
  );
  broker.replica.commit(broker.replica.appliedIndex() + 1);
  await nextTurn();

  for (let step = 0; step < 20; step++) {
    broker.replica.settle();
    await nextTurn();
    broker.clock.advance(100);
  }
  expect([session.answers.get(sent), session.answers.get(id)]).toMatchObject([{ 0: 0 }, 'IN_PROGRESS']);
});
