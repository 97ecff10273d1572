import { describe, expect, test } from 'vitest';
import { readU32 } from '../../../src/base/bytes.ts';
import { crc32 } from '../../../src/base/crc.ts';
import { LogCorrupt, LogForeign, LogPoisoned, LogShortened } from '../../../src/log/errors.ts';
import { forEachEntry, newEntryView, verifyGroup } from '../../../src/log/group-codec.ts';
import { BLOCK_BYTES, GROUP_MAGIC, MAX_ENTRY_BODY_BYTES } from '../../../src/log/layout.ts';
import { WriteRecorder } from '../../../src/log/recovery/write-recorder.ts';
import type { Log, LogBoundary, VerifiedRun } from '../../../src/log/types.ts';
import type { GroupMeta } from '../../../src/raft/types.ts';
import { verifyChain } from '../../../src/replica/repair/verify-chain.ts';
import type { StateMachine } from '../../../src/replica/types.ts';
import {
  append,
  appendDurable,
  bodyOf,
  DIRECTORY,
  entriesOf,
  FIRST_SEGMENT,
  isGroupWrite,
  newDisk,
  openLog,
  SMALL_SEGMENT_BYTES,
} from '../../tools/support/log/support.ts';
import { MemoryDisk } from '../../tools/support/memory-disk.ts';

const chainOf = (log: Log) =>
  verifyChain(log, { digest: () => 0 } as StateMachine, () => 0, { fromIndex: 1, toIndex: log.lastIndex });

/** A log of 30 entries whose next write goes into a hole of the file. */
async function logInHole() {
  const world = newDisk();
  const opened = await openLog(world, { segmentBytes: 64 * 1024 * 1024 });
  for (let i = 1; i <= 30; i++) await appendDurable(opened, i, 1_000_000);
  return { world, opened };
}

