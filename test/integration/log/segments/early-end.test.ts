import { describe, expect, test } from 'vitest';
import { writeU32 } from '../../../../src/base/bytes.ts';
import { crc32 } from '../../../../src/base/crc.ts';
import { sleep } from '../../../../src/io/waits.ts';
import { LARGEST_GROUP_BYTES } from '../../../../src/log/group-codec.ts';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import { readRing } from '../../../../src/log/recovery/ring.ts';
import { WriteRecorder } from '../../../../src/log/recovery/write-recorder.ts';
import { STEP_BYTES } from '../../../../src/log/segments/large-files.ts';
import { baseOf, segmentName } from '../../../../src/log/segments/segment.ts';
import { OLD_BYTES_MS } from '../../../../src/log/segments/segment-space.ts';
import { SPARE_MS } from '../../../../src/log/segments/spare-segments.ts';
import type { CommitLogOptions, LogBoundary } from '../../../../src/log/types.ts';
import { entriesOf, newDisk, openLog, type TestLog } from '../../../tools/support/log/support.ts';

const SEGMENT_BYTES = 256 * 1024;
const RAFT = '/data/raft';
const RING = `${RAFT}/ring`;
const REUSING = { reuse: { isAllowed: () => true, maxUsedPercent: 70 }, spareDirectory: '/spare', markDirectory: RAFT };

type World = ReturnType<typeof newDisk>;

async function open(world: World, options: Partial<CommitLogOptions> = {}): Promise<TestLog> {
  const ring = { isAllowed: () => true, hasPeers: () => true };
  const recorder = await WriteRecorder.open({ disk: world.disk, directory: RAFT, flush: 'sync', trusts: 'all', ring });
  return openLog(world, { segmentBytes: SEGMENT_BYTES, ...REUSING, ...options }, recorder);
}

/** Appends a group whose body repeats a word. @returns its index */
function begin({ log }: TestLog, word: string, sizeBytes = 100, term = 1): number {
  const body = Buffer.alloc(sizeBytes, word);
  const checksum = crc32(body.subarray(4));
  writeU32(body, 0, checksum);

  const index = log.append(3, 5, 6, checksum, body, term, 1_000) as number;
  log.closeGroup();
  return index;
}

const add = (test: TestLog, word: string, sizeBytes?: number, term?: number): Promise<void> =>
  test.until(begin(test, word, sizeBytes, term));

async function fillTo(test: TestLog, position: number, word: string): Promise<void> {
  while (test.log.endPosition < position) await add(test, word, 30_000);
}

async function beginSegment(test: TestLog): Promise<number> {
  test.log.endSegment();
  await add(test, 'head');
  return baseOf(test.log.endPosition, test.log.verifier.segmentBytes);
}

const filesWith = ({ disk }: World, word: string): string[] =>
  [...disk.dump()]
    .filter(([path, bytes]) => path.startsWith('/data') && Buffer.from(bytes).includes(word))
    .map(([path]) => path);

/** The log's end is in a reused file, and the next file is reused, too. Both have the word `erased`. */
async function reusingLog(world: World): Promise<TestLog & { readonly start: LogBoundary }> {
  const test = await open(world);
  await fillTo(test, 3 * SEGMENT_BYTES, 'erased');
  await fillTo(test, 4 * SEGMENT_BYTES, 'kept');
  const start = await test.log.trimTo(4 * SEGMENT_BYTES);
  while (test.log.reusedBytes === 0) await add(test, 'kept', 30_000);
  await sleep(world.clock, 1_000);
  expect(filesWith(world, 'erased')).toHaveLength(2);
  return { ...test, start };
}

/** The power fails at each disk operation of `act` in turn. */
async function atEachOperation<T>(
  prepare: (world: World) => Promise<T>,
  act: (prepared: T) => void,
  check: (world: World, prepared: T) => Promise<void>,
): Promise<void> {
  for (let count = 0, left = -1; left < 0; count++) {
    const world = newDisk(count + 1);
    const prepared = await prepare(world);

    left = count;
    world.disk.fault = () => {
      if (left-- === 0) world.disk.crash();
      return null;
    };
    act(prepared);
    await sleep(world.clock, 1_000);
    world.disk.fault = () => null;

    if (left >= 0) {
      expect(count).toBeGreaterThan(3);
      world.disk.crash();
    }
    await check(world, prepared);
  }
}

