import { describe, expect, test } from 'vitest';
import { sleep } from '../../../../src/io/waits.ts';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import { HardStateFile } from '../../../../src/log/metadata/hard-state.ts';
import { RING_BYTES, type RingRecord, readRing, ringRecords } from '../../../../src/log/recovery/ring.ts';
import { MAX_COPY_BYTES } from '../../../../src/log/recovery/write-record.ts';
import { WriteRecorder, type WriteRecorderOptions } from '../../../../src/log/recovery/write-recorder.ts';
import { MAX_DEFERRED_BYTES } from '../../../../src/log/segments/deferred-writes.ts';
import type { CommitLogOptions } from '../../../../src/log/types.ts';
import { DirectorySource } from '../../../../src/reader/directory-source.ts';
import { NOTHING_STORED } from '../../../../src/replica/durable-state.ts';
import {
  append,
  appendDurable,
  bodyOf,
  entriesOf,
  FIRST_SEGMENT,
  isGroupWrite,
  LeapingClock,
  newDisk,
  openLog,
  seededRandom,
  type TestLog,
} from '../../../tools/support/log/support.ts';
import { MemoryDisk } from '../../../tools/support/memory-disk.ts';

const RAFT = '/data/raft';
const RING = `${RAFT}/ring`;
const SEGMENT_BYTES = 256 * 1024;
const LARGE = MAX_COPY_BYTES;
/** The body of the largest write that is copied. */
const MEDIUM = MAX_COPY_BYTES - 128;
const ALLOWED = { isAllowed: () => true, hasPeers: () => true };

type World = ReturnType<typeof newDisk>;
type Opened = TestLog & { readonly recorder: WriteRecorder };

async function open(
  world: World,
  options: Partial<CommitLogOptions> = {},
  more: Partial<WriteRecorderOptions> = {},
): Promise<Opened> {
  const { disk } = world;
  const recorder = await WriteRecorder.open({
    disk,
    directory: RAFT,
    flush: 'sync',
    trusts: 'all',
    ring: ALLOWED,
    ...more,
  });
  return { ...(await openLog(world, options, recorder)), recorder };
}

/** A log with `count` small groups. The first has created the ring, and only the ring has the others. */
async function withDeferred(
  count: number,
  more: Partial<WriteRecorderOptions> = {},
): Promise<{ world: World; test: Opened }> {
  const world = newDisk();
  const test = await open(world, {}, more);
  for (let index = 1; index <= count; index++) await appendDurable(test, index);
  return { world, test };
}

/** Like withDeferred(), after a power loss. */
async function crashed(count: number): Promise<{ world: World; disk: MemoryDisk; records: RingRecord[] }> {
  const { world, test } = await withDeferred(count);
  expect(test.log.syncedPosition).toBe(2 * BLOCK_BYTES);
  world.disk.crash();
  return { world, disk: world.disk, records: ringRecords(world.disk.peek(RING)) };
}

/** What the offline tools see: the term of each group, and the faults. */
async function readOffline(disk: MemoryDisk): Promise<{ terms: number[]; faults: string[] }> {
  const hardState = await HardStateFile.open(disk, RAFT);
  await hardState.save({ ...NOTHING_STORED, recordsWrites: true });
  await hardState.close();
  const source = await DirectorySource.open(disk, '/data', 'a');
  const terms: number[] = [];
  for await (const { header } of source.groups(0, Number.POSITIVE_INFINITY)) terms.push(header.term);
  return { terms, faults: source.faults.list() };
}

function groupWrites(disk: MemoryDisk): string[] {
  const paths: string[] = [];
  disk.fault = (operation) => {
    if (isGroupWrite(operation) || (operation.operation === 'write' && operation.path === RING))
      paths.push(operation.path);
    return null;
  };
  return paths;
}

