import { expect, test } from 'vitest';
import type { Assignment } from '../../../../../../src/protocol/operations/groups.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { batchCount, batchIdLow } from '../../../../../../src/protocol/record-batch.ts';
import { DAY, FilledLog, SEGMENT } from '../../../../../tools/support/broker/filled-log.ts';
import { makeBatch } from '../../../../../tools/support/fake-broker.ts';

const RETRY = '%RETRY%g';
const join = { group: 'g', member: 'a@1', topics: ['T'], strategy: 'sticky', sessionTimeoutMs: 10_000, retries: true };

async function back(log: FilledLog, topic: string, offsets: number[], over = {}) {
  const { queues } = (await log.ask(Op.groupJoin, join)) as Assignment;
  const epoch = queues.find((q) => q.topic === topic && q.queueId === 0)?.epoch;
  const messages = offsets.map((offset) => ({ offset, delayLevel: 0, delayMs: 100, attempts: 1, ...over }));
  return log.ask(Op.sendBack, { group: 'g', member: 'a@1', topic, queueId: 0, epoch, maxReconsumeTimes: 16, messages });
}

test('a shared reference in a retry topic with an extended retention is read, found and sent back from its middle', async () => {
  const log = new FilledLog();
  log.command({ type: 'retentionSet', name: RETRY, retentionMs: 30 * DAY, maxBytes: 1_000_000 });
  log.broker.sent(log.session, 'T', 0, makeBatch({ idLow: 10, count: 12, bodyBytes: 200 }));
  await back(log, 'T', [1, 2, 3, 4, 5, 6]);
  await log.fill(12);
  expect(log.start).toBeGreaterThan(8 * SEGMENT);
  const queue = log.broker.machine.topics.named(RETRY)?.queues[0];
  expect([queue?.minOffset, queue?.logMinOffset]).toEqual([0, 6]);
  expect(await log.bodies(0, RETRY, 2)).toEqual([13, 14, 15, 16]);
  const get = log.broker.request(log.session, Op.messageGet, { id: '', topic: RETRY, queueId: 0, offset: 3 });
  await log.settle();
  expect(log.session.answers.get(get)).toMatchObject({
    baseOffset: 3,
    messageIndex: 0,
    reference: { originOffset: 4 },
  });
  const batch = log.session.raws.get(get) as Uint8Array;
  expect([batchIdLow(batch, 0), batchCount(batch, 0)]).toEqual([14, 1]);
  expect(await back(log, RETRY, [2, 3, 4])).toEqual({ errors: [0, 0, 0] });
  expect(await back(log, RETRY, [0, 1], { delayLevel: -1 })).toEqual({ errors: [0, 0] });
  await log.fill(1);
  expect(await log.bodies(0, '%DLQ%g')).toEqual([11, 12]);
  await log.fill(8);
  expect(await log.bodies(0, RETRY, 5)).toEqual([16, 13, 14, 15]);
  log.expectTheSameElsewhere();
});

test('delayList counts waiting retries', async () => {
  const log = new FilledLog();
  log.broker.sent(log.session, 'T', 0, makeBatch({ idLow: 10, count: 100, bodyBytes: 10 }));
  await back(
    log,
    'T',
    Array.from({ length: 100 }, (_, i) => i),
    { delayMs: 60_000 },
  );
  expect(await log.ask(Op.delayList, { maxBuckets: 5 })).toMatchObject({ timers: 100 });
});