describe('a segment that ends early', () => {
  test('costs no zeros for its tail on any replica, and is compressed although it has no padding', async () => {
    const segmentBytes = 64 * LARGEST_GROUP_BYTES;
    const worlds = [newDisk(), newDisk()] as const;
    const leader = await open(worlds[0], { segmentBytes });
    const follower = await open(worlds[1], { segmentBytes });
    for (let ended = 1; ended <= 2; ended++) {
      await add(leader, 'job', 100_000);
      expect(await beginSegment(leader)).toBe(ended * segmentBytes);
    }

    for (const { bytes } of leader.log.takeClosed()) expect(follower.log.appendGroups(bytes).ok).toBe(true);
    await follower.until(4);

    for (const [at, { log }] of [leader, follower].entries()) {
      const world = worlds[at] as World;
      expect(log.zeroedBytes).toBeLessThan(segmentBytes / 4);
      log.compressBefore(4);
      await log.compressor.settled();
      expect(log.diskBytes(0, 2 * segmentBytes)).toBeLessThan(1024 * 1024);

      world.disk.crash();
      const entries = await entriesOf((await open(world, { segmentBytes })).log);
      expect(entries.map(({ body }) => body.length)).toEqual([100_000, 100, 100_000, 100]);
    }
  });

  test('does not end while it is empty', async () => {
    const test = await open(newDisk());
    expect(await beginSegment(test)).toBe(0);
  });

  test('takes further groups if a new leader replaces the first one of the next segment', async () => {
    const world = newDisk();
    const test = await open(world);
    await add(test, 'job');
    await beginSegment(test);

    await test.log.truncateFrom(2);
    await add(test, 'other', 100, 2);
    expect(test.log.endPosition).toBe(3 * BLOCK_BYTES);

    world.disk.crash();
    expect((await entriesOf((await open(world)).log)).map(({ term }) => term)).toEqual([1, 2]);
  });

  test('is not reused, because its tail has no space', async () => {
    const world = newDisk();
    const test = await open(world);
    await add(test, 'job');
    await test.log.trimTo(await beginSegment(test));
    const spare = `/spare/${segmentName(0)}`;
    expect(await world.disk.exists(spare)).toBe(true);

    await fillTo(test, 5 * SEGMENT_BYTES, 'job');
    expect([await world.disk.exists(spare), test.log.reusedBytes]).toEqual([false, 0]);
  });

  test('is deleted at once if the log has filled no segment lately', async () => {
    const world = newDisk();
    const test = await open(world);
    await add(test, 'erased');
    await sleep(world.clock, 2 * SPARE_MS);

    await test.log.trimTo(await beginSegment(test));
    expect(await world.disk.exists(`/spare/${segmentName(0)}`)).toBe(false);
    expect(filesWith(world, 'erased')).toEqual([]);
  });

  test('does not stop the reuse of files once the log is busy again', async () => {
    const world = newDisk();
    const test = await open(world);
    await add(test, 'job');
    await sleep(world.clock, 2 * SPARE_MS);
    await beginSegment(test);

    await fillTo(test, 4 * SEGMENT_BYTES, 'job');
    await test.log.trimTo(4 * SEGMENT_BYTES);
    await fillTo(test, 7 * SEGMENT_BYTES, 'job');
    expect(test.log.reusedBytes).toBeGreaterThan(0);
  });

  test('leaves no deleted messages in reused files', async () => {
    const world = newDisk();
    await beginSegment(await reusingLog(world));
    await sleep(world.clock, 2 * SPARE_MS);
    expect(filesWith(world, 'erased')).toEqual([]);
  });

  test('loses nothing in a crash', () =>
    atEachOperation(
      async (world) => {
        const test = await reusingLog(world);
        return { test, lastIndex: test.log.lastIndex };
      },
      ({ test }) => {
        test.log.endSegment();
        begin(test, 'head');
      },
      async (world, { test, lastIndex }) => {
        const reopened = await open(world, { start: test.start });
        expect(reopened.log.lastIndex).toBeGreaterThanOrEqual(Math.max(lastIndex, test.log.durableIndex));
        expect(reopened.log.recovery).toMatchObject({ voteFloor: 0, isShortened: false });

        await beginSegment(reopened);
        expect(await entriesOf(reopened.log)).toHaveLength(reopened.log.lastIndex - test.start.index);
        expect(filesWith(world, 'erased')).toEqual([]);
      },
    ));
});