describe('writes with a ring', () => {
  test('a small write is one durable write, and the segment gets many of them in one', async () => {
    const { world, test } = await withDeferred(1);
    const writes = groupWrites(world.disk);
    for (let index = 2; index <= 11; index++) await appendDurable(test, index);
    expect(writes).toEqual(Array(10).fill(RING));
    await sleep(world.clock, 1000);
    expect(writes.slice(10)).toEqual([FIRST_SEGMENT]);
    expect(test.log.syncedPosition).toBe(test.log.endPosition);
  });

  test('a replica without peers keeps both copies of each write', async () => {
    const { world, test } = await withDeferred(3, { ring: { ...ALLOWED, hasPeers: () => false } });
    expect(test.log.syncedPosition).toBe(test.log.endPosition);
    world.disk.crash();
    await world.disk.remove(RING);
    expect((await open(world)).log.lastIndex).toBe(3);
  });

  test('a write into a hole is not deferred, because a full disk could refuse it later', async () => {
    const world = newDisk();
    const test = await open(world, { holeWriteBytes: 0 });
    for (let index = 1; index <= 3; index++) await appendDurable(test, index);
    expect(test.log.syncedPosition).toBe(test.log.endPosition);
  });

  test('readers of the files see deferred groups', async () => {
    const { log } = (await withDeferred(5)).test;
    expect(await log.verifier.readRun(log.verifier.startCursor(), 5, log.verifier.allocateRun())).toMatchObject({
      end: { index: 5 },
    });
    expect(await log.coldGroups(4, 5, SEGMENT_BYTES)).toMatchObject({ firstIndex: 4, lastIndex: 5 });
    expect(log.syncedPosition).toBeLessThan(log.durablePosition);
  });

  test('after a clean stop the segments have everything', async () => {
    const { world, test } = await withDeferred(5);
    await test.log.close();
    world.disk.crash();
    expect((await openLog(world)).log.lastIndex).toBe(5);
  });

  test('a segment that hangs stops the reports before the ring overwrites a copy that it needs', async () => {
    const [clock, random] = [new LeapingClock(), seededRandom(1)];
    let hangs = false;
    const disk = new MemoryDisk({
      clock,
      random,
      latencyMs: (operation) => (hangs && isGroupWrite(operation) ? 60_000 : 0),
    });
    const test = await open({ disk, clock, random });
    await appendDurable(test, 1);
    hangs = true;
    // Each of these groups has one block, and its record has two.
    void (async () => {
      for (let index = 2; index < 1000; index++) await appendDurable(test, index, BLOCK_BYTES - 128);
    })();
    await sleep(clock, 1000);
    expect(test.log.durableIndex).toBe(1 + MAX_DEFERRED_BYTES / BLOCK_BYTES);
    disk.crash(() => false);
    hangs = false;
    expect((await open({ disk, clock, random })).log.lastIndex).toBeGreaterThanOrEqual(test.log.durableIndex);
  });

  test('a failed write of deferred groups poisons the log, and the next start has them', async () => {
    const { world, test } = await withDeferred(5);
    world.disk.fault = (operation) => (isGroupWrite(operation) ? 'EIO' : null);
    await sleep(world.clock, 1000);
    expect(test.errors).toHaveLength(1);
    expect(append(test.log, 6)).toBe('poisoned');
    await test.log.close();
    world.disk.fault = () => null;
    // The first start may find them in the page cache, and gives up their copies.
    await (await open(world)).log.acceptEnd();
    world.disk.crash();
    expect((await open(world)).log.lastIndex).toBe(5);
  });
});

describe('the change to the ring', () => {
  test('the directory has only last-write until the ring is allowed, and then only the ring', async () => {
    let isAllowed = false;
    const { world, test } = await withDeferred(3, { ring: { ...ALLOWED, isAllowed: () => isAllowed } });
    expect(await world.disk.list(RAFT)).toEqual(['last-write']);
    expect(test.log.syncedPosition).toBe(test.log.endPosition);
    isAllowed = true;
    await appendDurable(test, 4);
    expect(await world.disk.list(RAFT)).toEqual(['ring']);
  });

  test('without space for the ring, writes go on with last-write', async () => {
    const world = newDisk();
    const test = await open(world);
    world.disk.fault = ({ operation, path }) => (operation === 'write' && path === RING ? 'ENOSPC' : null);
    await appendDurable(test, 1);
    expect(test.errors).toEqual([]);
    expect(await world.disk.list(RAFT)).toEqual(['last-write']);
  });

  test('an empty last-write, as an older release leaves it, does not hide the ring', async () => {
    const { world, disk } = await crashed(5);
    await (await disk.open(`${RAFT}/last-write`, { access: 'readwrite', create: true })).close();
    expect((await open(world)).log.lastIndex).toBe(5);
    expect(await disk.list(RAFT)).toEqual(['ring']);
  });
});

