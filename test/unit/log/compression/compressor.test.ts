import { crc32 } from 'node:zlib';
import { describe, expect, test, vi } from 'vitest';
import { DiskError } from '../../../../src/io/disk.ts';
import type { CommitLog } from '../../../../src/log/commit-log.ts';
import { CompressedReader } from '../../../../src/log/compression/compressed-reader.ts';
import { FRAME_BYTES, rowAt } from '../../../../src/log/compression/frames.ts';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import type { CommitLogOptions } from '../../../../src/log/types.ts';
import { expandedSegment } from '../../../tools/support/compressed-segment.ts';
import {
  appendDurable,
  DIRECTORY,
  entriesOf,
  FIRST_SEGMENT,
  newDisk,
  openLog,
  type TestLog,
} from '../../../tools/support/log/support.ts';

/** The last frame is a short one. */
const SEGMENT_BYTES = 4 * FRAME_BYTES + BLOCK_BYTES;
/** Small groups in a segment. */
const GROUPS = 64;
const PACKED = `${FIRST_SEGMENT}.zst`;
type World = ReturnType<typeof newDisk>;

const open = (world: World, more: Partial<CommitLogOptions> = {}): Promise<TestLog> =>
  openLog(world, { segmentBytes: SEGMENT_BYTES, ...more });
const pass = ({ clock }: World, ms: number): Promise<void> =>
  new Promise((resolve) => void clock.setTimer(ms, resolve));

async function filled(world: World, groups = GROUPS + 1, bodyBytes = 100): Promise<TestLog> {
  const opened = await open(world);
  for (let n = 0; n < groups; n++) await appendDurable(opened, n, bodyBytes);
  return opened;
}

async function compress(world: World, log: CommitLog, index = log.lastIndex): Promise<void> {
  log.compressBefore(index);
  await pass(world, 3000);
}

async function firstSegment(log: CommitLog): Promise<Buffer> {
  const bytes = Buffer.alloc(SEGMENT_BYTES, 1);
  await log.readCold(bytes, 0);
  return bytes;
}

async function fileOf({ disk }: World, path: string): Promise<Buffer> {
  const file = await disk.open(path, { access: 'read' });
  const bytes = Buffer.alloc(await file.sizeBytes());
  await file.read(bytes, 0);
  return bytes;
}

/** Endings of the first segment's files. */
const formsOf = async ({ disk }: World): Promise<string[]> =>
  (await disk.list(DIRECTORY)).filter((name) => name.startsWith('0'.repeat(20))).map((name) => name.slice(20));

test('a segment is compressed once the next one has a committed group, and reads as before', async () => {
  const world = newDisk();
  const { log } = await filled(world);
  const [raw, entries] = [await firstSegment(log), await entriesOf(log)];
  await compress(world, log, GROUPS);
  expect(await formsOf(world)).toEqual(['']);
  await compress(world, log, GROUPS + 1);
  expect(await formsOf(world)).toEqual(['.zst']);
  const packed = await fileOf(world, PACKED);
  expect(expandedSegment(packed).equals(raw)).toBe(true);
  expect(log.diskBytes(0, SEGMENT_BYTES)).toBe(packed.length);
  expect(packed.length).toBeLessThan(GROUPS * 200);
  for (let n = 0; n < 100; n++) {
    const [at, into] = [
      world.random.u32() % SEGMENT_BYTES,
      Buffer.alloc(world.random.u32() % (n % 2 === 0 ? 5000 : 200_000), 1),
    ];
    expect(into.subarray(0, await log.readCold(into, at)).equals(raw.subarray(at, at + into.length))).toBe(true);
  }
  await log.close();
  // After a buffered run, a start writes all raw segments again.
  expect(await entriesOf((await open(world, { lastRunWasBuffered: true })).log)).toEqual(entries);
  expect(await formsOf(world)).toEqual(['.zst']);
});

