import { crc32 } from '../../base/crc.ts';
import type { Clock } from '../../io/clock.ts';
import type { Disk } from '../../io/disk.ts';
import { CommitLog } from '../../log/commit-log.ts';
import { FlushLost, HardStateCorrupt, IdentityLost, LogCorrupt, LogShortened } from '../../log/errors.ts';
import { BLOCK_BYTES } from '../../log/layout.ts';
import { HardStateFile, type StoredHardState } from '../../log/metadata/hard-state.ts';
import type { SnapshotMeta } from '../../log/metadata/snapshot-format.ts';
import { SnapshotStore } from '../../log/metadata/snapshot-store.ts';
import { type RingOptions, WriteRecorder, type WriteRecorderOptions } from '../../log/recovery/write-recorder.ts';
import { segmentFilesIn } from '../../log/segments/segment.ts';
import type { SegmentReuse } from '../../log/segments/spare-segments.ts';
import type {
  CommitLogHandlers,
  CommitLogOptions,
  FlushMode,
  HotTailOptions,
  LogBoundary,
  RecoveryDamage,
} from '../../log/types.ts';
import { GroupIndex } from '../../raft/group-index.ts';
import type { DerivedFiles } from '../derived.ts';
import { withMembership } from '../driver.ts';
import { bufferedBootOf, higherFloor, NOTHING_STORED, type VoteFloor, withBufferedBoot } from '../durable-state.ts';
import { decodeMembership, type GroupMembership } from '../membership/membership.ts';
import { discardHalfInstalled, removeInstallNote } from '../snapshots/snapshot-transfer.ts';
import type { StateMachine } from '../types.ts';
import { lostHeads } from './lost-start.ts';
import { undoOlderRun } from './older-run.ts';
import { UNKNOWN_END } from './unknown-end.ts';

export interface RecoverOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly directory: string;
  readonly clusterId: string;
  readonly segmentBytes: number;
  readonly hotTail: HotTailOptions;
  readonly flush: FlushMode;
  readonly asyncFlushMs: number;
  readonly reserveBytes?: number;
  readonly holeWriteBytes?: number;
  readonly fillScale?: number | undefined;
  readonly reuse?: SegmentReuse;
  readonly ring?: RingOptions;
  /** Whether the restored state allows compressed segments. */
  mayCompress?(): boolean;
  /** An operator decided that this replica continues alone with the data that it has (`raft recover`). */
  readonly forced?: boolean;
  /** Why the data in this directory is known not to be the group's log any more. */
  readonly distrusted?: string | undefined;
  /** This incarnation has stored entries or formed the group, so its term and vote must exist. */
  readonly hasVoted?: boolean;
  /**
   * Index of the newest membership recorded outside the log (meta.json). A log that ends before it has lost its end.
   * Default: none.
   */
  readonly newestMembershipIndex?: number;
  readonly stateMachine: StateMachine;
  readonly derived: DerivedFiles;
  readonly logHandlers: CommitLogHandlers;
  /** Fetches damaged data from the peers before this replica relies on it. Without it, recovery fails on damage. */
  readonly repair?: RecoveryRepair;
  /** Repeats a step that a full disk has refused. Without it, recovery fails then. */
  withSpace?<T>(step: () => Promise<T>): Promise<T>;
  /** Reports each newer membership in the restored state or in the log. It names the peers to ask. */
  onMembership?(index: number, membership: GroupMembership): void;
}

export interface RecoveryRepair {
  /** Peers may fetch snapshots from now on. */
  opened(store: SnapshotStore): void;
  recovering(damage: RecoveryDamage): Promise<void>;
  /** See CommitLogOptions.bridge. */
  bridging(damage: RecoveryDamage, laterIndex: number): Promise<boolean>;
  /** Fetches the snapshot at the log's start. @returns false when no peer has it */
  recoverSnapshot(store: SnapshotStore, position: number): Promise<boolean>;
  /** The oldest segments are lost. @returns the first of their heads from which a peer can replace them; null: none */
  lostStart(heads: readonly LogBoundary[]): Promise<LogBoundary | null>;
}