describe('damage', () => {
  const flip = (disk: MemoryDisk, at: number): void =>
    disk.poke(RING, at, Uint8Array.of((disk.peek(RING, at, 1)[0] as number) ^ 1));

  test.each<[string, (disk: MemoryDisk, newest: number) => unknown, number]>([
    ['a flipped bit in the newest record', (disk, newest) => flip(disk, newest + 3000), 4],
    [
      'zeros over the two newest records',
      (disk, newest) => disk.poke(RING, newest - BLOCK_BYTES, new Uint8Array(2 * BLOCK_BYTES)),
      3,
    ],
    [
      'an older record in place of the newest',
      (disk, newest) => disk.poke(RING, newest, disk.peek(RING, 0, BLOCK_BYTES)),
      4,
    ],
    ['a cut before the newest record', (disk, newest) => disk.cut(RING, newest), 4],
    ['a missing file', (disk) => disk.remove(RING), 1],
  ])('%s: the end is unknown until the next write, and older copies are restored', async (_name, damage, lastIndex) => {
    const { world, disk, records } = await crashed(5);
    await damage(disk, (records.at(-1) as RingRecord).offset);
    await (await open(world)).log.close();
    const again = await open(world);
    expect(again.recorder.found.end).toBeNull();
    expect(again.log.lastIndex).toBe(lastIndex);
    await appendDurable(again, 9);
    disk.crash();
    expect((await open(world)).recorder.found.end).toMatchObject({ index: lastIndex + 1 });
    expect(disk.peek(RING)).toHaveLength(RING_BYTES);
  });

  test('a damaged copy that the segment lacks is repaired from a peer, and the copies behind it are kept', async () => {
    const { world, disk, records } = await crashed(5);
    const { offset, position, copy } = records[2] as RingRecord;
    flip(disk, offset);
    const { log } = await open(world, { repair: ({ verifier }) => verifier.rewrite(copy, position) });
    expect([log.lastIndex, log.recovery.voteFloor]).toEqual([5, 0]);
  });

  test('damage in all copies but the newest leaves a vote floor at the recorded end', async () => {
    const { world, disk, records } = await crashed(5);
    for (const { offset } of records.slice(0, -1)) flip(disk, offset);
    const { log } = await open(world);
    expect(log.lastIndex).toBe(1);
    expect(log.recovery).toMatchObject({ isShortened: true, voteFloor: 5, voteFloorTerm: 1 });
  });

  test('damage in unused sectors costs nothing', async () => {
    const { world, disk, records } = await crashed(5);
    flip(disk, (records.at(-1) as RingRecord).offset + BLOCK_BYTES);
    disk.cut(RING, RING_BYTES / 2);
    const { log, recorder } = await open(world);
    expect([log.lastIndex, recorder.found.end?.index]).toEqual([5, 5]);
  });

  test.each<[string, (disk: MemoryDisk) => void]>([
    ['cut', (disk) => disk.cut(FIRST_SEGMENT, 3 * BLOCK_BYTES + 100)],
    ['zeroed', (disk) => disk.poke(FIRST_SEGMENT, 3 * BLOCK_BYTES, new Uint8Array(SEGMENT_BYTES))],
  ])('a %s end of the log is restored from the ring', async (_name, damage) => {
    const { world, test } = await withDeferred(20);
    const entries = await entriesOf(test.log);
    await test.log.close();
    damage(world.disk);
    expect(await entriesOf((await open(world)).log)).toEqual(entries);
  });

  test('a log that is cut before the oldest copy starts under a vote floor', async () => {
    const { world, test } = await withDeferred(300);
    await test.log.close();
    world.disk.cut(FIRST_SEGMENT, 11 * BLOCK_BYTES);
    expect((await open(world)).log.recovery).toMatchObject({ isShortened: true, voteFloor: 300 });
  });

  test('copies from before a truncation do not replace later groups, even if damage hides the truncation', async () => {
    const { world, test } = await withDeferred(5);
    const { offset } = ringRecords(world.disk.peek(RING)).at(-1) as RingRecord;
    await test.log.truncateFrom(3);
    await appendDurable(test, 9, 100, 2);
    await test.log.close();
    world.disk.cut(RING, offset + BLOCK_BYTES);
    expect((await readOffline(world.disk)).terms).toEqual([1, 1, 2]);
    expect((await entriesOf((await open(world)).log)).map(({ term }) => term)).toEqual([1, 1, 2]);
  });

  test.each([0, 700, BLOCK_BYTES, 100_000])(
    'a ring that is cut %i bytes after the start of its newest record takes writes on a full disk',
    async (keptBytes) => {
      const { world, disk, records } = await crashed(5);
      disk.cut(RING, (records.at(-1) as RingRecord).offset + keptBytes);
      const before = readRing(Buffer.concat([disk.peek(RING)], RING_BYTES));
      const test = await open(world);
      expect(readRing(Buffer.concat([disk.peek(RING)], RING_BYTES))).toEqual(before);
      disk.capacityBytes = 0;
      await expect(test.log.acceptEnd()).resolves.toBeUndefined();
    },
  );

  test('on a full disk, a ring that is cut gets the space of a spare segment', async () => {
    const { world, disk } = await crashed(5);
    disk.cut(RING, RING_BYTES / 2);
    await (await disk.open('/data/spare/0', { access: 'readwrite', create: true })).write(
      new Uint8Array(RING_BYTES),
      0,
    );
    disk.capacityBytes -= (await disk.space()).freeBytes;
    expect((await open(world, { spareDirectory: '/data/spare' })).log.lastIndex).toBe(5);
    expect(disk.peek(RING)).toHaveLength(RING_BYTES);
  });

  test('a truncation gives up the copies also while the end is unknown', async () => {
    const { world, disk, records } = await crashed(5);
    flip(disk, (records.at(-1) as RingRecord).offset);
    await (await open(world)).log.truncateFrom(3);
    disk.crash();
    expect((await open(world)).log.lastIndex).toBe(2);
  });

  test('the offline tools read the copies that are left, and report that the newest may be lost', async () => {
    const { disk, records } = await crashed(5);
    expect(await readOffline(disk)).toEqual({ terms: [1, 1, 1, 1, 1], faults: [] });
    flip(disk, (records.at(-1) as RingRecord).offset);
    expect(await readOffline(disk)).toEqual({
      terms: [1, 1, 1, 1],
      faults: [expect.stringContaining('the log may lack its end')],
    });
  });

  test('a message that looks like a record is not taken for one', async () => {
    const { world, disk, records } = await crashed(2);
    const header = disk.peek(RING, (records[1] as RingRecord).offset, 48);
    const { recorder } = await open(world);
    // The second block of a record begins with byte 3,920 of its copy.
    const copy = new Uint8Array(2 * BLOCK_BYTES);
    copy.set(header, 3920);
    await recorder.keep({ position: 3 * BLOCK_BYTES, endPosition: 5 * BLOCK_BYTES, index: 3, term: 1, copy });
    expect(disk.peek(RING, 3 * BLOCK_BYTES, 48)).toEqual(header);
    expect(ringRecords(disk.peek(RING)).map(({ index }) => index)).toEqual([1, 2, 3]);
  });

  test('a forced recovery ignores the recorded end, but keeps the copies', async () => {
    const { log, recorder } = await open((await crashed(5)).world, { endAccepted: true }, { trusts: 'copies' });
    expect([log.lastIndex, recorder.found.end]).toEqual([5, null]);
  });
});

