import { describe, expect, test } from 'vitest';
import { DiskError } from '../../../../src/io/disk.ts';
import { LARGEST_GROUP_BYTES } from '../../../../src/log/group-codec.ts';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import { HOLE_WRITE_BYTES } from '../../../../src/log/segments/hole-threshold.ts';
import { SegmentStore } from '../../../../src/log/segments/segment-store.ts';
import { DIRECTORY, newDisk, SMALL_SEGMENT_BYTES } from '../../../tools/support/log/support.ts';
import type { MemoryDisk } from '../../../tools/support/memory-disk.ts';

const SEGMENT_BYTES = 256 * 1024;

type World = ReturnType<typeof newDisk>;

function storeOn(
  { disk, clock }: World,
  segmentBytes: number,
  onFilled: () => void,
  reserveBytes = 0,
  flush: 'sync' | 'async' = 'sync',
): SegmentStore {
  return new SegmentStore({
    disk,
    clock,
    directory: DIRECTORY,
    segmentBytes,
    clusterHash: 7,
    flush,
    reserveBytes,
    holeWriteBytes: HOLE_WRITE_BYTES,
    spareDirectory: null,
    marks: null,
    reuse: null,
    onFilled,
    onReuseEnded: () => {},
    onError: (error) => {
      throw error;
    },
  });
}

/** Resolves when `isFilled` returns true; rejects after 1000 turns. */
async function until(clock: World['clock'], isFilled: () => boolean): Promise<void> {
  for (let turns = 0; !isFilled(); turns++) {
    if (turns > 1000) throw new Error('nobody zeroes it');
    await new Promise<void>((resolve) => void clock.setTimer(10, resolve));
  }
}

/** Counts the open files, and the highest number that were open at once. */
function watchOpenFiles(disk: MemoryDisk): { now: number; most: number } {
  const count = { now: 0, most: 0 };
  const open = disk.open.bind(disk);
  disk.open = async (path, options) => {
    const file = await open(path, options);
    count.most = Math.max(count.most, ++count.now);
    const close = async (): Promise<void> => {
      count.now--;
      await file.close();
    };
    return { ...file, close };
  };
  return count;
}

describe('SegmentStore', () => {
  test('a log of many segments is opened and read through with few files open at once', async () => {
    const world = newDisk();
    const segments = 100;
    const first = storeOn(world, SEGMENT_BYTES, () => undefined);
    await first.load(BLOCK_BYTES);
    first.startAt(BLOCK_BYTES);
    first.demand(segments * SEGMENT_BYTES);
    await until(world.clock, () => first.isFilled(segments * SEGMENT_BYTES - BLOCK_BYTES, BLOCK_BYTES));
    await first.close();
    const files = watchOpenFiles(world.disk);
    const store = storeOn(world, SEGMENT_BYTES, () => undefined);
    await store.load(BLOCK_BYTES);
    expect(store.bases.length).toBeGreaterThanOrEqual(segments);
    // Recovery reads all segments before it knows where the log ends.
    for (const base of store.bases) await store.read(new Uint8Array(BLOCK_BYTES), base);
    expect(files.most).toBeLessThanOrEqual(20);
    await store.close();
    expect(files.now).toBe(0);
  });

  test('an asynchronous flush reaches every written segment, although a trim removes older ones meanwhile', async () => {
    const world = newDisk();
    const synced: string[] = [];
    let duringSync = async (): Promise<void> => {};
    const open = world.disk.open.bind(world.disk);
    world.disk.open = async (path, options) => {
      const file = await open(path, options);
      const sync = async (): Promise<void> => {
        synced.push(path);
        await Promise.all([file.sync(), duringSync()]);
      };
      return { ...file, sync };
    };

    const store = storeOn(world, SEGMENT_BYTES, () => undefined, 0, 'async');
    await store.load(BLOCK_BYTES);
    store.startAt(BLOCK_BYTES);
    store.demand(3 * SEGMENT_BYTES);
    await until(world.clock, () => store.isFilled(3 * SEGMENT_BYTES - BLOCK_BYTES, BLOCK_BYTES));
    for (const segment of [1, 2]) await store.write(new Uint8Array(BLOCK_BYTES), segment * SEGMENT_BYTES + BLOCK_BYTES);

    duringSync = () => {
      duringSync = async () => {};
      return store.removeBefore(SEGMENT_BYTES, () => undefined);
    };
    synced.length = 0;
    await store.syncDirty();

    expect(synced.map((path) => Number(path.match(/\d{10,}/)?.[0]) / SEGMENT_BYTES)).toEqual([1, 2]);
    await store.close();
  });

  test('a log that grows steadily, in small steps, notices that its disk is filling up', async () => {
    const world = newDisk();
    let freeBytes = 1_000;
    world.disk.space = async () => ({ freeBytes, totalBytes: 10_000 });
    const store = storeOn(world, 32 * 1024 * 1024, () => undefined, 100);
    await store.load(BLOCK_BYTES);
    store.startAt(BLOCK_BYTES);
    const step = 1024 * 1024;
    const grow = async (steps: number, from: number): Promise<void> => {
      for (let at = from + 1; at <= from + steps; at++) {
        store.demand(at * step);
        // Each fill has ended before the next one begins.
        await new Promise<void>((resolve) => void world.clock.setTimer(1_000, resolve));
      }
    };
    await grow(1, 0);
    freeBytes = 50;
    await grow(20, 1);
    expect(store.diskFull).toBe(true);
    await store.close();
  });

  test('space that is asked for in the moment in which a fill ends is made', async () => {
    const world = newDisk();
    const next = { position: SMALL_SEGMENT_BYTES + BLOCK_BYTES, sizeBytes: LARGEST_GROUP_BYTES };
    let asked = false;
    const store = storeOn(world, SMALL_SEGMENT_BYTES, () => {
      if (asked || store.filledBytes(0) < SMALL_SEGMENT_BYTES) return;
      asked = true;
      // Runs after the fill has last checked the demand, and before its end is reported.
      queueMicrotask(() => store.demand(next.position + next.sizeBytes));
    });
    await store.load(BLOCK_BYTES);
    store.startAt(BLOCK_BYTES);
    await until(world.clock, () => store.isFilled(next.position, next.sizeBytes));
    await store.close();
  });

  test('no descriptor for the next segment is no poison: it is opened when there is one', async () => {
    const world = newDisk();
    const store = storeOn(world, SMALL_SEGMENT_BYTES, () => undefined);
    await store.load(BLOCK_BYTES);
    let refused = 0;
    const open = world.disk.open.bind(world.disk);
    world.disk.open = (path, options) => {
      if (options.create !== true || refused === 3) return open(path, options);
      refused++;
      return Promise.reject(new DiskError('EMFILE', 'open', path));
    };
    store.startAt(BLOCK_BYTES);
    await until(world.clock, () => store.isFilled(BLOCK_BYTES, LARGEST_GROUP_BYTES));
    expect(refused).toBe(3);
    await store.close();
  });

  test('a log that was emptied gets space again', async () => {
    const world = newDisk();
    const store = storeOn(world, SMALL_SEGMENT_BYTES, () => undefined);
    await store.load(BLOCK_BYTES);
    store.startAt(BLOCK_BYTES);
    await until(world.clock, () => store.isFilled(BLOCK_BYTES, LARGEST_GROUP_BYTES));
    await store.removeAll();
    expect(store.bases).toEqual([]);
    const position = 5 * SMALL_SEGMENT_BYTES + BLOCK_BYTES;
    store.startAt(position);
    await until(world.clock, () => store.isFilled(position, LARGEST_GROUP_BYTES));
    await store.close();
  });
});
