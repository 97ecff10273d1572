import { expect, test } from 'vitest';
import { readGroupHeader } from '../../../../src/log/group-codec.ts';
import { BLOCK_BYTES, GROUP_HEADER_BYTES } from '../../../../src/log/layout.ts';
import { snapshotIndex } from '../../../../src/log/metadata/snapshot-format.ts';
import { writeRecoverNote } from '../../../../src/replica/membership/forced-recovery.ts';
import { loseOlderCopies } from '../../../sim/ring-rot.ts';
import { startedUnderFloor } from '../../../tools/support/replica/damage.ts';
import { Group } from '../../../tools/support/replica/loaded-group.ts';

/** Settings with which no snapshot is due during a test. */
const LATE_SNAPSHOTS = { config: { snapshotIntervalBytes: 256 * 1024 * 1024 } };

/** Truncates the log after `keep` groups of its last segment that has more. */
function truncate(group: Group, id: number, keep: number): void {
  const disk = group.disk(id);
  for (const path of disk.paths('/data/commitlog').toReversed()) {
    const starts: number[] = [];
    for (let at = BLOCK_BYTES; ;) {
      const bytes = disk.peek(path, at, GROUP_HEADER_BYTES);
      const header = bytes.length < GROUP_HEADER_BYTES ? 'short' : readGroupHeader(bytes);
      if (typeof header === 'string') break;
      starts.push(at);
      at += header.sizeBytes;
    }
    if (starts.length <= keep) continue;
    disk.shorten(path, starts[keep] as number);
    loseOlderCopies(disk);
    return;
  }
  throw new Error('the log has fewer groups');
}

test('raft recover accepts a log that ends before its newest snapshot, and a kill soon after it changes nothing', async () => {
  const group = new Group(5, { snapshotIntervalBytes: 256 * 1024 });
  group.start(1, [1]);
  await group.run(8_000);
  group.kill(1);
  const lost = newestSnapshot(group, 1);
  truncate(group, 1, lost - 20);
  await group.decide(1, (disk) => writeRecoverNote(disk, '/data', { reason: 'the end is gone' }));
  for (let start = 0; start < 2; start++) {
    group.start(1, [1]);
    await group.run(start === 0 ? 300 : 5_000);
    expect(group.refused).toEqual([]);
    if (start > 0) break;
    expect(group.servers.get(1)?.recovered?.applied.index).toBeLessThan(lost);
    group.kill(1);
  }
  expect(group.leader).not.toBeNull();
});

/** Index of the newest snapshot on the replica's disk. */
function newestSnapshot(group: Group, id: number): number {
  return Math.max(
    ...group
      .disk(id)
      .paths('/data/snapshot')
      .map((path) => snapshotIndex(path.slice(path.lastIndexOf('/') + 1))),
  );
}

/** Runs until the log has passed the index, but has no new snapshot yet. */
async function pass(group: Group, index: number): Promise<void> {
  for (let waited = 0; waited < 60_000 && (group.leader?.replica?.appliedIndex() ?? 0) <= index + 20; waited += 200)
    await group.run(200);
  expect(group.leader?.replica?.appliedIndex()).toBeGreaterThan(index);
}

// Otherwise the next start would take the old snapshot for the state at that place of the new log.
test('after raft recover, a snapshot of lost entries is gone: the replica restarts when its log has passed that place', async () => {
  const group = new Group(11, { snapshotIntervalBytes: 256 * 1024 });
  group.start(1, [1]);
  await group.run(8_000);
  group.kill(1);
  const lost = newestSnapshot(group, 1);
  truncate(group, 1, 40);
  await group.decide(1, (disk) => writeRecoverNote(disk, '/data', { reason: 'the end is gone' }));
  group.start(1, [1], LATE_SNAPSHOTS);
  await pass(group, lost);
  expect(group.servers.get(1)?.recovered?.applied.index).toBeLessThan(lost);
  const { acknowledged } = group;
  group.kill(1);
  group.start(1, [1], LATE_SNAPSHOTS);
  await group.run(3_000);
  expect(group.refused).toEqual([]);
  expect(group.acknowledged).toBeGreaterThan(acknowledged);
  await group.rest();
  group.expectIdentical();
});

test('all replicas have lost the same end: they restart together when their logs have passed the old snapshots', async () => {
  const ids = [1, 2, 3];
  const group = new Group(12, { snapshotIntervalBytes: 256 * 1024 });
  for (const id of ids) group.start(id, ids);
  await group.run(8_000);
  for (const id of ids) group.kill(id);
  const lost = Math.max(...ids.map((id) => newestSnapshot(group, id)));
  for (const id of ids) truncate(group, id, 40);
  for (const id of ids) group.start(id, ids, LATE_SNAPSHOTS);
  await pass(group, lost);
  expect(ids.filter((id) => startedUnderFloor(group, id))).toEqual(ids);
  const { acknowledged } = group;
  for (const id of ids) group.kill(id);
  for (const id of ids) group.start(id, ids, LATE_SNAPSHOTS);
  await group.run(5_000);
  expect(group.refused).toEqual([]);
  expect(group.acknowledged).toBeGreaterThan(acknowledged);
  await group.rest();
  group.expectIdentical();
});
