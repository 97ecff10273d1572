import { expect, test } from 'vitest';
import { sleep } from '../../../../src/io/waits.ts';
import { LogPoisoned } from '../../../../src/log/errors.ts';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import { SPARE_MS, SpareSegments } from '../../../../src/log/segments/spare-segments.ts';
import {
  appendDurable,
  DIRECTORY,
  entriesOf,
  FIRST_SEGMENT,
  newDisk,
  openLog,
} from '../../../tools/support/log/support.ts';
import type { MemoryDisk } from '../../../tools/support/memory-disk.ts';

const SEGMENT_BYTES = 4 * 1024 * 1024;
const EMPTY_DISK = { freeBytes: 2 ** 40, totalBytes: 2 ** 40 };

/** The first deletion of the file waits for go(). */
function stallRemoval(disk: MemoryDisk, path: string) {
  const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const remove = disk.remove.bind(disk);
  disk.remove = async (each) => {
    if (each === path) {
      disk.remove = remove;
      reached.resolve();
      await released.promise;
    }
    return remove(each);
  };
  return { reached: reached.promise, go: released.resolve };
}

/** A log whose first segment is closed. `steps` gets what then happens to that file, and when. */
async function withClosedSegment(world = newDisk()) {
  const opened = await openLog(world, { segmentBytes: SEGMENT_BYTES });
  for (let n = 0; opened.log.endPosition <= SEGMENT_BYTES + 8192; n++) await appendDurable(opened, n, 100);
  const steps: { operation: string; atMs: number }[] = [];
  world.disk.fault = ({ operation, path }) => {
    const isOfFile = path === FIRST_SEGMENT && (operation === 'remove' || operation === 'truncate');
    if (isOfFile || (steps.length > 0 && path === DIRECTORY && operation === 'syncDirectory'))
      steps.push({ operation, atMs: world.clock.monotonicMs() });
    return null;
  };
  return { world, opened, log: opened.log, steps };
}

test('the raw file of a compressed segment is freed in steps with pauses, after its name is gone for good', async () => {
  const { world, log, steps } = await withClosedSegment();
  const entries = await entriesOf(log);
  log.compressBefore(log.lastIndex);
  await new Promise<void>((resolve) => void world.clock.setTimer(5_000, resolve));
  expect(steps.map(({ operation }) => operation)).toEqual([
    'remove',
    'syncDirectory',
    'truncate',
    'truncate',
    'truncate',
  ]);
  expect(steps.slice(2).every(({ atMs }, i) => atMs - (steps[i + 1]?.atMs ?? atMs) >= 10)).toBe(true);
  expect(await entriesOf(log)).toEqual(entries);
});

test('a stop does not wait for the remaining steps', async () => {
  const { world, log, steps } = await withClosedSegment();
  log.compressBefore(log.lastIndex);
  while (steps.length < 3) await new Promise<void>((resolve) => void world.clock.setTimer(5, resolve));
  await log.compressor.stop();
  expect(steps.length).toBeLessThan(5);
});

test('a repair that waits for the compressor gets the space of the raw file without pauses', async () => {
  const { world, log, steps } = await withClosedSegment();
  log.compressBefore(log.lastIndex);
  await log.compressor.settled();
  expect(steps).toHaveLength(5);
  expect(world.clock.monotonicMs() - (steps[0]?.atMs ?? 0)).toBeLessThan(150);
});

test('a trim frees its files in steps, and ends when they are freed', async () => {
  const { world, log, steps } = await withClosedSegment();
  // Preparing the next segment also syncs the directory.
  await sleep(world.clock, 1_000);
  await log.trimTo(SEGMENT_BYTES);
  expect(steps.map(({ operation }) => operation)).toEqual([
    'remove',
    'syncDirectory',
    'truncate',
    'truncate',
    'truncate',
  ]);
});