export interface Recovered {
  readonly log: CommitLog;
  readonly hardState: HardStateFile;
  readonly snapshots: SnapshotStore;
  /** For the Raft core. */
  readonly groupIndex: GroupIndex;
  /** The last entry that the restored state includes; it is known to be committed. */
  readonly applied: { readonly index: number; readonly position: number };
  /**
   * The membership in the restored state, then those in the log after it. Empty: the group still has the membership
   * that it was formed with.
   */
  readonly memberships: readonly { readonly index: number; readonly membership: GroupMembership }[];
  /** See RecoverOptions.forced. */
  readonly isForced: boolean;
  /** The directory was copied since the last start, so this replica may have acknowledged entries that it lacks. */
  readonly isCopy: boolean;
}

/**
 * Recovers a replica at every start. It restores the newest whole snapshot, truncates the derived files to it, and
 * replays the log from there. If the derived files do not cover what the snapshot's state retains, it uses an older
 * snapshot and a longer replay. At the log's start, the log alone is enough.
 */
export async function recoverReplica(options: RecoverOptions): Promise<Recovered> {
  const { disk, directory, distrusted } = options;
  if (distrusted !== undefined) throw new IdentityLost(`${directory}: ${distrusted}`);

  for (const name of ['raft', 'snapshot']) await disk.mkdir(`${directory}/${name}`);
  const halfInstalled = await discardHalfInstalled(disk, directory);

  const hardState = await HardStateFile.open(disk, `${directory}/raft`);
  try {
    return await recoverWithHardState(options, hardState, halfInstalled);
  } catch (error) {
    await hardState.close();
    throw error;
  }
}

async function recoverWithHardState(
  options: RecoverOptions,
  hardState: HardStateFile,
  halfInstalled: boolean,
): Promise<Recovered> {
  const { disk, directory, derived } = options;
  const before = hardState.load();
  // A hard state is always saved before an entry is stored or a snapshot installed.
  const gone = new HardStateCorrupt(
    `${directory}: the file with the votes of this replica is missing, but the log has entries`,
  );
  if (before === null && (halfInstalled || options.hasVoted === true)) throw gone;

  const stored = before ?? NOTHING_STORED;
  const bootId = await disk.bootId();
  const bufferedBoot = bufferedBootOf(stored);
  const tailLost = bufferedBoot !== null && bufferedBoot !== bootId;
  if (tailLost && options.forced !== true) {
    throw new FlushLost(
      `${directory}: the machine stopped while this replica was running with flush=async. Acknowledged messages may be missing here, so the replica must not vote. If a majority of the group is in this state, run 'ledgermq raft recover'.`,
    );
  }

  const snapshots = await SnapshotStore.open(disk, `${directory}/snapshot`);
  options.repair?.opened(snapshots);

  let durableEndPosition = stored.durableEndPosition;
  if (halfInstalled) {
    await derived.truncateFrom(0);
    // Waits for removals in the background: without the note, nothing says that those files belong to another log.
    await derived.sync();
    durableEndPosition = 0;
    await hardState.save({ ...stored, durableEndPosition, recordsWrites: false });
    await removeInstallNote(disk, `${directory}/raft`);
  }

  const start = await startOf(disk, directory, snapshots, options.segmentBytes, options.repair);

  // The operator's decision is to continue with the existing data.
  const isForced = options.forced === true;
  const hasRecords = stored.recordsWrites === true && !halfInstalled && !tailLost;
  const isRecorded = hasRecords && !isForced;
  const trusts = trustOf(hasRecords, isForced);
  const lastRunWasBuffered = bufferedBoot !== null;
  const findings: Findings = { snapshots, start, durableEndPosition, isForced, trusts, lastRunWasBuffered, tailLost };

  if (hasRecords) {
    const open = (): Promise<OpenedLog> => openNewest(options, { ...findings, keepsHiddenRing: true });
    await undoOlderRun({ disk, directory: `${directory}/raft`, hardState, open });
    durableEndPosition = (hardState.load() ?? stored).durableEndPosition;
  }

  const { log, recorder, restored, groupIndex, memberships } = await openNewest(options, {
    ...findings,
    durableEndPosition,
  });
  if (before === null && log.lastIndex > 0) {
    await log.close();
    throw gone;
  }

  const hasLostEnd = log.recovery.voteFloor > 0 || isForced;
  // Other entries will take the places of the lost ones. A snapshot that includes lost entries would then not belong to
  // the log: the next start would verify the log from there, and replicas behind the log's start would get a wrong
  // state. A snapshot at the head of the next segment includes nothing that is lost, but after a loss, more entries may
  // come before that head.
  await snapshots.removeAfter(log.lastIndex, hasLostEnd ? log.endPosition : undefined);

  // Under a vote floor, the log ends before its recorded durable end, and a leader will overwrite the damage there.
  if (hasLostEnd) durableEndPosition = Math.min(durableEndPosition, log.endPosition);

  const isEndKnown = !isRecorded || recorder.found.end !== null;
  const membershipIndex = isForced ? 0 : (options.newestMembershipIndex ?? 0);
  const isCopy = !isForced && stored.fileId !== undefined && stored.fileId !== hardState.id;
  const floor = isEndKnown && !isCopy ? floorOf(log, membershipIndex, isRecorded) : UNKNOWN_END;

  // Save the record of the log's end before the hard state says that there is one. A record that shows missing entries
  // is not overwritten.
  const isWhole = isEndKnown && !log.recovery.isShortened;
  if (isWhole) await log.acceptEnd();
  const recordsWrites = isWhole || isRecorded;
  const run = { ...stored, durableEndPosition, recordsWrites, fileId: hardState.id };
  await markRun(hardState, run, options.flush === 'async' ? bootId : null, floor);

  const applied = { index: restored?.index ?? 0, position: restored?.position ?? BLOCK_BYTES };
  return { log, hardState, snapshots, groupIndex, applied, memberships, isForced, isCopy };
}

