import { expect, test } from 'vitest';
import type { DerivedFiles } from '../../../src/replica/derived.ts';
import { Snapshots, type SnapshotsPorts } from '../../../src/replica/snapshots/snapshots.ts';
import { ManualClock } from '../../tools/support/manual-clock.ts';

/**
 * Seen: searches silently missed messages after the rebuild of a damaged key index.
 *
 * Mechanism: for the rebuild the replica replayed its log from the beginning. While it waited for the commit index, it
 * flushed the derived files "up to the durable end". So the header of the nearly empty index claimed to cover the whole
 * log. Then the replica was killed. The next start found a newer snapshot and an index that claimed to cover it, and
 * did not rebuild the missing part.
 *
 * Prevented: a flush covers only entries that are both durable and applied.
 */
test('derived files that are rebuilt claim no more than what was applied', async () => {
  const clock = new ManualClock();
  const flushed: number[] = [];
  const derived: Partial<DerivedFiles> = {
    flush: async (position) => {
      flushed.push(position);
    },
  };
  let applied = 4096;
  let synced = 1_000_000;
  const log = {
    start: { index: 0, position: 4096 },
    get syncedPosition() {
      return synced;
    },
  };
  new Snapshots({
    clock,
    log,
    store: { newest: () => null, list: () => [] },
    stateMachine: { startPosition: () => 4096 },
    derived,
    segmentBytes: 1 << 20,
    intervalBytes: 1 << 20,
    appliedPosition: () => applied,
    startTrimmed: () => undefined,
    onEvent: () => undefined,
    failed: (error: unknown) => {
      throw error;
    },
  } as unknown as SnapshotsPorts);
  await clock.run(5_000);
  expect(flushed.at(-1)).toBe(4096);
  applied = 2_000_000;
  await clock.run(5_000);
  expect(flushed.at(-1)).toBe(1_000_000);
  synced = 3_000_000;
  await clock.run(5_000);
  expect(flushed.at(-1)).toBe(2_000_000);
});
