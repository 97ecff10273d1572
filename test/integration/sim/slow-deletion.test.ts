import { expect, test } from 'vitest';
import { produce, stateOf } from '../../sim/archive-scenarios.ts';
import { ArchiveWorld, SEGMENT_BYTES } from '../../sim/archived-group.ts';

const ONE = ['r1'];

test('a disk above its limit loses no further segments while those of the last trim are being deleted', async () => {
  const world = new ArchiveWorld(1, { retentionDiskPercent: 50 }, 64 * SEGMENT_BYTES);
  const { disk } = world.machine('r1');
  const deletion = Promise.withResolvers<void>();
  let isDeleting = false;
  const mount = disk.mount.bind(disk);
  disk.mount = (owner) => {
    const mounted = mount(owner);
    const remove = mounted.remove.bind(mounted);
    mounted.remove = async (path) => {
      if (/commitlog\/0+(\.\w+)?$/.test(path) && stateOf(world, ONE).startPosition() > 0) {
        isDeleting = true;
        await deletion.promise;
      }
      return remove(path);
    };
    return mounted;
  };
  await world.form(ONE);
  const acknowledged = produce(world, ONE);
  await world.until('a segment is being deleted', () => isDeleting, 600_000);
  const [start, count] = [stateOf(world, ONE).startPosition(), acknowledged.size];
  await world.pass(10_000);
  expect(stateOf(world, ONE).startPosition()).toBe(start);
  expect(acknowledged.size).toBeGreaterThan(count + 10);
  deletion.resolve();
  await world.until('retention goes on', () => stateOf(world, ONE).startPosition() > start);
});