function trustOf(hasRecords: boolean, isForced: boolean): WriteRecorderOptions['trusts'] {
  if (!hasRecords) return 'nothing';
  return isForced ? 'copies' : 'all';
}

/** What recovery knows before it opens the log. */
interface Findings {
  readonly snapshots: SnapshotStore;
  /** null: the log begins with its very first entry. */
  readonly start: LogBoundary | null;
  readonly durableEndPosition: number;
  readonly isForced: boolean;
  readonly trusts: WriteRecorderOptions['trusts'];
  readonly lastRunWasBuffered: boolean;
  /** The machine stopped during a run with asynchronous flush. */
  readonly tailLost: boolean;
  /** See WriteRecorderOptions. */
  readonly keepsHiddenRing?: boolean;
}

interface OpenedLog extends Pick<Recovered, 'log' | 'groupIndex' | 'memberships'> {
  readonly recorder: WriteRecorder;
  /** The snapshot that was restored; null: none. */
  readonly restored: SnapshotMeta | null;
}

function openNewest(options: RecoverOptions, findings: Findings): Promise<OpenedLog> {
  return restoreAndOpen(options, findings, Number.MAX_SAFE_INTEGER).catch((error: unknown) => {
    // The newest snapshots include entries that the log has lost. Use an older one: a leader resends the entries.
    if (error instanceof LogShortened && error.endPosition !== null) {
      return restoreAndOpen(options, findings, error.endPosition);
    }
    throw error;
  });
}

