import { describe, expect, test } from 'vitest';
import { crc32 } from '../../../../src/base/crc.ts';
import type { Random } from '../../../../src/io/random.ts';
import { HardStateCorrupt } from '../../../../src/log/errors.ts';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import { SnapshotStore } from '../../../../src/log/metadata/snapshot-store.ts';
import type { FlushMode } from '../../../../src/log/types.ts';
import { Raft } from '../../../../src/raft/raft.ts';
import type { Message } from '../../../../src/raft/types.ts';
import type { DerivedFiles } from '../../../../src/replica/derived.ts';
import { DurableState, NOTHING_STORED } from '../../../../src/replica/durable-state.ts';
import {
  readRecoverNote,
  removeRecoverNote,
  writeRecoverNote,
} from '../../../../src/replica/membership/forced-recovery.ts';
import { encodeSnapshotSlice, SNAPSHOT_SLICE_HEAD_BYTES } from '../../../../src/replica/peers/peer-messages.ts';
import { type Recovered, recoverReplica } from '../../../../src/replica/recovery/recover.ts';
import { SnapshotInstaller } from '../../../../src/replica/snapshots/snapshot-transfer.ts';
import type { StateMachine } from '../../../../src/replica/types.ts';
import { bodyOf, SMALL_SEGMENT_BYTES, seededRandom } from '../../../tools/support/log/support.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { type DiskOperation, MemoryDisk } from '../../../tools/support/memory-disk.ts';
import { during } from '../../../tools/support/replica/support.ts';

const DIRECTORY = '/data';

/** Counts entries. Its state is that number and the start of the log. */
class Counter implements StateMachine {
  value = { applied: 0, start: 0 };
  apply(): void {
    this.value.applied++;
  }
  applied(): void {}
  onSegmentStart(): void {}
  startPosition(): number {
    return this.value.start;
  }
  snapshot(): Uint8Array {
    return new TextEncoder().encode(JSON.stringify(this.value));
  }
  restore(snapshot: Uint8Array): boolean {
    this.value = JSON.parse(new TextDecoder().decode(snapshot));
    return true;
  }
  clear(): void {
    this.value = { applied: 0, start: 0 };
  }
  digest(): number {
    return this.value.applied;
  }
  onRoleChange(): void {}
}

/** Records the range to which the derived files were truncated: from `start` to `end`. */
class Derived implements DerivedFiles {
  start = 0;
  end = Number.MAX_SAFE_INTEGER;
  async truncateFrom(position: number): Promise<void> {
    this.end = Math.min(this.end, position);
    if (position === 0) this.start = 0;
  }
  covers(startPosition: number, position: number): boolean {
    return startPosition >= position || (this.start <= startPosition && this.end >= position);
  }
  async dropUnclaimed(): Promise<void> {}
  async flush(): Promise<void> {}
  async sync(): Promise<void> {}
  async trimBefore(position: number): Promise<void> {
    this.start = position;
  }
  async close(): Promise<void> {}
}

interface World {
  readonly clock: ManualClock;
  readonly disk: MemoryDisk;
}

function world(random: Random = seededRandom(3)): World {
  const clock = new ManualClock();
  return { clock, disk: new MemoryDisk({ clock, random }) };
}

/**
 * Calls `end` once, at the `step`-th operation that changes the disk.
 * @returns a function that tells whether it was called
 */
function endAtStep({ disk }: World, step: number, end: () => void): () => boolean {
  let left = step;
  disk.fault = ({ operation }: DiskOperation) => {
    if (['write', 'sync', 'rename', 'remove', 'syncDirectory'].includes(operation) && --left === 0) end();
    return null;
  };
  return () => left <= 0;
}

/** A power loss in this world loses all unsynced directory changes. */
const worldWithoutLuck = (): World => world({ u32: () => 0, unit: () => 0, fill: () => {} });

async function open({ clock, disk }: World, derived = new Derived(), flush: FlushMode = 'sync', forced = false) {
  const stateMachine = new Counter();
  const recovered = await during(
    clock,
    recoverReplica({
      disk,
      clock,
      directory: DIRECTORY,
      clusterId: 'test',
      segmentBytes: SMALL_SEGMENT_BYTES,
      hotTail: { chunkBytes: SMALL_SEGMENT_BYTES - BLOCK_BYTES, maxChunks: 4 },
      flush,
      asyncFlushMs: 50,
      reserveBytes: 0,
      forced,
      stateMachine,
      derived,
      logHandlers: { onDurable: () => undefined, onPoisoned: () => undefined },
    }),
  );
  return { ...recovered, stateMachine, derived };
}