/**
 * A size appends a group. The other steps: wait until nothing is deferred, replace the last two groups, delete the old
 * segments.
 */
type Step = number | 'wait' | 'truncate' | 'trim';

interface Scenario {
  /** Steps before the first crash point. */
  readonly before: readonly Step[];
  readonly steps: readonly Step[];
}

const times = (count: number, ...steps: Step[]): Step[] => Array.from({ length: count }, () => steps).flat();

const SCENARIOS: Readonly<Record<string, Scenario>> = {
  'the change from last-write': { before: [], steps: [100, 100, 100] },
  'small and large writes': {
    before: [100],
    steps: [100, 5000, LARGE, 100, LARGE, LARGE, 4000, 'wait', 100, MEDIUM, 100, MEDIUM, 100],
  },
  truncations: {
    before: [100],
    steps: [100, 100, 100, 'truncate', 5000, LARGE, 100, 'truncate', 100, 'truncate', 100],
  },
  'the end of a lap': { before: times(13, MEDIUM), steps: [5000, MEDIUM, 100, MEDIUM, 100] },
  'a reused segment': {
    before: [...times(7, MEDIUM), 'trim', ...times(5, MEDIUM)],
    steps: [...times(3, 100, 5000, 100, MEDIUM), 100, 100],
  },
};

