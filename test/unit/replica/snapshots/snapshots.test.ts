import { expect, test } from 'vitest';
import { DiskError } from '../../../../src/io/disk.ts';
import { sleep } from '../../../../src/io/waits.ts';
import { Snapshots, type SnapshotsPorts } from '../../../../src/replica/snapshots/snapshots.ts';
import { countingScheduler } from '../../../tools/support/counting-scheduler.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { during } from '../../../tools/support/replica/support.ts';

test('a state is packed over several turns, and saved with the digest that it had when it was taken', async () => {
  const clock = new ManualClock();
  const events: unknown[] = [];
  let digest = 1;
  const { promise: saved, resolve } = Promise.withResolvers<void>();
  const stateMachine = {
    startPosition: () => 0,
    digest: () => digest,
    *snapshotInSteps() {
      for (let step = 0; step < 2; step++) {
        events.push('step');
        clock.defer(() => events.push(`entry ${++digest}`));
        yield;
      }
      return Uint8Array.of(7);
    },
  };
  const boundary = { index: 5, term: 1, position: 8192, previousChecksum: 0 };
  const log = {
    start: { position: 0 },
    durableIndex: 5,
    durablePosition: 8192,
    syncedPosition: 8192,
    boundaryAt: () => boundary,
  };
  const store = {
    newest: () => undefined,
    save: ({ stateDigest }: { stateDigest: number }, state: Uint8Array) => events.push([stateDigest, ...state]),
    removeBefore: () => resolve(),
  };
  const derived = { flush: () => undefined, sync: () => undefined };
  const ports = {
    clock,
    scheduler: countingScheduler(clock, 1),
    log,
    store,
    stateMachine,
    derived,
    segmentBytes: 1 << 20,
    intervalBytes: 1,
    appliedPosition: () => 8192,
    failed: expect.unreachable,
  };
  const snapshots = new Snapshots({ ...ports, applyMs: () => 0 } as unknown as SnapshotsPorts);
  snapshots.advanced(5, 0, 8192);
  await during(clock, saved);
  await snapshots.stop();
  expect(events).toEqual(['step', 'entry 2', 'step', 'entry 3', [1, 7]]);
});

test('a trim whose snapshot found the disk full is made when there is space, although no entry follows', async () => {
  const clock = new ManualClock();
  const START = 1 << 20;
  let isFull = true;
  let stateStart = 0;
  const log = {
    start: { index: 0, position: 4096 },
    durableIndex: 9,
    durablePosition: 2 * START,
    syncedPosition: 2 * START,
    poisoned: null,
    boundaryAt: async (index: number) => ({ index, term: 1, position: START + 8192, previousChecksum: 0 }),
    trimTo: async () => (log.start = { index: 8, position: START + 4096 }),
  };
  const save = async () => {
    if (isFull) throw new DiskError('ENOSPC', 'write', 'snapshot');
  };
  const nothing = async () => undefined;
  const snapshots = new Snapshots({
    clock,
    applyMs: () => 0,
    log,
    store: {
      newest: () => undefined,
      list: () => [{ position: START + 4096 }],
      save,
      removeBefore: nothing,
      endTrim: nothing,
    },
    stateMachine: { startPosition: () => stateStart, snapshot: () => new Uint8Array(1), digest: () => 1 },
    derived: { flush: nothing, sync: nothing, trimBefore: nothing },
    segmentBytes: START,
    intervalBytes: 100 * START,
    appliedPosition: () => START + 8192,
    restsAt: (index: number) => index === 9,
    startTrimmed: () => undefined,
    onEvent: () => undefined,
  } as unknown as SnapshotsPorts);
  stateStart = START;
  snapshots.advanced(9, 0, START + 8192);
  await clock.run(12_000);
  expect(log.start.index).toBe(0);
  isFull = false;
  await clock.run(12_000);
  expect(log.start.index).toBe(8);
  await snapshots.stop();
});

test('a snapshot waits for at most one write of the derived files, however long these take', async () => {
  const clock = new ManualClock();
  const steps: string[] = [];
  const nothing = async () => undefined;
  const boundaryAt = (index: number) => ({ index, term: 1, position: 8192, previousChecksum: 0 });
  const flush = () => new Promise((resolve) => clock.setTimer(2_000, () => resolve(steps.push('flush'))));
  const snapshots = new Snapshots({
    clock,
    log: { start: { position: 0 }, durableIndex: 1, durablePosition: 8192, syncedPosition: 8192, boundaryAt },
    store: { newest: () => undefined, save: () => steps.push('save'), removeBefore: nothing },
    stateMachine: { startPosition: () => 0, digest: () => 0, snapshot: () => Uint8Array.of(7) },
    derived: { flush, sync: nothing },
    segmentBytes: 1 << 20,
    intervalBytes: 1,
    appliedPosition: () => 8192,
    applyMs: () => 0,
    failed: expect.unreachable,
  } as unknown as SnapshotsPorts);
  await clock.run(21_000);
  steps.length = 0;
  snapshots.advanced(1, 0, 8192);
  await clock.run(5_000);
  expect(steps).toEqual(['flush', 'flush', 'save']);
  await during(clock, snapshots.stop());
});

