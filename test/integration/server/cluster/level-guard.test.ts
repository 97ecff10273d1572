import { expect, test } from 'vitest';
import { FEATURE_LEVELS, NEWEST_FEATURE_LEVEL } from '../../../../src/broker/settings/state/feature-level.ts';
import type { SimDisk } from '../../../sim/disk.ts';
import { RING } from '../../../sim/ring-rot.ts';
import { Group } from '../../../unit/replica/loaded-group.ts';

const ALL = [1, 2, 3];

const hasRing = (disk: SimDisk): boolean => disk.paths('/data/raft').includes(RING);
const formatOf = (disk: SimDisk): number =>
  JSON.parse(Buffer.from(disk.visibleBytes('/data/meta.json') ?? []).toString()).formatVersion;

test('the ring is created only when meta.json has the level as its format', async () => {
  const group = new Group(1);
  for (const id of ALL) group.start(id, ALL, { metaDelayMs: id === 3 ? 500 : 0 });
  const disk = group.disk(3);
  let writesAhead = 0;
  for (let passed = 0; passed < 10_000 && !hasRing(disk); passed += 20) {
    if (group.servers.get(3)?.stateMachine?.featureLevel === NEWEST_FEATURE_LEVEL && formatOf(disk) === 1)
      writesAhead++;
    await group.run(20);
  }
  expect(writesAhead).toBeGreaterThan(10);
  expect([hasRing(disk), formatOf(disk)]).toEqual([true, NEWEST_FEATURE_LEVEL]);
});

test('at level 10 the directory keeps the format that 0.4.0 reads, and a snapshot keeps out the releases before it', async () => {
  const group = new Group(1);
  for (const id of ALL) group.start(id, ALL, id === 1 ? { newestFeatureLevel: FEATURE_LEVELS.v10 } : {});
  const disk = group.disk(3);
  for (let passed = 0; passed < 10_000 && !hasRing(disk); passed += 20) await group.run(20);
  expect([hasRing(disk), formatOf(disk)]).toEqual([true, 1]);
  group.kill(3, 'power');
  group.start(3, ALL, { newestFeatureLevel: FEATURE_LEVELS.v9 });
  await group.run(1000);
  expect(group.refused).toEqual([expect.stringContaining('start the newer release')]);
  expect(group.events.get(3)).not.toContain('recovered');
});