async function close({ clock }: World, { log, hardState }: Recovered): Promise<void> {
  await during(clock, log.close());
  await during(clock, hardState.close());
}

/** Appends groups so large that each segment has one. */
async function fill({ clock }: World, { log }: Recovered, count: number, term = 1): Promise<void> {
  for (let i = 0; i < count; i++) {
    const { body, checksum } = bodyOf(i + 1, 3_000_000);
    expect(typeof log.append(3, 0, 0, checksum, body, term, 1000)).toBe('number');
    log.closeGroup();
    log.takeClosed();
    for (let wait = 0; wait < 1000 && log.durableIndex < log.lastIndex; wait++) await clock.run(10);
  }
}

async function save({ clock }: World, { snapshots, log }: Recovered, index: number, position: number, start = 0) {
  const boundary = await during(clock, log.boundaryAt(index));
  const state = new TextEncoder().encode(JSON.stringify({ applied: index, start }));
  const place = {
    index,
    term: 1,
    position,
    logTimeMs: 1000,
    previousChecksum: boundary?.previousChecksum ?? 0,
    stateDigest: index,
  };
  return during(clock, snapshots.save(place, state));
}

const headOf = (segment: number): number => segment * SMALL_SEGMENT_BYTES + BLOCK_BYTES;

describe('recovery of a replica', () => {
  test('the log begins where its files begin: a trim that the newest snapshot does not know of yet', async () => {
    const at = world();
    const first = await open(at);
    await fill(at, first, 4);
    await save(at, first, 1, headOf(1));
    await save(at, first, 2, headOf(2));
    await save(at, first, 3, headOf(3));
    await during(at.clock, first.log.trimTo(SMALL_SEGMENT_BYTES));
    await close(at, first);
    const derived = new Derived();
    derived.start = headOf(1);
    const again = await open(at, derived);
    expect(again.log.start).toMatchObject({ index: 1, position: headOf(1) });
    expect(again.applied).toEqual({ index: 3, position: headOf(3) });
    expect(again.groupIndex.startIndex).toBe(1);
    expect(again.log.lastIndex).toBe(4);
  });

  test('without the snapshot at its first segment a trimmed log is refused, not restarted somewhere', async () => {
    const at = world();
    const first = await open(at);
    await fill(at, first, 4);
    await save(at, first, 1, headOf(1));
    const later = await save(at, first, 3, headOf(3));
    await during(at.clock, first.log.trimTo(SMALL_SEGMENT_BYTES));
    await during(at.clock, first.snapshots.removeBefore(later.position));
    await close(at, first);
    await expect(open(at)).rejects.toThrow(/snapshot at the head of the oldest segment/);
  });

  // The group at the head of segment 1 is lost. The next one may be smaller, and then it still belongs to segment 0.
  test('raft recover removes the snapshot at a segment head that the log does not reach', async () => {
    const at = world();
    const first = await open(at);
    await fill(at, first, 2);
    await save(at, first, 1, headOf(1));
    await close(at, first);
    const [, ...later] = (await during(at.clock, at.disk.list(`${DIRECTORY}/commitlog`))).sort();
    for (const name of later) await during(at.clock, at.disk.remove(`${DIRECTORY}/commitlog/${name}`));
    const again = await open(at, new Derived(), 'sync', true);
    expect(again.log.lastIndex).toBe(1);
    expect(again.snapshots.list()).toEqual([]);
  });

  test('an emptied commitlog directory is refused from the first synced group on', async () => {
    const at = world();
    const first = await open(at);
    await fill(at, first, 1);
    const durable = new DurableState(first.hardState, () => undefined);
    durable.noteDurableEnd(first.log.syncedPosition);
    await at.clock.run(50);
    await during(at.clock, at.disk.remove(`${DIRECTORY}/commitlog`));
    await during(at.clock, at.disk.remove(`${DIRECTORY}/raft/last-write`));
    at.disk.kill();
    await expect(open(at)).rejects.toThrow(/segment files are missing/);
  });
});