test('consumers read each frame from the disk once, also with groups of several blocks', async () => {
  const world = newDisk();
  const opened = await filled(world, 15);
  for (let n = 0; n < GROUPS; n++) await appendDurable(opened, n, n === 0 ? 9000 : 100);
  const raw = await firstSegment(opened.log);
  await compress(world, opened.log);
  let reads = 0;
  world.disk.fault = ({ operation }) => {
    if (operation === 'read') reads++;
    return null;
  };
  const scan = async (): Promise<boolean> => {
    const bytes = Buffer.alloc(SEGMENT_BYTES, 1);
    for (let at = 0; at < SEGMENT_BYTES; at += 1000) await opened.log.readCold(bytes.subarray(at, at + 1000), at);
    return bytes.equals(raw);
  };
  expect([...(await Promise.all([scan(), scan()])), await scan()]).toEqual([true, true, true]);
  // Rows and bytes of the first frame, and of all others.
  expect(reads).toBe(4);
});

describe('the pace of a compression', () => {
  const FRAMES = 64;
  const segmentBytes = FRAMES * FRAME_BYTES;

  async function grow(opened: TestLog, toShare: number): Promise<TestLog> {
    while (opened.log.endPosition < toShare * segmentBytes) await appendDurable(opened, opened.log.lastIndex);
    return opened;
  }

  /** Counts the pauses of the first segment, when the log ends at this share of the second one. */
  async function pausesAt(share: number, meanwhile?: (opened: TestLog) => unknown, isRestarted = false) {
    const world = newDisk();
    let opened = await grow(await openLog(world, { segmentBytes }), 1.002 + share);
    if (isRestarted) opened = await opened.log.close().then(() => openLog(world, { segmentBytes }));
    const { log } = opened;
    const setTimer = vi.spyOn(world.clock, 'setTimer');
    log.compressBefore(log.lastIndex);
    expect([0, log.endPosition].map((position) => log.compressor.isWaiting(position))).toEqual([true, false]);
    await meanwhile?.(opened);
    await pass(world, 10_000);
    expect([log.compressedCount, log.compressor.isWaiting(0)]).toEqual([1, false]);
    const count = (delayMs: number): number => setTimer.mock.calls.filter(([ms]) => ms === delayMs).length;
    return { frames: count(15), freeing: count(150) };
  }

  test.each([
    [0, FRAMES, 3],
    [1 / 6, FRAMES / 2, 3],
    [0.4, 0, 2],
    [0.5, 0, 0],
  ])(
    'with the next segment filled to %f, it pauses after %i frames and %i steps of freeing',
    async (share, frames, freeing) => {
      expect(await pausesAt(share)).toEqual({ frames, freeing });
    },
  );

  test('it makes no pauses on a crowded disk, or while a repair waits', async () => {
    const none = { frames: 0, freeing: 0 };
    expect(await pausesAt(0, ({ log }) => log.compressor.noteSpace(true, 0))).toEqual(none);
    expect(await pausesAt(0, ({ log }) => log.compressor.settled())).toEqual(none);
  });

  test('a segment from before a restart also keeps up with the log', async () => {
    const { frames } = await pausesAt(0, (opened) => grow(opened, 1.4), true);
    expect(frames).toBeLessThan(0.9 * FRAMES);
  });
});

test('a compression that found no room goes on as soon as there is room', async () => {
  const world = newDisk();
  const { log } = await filled(world);
  world.disk.fault = ({ operation, path }) => (path.endsWith('.tmp') && operation !== 'remove' ? 'ENOSPC' : null);
  log.compressBefore(log.lastIndex);
  await pass(world, 100);
  world.disk.fault = () => null;

  log.compressor.noteSpace(true, SEGMENT_BYTES / 2);
  await pass(world, 300);
  expect(await formsOf(world)).toEqual(['']);

  log.compressor.noteSpace(true, 2 * SEGMENT_BYTES);
  await pass(world, 300);
  expect(await formsOf(world)).toEqual(['.zst']);
});

test('a segment with little padding stays raw', async () => {
  const world = newDisk();
  const { log } = await filled(world, GROUPS + 1, 2100);
  await compress(world, log);
  expect([log.compressedCount, log.compressor.waitingSegments]).toEqual([0, 0]);
});