describe('CommitLog', () => {
  test('CommitLog: what was durable is there again after a power failure, in order', async () => {
    const world = newDisk();
    const first = await openLog(world);
    for (let i = 1; i <= 20; i++) await appendDurable(first, i * 10, 50 + i, 1, 3);
    world.disk.crash();
    const second = await openLog(world);
    expect(second.log.lastIndex).toBe(60);
    expect(second.log.lastChecksum).toBe(first.log.lastChecksum);
    expect(second.log.endPosition).toBe(first.log.endPosition);
    const entries = await entriesOf(second.log);
    expect(entries.map((entry) => entry.index)).toEqual(Array.from({ length: 60 }, (_, i) => i + 1));
    expect(entries[4]?.body).toEqual(bodyOf(21, 52).body);
  });

  test('CommitLog: fixed-size segments named by position, no group across a border, several segments recovered', async () => {
    const world = newDisk();
    const first = await openLog(world);
    let last = 0;
    for (let i = 1; i <= 14; i++) last = await appendDurable(first, i, 900_000);
    const names = await world.disk.list(DIRECTORY);
    expect(names.slice(0, 3)).toEqual([0, 1, 2].map((i) => String(i * SMALL_SEGMENT_BYTES).padStart(20, '0')));
    for (let index = 1; index <= last; index++) {
      const group = first.log.groupAt(index);
      if (group === null) throw new Error('group unknown');
      const base = group.position - (group.position % SMALL_SEGMENT_BYTES);
      expect(group.position + group.sizeBytes).toBeLessThanOrEqual(base + SMALL_SEGMENT_BYTES);
      expect(group.position).toBeGreaterThanOrEqual(base + BLOCK_BYTES);
    }
    world.disk.crash();
    const second = await openLog(world);
    expect(second.log.lastIndex).toBe(14);
    expect((await entriesOf(second.log)).length).toBe(14);
    expect(await second.log.hashRange(1, 14)).toEqual(await first.log.hashRange(1, 14));
  });

  test('CommitLog: a follower that takes the groups has the same bytes', async () => {
    const leaderWorld = newDisk(1);
    const followerWorld = newDisk(2);
    const leader = await openLog(leaderWorld);
    const follower = await openLog(followerWorld);
    for (let i = 1; i <= 12; i++) {
      for (let k = 0; k < 5; k++) append(leader.log, i * 5 + k, 100_000 + i);
      leader.log.closeGroup();
      for (const group of leader.log.takeClosed()) {
        const result = follower.log.appendGroups(group.bytes);
        expect(result).toEqual({ ok: true, groups: [group.meta] });
      }
      await leader.until(i * 5);
      await follower.until(i * 5);
    }
    expect(await follower.log.hashRange(1, 60)).toEqual(await leader.log.hashRange(1, 60));
    expect(followerWorld.disk.peek(FIRST_SEGMENT)).toEqual(leaderWorld.disk.peek(FIRST_SEGMENT));
  });

  test('entries carry the time of the newest one in their group: none is from before it was proposed', async () => {
    const { log } = await openLog(newDisk());
    const { body, checksum } = bodyOf(1, 100);
    for (const logTimeMs of [1_000, 1_700, 2_200]) log.append(3, 1, 0, checksum, body, 1, logTimeMs);
    const closed = log.closeGroup();
    const verified = verifyGroup(closed?.bytes ?? new Uint8Array(0), {
      position: BLOCK_BYTES,
      index: 1,
      previousChecksum: 0,
      logTimeMs: 0,
    });
    expect(verified).toMatchObject({ ok: true, header: { logTimeMs: 2_200 }, lastChecksum: log.lastChecksum });
    const times: number[] = [];
    forEachEntry(closed?.bytes ?? new Uint8Array(0), newEntryView(), ({ logTimeMs }) => times.push(logTimeMs));
    expect(times).toEqual([2_200, 2_200, 2_200]);
    expect(log.lastLogTimeMs).toBe(2_200);
    expect(() => log.append(3, 1, 0, checksum, body, 1, 2_199)).toThrow('log time goes back');
  });

  test('a batch keeps its bytes: what was appended is what lies in the file and what is read', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    const { body, checksum } = bodyOf(9, 5000);
    opened.log.append(3, 1, 2, checksum, body, 1, 1000);
    const closed = opened.log.closeGroup();
    await opened.until(1);
    const at = BLOCK_BYTES + 64 + 64;
    expect(crc32(world.disk.peek(FIRST_SEGMENT, at + 4, body.length - 4))).toBe(checksum);
    expect(opened.log.readHot(at, body.length)).toEqual(body);
    const cold = new Uint8Array(body.length);
    expect(await opened.log.readCold(cold, at)).toBe(body.length);
    expect(cold).toEqual(body);
    expect(closed?.bytes.length).toBe(closed?.meta.sizeBytes);
  });

  test('reading at the tail takes nothing from the disk', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    let reads = 0;
    world.disk.fault = (operation) => {
      if (operation.operation === 'read') reads++;
      return null;
    };
    for (let i = 1; i <= 10; i++) await appendDurable(opened, i, 2000);
    const seen: number[] = [];
    expect(opened.log.visitHot(1, 10, (entry) => seen.push(entry.index))).toBe(10);
    expect(opened.log.hotGroups(3, 9, 1_000_000)?.map((run) => [run.firstIndex, run.lastIndex])).toEqual([[3, 9]]);
    expect(reads).toBe(0);
  });

  test('one disk write at a time; what is closed meanwhile goes out as the next single one', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    await appendDurable(opened, 1);
    await new Promise((resolve) => world.clock.setTimer(1000, () => resolve(undefined)));
    const writes: number[] = [];
    world.disk.countsAsFlying = (bytes) => readU32(bytes, 0) === GROUP_MAGIC;
    world.disk.maxFlyingWrites = 0;
    world.disk.fault = (operation) => {
      if (isGroupWrite(operation)) writes.push(operation.sizeBytes);
      return null;
    };
    for (let i = 2; i <= 9; i++) {
      append(opened.log, i);
      opened.log.closeGroup();
    }
    await opened.until(9);
    expect(writes).toEqual([BLOCK_BYTES, 7 * BLOCK_BYTES]);
    expect(world.disk.maxFlyingWrites).toBe(1);
    expect(opened.durable.map((report) => report.index)).toEqual([1, 2, 9]);
  });

  test('nothing is reported durable before its bytes are on the medium', async () => {
    const world = newDisk(5);
    const opened = await openLog(world);
    for (let i = 1; i <= 5; i++) {
      append(opened.log, i);
      opened.log.closeGroup();
      expect(opened.log.durableIndex).toBeLessThan(i);
      await opened.until(i);
    }
    // The crash loses all unsynced data. Everything that was reported durable must survive.
    world.disk.crash(() => false);
    expect((await openLog(world)).log.lastIndex).toBe(5);
  });

  test('the first failed write poisons: no later report, no retry, appends and truncations refused', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    await appendDurable(opened, 1);
    let writes = 0;
    world.disk.fault = (operation) => {
      if (!isGroupWrite(operation)) return null;
      writes++;
      return writes === 1 ? 'EIO' : null;
    };
    append(opened.log, 2);
    opened.log.closeGroup();
    append(opened.log, 3);
    opened.log.closeGroup();
    await opened.until(3);
    expect(opened.errors.length).toBe(1);
    expect(append(opened.log, 4)).toBe('poisoned');
    await expect(opened.log.truncateFrom(2)).rejects.toThrow(LogPoisoned);
    await opened.log.close();
    expect(writes).toBe(1);
    expect(opened.durable).toEqual([{ index: 1, term: 1 }]);
  });

  test('asynchronous flush: a failed background sync poisons as well', async () => {
    const world = newDisk();
    const opened = await openLog(world, { flush: 'async', asyncFlushMs: 20 });
    await appendDurable(opened, 1);
    const failed = new Promise<void>((resolve) => {
      world.disk.fault = (operation) => {
        if (operation.operation !== 'sync') return null;
        resolve();
        return 'EIO';
      };
    });
    append(opened.log, 2);
    opened.log.closeGroup();
    await failed;
    await new Promise((resolve) => world.clock.setTimer(100, () => resolve(undefined)));
    expect(opened.errors.length).toBe(1);
    expect(append(opened.log, 3)).toBe('poisoned');
  });

  test('asynchronous flush: reported at once, synced within the window, lost only inside it', async () => {
    const world = newDisk(3);
    const opened = await openLog(world, { flush: 'async', asyncFlushMs: 50 });
    await appendDurable(opened, 1);
    await new Promise((resolve) => world.clock.setTimer(60, () => resolve(undefined)));
    await appendDurable(opened, 2);
    expect([opened.log.syncedPosition, opened.log.durablePosition]).toEqual([2 * BLOCK_BYTES, 3 * BLOCK_BYTES]);
    world.disk.crash(() => false);
    const second = await openLog(world, { flush: 'async', unsyncedTailLost: true });
    expect(second.log.lastIndex).toBe(1);
  });

  test('asynchronous flush: a killed process loses nothing', async () => {
    const world = newDisk(3);
    const opened = await openLog(world, { flush: 'async', asyncFlushMs: 50 });
    for (let i = 1; i <= 30; i++) await appendDurable(opened, i);
    world.disk.kill();
    const second = await openLog(world, { flush: 'async' });
    expect(second.log.lastIndex).toBe(30);
    expect(second.log.recovery.rewrittenBytes).toBe(30 * BLOCK_BYTES);
    // Recovery has synced the whole log, so a crash loses nothing.
    world.disk.crash(() => false);
    expect((await openLog(world)).log.lastIndex).toBe(30);
  });

  test('a full disk while allocating is not poison: refused, read on, goes on when there is space', async () => {
    const world = newDisk(1, 2_500_000);
    const opened = await openLog(world);
    let index = 0;
    for (let i = 1; i <= 2; i++) index = await appendDurable(opened, i, 900_000);
    append(opened.log, 3, 900_000);
    opened.log.closeGroup();
    await new Promise((resolve) => world.clock.setTimer(5000, () => resolve(undefined)));
    expect(opened.log.diskFull).toBe(true);
    expect(opened.log.poisoned).toBe(null);
    expect(opened.log.durableIndex).toBe(index);
    expect((await entriesOf(opened.log)).length).toBe(3);
    world.disk.capacityBytes = 100_000_000;
    await opened.until(3);
    expect(opened.log.durableIndex).toBe(3);
    await new Promise((resolve) => world.clock.setTimer(5000, () => resolve(undefined)));
    expect(opened.log.diskFull).toBe(false);
  });

  test('an error inside an allocated segment is poison, ENOSPC too', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    await appendDurable(opened, 1);
    world.disk.fault = (operation) => (isGroupWrite(operation) ? 'ENOSPC' : null);
    append(opened.log, 2);
    opened.log.closeGroup();
    await opened.until(2);
    expect(opened.errors.length).toBe(1);
  });

  test('large writes go into holes: nothing is zeroed for them, and small writes get zeros again', async () => {
    const opened = await openLog(newDisk(), { segmentBytes: 64 * 1024 * 1024 });
    const zeroedBy = async (groups: number, sizeBytes: number): Promise<number> => {
      const before = opened.log.zeroedBytes;
      for (let i = 0; i < groups; i++) await appendDurable(opened, i, sizeBytes);
      return opened.log.zeroedBytes - before;
    };
    await zeroedBy(30, 1_000_000);
    expect(await zeroedBy(100, 1_000_000)).toBe(0);
    await zeroedBy(2_000, 20_000);
    expect(await zeroedBy(2_000, 20_000)).toBeGreaterThan(40_000_000);
    await opened.log.close();
  });

  test('zeros that are not needed soon are written in small ranges, so that no group waits long for the disk', async () => {
    const world = newDisk();
    const opened = await openLog(world, { segmentBytes: 64 * 1024 * 1024 });
    const sizes: number[] = [];
    world.disk.fault = (operation) => {
      if (operation.bytes !== null && readU32(operation.bytes, 0) === 0) sizes.push(operation.bytes.length);
      return null;
    };
    for (let i = 0; i < 500; i++) await appendDurable(opened, i, 8000);
    await new Promise((resolve) => world.clock.setTimer(5000, () => resolve(undefined)));
    expect(sizes[0]).toBe(1024 * 1024);
    expect(new Set(sizes.slice(10))).toEqual(new Set([128 * 1024]));
    expect(opened.log.zeroedBytes - opened.log.endPosition).toBeGreaterThan(15 * 1024 * 1024);
    await opened.log.close();
  });

  test('with asynchronous flush all zeros are written in large ranges, since each write costs a sync', async () => {
    const world = newDisk();
    const opened = await openLog(world, { segmentBytes: 64 * 1024 * 1024, flush: 'async' });
    const sizes: number[] = [];
    world.disk.fault = (operation) => {
      if (operation.bytes !== null && readU32(operation.bytes, 0) === 0) sizes.push(operation.bytes.length);
      return null;
    };
    await appendDurable(opened, 1);
    await new Promise((resolve) => world.clock.setTimer(5000, () => resolve(undefined)));
    expect(new Set(sizes)).toEqual(new Set([1024 * 1024]));
    expect(opened.log.zeroedBytes - opened.log.endPosition).toBeGreaterThan(15 * 1024 * 1024);
    await opened.log.close();
  });

  test('a full disk in a hole is not poison: the write is repeated when there is space, and leaves nothing behind it', async () => {
    const { world, opened } = await logInHole();
    let refused = 0;
    let isFull = true;
    world.disk.fault = ({ operation, durable }) => {
      if (!isFull || operation !== 'write' || !durable) return null;
      refused++;
      return 'ENOSPC';
    };
    for (let i = 31; i <= 33; i++) append(opened.log, i, 10_000);
    opened.log.closeGroup();
    await new Promise((resolve) => world.clock.setTimer(5000, () => resolve(undefined)));
    expect(refused).toBeGreaterThan(1);
    expect([opened.log.poisoned, opened.log.diskFull, opened.log.durableIndex]).toEqual([null, true, 30]);
    expect(world.disk.peek(FIRST_SEGMENT, opened.log.durablePosition).every((byte) => byte === 0)).toBe(true);
    isFull = false;
    await opened.until(33);
    expect([opened.log.poisoned, opened.log.durableIndex]).toEqual([null, 33]);
    world.disk.crash();
    const again = await openLog(world, { segmentBytes: 64 * 1024 * 1024 });
    expect([again.log.recovery.voteFloor, again.log.lastIndex]).toEqual([0, 33]);
  });

  test('a log whose write found no space starts again while the disk is full', async () => {
    const world = newDisk();
    const open = async (isCurrent: boolean) =>
      openLog(
        world,
        { segmentBytes: 64 * 1024 * 1024 },
        await WriteRecorder.open({
          disk: world.disk,
          directory: '/data/raft',
          flush: 'sync',
          trusts: isCurrent ? 'all' : 'nothing',
        }),
      );
    const opened = await open(false);
    for (let i = 1; i <= 30; i++) await appendDurable(opened, i, 1_000_000);
    world.disk.capacityBytes -= (await world.disk.space()).freeBytes;
    append(opened.log, 31, 10_000);
    opened.log.closeGroup();
    await new Promise((resolve) => world.clock.setTimer(500, () => resolve(undefined)));
    world.disk.kill();
    const again = await open(true);
    expect([again.log.recovery.voteFloor, again.log.lastIndex]).toEqual([0, 30]);
  });

  test('a log that was opened again treats its file as possibly full of holes', async () => {
    const world = newDisk();
    const before = await openLog(world, { holeWriteBytes: BLOCK_BYTES });
    for (let i = 1; i <= 100; i++) await appendDurable(before, i);
    await before.log.close();
    const opened = await openLog(world);
    let refused = 0;
    world.disk.fault = (operation) => (isGroupWrite(operation) && refused++ === 0 ? 'ENOSPC' : null);
    await appendDurable(opened, 101);
    expect([refused, opened.log.poisoned, opened.log.durableIndex]).toEqual([2, null, 101]);
  });

  test('groups that found no space are truncated', async () => {
    const { world, opened } = await logInHole();
    world.disk.fault = ({ operation, durable }) => (operation === 'write' && durable ? 'ENOSPC' : null);
    append(opened.log, 31);
    opened.log.closeGroup();
    await new Promise((resolve) => world.clock.setTimer(500, () => resolve(undefined)));
    await opened.log.truncateFrom(31);
    world.disk.fault = () => null;
    await appendDurable(opened, 31, 100, 2);
    expect([opened.log.poisoned, opened.log.lastIndex, opened.log.lastTerm]).toEqual([null, 31, 2]);
  });

  test('below the reserve diskFull is set while writing still works', async () => {
    const world = newDisk(1, 50_000_000);
    const opened = await openLog(world, { reserveBytes: 60_000_000 });
    expect(opened.log.diskFull).toBe(true);
    await appendDurable(opened, 1);
    expect(opened.log.durableIndex).toBe(1);
  });

  test('the last space of a disk is taken slowly, so that snapshots still find some', async () => {
    const segmentBytes = 512 * 1024;
    const world = newDisk(1, 6 * segmentBytes);
    const { log } = await openLog(world, { segmentBytes, reserveBytes: 2 * segmentBytes, fillScale: 1 / 32 });
    const freeAfter = async (ms: number): Promise<number> => {
      await new Promise<void>((resolve) => world.clock.setTimer(ms, resolve));
      return (await world.disk.space()).freeBytes;
    };
    for (let id = 1; id <= 100; id++) {
      append(log, id, 30_000);
      log.closeGroup();
    }
    expect(await freeAfter(900)).toBeGreaterThan(segmentBytes / 8);
    expect(await freeAfter(10_000)).toBeLessThan(segmentBytes / 8);
  });

  test('a segment is seen only with its header and after its directory is synced', async () => {
    for (let seed = 1; seed < 30; seed++) {
      const world = newDisk(seed);
      let steps = 0;
      world.disk.fault = () => {
        steps++;
        return null;
      };
      const opening = openLog(world);
      const opened = await opening;
      append(opened.log, 1);
      opened.log.closeGroup();
      await new Promise<void>((resolve) => world.clock.setTimer(0, resolve));
      for (let i = 0; i < seed; i++) await new Promise<void>((resolve) => world.clock.setTimer(0, resolve));
      const durable = opened.log.durableIndex;
      world.disk.crash();
      const second = await openLog(world);
      expect(second.log.lastIndex).toBeGreaterThanOrEqual(durable);
      expect(steps).toBeGreaterThan(0);
    }
  });

  test('the bound of the hot tail: full while nothing can be recycled, and held chunks are announced', async () => {
    const world = newDisk();
    let pinned = 0;
    let release: (() => void) | null = null;
    const { CommitLog } = await import('../../../src/log/commit-log.ts');
    const log = await CommitLog.open({
      disk: world.disk,
      clock: world.clock,
      directory: DIRECTORY,
      clusterHash: 7,
      segmentBytes: SMALL_SEGMENT_BYTES,
      hotTail: { chunkBytes: SMALL_SEGMENT_BYTES, maxChunks: 2 },
      reserveBytes: 0,
      handlers: {
        onDurable: () => undefined,
        onPoisoned: () => undefined,
        onPinned: () => {
          pinned++;
          release?.();
        },
      },
    });
    // Nothing is written to disk in this turn, so the two chunks fill up after four groups each.
    let refused: number | string = 0;
    for (let i = 1; i <= 12 && typeof refused === 'number'; i++) refused = append(log, i, 1_000_000);
    expect(refused).toBe('full');
    expect(pinned).toBe(0);
    const [firstClosed] = log.takeClosed();
    firstClosed?.ref.retain();
    await new Promise((resolve) => world.clock.setTimer(1000, () => resolve(undefined)));
    expect(log.durableIndex).toBe(log.lastIndex);
    expect(append(log, 99, 1_000_000)).toBe('full');
    expect(pinned).toBe(1);
    release = () => firstClosed?.ref.release();
    expect(append(log, 99, 1_000_000)).toBe(log.lastIndex + 1);
    expect(log.readHot(BLOCK_BYTES, 64)).toBe(null);
  });

  test('truncateFrom truncates durably, appends follow at once, the old groups never come back', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    for (let i = 1; i <= 6; i++) await appendDurable(opened, i, 300 * i);
    const truncated = opened.log.truncateFrom(4);
    expect(opened.log.lastIndex).toBe(3);
    expect(append(opened.log, 77, 10_000, 2)).toBe(4);
    opened.log.closeGroup();
    await truncated;
    await opened.until(4);
    world.disk.crash(() => false);
    const second = await openLog(world);
    const entries = await entriesOf(second.log);
    expect(entries.map((entry) => entry.term)).toEqual([1, 1, 1, 2]);
    expect(entries[3]?.body).toEqual(bodyOf(77, 10_000).body);
    expect(second.log.termAt(4)).toBe(2);
  });

  test('truncation across segments, with writes in flight and groups that no write has taken yet', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    for (let i = 1; i <= 3; i++) await appendDurable(opened, i, 900_000);
    for (let i = 4; i <= 9; i++) {
      append(opened.log, i, 900_000);
      opened.log.closeGroup();
    }
    await opened.log.truncateFrom(3);
    expect(opened.log.durableIndex).toBe(2);
    expect(opened.durable.every((report) => report.index <= 3)).toBe(true);
    await appendDurable(opened, 50, 100, 2);
    world.disk.crash();
    const second = await openLog(world);
    expect((await entriesOf(second.log)).map((entry) => entry.term)).toEqual([1, 1, 2]);
    expect(second.log.recovery.voteFloor).toBe(0);
  });

  test('trimTo deletes whole segments; the log opens again at the new start', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    for (let i = 1; i <= 14; i++) await appendDurable(opened, i, 900_000);
    const group = opened.log.groupAt(11);
    const start = await opened.log.trimTo(group?.position ?? 0);
    expect(start.index).toBeGreaterThan(3);
    expect(start.position % SMALL_SEGMENT_BYTES).toBe(BLOCK_BYTES);
    expect(opened.log.firstIndex).toBe(start.index + 1);
    world.disk.crash();
    const second = await openLog(world, { start });
    expect(second.log.firstIndex).toBe(start.index + 1);
    expect(second.log.lastIndex).toBe(14);
    expect((await entriesOf(second.log)).length).toBe(14 - start.index);
  });

  test('a trim whose state is known reads nothing: damage there cannot hold up the log', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    for (let i = 1; i <= 30; i++) await appendDurable(opened, i, 900_000);
    const { log } = opened;
    const base = 2 * SMALL_SEGMENT_BYTES;
    let first = 1;
    while ((log.groupAt(first) as GroupMeta).position < base) first++;
    const head = (await log.boundaryAt(first - 1)) as LogBoundary;
    expect(head.position).toBe(base + BLOCK_BYTES);
    world.disk.poke(`${DIRECTORY}/${String(base).padStart(20, '0')}`, BLOCK_BYTES, new Uint8Array(BLOCK_BYTES));
    // The other replicas may have truncated their logs past this place, so that none can repair it.
    log.onDamage = () => new Promise(() => undefined);
    expect(await log.trimTo(base, head)).toEqual(head);
    await appendDurable(opened, 31);
  });

  test('reset begins again behind a snapshot', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    for (let i = 1; i <= 3; i++) await appendDurable(opened, i);
    const start = { index: 1000, term: 4, position: 5 * SMALL_SEGMENT_BYTES + BLOCK_BYTES, previousChecksum: 99 };
    await opened.log.reset(start);
    expect(await appendDurable(opened, 5, 100, 4)).toBe(1001);
    world.disk.crash();
    const second = await openLog(world, { start });
    expect(second.log.lastIndex).toBe(1001);
    expect(second.log.start).toEqual(start);
  });

  test('a repair under way when the log is replaced ends, and nothing is poisoned', async () => {
    const { clock, random } = newDisk();
    // Large writes take longer than the removal of the files.
    const disk = new MemoryDisk({ clock, random, latencyMs: ({ sizeBytes }) => (sizeBytes > 1024 * 1024 ? 1000 : 0) });
    const opened = await openLog({ clock, disk });
    await appendDurable(opened, 1, MAX_ENTRY_BODY_BYTES);
    const { log, errors } = opened;
    const { position, sizeBytes } = log.groupAt(1) as GroupMeta;
    const bytes = new Uint8Array(sizeBytes);
    await log.readCold(bytes, position);
    // The rewrite takes more than one disk write. The log is reset during the first.
    const repaired = log.verifier.rewrite(bytes, position);
    await log.reset({ index: 500, term: 7, position: 3 * SMALL_SEGMENT_BYTES + BLOCK_BYTES, previousChecksum: 99 });
    await repaired;
    expect(errors).toEqual([]);
    expect(log.poisoned).toBeNull();
  });

  test('a repair that cannot be written poisons like any other write', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    await appendDurable(opened, 1);
    const { position, sizeBytes } = opened.log.groupAt(1) as GroupMeta;
    const bytes = new Uint8Array(sizeBytes);
    await opened.log.readCold(bytes, position);
    world.disk.fault = ({ operation }) => (operation === 'write' ? 'EIO' : null);
    await expect(opened.log.verifier.rewrite(bytes, position)).rejects.toThrow('EIO');
    expect(opened.errors.length).toBe(1);
    expect(append(opened.log, 2)).toBe('poisoned');
  });

  test('what is verified goes on behind a segment that is full to its last block', async () => {
    const { log, ...opened } = await openLog(newDisk());
    await appendDurable({ log, ...opened }, 1, MAX_ENTRY_BODY_BYTES);
    expect(log.endPosition).toBe(SMALL_SEGMENT_BYTES);
    await appendDurable({ log, ...opened }, 2);
    const buffer = log.verifier.allocateRun();
    const first = (await log.verifier.readRun(log.verifier.startCursor(), 2, buffer)) as VerifiedRun;
    expect(first.end).toMatchObject({ index: 1, endPosition: SMALL_SEGMENT_BYTES });
    expect(await log.verifier.readRun(first.end, 2, buffer)).toMatchObject({ end: { index: 2 } });
  });

  test('recovery from a checkpoint reads headers before it and verifies bytes behind it', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    for (let i = 1; i <= 10; i++) await appendDurable(opened, i, 500);
    const checkpoint = await opened.log.boundaryAt(7);
    expect(checkpoint?.index).toBe(7);
    await opened.log.close();
    const groups: number[] = [];
    const second = await openLog(world, { verifyFrom: checkpoint, onGroup: (group) => groups.push(group.firstIndex) });
    expect(groups).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);
    expect(second.log.recovery.verifiedBytes).toBe(3 * BLOCK_BYTES);
  });

  test('a start reads no headers of segments whose summary is kept, and knows the log all the same', async () => {
    const world = newDisk();
    const summaryDirectory = '/data/outline';
    const opened = await openLog(world);
    for (let i = 1; i <= 18; i++) await appendDurable(opened, i, 900_000, i < 8 ? 1 : 3);
    const checkpoint = await opened.log.boundaryAt(17);
    const hash = await opened.log.hashRange(1, 18);
    const chain = await chainOf(opened.log);
    expect(chain.slices.map(({ firstIndex, lastIndex, position }) => [firstIndex, lastIndex, position])).toEqual([
      [1, 18, BLOCK_BYTES],
    ]);
    await opened.log.close();
    const second = await openLog(world, { verifyFrom: checkpoint, summaryDirectory });
    await second.log.close();
    expect((await world.disk.list(summaryDirectory)).length).toBe(4);
    const read: number[] = [];
    world.disk.fault = ({ operation, path, position, sizeBytes }) => {
      if (operation === 'read' && sizeBytes > BLOCK_BYTES && path.startsWith(DIRECTORY))
        read.push(Number(path.slice(-20)) + position);
      return null;
    };
    const groups: number[] = [];
    const third = await openLog(world, {
      verifyFrom: checkpoint,
      summaryDirectory,
      onGroup: ({ firstIndex }) => groups.push(firstIndex),
    });
    // Of the segments in between, only the start is read.
    expect(
      read.filter((position) => position < 4 * SMALL_SEGMENT_BYTES && position % SMALL_SEGMENT_BYTES !== BLOCK_BYTES),
    ).toEqual([]);
    expect(groups).toEqual([17, 18]);
    expect([1, 7, 8, 17, 18].map((index) => third.log.termAt(index))).toEqual([1, 1, 3, 3, 3]);
    let largestRead = 0;
    world.disk.fault = ({ operation, sizeBytes }) => {
      if (operation === 'read') largestRead = Math.max(largestRead, sizeBytes);
      return null;
    };
    expect(await third.log.hashRange(1, 18)).toEqual(hash);
    // What one read returns is verified in one turn of the event loop.
    expect(largestRead).toBe(1024 * 1024);
    // The checksums that `verify` compares are the same as on a replica that was never restarted.
    expect(await chainOf(third.log)).toEqual(chain);
    expect((await entriesOf(third.log)).length).toBe(18);
    expect(await third.log.boundaryAt(6)).toEqual(await opened.log.boundaryAt(6));
    expect(await appendDurable(third, 19, 100, 3)).toBe(19);
    const start = await third.log.trimTo(2 * SMALL_SEGMENT_BYTES + BLOCK_BYTES);
    expect(start.position).toBe(2 * SMALL_SEGMENT_BYTES + BLOCK_BYTES);
    expect((await world.disk.list(summaryDirectory)).length).toBe(2);
  });

  test('a summary that is torn, or of another log, is not trusted', async () => {
    const summaryDirectory = '/data/outline';
    const make = async (seed: number) => {
      const world = newDisk();
      const opened = await openLog(world);
      for (let i = 1; i <= 14; i++) await appendDurable(opened, seed + i, 900_000);
      const checkpoint = await opened.log.boundaryAt(13);
      await opened.log.close();
      await (await openLog(world, { verifyFrom: checkpoint, summaryDirectory })).log.close();
      return { world, checkpoint };
    };
    const [one, other] = [await make(0), await make(100)];
    const names = (await one.world.disk.list(summaryDirectory)).map((name) => `${summaryDirectory}/${name}`);
    expect(names.length).toBe(3);
    for (const damage of ['torn', 'other']) {
      for (const path of names) {
        const theirs = other.world.disk.dump().get(path) as Uint8Array;
        one.world.disk.poke(path, 0, damage === 'other' ? theirs : new Uint8Array(8));
      }
      const groups: number[] = [];
      const again = await openLog(one.world, {
        verifyFrom: one.checkpoint,
        summaryDirectory,
        onGroup: ({ firstIndex }) => groups.push(firstIndex),
      });
      expect([damage, groups.length]).toEqual([damage, 14]);
      await again.log.close();
    }
  });

  test('a sector before the checkpoint cannot be read: the log opens, writes the others again and leaves that one as it is', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    for (let i = 1; i <= 10; i++) await appendDurable(opened, i, 10_000);
    const checkpoint = await opened.log.boundaryAt(7);
    const groupBytes = (opened.log.groupAt(4)?.position ?? 0) - (opened.log.groupAt(3)?.position ?? 0);
    const spoiled = (opened.log.groupAt(3)?.position ?? 0) + BLOCK_BYTES;
    await opened.log.close();
    const written: number[] = [];
    world.disk.fault = ({ operation, path, position, sizeBytes }) => {
      const touches = path === FIRST_SEGMENT && position < spoiled + BLOCK_BYTES && position + sizeBytes > spoiled;
      if (touches && operation === 'write') written.push(position);
      return touches && operation === 'read' ? 'EIO' : null;
    };
    const second = await openLog(world, { verifyFrom: checkpoint });
    expect(second.log.lastIndex).toBe(10);
    expect(second.log.recovery.rewrittenBytes).toBe(10 * groupBytes - BLOCK_BYTES);
    expect(written).toEqual([]);
  });

  test('the sector of a segment header cannot be read: it is written again where damage may be repaired', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    for (let i = 1; i <= 14; i++) await appendDurable(opened, i, 900_000);
    await opened.log.close();
    const second = `${DIRECTORY}/${String(SMALL_SEGMENT_BYTES).padStart(20, '0')}`;
    const header = world.disk.peek(second, 0, BLOCK_BYTES);
    world.disk.poke(second, 0, new Uint8Array(BLOCK_BYTES));
    let isSpoiled = true;
    world.disk.fault = ({ operation, path, position, sizeBytes }) => {
      if (path !== second || position > 0 || sizeBytes === 0) return null;
      if (operation === 'write') isSpoiled = false;
      return operation === 'read' && isSpoiled ? 'EIO' : null;
    };
    const again = await openLog(world, { repair: () => Promise.reject(new Error('nothing else is damaged')) });
    expect(again.log.lastIndex).toBe(14);
    expect(world.disk.peek(second, 0, BLOCK_BYTES)).toEqual(header);
  });

  test('refused and untouched: another cluster, another segment size, a missing segment, a shortened log', async () => {
    const world = newDisk();
    const opened = await openLog(world);
    for (let i = 1; i <= 14; i++) await appendDurable(opened, i, 900_000);
    const end = opened.log.endPosition;
    await opened.log.close();
    const before = world.disk.dump();
    await expect(openLog(world, { clusterHash: 8 })).rejects.toThrow(LogForeign);
    // The log is rejected even if repair is possible: it is intact, but belongs to another cluster.
    await expect(openLog(world, { clusterHash: 8, repair: () => Promise.reject(new Error('asked')) })).rejects.toThrow(
      LogForeign,
    );
    await expect(openLog(world, { segmentBytes: 2 * SMALL_SEGMENT_BYTES })).rejects.toThrow(LogForeign);
    await expect(openLog(world, { durableEndPosition: end + BLOCK_BYTES })).rejects.toThrow(LogShortened);
    expect(world.disk.dump()).toEqual(before);
    await world.disk.remove(`${DIRECTORY}/${String(SMALL_SEGMENT_BYTES).padStart(20, '0')}`);
    await expect(openLog(world)).rejects.toThrow(LogCorrupt);
    await world.disk.remove(DIRECTORY);
    await expect(openLog(world, { durableEndPosition: end })).rejects.toThrow(LogShortened);
  });
});
