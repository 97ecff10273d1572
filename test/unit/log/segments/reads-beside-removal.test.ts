import { expect, test } from 'vitest';
import type { CommitLog } from '../../../../src/log/commit-log.ts';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import {
  appendDurable,
  FIRST_SEGMENT,
  newDisk,
  openLog,
  SMALL_SEGMENT_BYTES,
} from '../../../tools/support/log/support.ts';

const REMOVALS: Record<string, (log: CommitLog) => Promise<unknown>> = {
  cut: (log) => log.trimTo(2 * SMALL_SEGMENT_BYTES),
  truncation: (log) => log.truncateFrom(3),
  reset: (log) =>
    log.reset({ index: 100, term: 2, position: 50 * SMALL_SEGMENT_BYTES + BLOCK_BYTES, previousChecksum: 5 }),
};

/** A log whose first entries are only in the files, and a reader that holds all buffers of cold reads. */
async function logWithBusyBuffers() {
  const world = newDisk();
  const opened = await openLog(world);
  for (let i = 1; i <= 24; i++) await appendDurable(opened, i, 900_000);
  const { log } = opened;
  const reported: Error[] = [];
  log.onDamage = (damage) => {
    reported.push(damage);
    return Promise.reject(damage);
  };
  const held = await Promise.all(Array.from({ length: 6 }, () => log.coldGroups(1, 1, 1)));
  const release = () => {
    for (const run of held) run.ref.release();
  };
  return { world, log, reported, release };
}

test.each(Object.keys(REMOVALS))(
  'a read whose entries a %s removes meanwhile fails, but reports no damage',
  async (name) => {
    const { log, reported, release } = await logWithBusyBuffers();
    const read = log.coldGroups(3, 4, Number.MAX_SAFE_INTEGER).catch((error: unknown) => error);
    await log.boundaryAt(3);
    await REMOVALS[name]?.(log);
    release();
    expect(await read).toBeInstanceOf(RangeError);
    expect([reported, log.counts.corruptions]).toEqual([[], 0]);
  },
);

test('damage of entries that stay is reported although others are removed during the read', async () => {
  const { world, log, reported, release } = await logWithBusyBuffers();
  world.disk.poke(FIRST_SEGMENT, 3 * BLOCK_BYTES, new Uint8Array(16));
  const read = log.coldGroups(1, 1, 1).catch((error: unknown) => error);
  await log.truncateFrom(24);
  release();
  expect([await read]).toEqual(reported);
  expect(log.counts.corruptions).toBe(1);
});
