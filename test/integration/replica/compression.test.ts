import { expect, test } from 'vitest';
import { RING_BYTES } from '../../../src/log/recovery/ring.ts';
import type { SimDisk } from '../../sim/disk.ts';
import { Group } from '../../tools/support/replica/loaded-group.ts';

const LOG = '/data/commitlog';
const ALL = [1, 2, 3];
const KIB = 1024;
const SEGMENT = 256 * KIB;

const compressed = (disk: SimDisk): string[] => disk.paths(LOG).filter((path) => path.endsWith('.zst'));
const rawCount = (disk: SimDisk): number => disk.paths(LOG).filter((path) => !path.includes('.zst')).length;
const filesOf = (disk: SimDisk): string[] =>
  compressed(disk).map((path) => Buffer.from(disk.visibleBytes(path) as Uint8Array).toString('hex'));

/** The load writes 200 KiB a second. */
async function loaded(loadMs: number): Promise<Group> {
  const group = new Group(1, { segmentBytes: SEGMENT, catchUpBytesPerSecond: 16 * KIB * KIB });
  for (const id of ALL) group.start(id, ALL);
  await group.run(loadMs);
  await group.rest();
  return group;
}

/** @returns the highest number of raw files that replica 3 had meanwhile */
async function watched(group: Group, ms: number): Promise<number> {
  let most = 0;
  for (let passed = 0; passed < ms; passed += 5) {
    await group.pass(5);
    most = Math.max(most, rawCount(group.disk(3)));
  }
  return most;
}

const DAMAGES: Record<string, (disk: SimDisk, path: string) => unknown> = {
  flipped: (disk, path) =>
    disk.damage(path, disk.visibleSize(path) >> 1, (bytes) => bytes.fill(~(bytes[0] as number)), 1),
  cut: (disk, path) => disk.shorten(path, disk.visibleSize(path) >> 1),
  emptied: (disk, path) => disk.shorten(path, 0),
  missing: (disk, path) => disk.names.remove(path),
};

test.each(Object.entries(DAMAGES))(
  '%s files are repaired from a peer, and only few are raw at a time',
  async (kind, damage) => {
    const group = await loaded(16_000);
    group.kill(3);
    const paths = compressed(group.disk(3));
    expect(paths.length).toBeGreaterThan(9);
    for (const path of paths) damage(group.disk(3), path);
    group.start(3, ALL);
    // Two are those at the log's end. If whole files are lost, the ring restores the newest ones at once. It spans
    // several of these tiny segments, but only a part of a real one.
    const atEnd = kind === 'emptied' || kind === 'missing' ? RING_BYTES / SEGMENT : 2;
    expect(await watched(group, 20_000)).toBeLessThanOrEqual(atEnd + 3);
    expect(group.events.get(3)).not.toContain('directory set aside');
    expect(compressed(group.disk(3))).toEqual(compressed(group.disk(1)));
    expect(filesOf(group.disk(3))).toEqual(filesOf(group.disk(1)));
  },
);

test('replicas that have each lost another frame of a segment repair each other', async () => {
  const group = await loaded(5000);
  const before = filesOf(group.disk(1));
  const path = compressed(group.disk(1))[0] as string;
  for (const id of ALL)
    group
      .disk(id)
      .damage(path, Math.floor((group.disk(id).visibleSize(path) * (id + 0.6)) / 4), (bytes) => bytes.fill(7), 8);
  await group.pass(20_000);
  for (const id of ALL) expect(filesOf(group.disk(id))).toEqual(before);
});

test('a replica that copies the log waits for its compressor', async () => {
  const group = await loaded(24_000);
  // After a restart the log comes from the files, as a long one does.
  for (const id of [1, 2]) {
    group.kill(id);
    group.start(id, ALL);
  }
  group.empty(3);
  group.start(3, ALL);
  // Only the compressor is slow.
  const disk = group.disk(3);
  const sync = disk.sync.bind(disk);
  disk.sync = async (owner, path, inode) => {
    for (let times = path.endsWith('.zst.tmp') ? 200 : 1; times > 0; times--) await sync(owner, path, inode);
  };
  expect(await watched(group, 20_000)).toBeLessThanOrEqual(8);
  expect(compressed(group.disk(3)).length).toBeGreaterThan(15);
  expect(filesOf(group.disk(3))).toEqual(filesOf(group.disk(1)));
});
