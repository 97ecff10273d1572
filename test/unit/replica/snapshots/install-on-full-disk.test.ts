import { expect, test } from 'vitest';
import { Snapshots, type SnapshotsPorts } from '../../../../src/replica/snapshots/snapshots.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

/**
 * Found by code review: a follower with a full disk could neither recover nor stop.
 *
 * Mechanism: the follower had applied more entries than it could write, so its own snapshot waited for the log to
 * become durable. When the leader had deleted the entries that the follower needed, the leader's snapshot should have
 * replaced the follower's log, which would have freed the disk. But the installation waited forever for the pending
 * snapshot, and so did the replica's stop.
 *
 * Prevented: a snapshot that waits for the log is abandoned when another one must be installed.
 */
test('a state that waits for a full disk does not hold up the one that replaces the log', async () => {
  const clock = new ManualClock();
  const saved: number[] = [];
  const snapshots = new Snapshots({
    clock,
    log: {
      start: { index: 0, position: 4096 },
      durableIndex: 10,
      durablePosition: 40_960,
      syncedPosition: 40_960,
      poisoned: null,
    },
    store: { newest: () => undefined, list: () => [], save: async ({ index }: { index: number }) => saved.push(index) },
    stateMachine: { startPosition: () => 0, snapshot: () => new Uint8Array(1), digest: () => 1 },
    derived: { flush: async () => undefined, sync: async () => undefined },
    segmentBytes: 1 << 20,
    intervalBytes: 4096,
    appliedPosition: () => 49_152,
    applyMs: () => 0,
    startTrimmed: () => undefined,
    onEvent: () => undefined,
    failed: (error: unknown) => {
      throw error;
    },
  } as unknown as SnapshotsPorts);
  snapshots.advanced(12, 1000, 49_152);
  await clock.run(5_000);
  let replaced = false;
  const done = snapshots.exclusive(async () => {
    replaced = true;
  });
  await clock.run(1_000);
  expect(replaced).toBe(true);
  await done;
  expect(saved).toEqual([]);
  await snapshots.stop();
});