test('snapshots keep up although a sync of the derived files takes longer than a segment', async () => {
  const clock = new ManualClock();
  const SEGMENT = 1 << 20;
  const nothing = async () => undefined;
  const files = { flushed: 0, synced: 0 };
  let [applied, saved] = [0, 0];
  const save = ({ position }: { position: number }): void => {
    expect(position).toBeLessThanOrEqual(files.synced);
    saved++;
  };
  const boundaryAt = (index: number) => ({ index, term: 1, position: index * SEGMENT, previousChecksum: 0 });
  const end = 100 * SEGMENT;
  const snapshots = new Snapshots({
    clock,
    log: {
      start: { position: 0 },
      durableIndex: 100,
      durablePosition: end,
      syncedPosition: end,
      boundaryAt,
      summarizeSegments: nothing,
    },
    store: { newest: () => undefined, list: () => [], save, removeBefore: nothing },
    stateMachine: { startPosition: () => 0, digest: () => 0, snapshot: () => Uint8Array.of(7) },
    derived: {
      flush: async (position: number) => (files.flushed = position),
      sync: () => sleep(clock, 2_000).then(() => (files.synced = files.flushed)),
    },
    segmentBytes: SEGMENT,
    appliedPosition: () => applied,
    applyMs: () => 0,
    failed: expect.unreachable,
  } as unknown as SnapshotsPorts);
  for (let segment = 1; segment <= 30; segment++) {
    snapshots.segmentStarts(segment, 0, segment * SEGMENT);
    applied = segment * SEGMENT + 8192;
    await clock.run(1_000);
    expect(segment - saved).toBeLessThanOrEqual(4);
  }
  await during(clock, snapshots.stop());
});

test.each([
  ['a full disk deletes what the leader has trimmed', { diskFull: true, appliedSegments: 9, receives: false }, 3],
  ['a full disk keeps what it has yet to apply', { diskFull: true, appliedSegments: 2, receives: false }, 2],
  ['no room for a large snapshot deletes it, too', { diskFull: false, appliedSegments: 9, receives: true }, 3],
  ['room waits for the entry of the trim', { diskFull: false, appliedSegments: 9, receives: false }, 0],
])('a follower with %s', async (_, { diskFull, appliedSegments, receives }, deletedSegments) => {
  const clock = new ManualClock();
  const SEGMENT = 1 << 20;
  const nothing = async () => undefined;
  const heads = [1, 2, 3, 4].map((segment) => ({ position: segment * SEGMENT + 4096 }));
  const log = {
    start: { position: 4096 },
    diskFull,
    syncedPosition: 10 * SEGMENT,
    trimTo: async (base: number) => (log.start = { position: base + 4096 }),
  };
  const snapshots = new Snapshots({
    clock,
    log,
    store: { newest: () => undefined, list: () => heads, removeBefore: nothing, endTrim: nothing },
    stateMachine: { startPosition: () => 0 },
    derived: { flush: nothing, trimBefore: nothing },
    segmentBytes: SEGMENT,
    appliedPosition: () => appliedSegments * SEGMENT + 8192,
    startTrimmed: () => undefined,
    failed: expect.unreachable,
  } as unknown as SnapshotsPorts);
  snapshots.leaderBeginsAt(3 * SEGMENT);
  if (receives) snapshots.receivingFailed();
  await clock.run(1_000);
  await snapshots.stop();
  expect(log.start.position).toBe(deletedSegments * SEGMENT + 4096);
});

