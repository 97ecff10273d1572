import type { ArchivedGroup, LogEnd } from '../../archive/read-log.ts';
import { LogWriter, runsOf } from '../../archive/restore/log-writer.ts';
import { LevelOf } from '../../broker/admin/settings/state/feature-level.ts';
import { encodeCommand } from '../../broker/state/commands.ts';
import type { BrokerStateMachine } from '../../broker/state/state-machine.ts';
import type { BrokerConfig } from '../../config.ts';
import { isOutOfSpace } from '../../io/disk.ts';
import type { Io } from '../../io/io.ts';
import { sleep } from '../../io/waits.ts';
import { BLOCK_BYTES } from '../../log/layout.ts';
import { baseOf } from '../../log/segments/segment.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import { Applier } from '../../replica/applier.ts';
import type { DerivedFiles } from '../../replica/derived.ts';
import { NOTHING_STORED } from '../../replica/durable-state.ts';
import { encodeMembership } from '../../replica/membership/membership.ts';
import type { Recovered } from '../../replica/recovery/recover.ts';
import { Snapshots } from '../../replica/snapshots/snapshots.ts';
import { EntryType } from '../../replica/types.ts';
import type { LogPoint, Takeover } from '../handover.ts';

/** Of a segment. The other site leaves a quarter of one free when its disks are fullest. */
const STEP_SHARE = 1 / 16;
/** Longer than the compression of the largest segment. */
const FREEING_MS = 120_000;
const FREEING_POLL_MS = 20;

/** The recovered files of a data directory. */
export interface OpenFiles extends Recovered {
  readonly state: BrokerStateMachine;
  readonly derived: DerivedFiles;
}

export interface FollowedLogPorts {
  readonly io: Io;
  readonly config: BrokerConfig;
  /** Accepts a log that has lost its end, because the archive has that. Rejects with LogRefused or a DiskError. */
  openFiles(): Promise<OpenFiles>;
  readonly onEvent: ReportEvent;
}

/** What the replicas of a promoted group append to their logs. */
export type Promotion = Pick<Takeover, 'term' | 'epoch' | 'isComplete' | 'isSuspended' | 'keepsOffsets' | 'members'> & {
  readonly generation: number;
};

/**
 * The log and the state of a standby replica. Everything in the archive is committed, so it is applied at once.
 * Snapshots and trims happen as on a member. All methods reject with LogCorrupt or a DiskError.
 */
export class FollowedLog {
  readonly files: OpenFiles;
  readonly #ports: FollowedLogPorts;
  readonly #writer: LogWriter;
  readonly #applier: Applier;
  readonly #snapshots: Snapshots;
  /** The log's starts, each with an entry after which it holds. The first one is the newest that was found durable. */
  readonly #trims: { readonly index: number; readonly start: number }[];
  /** While space is being freed: the free bytes at the last look, and until when further ones must come. */
  #freeing: { readonly freeBytes: number; readonly untilMs: number } | null = null;
  #failure: { readonly error: unknown } | null = null;
  #wake: () => void = () => undefined;