test.each([
  ['is compressed', 2100, 1, 1],
  ['stays raw if it would not shrink', 3950, 2, 0],
  ['stays raw if its new file would not fit', 2100, 0.5, 0],
  ['is compressed before sends are refused', 2100, 3.8, 1],
  ['stays raw while retention alone can make room', 2100, 4, 0],
])('on a nearly full disk, a segment with little padding %s', async (_name, bodyBytes, freeSegments, compressed) => {
  const world = newDisk();
  const opened = await open(world, { reserveBytes: 3 * SEGMENT_BYTES });
  const { log } = opened;
  for (let n = 1; n <= GROUPS + 1; n++) {
    const body = Buffer.from(Array.from({ length: bodyBytes }, () => world.random.u32()));
    body.writeUInt32LE(crc32(body.subarray(4)));
    log.append(3, 5, 6, body.readUInt32LE(), body, 1, 1000);
    log.closeGroup();
    log.takeClosed();
    await opened.until(n);
  }
  await compress(world, log);
  expect(log.compressedCount).toBe(0);
  const space = { totalBytes: 10 * SEGMENT_BYTES, freeBytes: freeSegments * SEGMENT_BYTES };
  world.disk.space = () => Promise.resolve(space);
  log.noteFreeSpace(space, false);
  await compress(world, log);
  expect([log.diskFull, log.compressedCount]).toEqual([freeSegments < 3, compressed]);
  await log.close();
});

test.each([1, 30, GROUPS])('a segment that lost group %i is compressed only after its repair', async (group) => {
  const world = newDisk();
  const { log } = await filled(world);
  const [raw, at] = [await firstSegment(log), group * BLOCK_BYTES];
  await (await world.disk.open(FIRST_SEGMENT, { access: 'readwrite' })).write(new Uint8Array(BLOCK_BYTES), at);
  const reported: number[] = [];
  log.compressor.onDamage = async (position) => {
    reported.push(position);
    return false;
  };
  await compress(world, log);
  expect([reported, await formsOf(world)]).toEqual([[at], ['']]);
  await log.verifier.rewrite(raw.subarray(at, at + BLOCK_BYTES), at);
  await log.compressor.settled();
  expect(expandedSegment(await fileOf(world, PACKED)).equals(raw)).toBe(true);
});

test('a changed byte of the table or of a frame costs one frame, and the file of another segment gives none', async () => {
  const world = newDisk();
  const { log } = await filled(world);
  const raw = await firstSegment(log);
  await compress(world, log);
  const lostFrames = async (file: Buffer, base: number): Promise<number> => {
    const read = async (into: Uint8Array, at: number): Promise<number> => file.subarray(at).copy(into);
    const found = Buffer.alloc(SEGMENT_BYTES, 1);
    await new CompressedReader({ read, close: async () => {} }, base).read(found, 0);
    const frameOf = (bytes: Buffer, frame: number): Buffer =>
      bytes.subarray(frame * FRAME_BYTES, (frame + 1) * FRAME_BYTES);
    const lost = [0, 1, 2, 3, 4]
      .map((frame) => frameOf(found, frame))
      .filter((bytes, frame) => !bytes.equals(frameOf(raw, frame)));
    for (const bytes of lost) expect(bytes.equals(Buffer.alloc(bytes.length))).toBe(true);
    return lost.length;
  };
  const packed = await fileOf(world, PACKED);
  for (let at = rowAt(0); at < packed.length; at += at < rowAt(5) ? 1 : 97)
    expect(await lostFrames(Buffer.from(packed).fill((packed[at] as number) ^ 0x40, at, at + 1), 0), `byte ${at}`).toBe(
      1,
    );
  expect(await lostFrames(packed, SEGMENT_BYTES)).toBe(5);
});

test('an unreadable sector costs the same frames, wherever a read begins', async () => {
  const world = newDisk();
  const { log } = await filled(world);
  await compress(world, log);
  const packed = await fileOf(world, PACKED);
  for (let sector = 0; sector < packed.length; sector += 512) {
    const read = async (into: Uint8Array, at: number): Promise<number> => {
      if (at < sector + 512 && at + into.length > sector) throw new DiskError('EIO', 'read', PACKED);
      return packed.subarray(at).copy(into);
    };
    const intactFrames = async (first: number, count: number): Promise<number[]> => {
      const frames: number[] = [];
      await new CompressedReader({ read, close: async () => {} }, 0).visit(first, count, (frame) => frames.push(frame));
      return frames;
    };
    const singly = await Promise.all([0, 1, 2, 3, 4].map((frame) => intactFrames(frame, 1)));
    for (const first of [0, 1, 2])
      expect(await intactFrames(first, 5 - first), `byte ${sector}`).toEqual(singly.slice(first).flat());
  }
});