test('entries become durable while a trim deletes files', async () => {
  const { world, opened, log } = await withClosedSegment();
  const removal = stallRemoval(world.disk, FIRST_SEGMENT);
  const trimmed = log.trimTo(SEGMENT_BYTES);
  await removal.reached;
  const stored = appendDurable(opened, 0, 100).then(() => 'durable');
  expect(await Promise.race([stored, sleep(world.clock, 60_000)])).toBe('durable');
  removal.go();
  await trimmed;
  expect(await world.disk.exists(FIRST_SEGMENT)).toBe(false);
});

test('a trim does not shorten a file that is being read', async () => {
  const world = newDisk();
  let mayRead = Promise.resolve();
  const open = world.disk.open.bind(world.disk);
  world.disk.open = async (path, options) => {
    const file = await open(path, options);
    return path === FIRST_SEGMENT ? { ...file, read: (into, at) => mayRead.then(() => file.read(into, at)) } : file;
  };
  const { log } = await withClosedSegment(world);
  const trimmed = Promise.withResolvers<void>();
  mayRead = trimmed.promise;
  const read = log.readCold(new Uint8Array(BLOCK_BYTES), SEGMENT_BYTES / 2);
  await log.trimTo(SEGMENT_BYTES);
  trimmed.resolve();
  expect(await read).toBe(BLOCK_BYTES);
});

test('a reset during a trim keeps its files, although they have the names of the deleted ones', async () => {
  const { world, opened, log } = await withClosedSegment();
  const removal = stallRemoval(world.disk, FIRST_SEGMENT);
  const trimmed = log.trimTo(SEGMENT_BYTES);
  await removal.reached;
  const reset = log.reset({ index: 5_000, term: 1, position: BLOCK_BYTES, previousChecksum: 5 });
  await sleep(world.clock, 1_000);
  removal.go();
  await Promise.all([trimmed, reset]);
  await appendDurable(opened, 5_001, 100);
  expect([await world.disk.exists(FIRST_SEGMENT), opened.errors]).toEqual([true, []]);
});

test('a file that a trim cannot delete poisons the log', async () => {
  const { world, opened, log } = await withClosedSegment();
  world.disk.fault = ({ operation }) => (operation === 'remove' ? 'EIO' : null);
  await expect(log.trimTo(SEGMENT_BYTES)).rejects.toBeInstanceOf(LogPoisoned);
  expect(opened.errors).toHaveLength(1);
});

/** One spare, which is wanted for SPARE_MS. `truncations()` counts the steps in which it was freed. */
async function oneSpare() {
  const { disk, clock } = newDisk();
  const reuse = { isAllowed: () => true, maxUsedPercent: 100 };
  const options = { directory: DIRECTORY, spareDirectory: '/data/spare', segmentBytes: SEGMENT_BYTES, reserveBytes: 0 };
  const spares = new SpareSegments({
    ...options,
    disk,
    clock,
    reuse,
    onError: (error) => expect.unreachable(error.message),
  });
  await disk.mkdir(DIRECTORY);
  const file = await disk.open(FIRST_SEGMENT, { access: 'readwrite', create: true });
  await file.truncate(SEGMENT_BYTES);
  await file.close();
  spares.segmentBegan();
  await sleep(clock, 1_000);
  await spares.spaceIs(EMPTY_DISK);
  expect(await spares.offer(FIRST_SEGMENT)).toBe(true);
  const operations: string[] = [];
  disk.fault = ({ operation }) => {
    operations.push(operation);
    return null;
  };
  return { disk, clock, spares, truncations: () => operations.filter((operation) => operation === 'truncate').length };
}

test('a spare that is not needed is freed in steps, but not by a check of the space, for which writes may wait', async () => {
  const { disk, clock, spares, truncations } = await oneSpare();
  await sleep(clock, SPARE_MS - 500);
  await spares.spaceIs(EMPTY_DISK);
  expect(truncations()).toBe(0);
  await sleep(clock, SPARE_MS);
  expect([truncations(), await disk.list('/data/spare')]).toEqual([3, []]);
});

test('a spare whose space the disk needs is freed at once', async () => {
  const { disk, spares, truncations } = await oneSpare();
  await spares.spaceIs({ ...EMPTY_DISK, freeBytes: 0 });
  expect([truncations(), await disk.list('/data/spare')]).toEqual([0, []]);
});
