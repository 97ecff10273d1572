import { describe, expect, test } from 'vitest';
import { isZero, writeU32 } from '../../../../src/base/bytes.ts';
import { crc32 } from '../../../../src/base/crc.ts';
import { LogCorrupt } from '../../../../src/log/errors.ts';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import { MAX_COPY_BYTES } from '../../../../src/log/recovery/write-record.ts';
import { WriteRecorder } from '../../../../src/log/recovery/write-recorder.ts';
import { baseOf, segmentName } from '../../../../src/log/segments/segment.ts';
import { SPARE_MS } from '../../../../src/log/segments/spare-segments.ts';
import type { CommitLogOptions, LogBoundary } from '../../../../src/log/types.ts';
import {
  append,
  appendDurable,
  bodyOf,
  DIRECTORY,
  entriesOf,
  isGroupWrite,
  newDisk,
  openLog,
  type TestLog,
} from '../../../tools/support/log/support.ts';

const SEGMENT_BYTES = 256 * 1024;
const RAFT = '/data/raft';
const SPARE = '/data/spare';
const RECORD = `${RAFT}/last-write`;
const SMALL = 9_000;
/** A write of this size is recorded after it has ended, without a copy. */
const LARGE = MAX_COPY_BYTES + 1_000;
const REUSE = { isAllowed: () => true, maxUsedPercent: 70 };
const REUSING = { reuse: REUSE, spareDirectory: SPARE, markDirectory: RAFT, holeWriteBytes: 32 * 1024 };

type World = ReturnType<typeof newDisk>;

const pathOf = (position: number): string => `${DIRECTORY}/${segmentName(baseOf(position, SEGMENT_BYTES))}`;
const pause = ({ clock }: World, delayMs: number) =>
  new Promise<void>((resolve) => void clock.setTimer(delayMs, resolve));
const spares = ({ disk }: World) => disk.list(SPARE);

async function open(world: World, options: Partial<CommitLogOptions> = {}, isCurrent = true): Promise<TestLog> {
  const record = await WriteRecorder.open({
    disk: world.disk,
    directory: RAFT,
    flush: options.flush ?? 'sync',
    trusts: isCurrent ? 'all' : 'nothing',
  });
  return openLog(world, { segmentBytes: SEGMENT_BYTES, ...REUSING, ...options }, record);
}

/** Each entry's body is derived from its index. */
const grow = (log: TestLog, sizeBytes: number, term = 1) => appendDurable(log, log.log.lastIndex + 1, sizeBytes, term);

async function growTo(log: TestLog, position: number, sizeBytes = 30_000): Promise<void> {
  while (log.log.endPosition < position) await grow(log, sizeBytes);
}

/** A log whose first three segments were deleted. */
async function trimmedLog(
  world: World,
  options: Partial<CommitLogOptions> = {},
): Promise<TestLog & { start: LogBoundary }> {
  const log = await open(world, options);
  await growTo(log, 3 * SEGMENT_BYTES + 2 * BLOCK_BYTES);
  return { ...log, start: await log.log.trimTo(3 * SEGMENT_BYTES) };
}

/** A log that has written one group into a reused file. */
async function reusingLog(world: World): Promise<TestLog & { start: LogBoundary }> {
  const log = await trimmedLog(world);
  while (log.log.reusedBytes === 0) await grow(log, 30_000);
  return log;
}

/** The power fails during a large write, which has no copy. */
async function tearNextWrite(world: World, { log }: TestLog, keepSector?: () => boolean): Promise<void> {
  append(log, log.lastIndex + 1, LARGE);
  world.disk.fault = (what) => {
    if (isGroupWrite(what)) world.disk.crash(keepSector);
    return null;
  };
  log.closeGroup();
  await pause(world, 100);
  world.disk.fault = () => null;
}

async function expectWhole({ log }: TestLog, lastIndex = log.lastIndex): Promise<void> {
  expect(log.lastIndex).toBeGreaterThanOrEqual(lastIndex);
  expect(log.recovery).toMatchObject({ voteFloor: 0, isShortened: false });
  const entries = await entriesOf(log);
  expect(entries).toHaveLength(log.lastIndex - log.firstIndex + 1);
  for (const { index, body } of entries)
    expect(Buffer.compare(body, bodyOf(index, body.length).body), `entry ${index}`).toBe(0);
}

