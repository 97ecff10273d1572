import { expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import { newTopic } from '../../../../tools/support/topic-requests.ts';

test('a pop that is repeated over another connection is answered when the first connection closes', async () => {
  const broker = new BrokerHarness(
    {},
    undefined,
    {},
    { featureLevel: { announcedLevel: () => NEWEST_FEATURE_LEVEL, autoRaise: true } },
  );
  broker.replica.leadReady();
  broker.replica.settle();
  const [first, second, other] = [broker.session(), broker.session(), broker.session()];
  broker.ask(other, Op.topicPut, newTopic(broker, 'T'));
  const turns = async () => {
    for (let i = 0; i < 20; i++) {
      broker.replica.settle();
      await Promise.resolve();
    }
  };
  const pass = async (ms: number) => {
    broker.replica.passTime(ms);
    broker.clock.advance(ms);
    await turns();
  };
  broker.sent(other, 'T', 0, makeBatch({ count: 1 }));
  const pop = {
    group: 'g',
    topic: 'T',
    queueId: -1,
    maxMessages: 8,
    maxBytes: 1 << 20,
    invisibleMs: 10_000,
    waitMs: 5_000,
    from: 'first',
    ordered: false,
    maxAttempts: 1,
    tagHashes: [],
  } as const;
  broker.request(other, Op.pop, pop as never);
  await turns();
  broker.replica.passTime(10_001);
  broker.clock.advance(10_001);
  // The only attempt is over, so the first pop makes the message a dead letter, finds nothing else, and waits.
  const key = { client: 77, number: 1, open: 1 };
  broker.request(first, Op.pop, pop as never, new Uint8Array(0), key);
  const repeated = broker.request(second, Op.pop, pop as never, new Uint8Array(0), key);
  await turns();
  first.closed = true;
  broker.broker.closed(first);
  for (let i = 0; i < 12; i++) await pass(1_000);
  expect(second.answers.has(repeated)).toBe(true);
});
