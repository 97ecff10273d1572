import { describe, expect, test } from 'vitest';
import { readU53 } from '../../../../src/base/bytes.ts';
import type { Disk } from '../../../../src/io/disk.ts';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import { MAX_COPY_BYTES } from '../../../../src/log/recovery/write-record.ts';
import { WriteRecorder } from '../../../../src/log/recovery/write-recorder.ts';
import {
  append,
  appendDurable,
  entriesOf,
  isGroupWrite,
  DIRECTORY as LOG,
  newDisk,
  openLog,
  SMALL_SEGMENT_BYTES,
} from '../../../tools/support/log/support.ts';

const DIRECTORY = '/data/raft';
const FILE = `${DIRECTORY}/last-write`;
const LARGE = MAX_COPY_BYTES;

async function record(disk: Disk, isCurrent = true): Promise<WriteRecorder> {
  await disk.mkdir(DIRECTORY);
  return await WriteRecorder.open({
    disk,
    directory: DIRECTORY,
    flush: 'sync',
    trusts: isCurrent ? 'all' : 'nothing',
  });
}

describe('the record of the last write', () => {
  test.each([
    ['small', 100],
    ['large', LARGE],
  ])(
    'power loss at any moment: what was reported of %s writes is there, and no log is shorter than its record',
    async (_name, sizeBytes) => {
      for (let operation = 1, isOver = false; !isOver; operation++) {
        const world = newDisk(operation);
        const { disk } = world;
        const test = await openLog(world, {}, await record(disk));
        let left = operation;
        isOver = true;
        disk.fault = ({ operation: kind, path }) => {
          if (kind !== 'write' || !(path === FILE || path.includes('commitlog')) || --left > 0) return null;
          isOver = false;
          disk.fault = () => null;
          disk.crash();
          return null;
        };
        void (async () => {
          for (let group = 1; group <= 4; group++) await appendDurable(test, group, sizeBytes);
        })();
        await new Promise((resolve) => void world.clock.setTimer(1000, () => resolve(null)));
        const reported = test.durable.at(-1)?.index ?? 0;
        disk.fault = () => null;
        if (isOver) disk.crash();
        const again = await openLog(world, {}, await record(disk));
        expect(again.log.lastIndex).toBeGreaterThanOrEqual(reported);
        expect(again.log.recovery.isShortened).toBe(false);
        expect(await entriesOf(again.log)).toHaveLength(again.log.lastIndex);
      }
    },
  );

  test.each([0, 3])(
    'all files of a log that starts in segment %i and had one small write are gone: the copy restores it',
    async (segment) => {
      const world = newDisk();
      const { disk } = world;
      const position = segment * SMALL_SEGMENT_BYTES + BLOCK_BYTES;
      const start = { index: segment, term: 0, position, previousChecksum: segment };
      const test = await openLog(world, { start }, await record(disk));
      await appendDurable(test, segment + 1);
      const entries = await entriesOf(test.log);
      await test.log.close();
      for (const name of await disk.list(LOG)) await disk.remove(`${LOG}/${name}`);
      const again = await openLog(world, { start }, await record(disk));
      expect(again.log.lastIndex).toBe(segment + 1);
      expect(await entriesOf(again.log)).toEqual(entries);
      await appendDurable(again, segment + 2);
      await again.log.close();
      const third = await openLog(world, { start }, await record(disk));
      expect(third.log.lastIndex).toBe(segment + 2);
    },
  );

  test('a truncation between a write and its record drops the report', async () => {
    const world = newDisk();
    const { disk } = world;
    const test = await openLog(world, {}, await record(disk));
    await appendDurable(test, 1);
    let cut: Promise<void> | null = null;
    disk.fault = ({ operation, path }) => {
      if (operation === 'write' && path === FILE) cut ??= test.log.truncateFrom(2);
      return null;
    };
    append(test.log, 2, LARGE);
    test.log.closeGroup();
    while (cut === null) await new Promise((resolve) => void world.clock.setTimer(1, () => resolve(null)));
    await cut;
    await test.log.close();
    expect(test.durable.map(({ index }) => index)).toEqual([1]);
    const again = await openLog(world, {}, await record(disk));
    expect(again.log.lastIndex).toBe(1);
    expect(again.log.recovery.isShortened).toBe(false);
  });

  // Otherwise recovery would copy a different write into the log.
  test('a new header beside the copy that was there before is torn, though both are whole', async () => {
    const world = newDisk();
    const { disk } = world;
    const test = await openLog(world, {}, await record(disk));
    for (let group = 1; group <= 3; group++) await appendDurable(test, group);
    await test.log.close();
    const bytes = disk.peek(FILE);
    const slot = bytes.length / 2;
    const [older, newer] = readU53(bytes, 8) < readU53(bytes, slot + 8) ? [0, slot] : [slot, 0];
    disk.poke(FILE, newer + BLOCK_BYTES, bytes.slice(older + BLOCK_BYTES, older + 2 * BLOCK_BYTES));
    expect((await record(disk)).found.end).toMatchObject({ index: 2 });
  });

  test('another release was here since: what is recorded says nothing', async () => {
    const world = newDisk();
    const test = await openLog(world, {}, await record(world.disk));
    await appendDurable(test, 1);
    await test.log.close();
    expect((await record(world.disk)).found.end).toMatchObject({ index: 1, term: 1 });
    expect((await record(world.disk, false)).found.end).toBeNull();
  });

  test('a write that the disk refuses to record poisons the log', async () => {
    const world = newDisk();
    const test = await openLog(world, {}, await record(world.disk));
    world.disk.fault = (operation) =>
      operation.operation === 'write' && !isGroupWrite(operation) && operation.path === FILE ? 'EIO' : null;
    append(test.log, 1);
    test.log.closeGroup();
    await test.until(1);
    expect(test.errors).toHaveLength(1);
    expect(test.durable).toEqual([]);
  });
});