describe('a crash at every disk operation, with torn writes', () => {
  const OPTIONS: Partial<CommitLogOptions> = {
    segmentBytes: SEGMENT_BYTES,
    spareDirectory: '/data/spare',
    markDirectory: RAFT,
    reuse: { isAllowed: () => true, maxUsedPercent: 100 },
  };

  /** What a log must have after a crash: the term and size of each reported entry that no truncation has removed. */
  type Reported = { readonly term: number; readonly sizeBytes: number }[];

  async function run(world: World, test: TestLog, steps: readonly Step[], reported: Reported): Promise<void> {
    const { log } = test;
    let term = Math.max(1, log.lastTerm);
    for (const step of steps) {
      if (step === 'wait') await sleep(world.clock, 1000);
      else if (step === 'trim') await log.trimTo(log.durablePosition);
      else if (step === 'truncate') {
        reported.length -= 2;
        term++;
        await log.truncateFrom(reported.length + 1);
      } else {
        await appendDurable(test, reported.length + term, step, term);
        reported.push({ term, sizeBytes: step });
      }
    }
  }

  /** Ends the process when its `count`th change of the disk is under way. @returns whether `work` came that far */
  function endAt(disk: MemoryDisk, count: number, end: () => void, work: () => Promise<unknown>): Promise<boolean> {
    return new Promise<boolean>((resolve, reject) => {
      let left = count;
      disk.fault = ({ operation }) => {
        if (operation === 'read' || operation === 'open' || --left !== 0) return null;
        // Operations that begin in the same turn are under way, too.
        setImmediate(() => resolve(true));
        return null;
      };
      work().then(() => resolve(false), reject);
    }).finally(() => {
      disk.fault = () => null;
      end();
    });
  }

  test.each(Object.entries(SCENARIOS))('%s', async (name, { before, steps }) => {
    let point = 1;
    for (let isReached = true; isReached; point++) {
      const [clock, random] = [new LeapingClock(), seededRandom(point * 7919)];
      const disk = new MemoryDisk({ clock, random, latencyMs: () => 1 + random.unit() });
      const world = { disk, clock, random };
      const reported: Reported = [];
      const first = await open(world, OPTIONS);
      await first.log.acceptEnd();
      await run(world, first, before, reported);
      const end = (): void => (random.unit() < 0.75 ? disk.crash() : disk.kill());
      isReached = await endAt(disk, point, end, () => run(world, first, steps, reported).then(() => first.log.close()));
      if (!isReached && name === 'a reused segment') expect(first.log.reusedBytes).toBeGreaterThan(0);

      const options = { ...OPTIONS, start: first.log.start };
      await endAt(disk, 1 + (random.u32() % 12), end, async () => (await open(world, options)).log.acceptEnd());
      const { log, recorder } = await open(world, options);
      const kept = (await entriesOf(log)).filter(({ index }) => index <= reported.length);
      const isAsReported = kept.every(({ index, term, body }) => {
        const entry = reported[index - 1] as Reported[number];
        return term === entry.term && Buffer.compare(body, bodyOf(index - 1 + term, entry.sizeBytes).body) === 0;
      });
      const found = {
        point,
        lastIndex: kept.at(-1)?.index ?? 0,
        isAsReported,
        isEndKnown: recorder.found.end !== null,
        ...log.recovery,
      };
      expect(found).toMatchObject({
        point,
        lastIndex: reported.length,
        isAsReported: true,
        isEndKnown: true,
        isShortened: false,
      });
      // Zeros that were torn over truncated groups look like damage before intact groups, whether there is a ring or
      // not.
      if (first.log.lastIndex > reported.length || !steps.includes('truncate'))
        expect(found).toMatchObject({ point, voteFloor: 0 });
      await log.close();
    }
    expect(point).toBeGreaterThan(steps.length);
  });
});
