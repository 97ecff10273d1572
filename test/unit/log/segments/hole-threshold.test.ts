import { describe, expect, test } from 'vitest';
import { HOLE_WRITE_BYTES, HoleThreshold, MEASURE_MS } from '../../../../src/log/segments/hole-threshold.ts';
import { appendDurable, LeapingClock, openLog, seededRandom } from '../../../tools/support/log/support.ts';
import { MemoryDisk } from '../../../tools/support/memory-disk.ts';

const KIB = 1024;
const DIRECTORY = '/data/spare';

/** A disk on which the first write to a place takes `allocationMs` longer. It writes 100 KiB a millisecond. */
function worldWith(speed: { allocationMs: number; noiseMs?: number }) {
  const clock = new LeapingClock();
  const noise = seededRandom(7);
  const written = new Set<string>();
  const disk = new MemoryDisk({
    clock,
    random: seededRandom(1),
    latencyMs: ({ operation, path, position, sizeBytes }) => {
      if (operation === 'remove') written.clear();
      if (operation !== 'write') return 0;
      const isFirst = !written.has(`${path} ${position}`);
      written.add(`${path} ${position}`);
      return 0.1 + sizeBytes / (100 * KIB) + (isFirst ? speed.allocationMs : 0) + noise.unit() * (speed.noiseMs ?? 0);
    },
  });
  const errors: Error[] = [];
  const options = {
    disk,
    clock,
    spareDirectory: DIRECTORY,
    holeWriteBytes: null,
    onError: (error: Error) => errors.push(error),
  };
  const threshold = new HoleThreshold(options, new Uint8Array(1024 * KIB));
  const measured = async (averageBytes = 20 * KIB): Promise<number> => {
    threshold.consider(averageBytes);
    await threshold.whenIdle();
    return threshold.bytes;
  };
  return { disk, clock, errors, measured };
}

describe('the size of a write from which holes are left', () => {
  test.each([
    [0, 8],
    [0.2, 19],
    [0.8, 74],
    [5, 128],
  ])('an allocation of %d ms: about %i KiB', async (allocationMs, kib) => {
    const { disk, measured } = worldWith({ allocationMs });
    expect(Math.round((await measured()) / KIB)).toBe(kib);
    expect(await disk.list(DIRECTORY)).toEqual([]);
  });

  test.each([4 * KIB, 256 * KIB])(
    'is measured only once for writes of %i bytes, which no result would change',
    async (averageBytes) => {
      const speed = { allocationMs: 5 };
      const { clock, measured } = worldWith(speed);
      expect(await measured(averageBytes)).toBe(128 * KIB);
      speed.allocationMs = 0;
      await new Promise<void>((resolve) => void clock.setTimer(MEASURE_MS, resolve));
      expect(await measured(averageBytes)).toBe(128 * KIB);
    },
  );

  test('stays if other work delays the writes by much more than an allocation takes', async () => {
    expect(await worldWith({ allocationMs: 0.2, noiseMs: 4 }).measured()).toBe(HOLE_WRITE_BYTES);
  });

  test('follows a disk that changes, in steps', async () => {
    const speed = { allocationMs: 5 };
    const { clock, measured } = worldWith(speed);
    expect(await measured()).toBe(128 * KIB);
    speed.allocationMs = 0;
    expect(await measured()).toBe(128 * KIB);
    await new Promise<void>((resolve) => void clock.setTimer(MEASURE_MS, resolve));
    expect(await measured()).toBe(32 * KIB);
  });

  test.each([
    ['ENOSPC', 0],
    ['EIO', 1],
  ])('stays if a write fails with %s; errors reported: %i', async (code, count) => {
    const { disk, errors, measured } = worldWith({ allocationMs: 5 });
    disk.fault = ({ operation }) => (operation === 'write' ? code : null);
    expect(await measured()).toBe(HOLE_WRITE_BYTES);
    expect(errors).toHaveLength(count);
    expect(await disk.list(DIRECTORY)).toEqual([]);
  });

  test('the same writes get holes where allocation is cheap, and zeros where it is dear', async () => {
    const zeroedBy = async (allocationMs: number): Promise<number> => {
      const log = await openLog(worldWith({ allocationMs }), { segmentBytes: 1024 * KIB, spareDirectory: DIRECTORY });
      for (let i = 0; i < 60; i++) await appendDurable(log, i, 40 * KIB);
      const before = log.log.zeroedBytes;
      for (let i = 0; i < 60; i++) await appendDurable(log, i, 40 * KIB);
      return log.log.zeroedBytes - before;
    };
    expect(await zeroedBy(0)).toBe(0);
    expect(await zeroedBy(5)).toBeGreaterThan(1024 * KIB);
  });
});
