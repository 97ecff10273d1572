import { expect, test } from 'vitest';
import type { QueueState } from '../../../../../src/broker/admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../../../src/broker/context.ts';
import { Gaps } from '../../../../../src/broker/storage/retention/gaps/state/gaps.ts';
import type { ReadRange } from '../../../../../src/broker/streams/pull/pull-result.ts';
import { Reader } from '../../../../../src/broker/streams/pull/reader.ts';
import type { UnitBatch } from '../../../../../src/log/indexes/consume-queue-types.ts';
import type { PullResponse } from '../../../../../src/protocol/operations/pull.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';

const SEGMENT_BYTES = 256 * 1024;

test('a cold pull over the end of a segment: a read ends there, and what is behind it is read by itself', async () => {
  const broker = BrokerHarness.ready({ T: 1 }, {}, SEGMENT_BYTES);
  const session = broker.session();
  const batches = Array.from({ length: 40 }, (_, i) => makeBatch({ idLow: i, bodyBytes: 10_000 }));
  for (const batch of batches) broker.sent(session, 'T', 0, batch);
  const rows = broker.queues.queue('T', 1, 0).rows;
  const segments = new Set(rows.map(({ position }) => Math.floor(position / SEGMENT_BYTES)));
  expect(segments.size).toBe(2);

  broker.replica.hotFrom = Number.POSITIVE_INFINITY;
  const found: Uint8Array[] = [];
  for (let offset = 0; offset < batches.length;) {
    const id = broker.pull(session, { offset });
    await new Promise((resolve) => setImmediate(resolve));
    const answer = session.answers.get(id) as PullResponse;
    expect(answer.nextOffset).toBeGreaterThan(offset);
    found.push(session.raws.get(id) as Uint8Array);
    offset = answer.nextOffset;
  }
  expect(Buffer.compare(Buffer.concat(found), Buffer.concat(batches))).toBe(0);
  // One response contains both segments, although it takes two file reads.
  expect(found).toHaveLength(1);
  expect(broker.replica.coldReads).toBe(2);
});

// The columns take 36 KB each. Without a bound, as many stay in memory as were ever needed at once.
test('of the columns that many pulls read into at once, 64 are kept for the next ones', async () => {
  const reader = new Reader({ limits: {} } as BrokerContext);
  const used = new Set<UnitBatch>();
  const queue = {
    gaps: Gaps.NONE,
    readUnits: async (_offset: number, _maxUnits: number, into: UnitBatch) => {
      used.add(into);
      return 0;
    },
  } as unknown as QueueState;
  const readAtOnce = (count: number) =>
    Promise.all(Array.from({ length: count }, () => reader.read(queue, { offset: 0 } as ReadRange)));
  await readAtOnce(100);
  expect(used.size).toBe(100);
  await readAtOnce(100);
  expect(used.size).toBe(100 + 36);
});
