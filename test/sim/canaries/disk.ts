import { Producers } from '../../../src/broker/sending/produce/state/producers.ts';
import type { DiskFile } from '../../../src/io/disk.ts';
import type { Io } from '../../../src/io/io.ts';
import { HardStateFile, type StoredHardState } from '../../../src/log/metadata/hard-state.ts';
import { LogVerifier } from '../../../src/log/recovery/log-verifier.ts';
import { WriteRecorder } from '../../../src/log/recovery/write-recorder.ts';
import { SegmentStore } from '../../../src/log/segments/segment-store.ts';
import { RaftDriver } from '../../../src/replica/driver.ts';
import { Scrub } from '../../../src/replica/repair/scrub.ts';
import { GroupPeers } from '../../../src/server/cluster/group-peers.ts';
import { startBroker } from '../broker-process.ts';
import { RING } from '../ring-rot.ts';
import { type AnyMethod, type Canary, MANY_SNAPSHOTS, nothing, patch, together } from './canary.ts';

/** A disk that reports a log write as complete when it begins. */
function hastyDisk(io: Io): Io {
  return withLogFiles(io, (file, bytes, position) => {
    file.write(bytes.slice(), position).catch(() => {});
    return Promise.resolve();
  });
}

/** A disk that reports failed log writes as successful. */
function forgivingDisk(io: Io): Io {
  return withLogFiles(io, (file, bytes, position) => file.write(bytes, position).catch(() => {}));
}

/** The same disk with a different write() for the segments and the ring. */
function withLogFiles(io: Io, write: (file: DiskFile, bytes: Uint8Array, position: number) => Promise<void>): Io {
  const disk = Object.create(io.disk) as Io['disk'];
  for (const name of [
    'mkdir',
    'list',
    'exists',
    'rename',
    'remove',
    'syncDirectory',
    'space',
    'bootId',
    'allocateAligned',
  ] as const) {
    Object.defineProperty(disk, name, { value: (io.disk[name] as AnyMethod).bind(io.disk) });
  }
  disk.open = async (path, options) => {
    const file = await io.disk.open(path, options);
    if (!(path.includes('/commitlog/') || path === RING) || options.durable !== true) return file;
    return {
      path: file.path,
      alignmentBytes: file.alignmentBytes,
      write: (bytes, position) => write(file, bytes, position),
      read: (into, position) => file.read(into, position),
      sync: () => file.sync(),
      truncate: (sizeBytes) => file.truncate(sizeBytes),
      sizeBytes: () => file.sizeBytes(),
      identity: () => file.identity(),
      close: () => file.close(),
    };
  };
  return { ...io, disk };
}

