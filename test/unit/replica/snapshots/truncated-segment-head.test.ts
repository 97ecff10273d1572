import { expect, test } from 'vitest';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import { SnapshotStore } from '../../../../src/log/metadata/snapshot-store.ts';
import { Snapshots, type SnapshotsPorts } from '../../../../src/replica/snapshots/snapshots.ts';
import { append, appendDurable, newDisk, openLog, SMALL_SEGMENT_BYTES } from '../../../tools/support/log/support.ts';

/**
 * Found by code review: a replica could lack the snapshot for the start of its log. It could then not help a follower
 * that needed it, and its next start rejected the log as damaged.
 *
 * Mechanism: a snapshot was saved while an uncommitted write group was at the head of the next segment, and was named
 * after that position. A new leader truncated the group, and its own first group fitted into the old segment. When the
 * log reached the next segment, a snapshot with that name existed already, but for an older index. Retention then
 * deleted the log up to that segment.
 *
 * Prevented: a snapshot is named after a segment's head only when the segment's first entry is applied.
 */
test('the state at the head of a segment is the one before its first entry, also when another entry had begun it', async () => {
  const world = newDisk();
  const test = await openLog(world);
  const { log } = test;
  const store = await SnapshotStore.open(world.disk, '/data/snapshot');
  let failure: unknown = null;
  const snapshots = new Snapshots({
    clock: world.clock,
    log,
    store,
    stateMachine: { startPosition: () => 0, snapshot: () => new Uint8Array(1), digest: () => 1 },
    derived: { flush: async () => undefined, sync: async () => undefined },
    segmentBytes: SMALL_SEGMENT_BYTES,
    intervalBytes: BLOCK_BYTES,
    appliedPosition: () => log.durablePosition,
    applyMs: () => 0,
    startTrimmed: () => undefined,
    onEvent: () => undefined,
    failed: (error: unknown) => {
      failure = error;
    },
  } as unknown as SnapshotsPorts);
  const head = SMALL_SEGMENT_BYTES + BLOCK_BYTES;

  await appendDurable(test, 1, SMALL_SEGMENT_BYTES - 4 * BLOCK_BYTES);
  await appendDurable(test, 2, 4 * BLOCK_BYTES);
  expect(log.groupAt(2)?.position).toBe(head);
  snapshots.advanced(1, 1000, SMALL_SEGMENT_BYTES);
  await snapshots.exclusive(async () => undefined);

  // The other leader's first entry is small enough for the old segment, unlike the truncated one.
  await log.truncateFrom(2);
  await appendDurable(test, 3, 100, 2);
  append(log, 4, 4 * BLOCK_BYTES, 2);
  log.closeGroup();
  await test.until(3);
  expect(log.groupAt(2)?.position).toBeLessThan(SMALL_SEGMENT_BYTES);
  expect(log.groupAt(3)?.position).toBe(head);
  snapshots.segmentStarts(2, 1000, SMALL_SEGMENT_BYTES);
  await snapshots.exclusive(async () => undefined);

  expect(failure).toBeNull();
  expect(store.list().filter(({ position }) => position === head)).toMatchObject([{ index: 2, term: 2 }]);
  await snapshots.stop();
  await log.close();
});