describe('files of deleted segments', () => {
  test('are written again without zeros ahead, and a complete segment equals that of a log without reuse', async () => {
    const [world, other] = [newDisk(), newDisk()];
    const plain = await trimmedLog(other, { reuse: { ...REUSE, isAllowed: () => false } });
    expect(await spares(other)).toEqual([]);
    const log = await trimmedLog(world);
    expect(await spares(world)).toHaveLength(3);
    const { zeroedBytes } = log.log;
    // Other sizes than before, so that old groups lie in the unused rest of each segment.
    for (const each of [log, plain]) await growTo(each, 6 * SEGMENT_BYTES + 2 * BLOCK_BYTES, 100_000);
    expect(log.log.zeroedBytes).toBe(zeroedBytes);
    expect(log.log.reusedBytes).toBeGreaterThan(SEGMENT_BYTES);
    const path = pathOf(5 * SEGMENT_BYTES);
    expect(Buffer.compare(world.disk.peek(path), other.disk.peek(path))).toBe(0);
  });

  test('a clean stop leaves none of their bytes', async () => {
    const world = newDisk();
    const { log } = await reusingLog(world);
    await log.close();
    expect(await spares(world)).toEqual([]);
    expect(await world.disk.list(RAFT)).toEqual(['last-write']);
    for (const name of await world.disk.list(DIRECTORY)) {
      const rest = world.disk
        .peek(`${DIRECTORY}/${name}`)
        .subarray(Math.max(BLOCK_BYTES, log.endPosition - Number(name)));
      expect(isZero(rest, 0, rest.length)).toBe(true);
    }
  });

  test('are deleted if writes are not synced, or not recorded', async () => {
    const buffered = newDisk();
    await trimmedLog(buffered, { flush: 'async' });
    expect(await spares(buffered)).toEqual([]);
    const unrecorded = newDisk();
    const log = await openLog(unrecorded, { segmentBytes: SEGMENT_BYTES, ...REUSING });
    await growTo(log, 4 * SEGMENT_BYTES);
    await log.log.trimTo(3 * SEGMENT_BYTES);
    expect(await spares(unrecorded)).toEqual([]);
  });

  test('are deleted if the log is slow, and when it becomes slow', async () => {
    const world = newDisk();
    const log = await trimmedLog(world);
    await pause(world, SPARE_MS + 1_000);
    expect(await spares(world)).toEqual([]);
    await growTo(log, 5 * SEGMENT_BYTES + 2 * BLOCK_BYTES);
    await pause(world, SPARE_MS + 1_000);
    await log.log.trimTo(5 * SEGMENT_BYTES);
    expect(await spares(world)).toEqual([]);
  });

  test.each([
    ['its use', 7, 0],
    ['its reserve', 100, 95],
  ])('are deleted if the disk needs the space because of %s', async (_why, capacity, reserve) => {
    const world = newDisk(1, capacity * SEGMENT_BYTES);
    await trimmedLog(world, { reserveBytes: reserve * SEGMENT_BYTES });
    expect(await spares(world)).toEqual([]);
  });

  test('a file that is being read is not reused', async () => {
    const world = newDisk();
    const log = await open(world);
    await growTo(log, 3 * SEGMENT_BYTES + 2 * BLOCK_BYTES);
    const openFile = world.disk.open.bind(world.disk);
    await log.log.close();
    const { promise: released, resolve: release } = Promise.withResolvers<void>();
    let isHeld = false;
    world.disk.open = async (path, options) => {
      const file = await openFile(path, options);
      const read = async (into: Uint8Array, at: number): Promise<number> => {
        if (isHeld && path === pathOf(0)) await released;
        return file.read(into, at);
      };
      return { ...file, read };
    };
    const again = await open(world);
    await growTo(again, 6 * SEGMENT_BYTES + 2 * BLOCK_BYTES);
    isHeld = true;
    const reading = again.log.readCold(new Uint8Array(BLOCK_BYTES), BLOCK_BYTES);
    await again.log.trimTo(2 * SEGMENT_BYTES);
    expect(await spares(world)).toEqual([segmentName(SEGMENT_BYTES)]);
    release();
    await reading;
  });

  test.each(['an operator has deleted the spares', 'they are on another file system'])(
    'the log goes on if %s',
    async (why) => {
      const world = newDisk();
      if (why.includes('file system'))
        world.disk.fault = ({ operation, path }) => (operation === 'rename' && /\d$/.test(path) ? 'EXDEV' : null);
      const log = await trimmedLog(world);
      await world.disk.remove(SPARE);
      await growTo(log, 7 * SEGMENT_BYTES);
      expect(log.errors).toEqual([]);
      expect(log.log.reusedBytes).toBe(0);
      expect((await world.disk.list(DIRECTORY))[0]).toBe(segmentName(3 * SEGMENT_BYTES));
    },
  );

  test('a start deletes the spares even if it refuses the log', async () => {
    const world = newDisk();
    const log = await trimmedLog(world);
    await growTo(log, 3.5 * SEGMENT_BYTES);
    world.disk.kill();
    world.disk.poke(pathOf(log.start.position), 2 * BLOCK_BYTES, Uint8Array.of(0, 1, 2));
    expect(await spares(world)).not.toEqual([]);
    await expect(open(world, { start: log.start })).rejects.toThrow(LogCorrupt);
    expect(await spares(world)).toEqual([]);
  });

  test('a log that is replaced keeps no spare, because it may use the same positions again', async () => {
    const world = newDisk();
    const { log } = await trimmedLog(world);
    await log.reset({ index: 0, term: 0, position: BLOCK_BYTES, previousChecksum: 0 });
    expect(await spares(world)).toEqual([]);
  });
});

