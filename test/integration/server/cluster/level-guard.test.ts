import { expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../src/broker/admin/settings/state/feature-level.ts';
import type { SimDisk } from '../../../sim/disk.ts';
import { RING } from '../../../sim/ring-rot.ts';
import { Group } from '../../../tools/support/replica/loaded-group.ts';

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