/** Restores the newest usable snapshot at or before `maxPosition`, then opens the log and verifies it from there. */
async function restoreAndOpen(options: RecoverOptions, findings: Findings, maxPosition: number): Promise<OpenedLog> {
  const { disk, clock, directory, stateMachine, derived } = options;
  const { snapshots, start, durableEndPosition, isForced, trusts, lastRunWasBuffered, tailLost } = findings;

  const restored = await restoreState(snapshots, options, start, options.repair, maxPosition);
  await derived.dropUnclaimed();

  const groupIndex = new GroupIndex(
    start === null
      ? { startIndex: 0, startTerm: 0, startPosition: BLOCK_BYTES }
      : { startIndex: start.index, startTerm: start.term, startPosition: start.position },
  );

  const restoredMembership = stateMachine.membership?.() ?? null;
  const memberships: { index: number; membership: GroupMembership }[] = [];
  const found = (index: number, membership: GroupMembership): void => {
    memberships.push({ index, membership });
    options.onMembership?.(index, membership);
  };
  if (restoredMembership !== null) {
    found(restoredMembership.index, decodeMembership(restoredMembership.body));
  }

  const openRecorder = (): Promise<WriteRecorder> =>
    WriteRecorder.open({
      disk,
      directory: `${directory}/raft`,
      flush: options.flush,
      trusts,
      ring: options.ring,
      keepsHiddenRing: findings.keepsHiddenRing ?? false,
    });
  const recorder = await (options.withSpace?.(openRecorder) ?? openRecorder());

  const log = await CommitLog.open(
    {
      disk,
      clock,
      directory: `${directory}/commitlog`,
      clusterHash: crc32(new TextEncoder().encode(options.clusterId)),
      handlers: options.logHandlers,
      segmentBytes: options.segmentBytes,
      hotTail: options.hotTail,
      flush: options.flush,
      asyncFlushMs: options.asyncFlushMs,
      ...(options.reserveBytes === undefined ? {} : { reserveBytes: options.reserveBytes }),
      ...(options.holeWriteBytes === undefined ? {} : { holeWriteBytes: options.holeWriteBytes }),
      fillScale: options.fillScale,
      ...(options.reuse === undefined ? {} : { reuse: options.reuse }),
      start,
      verifyFrom: restored === null ? null : boundaryOf(restored),
      durableEndPosition: isForced ? 0 : durableEndPosition,
      lastRunWasBuffered,
      unsyncedTailLost: tailLost,
      endAccepted: isForced,
      mayCompress: options.mayCompress?.() ?? false,
      ...(options.repair === undefined ? {} : repairOf(options.repair)),
      spareDirectory: `${directory}/spare`,
      markDirectory: `${directory}/raft`,
      summaryDirectory: `${directory}/outline`,
      onSummary: (summary, endPosition) => groupIndex.appendSummary(summary, endPosition),
      onGroup: (group, lone) => {
        groupIndex.append(group);
        const { membership } = lone === null ? group : withMembership(group, 1, lone);
        if (membership !== undefined) found(group.lastIndex, membership as GroupMembership);
      },
    },
    recorder,
  );

  return { log, recorder, restored, groupIndex, memberships };
}

/**
 * The vote floor under which this replica starts: it may have acknowledged entries that its log has lost.
 * @param isRecorded the log's end is recorded: then a membership behind it was never acknowledged
 */
function floorOf({ recovery, lastIndex }: CommitLog, newestMembershipIndex: number, isRecorded: boolean): VoteFloor {
  const coversMembership = lastIndex >= newestMembershipIndex || recovery.voteFloor >= newestMembershipIndex;
  if (isRecorded || coversMembership) return recovery;
  return { voteFloor: newestMembershipIndex };
}

const repairOf = (repair: RecoveryRepair): Pick<CommitLogOptions, 'repair' | 'bridge'> => ({
  repair: (damage) => repair.recovering(damage),
  bridge: (damage, laterIndex) => repair.bridging(damage, laterIndex),
});

/**
 * Saves whether this run flushes asynchronously, and its vote floor. That must happen before this replica sends
 * anything, because a leader's first append overwrites the damage that the floor stands for. The first start always
 * saves. So entries without a hard state mean that it was lost, and that this replica could vote twice in a term.
 */
async function markRun(
  hardState: HardStateFile,
  stored: StoredHardState,
  bufferedBoot: string | null,
  found: VoteFloor,
): Promise<void> {
  const floor = higherFloor(stored, found);
  const known = hardState.load();

  const hasSameFloor = known !== null && floor.voteFloor === known.voteFloor;
  const hasSameEnd = known?.durableEndPosition === stored.durableEndPosition;
  const hasSameMarks = known?.recordsWrites === stored.recordsWrites && known?.fileId === stored.fileId;
  if (hasSameFloor && hasSameEnd && hasSameMarks && bufferedBootOf(stored) === bufferedBoot) return;

  await hardState.save({ ...withBufferedBoot(stored, bufferedBoot), ...floor });
}