describe('asynchronous flush', () => {
  test('after a restart of the machine the replica refuses to start: it may have lost what it acknowledged', async () => {
    const at = world();
    const first = await open(at, new Derived(), 'async');
    await fill(at, first, 1);
    at.disk.crash();
    await expect(open(at, new Derived(), 'async')).rejects.toThrow(/running with flush=async/);
    await expect(open(at, new Derived(), 'sync')).rejects.toThrow(/running with flush=async/);
  });

  test('after a restart of the process it goes on, and proves everything again, also when it flushes synchronously from now on', async () => {
    const at = world();
    const first = await open(at, new Derived(), 'async');
    await fill(at, first, 3);
    at.disk.kill();
    const again = await open(at, new Derived(), 'sync');
    expect(again.log.lastIndex).toBe(3);
    expect(again.log.recovery.rewrittenBytes).toBeGreaterThan(9_000_000);
    at.disk.crash();
    const third = await open(at, new Derived(), 'sync');
    expect(third.log.lastIndex).toBe(3);
  });

  test('after a clean stop the machine may restart', async () => {
    const at = world();
    const first = await open(at, new Derived(), 'async');
    await fill(at, first, 2);
    const durable = new DurableState(first.hardState, () => undefined);
    await during(at.clock, first.log.close());
    expect(first.log.syncedPosition).toBe(first.log.endPosition);
    await during(at.clock, durable.saveClean(first.log.syncedPosition));
    at.disk.crash();
    const again = await open(at, new Derived(), 'async');
    expect(again.log.lastIndex).toBe(2);
  });
});

/**
 * A peer's snapshot at the head of segment 5, and the replica that gets it, with two groups, a recorded durable end and
 * a snapshot.
 */
async function behind(at: World) {
  const peer = world();
  const peerStore = await during(peer.clock, SnapshotStore.open(peer.disk, '/snapshot'));
  const state = new TextEncoder().encode(JSON.stringify({ applied: 50, start: 0 }));
  const place = { index: 50, term: 1, position: headOf(5), logTimeMs: 1000, previousChecksum: 9, stateDigest: 50 };
  const meta = await during(peer.clock, peerStore.save(place, state));
  const file = peer.disk.peek(`/snapshot/${String(headOf(5)).padStart(20, '0')}-50`);
  const own = await open(at);
  await fill(at, own, 2);
  await save(at, own, 1, headOf(1));
  const failures: unknown[] = [];
  const durable = new DurableState(own.hardState, (error) => failures.push(error));
  durable.noteDurableEnd(own.log.syncedPosition);
  await at.clock.run(50);
  const raft = new Raft(
    {
      id: 1,
      membership: { voters: [1, 2, 3], learners: [], outgoing: null },
      electionTimeoutMs: 600,
      heartbeatIntervalMs: 100,
      maxInflightMessages: 16,
      maxInflightBytes: 1024 * 1024,
      maxAppendBytes: 1024 * 1024,
      maxUncommittedBytes: 1024 * 1024,
      random: () => 0.5,
    },
    { term: 1, votedFor: 0 },
    own.groupIndex,
    0,
  );
  raft.tick(0);
  let installed = false;
  const installer = new SnapshotInstaller({
    disk: at.disk,
    directory: `${DIRECTORY}/raft`,
    store: own.snapshots,
    log: own.log,
    raft,
    stateMachine: own.stateMachine,
    derived: own.derived,
    notifyWritten: () => undefined,
    exclusive: (work) => work(),
    lacksSpace: () => undefined,
    pauseApply: () => undefined,
    lowerDurableEnd: (end) => durable.lowerDurableEnd(end),
    installed: () => {
      installed = true;
    },
    failed: (error) => failures.push(error),
  });
  const begin = (index = 50): void => {
    raft.step({ type: 'snapshotRequest', from: 2, to: 1, term: 1, index, lastTerm: 1 });
    const { install } = raft.takeEffects();
    if (install !== null) installer.begin(install);
  };
  const slice = (offset: number, sizeBytes: number, index = 50): void => {
    const bytes = file.subarray(offset, offset + sizeBytes);
    const head = new Uint8Array(SNAPSHOT_SLICE_HEAD_BYTES);
    const position = headOf(5);
    encodeSnapshotSlice(
      { term: 1, index, lastTerm: 1, position, offset, totalBytes: file.length, checksum: crc32(bytes) },
      head,
      0,
    );
    installer.slice(2, head, bytes);
  };
  return { own, meta, file, raft, installer, begin, slice, failures, isInstalled: () => installed };
}

test('a hard state that is gone beside a log is no new one: a vote could be given twice', async () => {
  const at = world();
  const first = await open(at);
  await fill(at, first, 1);
  await close(at, first);
  at.disk.poke(`${DIRECTORY}/raft/hard-state`, 0, new Uint8Array(8192));
  await expect(open(at)).rejects.toThrow(HardStateCorrupt);
});