describe('old bytes in a reused file', () => {
  test('are not read', async () => {
    const { log } = await reusingLog(newDisk());
    expect(await log.readCold(new Uint8Array(BLOCK_BYTES), log.endPosition)).toBe(0);
  });

  test.each([
    ['power loss', 'small', SMALL],
    ['power loss', 'large', LARGE],
    ['kill and then power loss', 'small', SMALL],
    ['kill and then power loss', 'large', LARGE],
  ])(
    '%s at any operation, %s writes: what was reported is there, and nothing looks like damage',
    async (death, _size, sizeBytes) => {
      let tornOverOld = 0;
      for (let operation = 1, isOver = false; !isOver; operation++) {
        const world = newDisk(operation);
        const { disk } = world;
        const log = await trimmedLog(world);
        await growTo(log, 4.6 * SEGMENT_BYTES);
        let left = operation;
        isOver = true;
        disk.fault = (what) => {
          if (what.operation === 'open' || --left > 0) return null;
          isOver = false;
          disk.fault = () => null;
          if (isGroupWrite(what) && what.path >= pathOf(5 * SEGMENT_BYTES) && what.path !== RECORD) tornOverOld++;
          if (death === 'power loss') disk.crash();
          else disk.kill();
          return null;
        };
        void (async () => {
          // Three groups at a time: the second and the third share a write.
          while (log.log.endPosition < 6.2 * SEGMENT_BYTES) {
            for (let group = 0; group < 3; group++) {
              append(log.log, log.log.lastIndex + 1, sizeBytes * (sizeBytes === SMALL ? 2 : 1));
              log.log.closeGroup();
            }
            await log.until(log.log.lastIndex);
          }
        })();
        await pause(world, 1_000);
        disk.fault = () => null;
        if (isOver) disk.crash();
        const again = await open(world, { start: log.start });
        await expectWhole(again, log.durable.at(-1)?.index);
        disk.crash();
        const third = await open(world, { start: log.start });
        await expectWhole(third, again.log.lastIndex);
      }
      expect(tornOverOld).toBeGreaterThan(2);
    },
  );

  test('power loss at any operation of the recovery after a torn write', async () => {
    let operation = 1;
    for (let isOver = false; !isOver; operation++) {
      const world = newDisk(operation);
      const log = await reusingLog(world);
      const { lastIndex } = log.log;
      await tearNextWrite(world, log);
      let left = operation;
      isOver = true;
      world.disk.fault = ({ operation: kind }) => {
        if (kind === 'open' || kind === 'read' || --left !== 0) return null;
        isOver = false;
        world.disk.crash();
        return null;
      };
      void open(world, { start: log.start });
      await pause(world, 1_000);
      world.disk.fault = () => null;
      world.disk.crash();
      await expectWhole(await open(world, { start: log.start }), lastIndex);
    }
    expect(operation).toBeGreaterThan(3);
  });

  test('in the place of an acknowledged write are damage', async () => {
    const world = newDisk();
    const log = await reusingLog(world);
    const { endPosition } = log.log;
    const old = world.disk.peek(pathOf(endPosition), endPosition % SEGMENT_BYTES);
    const lostIndex = await grow(log, LARGE);
    world.disk.crash();
    world.disk.poke(pathOf(endPosition), (endPosition % SEGMENT_BYTES) + BLOCK_BYTES, old.subarray(BLOCK_BYTES));
    const again = await open(world, { start: log.start });
    expect(again.log.recovery).toMatchObject({ isShortened: true, voteFloor: lostIndex });
  });

  test('in the middle of the log are damage, and the directory stays as it is', async () => {
    const world = newDisk();
    const log = await reusingLog(world);
    const { endPosition } = log.log;
    const old = world.disk.peek(pathOf(endPosition), endPosition % SEGMENT_BYTES, BLOCK_BYTES);
    for (let i = 0; i < 3; i++) await grow(log, SMALL);
    world.disk.crash();
    world.disk.poke(pathOf(endPosition), endPosition % SEGMENT_BYTES, old);
    const before = world.disk.peek(pathOf(endPosition));
    await expect(open(world, { start: log.start })).rejects.toThrow(LogCorrupt);
    expect(Buffer.compare(world.disk.peek(pathOf(endPosition)), before)).toBe(0);
  });

  test.each([
    ['an older record', (world: World, older: Uint8Array) => world.disk.poke(RECORD, 0, older)],
    ['no record', (world: World) => world.disk.cut(RECORD, 0)],
  ])('with %s, intact groups before them are kept', async (_what, spoil) => {
    const world = newDisk();
    const log = await reusingLog(world);
    const older = world.disk.peek(RECORD);
    for (let i = 0; i < 3; i++) await grow(log, SMALL);
    world.disk.crash();
    spoil(world, older);
    const again = await open(world, { start: log.start });
    expect(again.log.lastIndex).toBe(log.log.lastIndex);
    await expectWhole(again);
  });

  test('are recognised if an operator has accepted the end of the log, for which the record does not count', async () => {
    const world = newDisk();
    const log = await reusingLog(world);
    const { lastIndex } = log.log;
    let sector = 0;
    await tearNextWrite(world, log, () => sector++ < 20);
    await expectWhole(await open(world, { start: log.start, endAccepted: true }, false), lastIndex);
  });

  test('are recognised after such a decision if only the copy of the last write was complete', async () => {
    const world = newDisk();
    const log = await trimmedLog(world);
    while (log.log.endPosition < 5 * SEGMENT_BYTES - 8 * BLOCK_BYTES) await grow(log, 100);
    const { lastIndex } = log.log;
    const old = world.disk.peek(pathOf(5 * SEGMENT_BYTES));
    await grow(log, 50_000);
    world.disk.crash();
    world.disk.poke(pathOf(5 * SEGMENT_BYTES), 0, old);
    await expectWhole(await open(world, { start: log.start, endAccepted: true }, false), lastIndex);
  });

  test('do not stay under the zeros of a write that only the page cache has', async () => {
    const world = newDisk();
    const log = await reusingLog(world);
    const { endPosition } = log.log;
    const body = new Uint8Array(3 * BLOCK_BYTES);
    const checksum = crc32(body.subarray(4));
    writeU32(body, 0, checksum);
    log.log.append(3, 5, 6, checksum, body, 1, 1000);
    log.log.closeGroup();
    await log.until(log.log.lastIndex);
    world.disk.kill();
    let rewrittenEnd = 0;
    world.disk.fault = ({ operation, path, position, sizeBytes }) => {
      if (operation === 'write' && path === pathOf(endPosition) && rewrittenEnd === 0)
        rewrittenEnd = position + sizeBytes;
      return null;
    };
    await open(world, { start: log.start });
    expect(rewrittenEnd).toBe(log.log.endPosition % SEGMENT_BYTES);
  });

  test('the log goes on in a file that was ended before them, after the first group of the next one is truncated', async () => {
    const world = newDisk();
    const log = await reusingLog(world);
    for (let i = 0; i < 2; i++) await grow(log, 100_000);
    const older = world.disk.peek(RECORD);
    const truncated = await grow(log, 100_000);
    await (
      await world.disk.open(`${RAFT}/reused-${segmentName(5 * SEGMENT_BYTES)}`, { access: 'readwrite', create: true })
    ).close();
    world.disk.kill();
    world.disk.poke(RECORD, 0, older);
    const again = await open(world, { start: log.start });
    await again.log.truncateFrom(truncated);
    append(again.log, truncated, 100, 2);
    again.log.closeGroup();
    await pause(world, 5_000);
    expect(again.log.durableIndex).toBe(truncated);
  });

  test('are recognised if the header of the file is damaged', async () => {
    const world = newDisk();
    const log = await reusingLog(world);
    world.disk.crash();
    world.disk.poke(pathOf(log.log.endPosition), 9, Uint8Array.of(0xff));
    const repair = () => Promise.reject(new Error('no peer is needed'));
    await expectWhole(await open(world, { start: log.start, repair }), log.log.lastIndex);
    world.disk.crash();
    await expectWhole(await open(world, { start: log.start }), log.log.lastIndex);
  });

  test('that look like a group of their place are no part of the log', async () => {
    const [world, other] = [newDisk(), newDisk()];
    const log = await reusingLog(world);
    const { endPosition, lastIndex } = log.log;
    const start = {
      index: 7,
      term: 1,
      position: baseOf(endPosition, SEGMENT_BYTES) + BLOCK_BYTES,
      previousChecksum: 1,
    };
    // The clock of an idle log leaps to the erasure of its old bytes.
    world.disk.crash();
    const foreign = await open(other, { start });
    await growTo(foreign, endPosition + 1);
    const offset = endPosition % SEGMENT_BYTES;
    world.disk.poke(pathOf(endPosition), offset, other.disk.peek(pathOf(endPosition), offset));
    const again = await open(world, { start: log.start });
    expect(again.log.lastIndex).toBe(lastIndex);
    await expectWhole(again);
  });

  test.each([0, 1, 2, 3, 4, 5])(
    'do not return when the log is truncated %i operations after it left their file',
    async (operations) => {
      const world = newDisk();
      const log = await reusingLog(world);
      const kept = log.log.lastIndex;
      for (let i = 0; i < 2; i++) await grow(log, 100_000);
      const { promise: truncated, resolve } = Promise.withResolvers<void>();
      let left = operations;
      world.disk.fault = () => {
        if (left-- === 0) queueMicrotask(() => resolve(log.log.truncateFrom(kept + 1)));
        return null;
      };
      append(log.log, kept + 3, 100_000);
      log.log.closeGroup();
      expect(baseOf(log.log.endPosition, SEGMENT_BYTES)).toBe(6 * SEGMENT_BYTES);
      await pause(world, 100);
      if (left >= 0) resolve(log.log.truncateFrom(kept + 1));
      await truncated;
      world.disk.fault = () => null;
      for (let i = 0; i < 6; i++) await grow(log, 50_000, 2);
      world.disk.crash();
      const again = await open(world, { start: log.start });
      expect(again.log.lastIndex).toBe(kept + 6);
      await expectWhole(again);
    },
  );
});