describe('a log that comes to rest in reused files', () => {
  test.each([0, 1, 3, 5, 7])('erases their deleted messages after %i more writes, and goes on', async (writes) => {
    const world = newDisk();
    const test = await reusingLog(world);
    for (let i = 0; i < writes; i++) await add(test, 'kept', 30_000);

    await sleep(world.clock, OLD_BYTES_MS + 1_000);
    expect([filesWith(world, 'erased'), await world.disk.list(RAFT)]).toEqual([[], ['ring']]);

    await fillTo(test, test.log.endPosition + 3 * SEGMENT_BYTES, 'kept');
    world.disk.crash();
    const { log } = await open(world, { start: test.start });
    expect(await entriesOf(log)).toHaveLength(test.log.lastIndex - test.start.index);
  });

  describe('with large files', () => {
    const segmentBytes = 6 * STEP_BYTES;

    /** The erasing of one reused file, or of two, is about to begin. */
    async function restingLog(world: World, writes = 0): Promise<TestLog & { readonly start: LogBoundary }> {
      const test = await open(world, { segmentBytes });
      while (test.log.endPosition < 2 * segmentBytes) await add(test, 'erased', 200_000);
      while (test.log.endPosition < 3 * segmentBytes) await add(test, 'kept', 200_000);
      const start = await test.log.trimTo(3 * segmentBytes);
      while (test.log.reusedBytes === 0) await add(test, 'kept', 200_000);
      for (let i = 0; i < writes; i++) await add(test, 'kept', 200_000);
      await sleep(world.clock, OLD_BYTES_MS - 500);
      expect(filesWith(world, 'erased')).not.toEqual([]);
      return { ...test, start };
    }

    test.each([0, 25])(
      'frees them in steps after %i more writes, and writes go on between the steps',
      async (writes) => {
        const world = newDisk();
        const test = await restingLog(world, writes);
        const freedBytes: number[] = [];
        const waitingWrites: number[] = [];
        let index = 0;
        world.disk.fault = ({ operation, path, position }) => {
          if (operation !== 'truncate' || world.disk.peek(path).length <= position) return null;
          waitingWrites.push(test.log.lastIndex - test.log.durableIndex);
          freedBytes.push(world.disk.peek(path).length - position);
          index = begin(test, 'kept', 100_000);
          return null;
        };
        await sleep(world.clock, 5_000);
        world.disk.fault = () => null;

        expect(freedBytes.length).toBeGreaterThanOrEqual(5);
        // In the last steps, a write may find no prepared space.
        expect(waitingWrites.slice(0, 4)).toEqual([0, 0, 0, 0]);
        expect(Math.max(...freedBytes)).toBeLessThanOrEqual(2 * STEP_BYTES);
        expect(filesWith(world, 'erased')).toEqual([]);
        world.disk.crash();
        const { log } = await open(world, { segmentBytes, start: test.start });
        expect(await entriesOf(log)).toHaveLength(index - test.start.index);
      },
    );

    test('loses nothing in a crash between the steps', () =>
      atEachOperation(
        (world) => restingLog(world),
        (test) => void begin(test, 'kept'),
        async (world, test) => {
          const { log } = await open(world, { segmentBytes, start: test.start });
          expect(log.lastIndex).toBeGreaterThanOrEqual(test.log.durableIndex);
          expect(log.recovery).toMatchObject({ voteFloor: 0, isShortened: false });
          expect(filesWith(world, 'erased')).toEqual([]);
        },
      ));
  });

  test('loses nothing in a crash meanwhile', () =>
    atEachOperation(
      async (world) => {
        const test = await reusingLog(world);
        await sleep(world.clock, OLD_BYTES_MS - 1_500);
        expect(filesWith(world, 'erased')).toHaveLength(2);
        return { test, clock: world.clock };
      },
      ({ test, clock }) => {
        for (let ms = 0; ms < 600; ms += 100) clock.setTimer(ms, () => begin(test, 'kept'));
      },
      async (world, { test }) => {
        const { log } = await open(world, { start: test.start });
        expect(log.lastIndex).toBeGreaterThanOrEqual(test.log.durableIndex);
        expect(log.recovery).toMatchObject({ voteFloor: 0, isShortened: false });
        expect(await entriesOf(log)).toHaveLength(log.lastIndex - test.start.index);
        expect(filesWith(world, 'erased')).toEqual([]);
      },
    ));
});

describe('a trim', () => {
  /** The ring has wrapped, so it has the rests of records, too. */
  async function quietLog(world: World): Promise<TestLog> {
    const test = await open(world, { segmentBytes: 16 * SEGMENT_BYTES });
    await fillTo(test, 5 * SEGMENT_BYTES, 'erased');
    await beginSegment(test);
    await add(test, 'kept');
    expect(filesWith(world, 'erased')).toContain(RING);
    return test;
  }

  test.each([false, true])('erases its part of the log from the ring (after a restart: %s)', async (restarts) => {
    const world = newDisk();
    let test = await quietLog(world);
    if (restarts) {
      world.disk.crash();
      test = await open(world, { segmentBytes: 16 * SEGMENT_BYTES });
    }

    await test.log.trimTo(16 * SEGMENT_BYTES);
    world.disk.crash();
    expect(filesWith(world, 'erased')).toEqual([]);
    expect(filesWith(world, 'kept')).toContain(RING);
  });

  test('keeps the recorded end of the log through a crash, after which the start erases the rest', () =>
    atEachOperation(
      async (world) => {
        const test = await quietLog(world);
        return { test, start: await test.log.boundaryAt(test.log.lastIndex - 2) };
      },
      ({ test }) => void test.log.trimTo(16 * SEGMENT_BYTES).catch(() => undefined),
      async (world, { test, start }) => {
        const { end } = readRing(world.disk.peek(RING));
        expect(end?.index).toBe(test.log.lastIndex);
        const { log } = await open(world, { segmentBytes: 16 * SEGMENT_BYTES, start });
        expect([log.lastIndex, log.recovery.voteFloor]).toEqual([test.log.lastIndex, 0]);
        expect(filesWith(world, 'erased')).toEqual([]);
      },
    ));
});