/** Bugs that acknowledge data before it is durable, or that trust the disk without a check. */
export const DISK_CANARIES: readonly Canary[] = [
  {
    name: 'a follower acknowledges on receipt',
    breaks: 'no append reply before its write is synced',
    caughtBy: ['not synced'],
    plant: () =>
      patch(
        RaftDriver.prototype,
        'stepAppend',
        (original) =>
          function (
            this: RaftDriver,
            message: { lastIndex: number; term: number; groups: unknown },
            bytes: Uint8Array,
          ) {
            const fault = original.call(this, message, bytes);
            if (fault === null && bytes.length > 0) this.stored(message.lastIndex, message.term);
            return fault;
          },
      ),
  },
  {
    name: 'an unsynced write counts',
    breaks: 'synced before it is acknowledged',
    caughtBy: ['not synced', 'uncommitted shown'],
    plant: nothing,
    startBroker: (io, ...rest) => startBroker(hastyDisk(io), ...rest),
  },
  {
    name: 'a vote is spoken before it is on the disk',
    breaks: 'term and vote on stable storage before they are spoken of',
    caughtBy: ['not synced'],
    plant: () =>
      patch(
        HardStateFile.prototype,
        'save',
        (original) =>
          function (this: HardStateFile, ...args: never[]) {
            (original.apply(this, args) as Promise<void>).catch(() => {});
            return Promise.resolve();
          },
      ),
  },
  {
    name: 'a failed write counts',
    breaks: 'a failed write poisons the store',
    caughtBy: ['no damage', 'not synced', 'uncommitted shown', 'Error', 'AssertionError'],
    faults: ['diskError'],
    plant: nothing,
    startBroker: (io, ...rest) => startBroker(forgivingDisk(io), ...rest),
  },
  {
    name: 'a write that found no room in a hole of the file counts',
    breaks: 'a full disk delays acknowledgements, but loses nothing',
    caughtBy: ['no damage', 'not synced', 'uncommitted shown', 'AssertionError'],
    faults: ['diskFull'],
    plant: () =>
      patch(
        SegmentStore.prototype,
        'append',
        (original) =>
          async function (this: SegmentStore, ...args: never[]) {
            await original.apply(this, args);
            return true;
          },
      ),
  },
  {
    name: 'a restart forgets its last term',
    breaks: 'term and vote survive every crash',
    caughtBy: ['went back', 'two leaders', 'not synced'],
    faults: ['transfer', 'kill', 'frozenDisk', 'slowDisk'],
    plant: () =>
      patch(
        HardStateFile.prototype,
        'load',
        (original) =>
          function (this: HardStateFile) {
            const stored = original.call(this) as StoredHardState | null;
            return stored === null ? null : { ...stored, term: Math.max(0, stored.term - 1), votedFor: 0 };
          },
      ),
  },
  {
    name: 'a repair that writes nothing',
    breaks: 'what was repaired is read back before it counts',
    caughtBy: ['not live', 'AssertionError'],
    faults: ['rot'],
    plant: () => patch(LogVerifier.prototype, 'rewrite', () => () => Promise.resolve()),
  },
  {
    name: 'nobody looks for damage',
    breaks: 'what is damaged on a disk is found and repaired while a good copy is left',
    caughtBy: ['not identical', 'not live'],
    faults: ['rot'],
    plant: () => patch(Scrub.prototype, 'start', () => () => {}),
  },
  {
    name: 'a restored state lacks what producers have sent',
    breaks: 'the state after recovery is that of a replica that never fell',
    caughtBy: ['state differs', 'readers disagree', 'duplicated', 'not identical'],
    config: MANY_SNAPSHOTS,
    faults: ['kill'],
    plant: () => patch(Producers.prototype, 'restore', () => () => {}),
  },
  {
    name: 'a log that has lost its end passes for whole',
    breaks: 'a replica that may have lost what it acknowledged does not decide by what is left',
    caughtBy: ['state differs', 'readers disagree', 'lost', 'not identical', 'LogDiverged'],
    faults: ['lostEnd'],
    plant: () =>
      together(
        patch(WriteRecorder, 'open', () => async () => null),
        patch(
          HardStateFile.prototype,
          'load',
          (original) =>
            function (this: HardStateFile) {
              const stored = original.call(this) as StoredHardState | null;
              return stored && { ...stored, recordsWrites: false };
            },
        ),
      ),
  },
  {
    name: 'old bytes in a reused file count as log',
    breaks: 'a torn write is told from damage in the file of a deleted segment, too',
    caughtBy: ['no damage', 'not live', 'not identical', 'LogCorrupt'],
    faults: ['powerLoss'],
    workloads: ['reuse'],
    plant: () => patch(SegmentStore.prototype, 'findOldBytes', () => async () => {}),
  },
  {
    name: 'a reused file keeps old bytes in its unused rest',
    breaks: 'a complete segment has the same bytes on all replicas',
    caughtBy: ['no damage', 'not live', 'not identical', 'LogCorrupt'],
    workloads: ['reuse'],
    faults: ['kill'],
    plant: () => patch(SegmentStore.prototype, 'prepare', () => SegmentStore.prototype.isFilled),
  },
  {
    name: 'a replica that lost its end hears one other voter only',
    breaks: 'the newest known membership decides who must be heard before a vote floor goes down',
    caughtBy: ['state differs', 'readers disagree', 'lost', 'not identical', 'LogDiverged'],
    faults: ['lostEnd'],
    plant: () =>
      patch(
        GroupPeers.prototype,
        'otherVoters',
        (original) =>
          function (this: GroupPeers) {
            return original.call(this).slice(-1);
          },
      ),
  },
];