test.each(['segments', 'indexes', 'snapshots'])(
  'the files of a trim count as present while its %s are deleted',
  async (slow) => {
    const clock = new ManualClock();
    const START = 1 << 20;
    const deleted = Promise.withResolvers<void>();
    const deleting = async (what: string) => (what === slow ? deleted.promise : undefined);
    const nothing = async () => undefined;
    const log = {
      start: { position: 4096 },
      trimTo: async () => {
        log.start = { position: START + 4096 };
        await deleting('segments');
        return log.start;
      },
    };
    const snapshots = new Snapshots({
      clock,
      log,
      store: {
        newest: () => undefined,
        list: () => [{ position: START + 4096 }],
        removeBefore: () => deleting('snapshots'),
        endTrim: nothing,
      },
      stateMachine: { startPosition: () => START },
      derived: { flush: nothing, trimBefore: () => deleting('indexes') },
      appliedPosition: () => START + 8192,
      startTrimmed: () => undefined,
      failed: expect.unreachable,
    } as unknown as SnapshotsPorts);
    await clock.run(30_000);
    expect([log.start.position, snapshots.filesBegin]).toEqual([START + 4096, 4096]);
    deleted.resolve();
    await snapshots.stop();
    expect(snapshots.filesBegin).toBe(START + 4096);
  },
);

test.each([
  ['each second of applying', 10, 256, [4, 8, 12, 16, 20]],
  ['more rarely if saving is slow', 200, 256, [4, 12, 20]],
  ['more rarely with a larger interval', 10, 512, [8, 16]],
])('small entries that take long cause a snapshot: %s', async (_, saveMs, intervalMib, expected) => {
  const clock = new ManualClock();
  const saved: number[] = [];
  const nothing = async () => undefined;
  const save = ({ index }: { index: number }) =>
    new Promise((resolve) => clock.setTimer(saveMs, () => resolve(saved.push(index))));
  const boundaryAt = (index: number) => ({ index, term: 1, position: 8192, previousChecksum: 0 });
  let index = 0;
  const snapshots = new Snapshots({
    clock,
    log: { start: { position: 0 }, durableIndex: 20, durablePosition: 8192, syncedPosition: 8192, boundaryAt },
    store: { newest: () => undefined, save, removeBefore: nothing },
    stateMachine: { startPosition: () => 0, digest: () => 0, snapshot: () => Uint8Array.of(7) },
    derived: { flush: nothing, sync: nothing },
    segmentBytes: 1 << 20,
    intervalBytes: intervalMib << 20,
    appliedPosition: () => 8192,
    applyMs: () => 260 * index,
    failed: expect.unreachable,
  } as unknown as SnapshotsPorts);
  while (index < 20) {
    snapshots.advanced(++index, 0, 8192);
    await clock.run(1_000);
  }
  await snapshots.stop();
  expect(saved).toEqual(expected);
});

test('retention waits for the files of a trim while its snapshot is to come, and not if that is lost', async () => {
  const clock = new ManualClock();
  const SEGMENT = 1 << 20;
  let start = SEGMENT;
  const snapshots = new Snapshots({
    clock,
    log: { start: { position: 4096 }, durableIndex: 0, poisoned: null },
    store: { newest: () => undefined, list: () => [] },
    stateMachine: { startPosition: () => start, digest: () => 0, snapshot: () => Uint8Array.of(7) },
    applyMs: () => 0,
    failed: expect.unreachable,
  } as unknown as SnapshotsPorts);
  expect(snapshots.filesBegin).toBe(SEGMENT + 4096);
  snapshots.segmentStarts(9, 0, 2 * SEGMENT);
  start = 2 * SEGMENT;
  expect(snapshots.filesBegin).toBe(4096);
  await during(clock, snapshots.stop());
});

test('the next segment waits while three snapshots are not saved', async () => {
  const clock = new ManualClock();
  const SEGMENT = 1 << 20;
  const nothing = async () => undefined;
  const synced = Promise.withResolvers<void>();
  const boundaryAt = (index: number) => ({ index, term: 1, position: index * SEGMENT, previousChecksum: 0 });
  const end = 9 * SEGMENT;
  const snapshots = new Snapshots({
    clock,
    log: {
      start: { position: 0 },
      durableIndex: 9,
      durablePosition: end,
      syncedPosition: end,
      boundaryAt,
      summarizeSegments: nothing,
    },
    store: { newest: () => undefined, list: () => [], save: nothing, removeBefore: nothing },
    stateMachine: { startPosition: () => 0, digest: () => 0, snapshot: () => Uint8Array.of(7) },
    derived: { flush: nothing, sync: () => synced.promise },
    segmentBytes: SEGMENT,
    appliedPosition: () => end,
    applyMs: () => 0,
    failed: expect.unreachable,
  } as unknown as SnapshotsPorts);
  for (const segment of [1, 2, 3]) {
    expect(snapshots.lag()).toBeNull();
    snapshots.segmentStarts(segment, 0, segment * SEGMENT);
  }
  const lag = snapshots.lag();
  expect(lag).not.toBeNull();
  synced.resolve();
  await lag;
  expect(snapshots.lag()).toBeNull();
  await during(clock, snapshots.stop());
});
