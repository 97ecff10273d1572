/**
 * Seen (simulation seed 88, delay workload): a replica stopped with LogCorrupt while its peers compared a part of its
 * log with theirs, although the damage, a truncated file, had just been repaired.
 *
 * Mechanism: the log keeps only sparse positions of older groups, so a read scans from group to group. At the end of a
 * truncated file the scan assumed the end of the segment and continued in the next one, where no group with the right
 * index starts. This was reported as damage and repaired, but the read was retried at the same wrong position until it
 * gave up.
 *
 * Prevented: after a repair the scan starts again from the beginning.
 */
import { expect, test } from 'vitest';
import {
  appendDurable,
  bodyOf,
  FIRST_SEGMENT,
  newDisk,
  openLog,
  SMALL_SEGMENT_BYTES,
} from '../../../tools/support/log/support.ts';

test('a read that walked past the lost end of a file goes on when the file is repaired', async () => {
  const world = newDisk();
  const summaryDirectory = '/data/outline';
  const opened = await openLog(world);
  let last = 0;
  while (opened.log.endPosition < 3 * SMALL_SEGMENT_BYTES) last = await appendDurable(opened, last + 1, 100_000);
  const verifyFrom = await opened.log.boundaryAt(last - 1);
  const lostFrom = opened.log.groupAt(4)?.position ?? 0;
  await opened.log.close();
  await (await openLog(world, { verifyFrom, summaryDirectory })).log.close();
  const { log } = await openLog(world, { verifyFrom, summaryDirectory });
  expect(log.groupAt(4)?.position).not.toBe(lostFrom);

  const whole = world.disk.peek(FIRST_SEGMENT);
  world.disk.cut(FIRST_SEGMENT, lostFrom);
  const damages: string[] = [];
  log.onDamage = async (damage) => {
    damages.push(damage.message);
    if (damages.length > 3) throw damage;
    world.disk.poke(FIRST_SEGMENT, 0, whole);
  };
  const bodies: Uint8Array[] = [];
  await log.visitCold(6, 6, ({ body }) => bodies.push(body.slice()));
  expect(bodies).toEqual([bodyOf(6, 100_000).body]);
  expect(damages).toEqual([expect.stringContaining('no group begins with index 4')]);
});