test('a log that lost its newest files goes on in a segment that was compressed', async () => {
  const world = newDisk();
  const before = await filled(world, GROUPS - 1);
  await appendDurable(before, 0, 2 * BLOCK_BYTES);
  await compress(world, before.log);
  await before.log.close();
  for (const name of (await world.disk.list(DIRECTORY)).slice(1)) await world.disk.remove(`${DIRECTORY}/${name}`);
  const after = await open(world);
  expect(await formsOf(world)).toEqual(['']);
  await appendDurable(after, 0);
  expect([after.log.durablePosition, after.errors]).toEqual([SEGMENT_BYTES, []]);
});

describe('at each disk operation of a compression, and of an expansion for a repair', () => {
  interface Moment extends TestLog {
    readonly world: World;
    readonly raw: Buffer;
  }

  /** @param code the error of that operation; then only operations that can have it count */
  async function atEachStep(code: 'ENOSPC' | 'EIO' | null, check: (moment: Moment) => Promise<void>): Promise<void> {
    for (let step = 0; ; step++) {
      const world = newDisk(2 * step);
      const opened = await filled(world);
      const { log } = opened;
      const raw = await firstSegment(log);
      await pass(world, 100);
      const reached = Promise.withResolvers<boolean>();
      let left = step;
      world.disk.fault = ({ operation, path }) => {
        const needsSpace = path.endsWith('.tmp') && operation !== 'remove';
        if (operation === 'read' || (code === 'ENOSPC' && !needsSpace) || left-- !== 0) return null;
        reached.resolve(true);
        return code;
      };
      const exchanges = compress(world, log).then(() =>
        log.verifier.rewrite(raw.subarray(BLOCK_BYTES, 2 * BLOCK_BYTES), BLOCK_BYTES),
      );
      if (!(await Promise.race([reached.promise, exchanges.then(() => false)]))) return expect(step).toBeGreaterThan(8);
      await check({ ...opened, world, raw });
    }
  }

  test.each(['crash', 'kill'] as const)('a %s loses nothing, and leaves one file', (death) =>
    atEachStep(null, async ({ world, raw, log: dead }) => {
      // The disk does not stop the timers of a dead process.
      dead.verifier.rewrite = async () => {};
      world.disk[death]();
      await open(world);
      world.disk.crash();
      const { log } = await open(world);
      expect(await formsOf(world)).toHaveLength(1);
      await compress(world, log);
      expect(expandedSegment(await fileOf(world, PACKED)).equals(raw)).toBe(true);
    }),
  );

  test('a full disk only delays it', () =>
    atEachStep('ENOSPC', async ({ world, raw, log, errors }) => {
      await pass(world, 10_000);
      expect([await formsOf(world), errors, (await firstSegment(log)).equals(raw)]).toEqual([['.zst'], [], true]);
    }));

  test('any other failure poisons the log', () =>
    atEachStep('EIO', async ({ world, errors }) => {
      await pass(world, 100);
      expect(errors).toHaveLength(1);
    }));

  test('a read gets the bytes of the segment, and a write is kept', () =>
    atEachStep(null, async ({ world, raw, log }) => {
      expect((await firstSegment(log)).equals(raw)).toBe(true);
      await log.verifier.rewrite(raw.subarray(BLOCK_BYTES, 2 * BLOCK_BYTES), 9 * BLOCK_BYTES);
      await pass(world, 10_000);
      raw.copy(raw, 9 * BLOCK_BYTES, BLOCK_BYTES, 2 * BLOCK_BYTES);
      expect([await formsOf(world), (await firstSegment(log)).equals(raw)]).toEqual([[''], true]);
    }));

  test('a trim leaves no file of the segment', () =>
    atEachStep(null, async ({ world, log, errors }) => {
      await log.trimTo(SEGMENT_BYTES);
      await pass(world, 10_000);
      expect([await formsOf(world), errors]).toEqual([[], []]);
    }));
});