  constructor(files: OpenFiles, ports: FollowedLogPorts) {
    const { io, config, onEvent } = ports;
    const { clock, scheduler } = io;
    const { log, state: stateMachine, derived, applied } = files;
    const common = {
      clock,
      scheduler,
      log,
      stateMachine,
      segmentBytes: log.verifier.segmentBytes,
      failed: (error: unknown) => this.abort(error),
    };
    this.files = files;
    this.#ports = ports;
    this.#writer = new LogWriter(log, io, `${config.dataDir}/commitlog`);
    this.#snapshots = new Snapshots({
      ...common,
      store: files.snapshots,
      derived,
      intervalBytes: config.snapshotIntervalBytes,
      appliedPosition: () => this.#applier.endPosition,
      applyMs: () => this.#applier.workedMs,
      restsAt: (index) => index === this.#applier.appliedIndex && index === log.lastIndex,
      startTrimmed: () => undefined,
      onEvent,
    });
    this.#applier = new Applier(
      {
        ...common,
        segmentWaits: () => this.#snapshots.lag(),
        segmentStarts: (index, logTimeMs, base) => {
          stateMachine.onSegmentStart(base);
          this.#snapshots.segmentStarts(index, logTimeMs, base);
        },
        advanced: (index) => {
          const start = stateMachine.startPosition();
          if (start > (this.#trims.at(-1)?.start ?? 0)) this.#trims.push({ index, start });
          if (index === log.lastIndex)
            this.#snapshots.advanced(index, this.#applier.logTimeMs, this.#applier.endPosition);
          this.#wake();
        },
      },
      applied.index,
      applied.position,
    );
    this.#trims = [{ index: applied.index, start: stateMachine.startPosition() }];
  }

  get end(): LogEnd {
    const { lastIndex, endPosition, lastChecksum } = this.files.log;
    return { index: lastIndex, position: endPosition, previousChecksum: lastChecksum };
  }

  get point(): LogPoint {
    const { lastIndex, lastChecksum, endPosition, lastLogTimeMs } = this.files.log;
    return { lastIndex, lastChecksum, endPosition, logTimeMs: lastLogTimeMs };
  }

  /**
   * Whether the log has all messages that the state refers to. One that began at a snapshot has them only after a later
   * trim.
   */
  get isWhole(): boolean {
    const { log, state } = this.files;
    return log.lastIndex > log.start.index && state.startPosition() + BLOCK_BYTES >= log.start.position;
  }

  /** Whether the disk is short of space, and is going to get some back without further entries. */
  get isFreeingSpace(): boolean {
    const { log, state } = this.files;
    return log.compressor.isFreeingSpace || (log.diskFull && this.#snapshots.filesBegin < state.startPosition());
  }

  /**
   * The other site has deleted and compressed its files before it wrote on, and its disks are no larger. So this one
   * takes the log in small steps, and waits for that space between them.
   */
  async append(groups: readonly ArchivedGroup[]): Promise<void> {
    for (const step of runsOf(groups, STEP_SHARE * this.files.log.verifier.segmentBytes)) {
      await this.#untilFreed();
      await this.#writer.appendGroups(step);
      // Only a written step shows in the free space, and only a written segment is compressed.
      await (this.files.log.diskFull ? this.settled() : this.#applyAll());
    }
  }

  /**
   * Gives up if no space comes, as when a deletion hangs on a snapshot. The writer then finds the disk full, and
   * reports that.
   */
  async #untilFreed(): Promise<void> {
    const { io, config } = this.#ports;
    for (; this.#failure === null; await sleep(io.clock, FREEING_POLL_MS)) {
      const space = await io.disk.space(config.dataDir);
      this.files.log.noteFreeSpace(space, false);
      this.#allowDeletion();
      if (!this.isFreeingSpace) {
        this.#freeing = null;
        return;
      }

      const nowMs = io.clock.monotonicMs();
      const last = this.#freeing;
      const untilMs = last === null || space.freeBytes > last.freeBytes ? nowMs + FREEING_MS : last.untilMs;
      this.#freeing = { freeBytes: space.freeBytes, untilMs };
      if (nowMs >= untilMs) return;
    }
  }

  /**
   * A full disk deletes without the snapshot of a trim, as that of a follower does. But a crash must not take the
   * trim's copies back.
   */
  #allowDeletion(): void {
    const { durableIndex } = this.files.log;
    while ((this.#trims[1]?.index ?? Number.POSITIVE_INFINITY) <= durableIndex) this.#trims.shift();
    this.#snapshots.leaderBeginsAt(this.#trims[0]?.start ?? 0);
  }

  /** Resolves when the whole log is applied and durable. */
  async settled(): Promise<void> {
    await this.#applyAll();
    await this.#writer.durable().finally(() => this.#allowDeletion());
  }

  /**
   * Each replica writes the same bytes, so the group begins with equal logs. The term is far above the former site's:
   * clients follow it, and its first entry raises the tokens and ends the history.
   * @param afterIndex the last entry of the former site. Entries after it are those of an interrupted call
   */
  async promote(afterIndex: number, promotion: Promotion): Promise<void> {
    const { generation, term, epoch, isComplete, isSuspended, keepsOffsets = isComplete, members } = promotion;
    const { log, hardState, state } = this.files;
    const mayShift = state.featureLevel >= LevelOf.shiftedOffsets;
    const ids = (vote: boolean): number[] =>
      members.filter(({ incarnation }) => vote === (incarnation !== '')).map(({ replicaId }) => replicaId);
    const entries = [
      // Not the newest level: replicas of different releases must write the same bytes.
      [EntryType.command, encodeCommand({ type: 'featureLevelRaise', level: LevelOf.standby })],
      [EntryType.command, encodeCommand({ type: 'promoted', generation, isSuspended })],
      ...(mayShift && keepsOffsets ? [[EntryType.command, encodeCommand({ type: 'offsetsKept', term })] as const] : []),
      [
        EntryType.membership,
        encodeMembership({ voters: ids(true), learners: [], outgoing: null, members, replacing: ids(false), epoch }),
      ],
    ] as const;
    for (const [type, body] of entries.slice(log.lastIndex - afterIndex))
      await this.#writer.appendEntry(type, body, term);
    const recordsWrites = hardState.load()?.recordsWrites === true;
    await hardState.save({ ...NOTHING_STORED, term, durableEndPosition: log.syncedPosition, recordsWrites });
  }

  /** Makes the waiting call and all later ones reject. */
  abort(error: unknown): void {
    this.#failure ??= { error };
    this.#applier.stop();
    this.#wake();
  }

  async close(): Promise<void> {
    const { log, derived } = this.files;
    this.#applier.stop();
    await this.#snapshots.stop();
    // The next start rebuilds what is missing from the log.
    await derived.flush(Math.min(log.syncedPosition, this.#applier.endPosition)).catch((error: unknown) => {
      if (!isOutOfSpace(error)) throw error;
    });
    await closeFiles(this.files);
  }

  async #applyAll(): Promise<void> {
    const { log } = this.files;
    this.#applier.commit(log.lastIndex);
    while (this.#failure === null && this.#applier.appliedIndex < log.lastIndex)
      await new Promise<void>((wake) => (this.#wake = wake));
    if (this.#failure !== null) throw this.#failure.error;
  }
}

/**
 * Removes the entries after a point from the log of a directory that is not open. A shorter log stays as it is: the
 * next chunk shows whether it belongs to the same line.
 * @returns false if the log has another entry there, or cannot be truncated that far
 */
export async function rewind({ openFiles }: FollowedLogPorts, { lastIndex, lastChecksum }: LogPoint): Promise<boolean> {
  let files = await openFiles();
  try {
    const { log } = files;
    if (log.lastIndex <= lastIndex) return log.lastIndex < lastIndex || log.lastChecksum === lastChecksum;
    const first = log.groupAt(lastIndex + 1);
    // Earlier segments may be compressed, and cannot become the log's end again.
    const lastHead = baseOf(log.endPosition - 1, log.verifier.segmentBytes) + BLOCK_BYTES;
    if (first?.firstIndex !== lastIndex + 1 || first.position <= lastHead) return false;
    if ((await log.boundaryAt(lastIndex))?.previousChecksum !== lastChecksum) return false;
    await files.snapshots.removeAfter(lastIndex);
  } finally {
    await closeFiles(files);
  }
  // This recovery sets the state and the derived files back to an earlier snapshot.
  files = await openFiles();
  try {
    await files.log.truncateFrom(lastIndex + 1);
  } finally {
    await closeFiles(files);
  }
  return true;
}

async function closeFiles({ log, derived, hardState }: OpenFiles): Promise<void> {
  await log.close();
  await derived.close();
  await hardState.close();
  if (log.poisoned !== null) throw log.poisoned;
}