/** @returns null when the log is replayed from its very first entry */
async function restoreState(
  snapshots: SnapshotStore,
  options: RecoverOptions,
  start: LogBoundary | null,
  repair: RecoveryRepair | undefined,
  newestPosition: number,
): Promise<SnapshotMeta | null> {
  const { stateMachine, derived } = options;
  const startPosition = start?.position ?? 0;

  let maxPosition = newestPosition;
  for (;;) {
    const found = await snapshots.loadNewest(maxPosition);
    if (found === null || found.meta.position < startPosition) break;

    const { position } = found.meta;
    await derived.truncateFrom(position);
    const isRestored = stateMachine.restore(found.state);
    // The log may start behind the start in the state: it was trimmed, or replaced by a peer's snapshot, after the
    // state was saved. The files are asked about each snapshot, because they may limit the replay by the newest one.
    const isCovered = derived.covers(Math.max(stateMachine.startPosition(), startPosition), position);
    if (isRestored && isCovered) return found.meta;

    if (position === startPosition) {
      // Entries before the log's start cannot be replayed, and are not needed. Remove them from the derived files.
      await derived.truncateFrom(0);
      stateMachine.restore(found.state);
      return found.meta;
    }

    maxPosition = position - 1;
  }

  // The snapshot's header was good, but its state is damaged: fetch it from a peer, once.
  if (start !== null && repair !== undefined) {
    const isFetched = await repair.recoverSnapshot(snapshots, startPosition);
    if (isFetched) return restoreState(snapshots, options, start, undefined, newestPosition);
  }
  if (start !== null) throw new LogCorrupt(startPosition, 'no whole snapshot at or behind the start of the log');

  await derived.truncateFrom(0);
  stateMachine.clear();
  return null;
}

/**
 * Finds the log's start: its oldest segment. The files decide and not the state, which may be older than the last trim.
 * Segments are deleted only up to a snapshot that is safe. So the oldest one has a snapshot, or an interrupted trim has
 * announced a later start. If the oldest files were lost and a peer has them, the log starts with those, and recovery
 * repairs them.
 */
async function startOf(
  disk: Disk,
  directory: string,
  snapshots: SnapshotStore,
  segmentBytes: number,
  repair: RecoveryRepair | undefined,
): Promise<LogBoundary | null> {
  const heads = snapshots.list().filter((meta) => meta.position % segmentBytes === BLOCK_BYTES);
  const names = await disk.list(`${directory}/commitlog`);
  const [oldest = null] = segmentFilesIn(names).keys();
  if (oldest === 0) return null;

  // Without segments, the log is new, or was replaced by a peer's snapshot.
  if (oldest === null) {
    const newest = heads.at(-1);
    return newest === undefined ? null : boundaryOf(newest);
  }

  const summaries = await disk.list(`${directory}/outline`);
  const lost = lostHeads(summaries, heads.map(boundaryOf), oldest);
  const earlier = lost.length > 0 && repair !== undefined ? await repair.lostStart(lost) : null;
  if (earlier !== null) return earlier.index === 0 ? null : earlier;

  const headPosition = oldest + BLOCK_BYTES;
  const head = heads.find((meta) => meta.position === headPosition) ?? snapshots.interruptedTrim(oldest);
  if (head !== undefined) return boundaryOf(head);

  const isFetched = await repair?.recoverSnapshot(snapshots, headPosition);
  if (isFetched === true) return startOf(disk, directory, snapshots, segmentBytes, undefined);
  throw new LogCorrupt(oldest, 'the snapshot at the head of the oldest segment is gone');
}

function boundaryOf(meta: SnapshotMeta): LogBoundary {
  return { index: meta.index, term: meta.term, position: meta.position, previousChecksum: meta.previousChecksum };
}