test('killed at any step of its first start and its first entry, a replica starts', async () => {
  for (let step = 1, died = true; died; step++) {
    const at = world();
    const hasDied = endAtStep(at, step, () => at.disk.kill());
    const first = open(at).then(async (replica) => {
      await fill(at, replica, 1);
      await close(at, replica);
    });
    first.catch(() => undefined);
    await at.clock.run(1000);
    at.disk.fault = () => null;
    died = hasDied();
    await open(at);
  }
});

describe('installation of a state from the leader', () => {
  test.each(['a newer snapshot', 'a stop'])(
    '%s just before the restore lets it end with state and core in step',
    async (event) => {
      const at = world();
      const { own, raft, installer, begin, slice, file, failures, isInstalled } = await behind(at);
      const seen: unknown[] = [];
      let stopped = Promise.resolve(true);
      const load = own.snapshots.load.bind(own.snapshots);
      own.snapshots.load = (meta) => {
        seen.push([own.stateMachine.value.applied, raft.commitIndex, isInstalled()]);
        if (event === 'a stop') stopped = installer.stop().then(isInstalled);
        else {
          begin(60);
          slice(0, 60, 60);
        }
        return load(meta);
      };
      const before = [own.stateMachine.value.applied, raft.commitIndex, false];
      begin();
      slice(0, file.length);
      await at.clock.run(500);
      expect(seen).toEqual([before]);
      expect([own.stateMachine.value.applied, raft.commitIndex, await stopped, failures]).toEqual([50, 50, true, []]);
    },
  );

  test('a failure of the restore ends the replica, and the next start finds the new state', async () => {
    const at = world();
    const { own, begin, slice, file, failures, isInstalled } = await behind(at);
    const failure = new Error('out of memory');
    own.stateMachine.restore = () => {
      throw failure;
    };
    begin();
    slice(0, file.length);
    await at.clock.run(500);
    expect([failures, isInstalled()]).toEqual([[failure], false]);
    at.disk.kill();
    expect((await open(at)).stateMachine.value.applied).toBe(50);
  });

  test('log, state and core stand at the boundary; a restart finds them there', async () => {
    const at = world();
    const { own, meta, raft, begin, slice, file, failures, isInstalled } = await behind(at);
    await during(at.clock, own.snapshots.save({ ...meta, index: 60, position: headOf(6) }, new Uint8Array(0)));
    begin();
    slice(0, 60);
    slice(60, file.length);
    await at.clock.run(500);
    expect(failures).toEqual([]);
    // Snapshots of the former log do not belong to the new one, also if they are newer.
    expect(own.snapshots.list()).toEqual([meta]);
    expect(isInstalled()).toBe(true);
    expect(raft.commitIndex).toBe(50);
    expect(own.stateMachine.value.applied).toBe(50);
    expect(own.log.start).toMatchObject({ index: 50, position: headOf(5) });
    await at.clock.run(100);
    at.disk.kill();
    const again = await open(at);
    expect(again.log.start).toMatchObject({ index: 50, position: headOf(5) });
    expect(again.applied).toEqual({ index: 50, position: headOf(5) });
  });

  test('interrupted at any step, the next start finds the old log, the new state, or nothing, and never refuses', async () => {
    const found = new Set<number>();
    for (let step = 1; step < 200; step++) {
      const at = world();
      const rig = await behind(at);
      const hasDied = endAtStep(at, step, () => at.disk.crash(() => true));
      rig.begin();
      rig.slice(0, rig.file.length);
      await at.clock.run(300);
      at.disk.fault = () => null;
      const died = hasDied();
      if (!died) at.disk.kill();
      const again = await open(at);
      found.add(again.log.lastIndex);
      expect([0, 2, 50]).toContain(again.log.lastIndex);
      expect(again.applied.index).toBeLessThanOrEqual(again.log.lastIndex);
      if (again.log.lastIndex !== 2) expect(again.hardState.load()?.durableEndPosition).toBe(0);
      if (!died) break;
    }
    expect([...found].sort((a, b) => a - b)).toEqual([0, 2, 50]);
  });

  /**
   * The process may be killed between the removal of the note and the sync of its directory. The next process finds no
   * note, catches up and acknowledges entries. If a power loss then restored the note, the following start would remove
   * the log.
   */
  test('killed at any step, what the next start acknowledges outlives a power loss', async () => {
    let step = 1;
    for (let died = true; died; step++) {
      const at = worldWithoutLuck();
      const rig = await behind(at);
      const hasDied = endAtStep(at, step, () => at.disk.kill(() => true));
      rig.begin();
      rig.slice(0, rig.file.length);
      await at.clock.run(300);
      at.disk.fault = () => null;
      died = hasDied();
      if (!died) at.disk.kill();
      const next = await open(at);
      await fill(at, next, 1);
      const acknowledged = next.log.durableIndex;
      at.disk.crash(() => false);
      expect((await open(at)).log.lastIndex, `killed at step ${step}`).toBeGreaterThanOrEqual(acknowledged);
    }
    expect(step).toBeGreaterThan(5);
  });

  // Otherwise the status, and with it `verify`, would report the digest of the new state with the index of the old one.
  test('the state changes in one step with the index that it belongs to', async () => {
    const at = world();
    const { own, begin, slice, file, isInstalled } = await behind(at);
    const restore = own.stateMachine.restore.bind(own.stateMachine);
    const installedAfter: boolean[] = [];
    own.stateMachine.restore = (state) => {
      // Two microtasks take less time than any file operation.
      queueMicrotask(() => queueMicrotask(() => installedAfter.push(isInstalled())));
      return restore(state);
    };
    begin();
    slice(0, file.length);
    await at.clock.run(500);
    expect(installedAfter).toEqual([true]);
  });

  test('a slice of another state means that the one begun will never be whole: it is given up and asked for again', async () => {
    const at = world();
    const { raft, begin, slice, failures } = await behind(at);
    begin();
    slice(0, 60);
    slice(0, 60, 70);
    await at.clock.run(200);
    raft.step({ type: 'snapshotRequest', from: 2, to: 1, term: 1, index: 70, lastTerm: 1 });
    expect(raft.takeEffects().install).toMatchObject({ index: 70 });
    expect(failures).toEqual([]);
  });

  /**
   * If the leader loses leadership while it sends a snapshot, and then deletes the snapshot, the transfer ends without
   * a message. The new leader may have no reason to send a snapshot. The follower must not ignore its other messages
   * forever.
   */
  test('a transfer that goes on no more is given up, and the leader of now is answered', async () => {
    const at = world();
    const { raft, begin, slice, installer, failures } = await behind(at);
    begin();
    slice(0, 60);
    const answers = (): readonly Message[] => {
      const place = { prevIndex: 0, prevTerm: 0, firstIndex: 1, lastIndex: 0, commitIndex: 0 };
      raft.step({ type: 'appendRequest', from: 3, to: 1, term: 2, ...place, groups: [] });
      return raft.takeEffects().messages;
    };
    for (let second = 0; second < 30; second++) {
      if (second < 5) expect(answers()).toEqual([]);
      if (second < 5) expect(installer.isBusy).toBe(true);
      await at.clock.run(1000);
      installer.tick(at.clock.monotonicMs());
    }
    await at.clock.run(100);
    expect(answers().at(-1)).toMatchObject({ type: 'appendResponse', to: 3, success: true });
    expect(installer.isBusy).toBe(false);
    expect(failures).toEqual([]);
  });

  test('slices that arrive faster than the disk takes them are bounded', async () => {
    const at = world();
    const { begin, installer, raft } = await behind(at);
    begin();
    const big = new Uint8Array(1024 * 1024);
    const head = new Uint8Array(SNAPSHOT_SLICE_HEAD_BYTES);
    let copies = 0;
    const counted = new Proxy(big, {
      get: (target, key) => {
        if (key === 'slice') copies++;
        const value = Reflect.get(target, key) as unknown;
        return typeof value === 'function' ? value.bind(target) : value;
      },
    });
    for (let i = 0; i < 100; i++) {
      encodeSnapshotSlice(
        {
          term: 1,
          index: 50,
          lastTerm: 1,
          position: headOf(5),
          offset: i * big.length,
          totalBytes: 2 ** 30,
          checksum: 1,
        },
        head,
        0,
      );
      installer.slice(2, head, counted);
    }
    expect(copies).toBe(64);
    await at.clock.run(200);
    expect(raft.role).toBe('follower');
  });
});

test('a decision to go on alone that was carried out does not come back with a power loss', async () => {
  const at = worldWithoutLuck();
  const before = await open(at);
  await during(at.clock, before.hardState.save({ ...NOTHING_STORED, term: 1 }));
  await close(at, before);
  await during(at.clock, writeRecoverNote(at.disk, DIRECTORY, { reason: 'two machines burnt' }));
  at.disk.fault = ({ operation }) => {
    if (operation === 'syncDirectory') at.disk.kill(() => true);
    return null;
  };
  void removeRecoverNote(at.disk, DIRECTORY);
  await at.clock.run(100);
  at.disk.fault = () => null;
  await open(at);
  at.disk.crash(() => false);
  expect(await during(at.clock, readRecoverNote(at.disk, DIRECTORY))).toBeNull();
});
