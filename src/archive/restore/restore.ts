import { NEWEST_FEATURE_LEVEL } from '../../broker/admin/settings/state/feature-level.ts';
import { encodeCommand } from '../../broker/state/commands.ts';
import type { BrokerConfig } from '../../config.ts';
import { DiskError } from '../../io/disk.ts';
import type { Io } from '../../io/io.ts';
import { LogRefused } from '../../log/errors.ts';
import { HardStateFile } from '../../log/metadata/hard-state.ts';
import {
  META_COPY_NAME,
  NOT_DATA,
  RESTORE_NOTE_NAME,
  readText,
  replaceMeta,
  writeText,
} from '../../log/metadata/meta.ts';
import { SnapshotStore } from '../../log/metadata/snapshot-store.ts';
import type { LogBoundary } from '../../log/types.ts';
import { NOTHING_STORED } from '../../replica/durable-state.ts';
import { encodeMembership, type GroupMembership } from '../../replica/membership/membership.ts';
import { EntryType } from '../../replica/types.ts';
import { MISSED_TERMS } from '../../routing/records.ts';
import type { History } from '../history.ts';
import { readLog } from '../read-log.ts';
import { LogWriter } from './log-writer.ts';
import { isoTime, type RestorePlan } from './plan.ts';
import type { RestoreSource } from './source.ts';

/** The restored time may be before the group was upgraded, but the restore writes the files of this release. */
export const RESTORED_LEVEL: number = NEWEST_FEATURE_LEVEL;

/** This file is in the directory while a restore is under way, so that an interrupted one can be continued. */
interface RestoreNote extends RestorePlan {
  readonly history: string;
  /** The last entry from the archive, once it is durable. */
  readonly restoredIndex?: number;
}

export interface RestoreOptions {
  readonly io: Io;
  /** Of the new replica. */
  readonly config: BrokerConfig;
  readonly source: RestoreSource;
  readonly plan: RestorePlan;
  /** The operator gave no time, so an interrupted restore of this history is continued up to the present end. */
  readonly isToEnd: boolean;
  /** New messages get the offsets that the original has used since. */
  readonly keepsOffsets?: boolean;
  /** The group will not expect the other broker groups of the original. */
  readonly isDrill?: boolean;
  onProgress?(doneBytes: number, totalBytes: number): void;
}

/** The last entry from the archive. */
export interface Restored {
  readonly lastIndex: number;
  readonly logTimeMs: number;
  /** Size of the restored log. */
  readonly logBytes: number;
}

/**
 * Makes the data directory of one replica from an archive. Its ordinary start then replays the log and rebuilds all
 * derived files. The other replicas start empty and copy the log.
 *
 * What separates the restored group from the original is written here, before it can talk to anyone:
 *
 *  - a membership of the next epoch with only the addresses of the new configuration;
 *  - the command `restored`, which holds the group and ends the memberships of consumers;
 *  - a term far above all in the archive. Clients follow it, and its first entry raises the tokens, shifts the offsets
 *    and ends the history.
 *
 * meta.json comes last, so a replica does not start from an incomplete directory. Rejects with LogRefused, StoreError
 * or DiskError.
 */
export async function restoreReplica(options: RestoreOptions): Promise<Restored> {
  try {
    return await writeDirectory(options);
  } catch (error) {
    const isDiskFull = error instanceof DiskError && ['ENOSPC', 'EDQUOT'].includes(error.code);
    if (!isDiskFull) throw error;
    throw new LogRefused(
      `the disk of ${options.config.dataDir} is full (${error.message}), so the restore is unfinished; free space or enlarge the volume, and repeat the command to continue. It needs a volume as large as those of the original replicas`,
    );
  }
}

async function writeDirectory(options: RestoreOptions): Promise<Restored> {
  const { io, config, source } = options;
  const { disk } = io;
  const { dataDir, clusterId, brokerName, replicaId } = config;
  const { segmentBytes } = source.history.info;

  const note = await beginOrContinue(options);
  const incarnation = randomHex(io);
  const logStart = await restoreSnapshot(options, note.start);
  const writer = await LogWriter.open(io, { dataDir, clusterId, segmentBytes }, logStart);
  const { log } = writer;
  const nextTerm = (): number => Math.max(source.term, log.lastTerm) + MISSED_TERMS;

  let restored: Restored;
  try {
    if (note.restoredIndex !== undefined) await log.truncateFrom(note.restoredIndex + 1);
    await download(writer, source.history, note, options);
    restored = { lastIndex: log.lastIndex, logTimeMs: log.lastLogTimeMs, logBytes: log.endPosition - note.start };
    await writeText(disk, dataDir, RESTORE_NOTE_NAME, JSON.stringify({ ...note, restoredIndex: log.lastIndex }));

    await writer.appendEntry(EntryType.command, encodeCommand({ type: 'featureLevelRaise', level: RESTORED_LEVEL }));
    await writer.appendEntry(EntryType.command, encodeCommand({ type: 'restored' }));
    if (options.isDrill) await writer.appendEntry(EntryType.command, encodeCommand({ type: 'drillBegin' }));
    if (options.keepsOffsets) {
      await writer.appendEntry(EntryType.command, encodeCommand({ type: 'offsetsKept', term: nextTerm() }));
    }
    const membership = membershipOf(config, incarnation, source.epoch + 1);
    await writer.appendEntry(EntryType.membership, encodeMembership(membership));
  } finally {
    await log.close();
  }
  if (log.poisoned !== null) throw log.poisoned;

  await disk.mkdir(`${dataDir}/raft`);
  const hardState = await HardStateFile.open(disk, `${dataDir}/raft`);
  await hardState
    .save({ ...NOTHING_STORED, term: nextTerm(), durableEndPosition: log.endPosition })
    .finally(() => hardState.close());

  const identity = { clusterId, brokerName, replicaId, incarnation, segmentBytes };
  await replaceMeta(disk, dataDir, {
    formatVersion: RESTORED_LEVEL,
    ...identity,
    formedWith: { [replicaId]: incarnation },
  });
  await disk.remove(`${dataDir}/${RESTORE_NOTE_NAME}`);
  return restored;
}

async function beginOrContinue({ io: { disk }, config, source, plan, isToEnd }: RestoreOptions): Promise<RestoreNote> {
  const { dataDir } = config;
  const { segmentBytes } = source.history.info;
  const history = source.history.place.name;

  const listed = await disk.list(dataDir);
  const names = listed.filter((name) => !NOT_DATA.has(name) && name !== `${RESTORE_NOTE_NAME}.tmp`);
  const isInterrupted = names.includes(RESTORE_NOTE_NAME) && !names.includes('meta.json');
  if (isInterrupted) {
    const note = JSON.parse(await readText(disk, `${dataDir}/${RESTORE_NOTE_NAME}`)) as RestoreNote;
    const isSameHistory = note.history === history;
    if (isSameHistory && note.untilMs === plan.untilMs && !isToEnd) return note;

    const extendsNote = plan.lastIndex >= note.lastIndex && plan.start <= note.endPosition;
    if (isSameHistory && isToEnd && extendsNote) {
      const extended = { ...note, ...plan, start: note.start };
      await writeText(disk, dataDir, RESTORE_NOTE_NAME, JSON.stringify(extended));
      return extended;
    }

    throw new LogRefused(
      `${dataDir} has an interrupted restore. Continue it with --history ${note.history} --time ${isoTime(note.untilMs)}, or empty the directory`,
    );
  }

  if (names.length > 0)
    throw new LogRefused(
      `${dataDir} is not empty (${names.slice(0, 5).join(', ')}); a restore needs an empty directory as dataDir`,
    );

  await disk.mkdir(dataDir);
  // A replica needs two free segments as its reserve. The size of closed segments is unknown until they are compressed.
  const neededBytes = Math.min(plan.endPosition - plan.start, segmentBytes) + 2 * segmentBytes;
  const { freeBytes } = await disk.space(dataDir);
  if (freeBytes < neededBytes)
    throw new LogRefused(
      `the restore needs ${neededBytes} bytes in ${dataDir}, but only ${freeBytes} are free; use a larger disk`,
    );

  // A start would take a former replica's identity from this copy, and would then accept even an unfinished restore.
  await disk.remove(`${dataDir}/${META_COPY_NAME}`);
  await disk.syncDirectory(dataDir);

  const note = { history, ...plan };
  await writeText(disk, dataDir, RESTORE_NOTE_NAME, JSON.stringify(note));
  return note;
}

/** @returns the log's start; null if it begins with its very first entry */
async function restoreSnapshot({ io, config, source }: RestoreOptions, base: number): Promise<LogBoundary | null> {
  if (base === 0) return null;

  const { meta, state } = await source.history.snapshot(base);
  const snapshots = await SnapshotStore.open(io.disk, `${config.dataDir}/snapshot`);
  return await snapshots.save(meta, state);
}

async function download(
  writer: LogWriter,
  history: History,
  plan: RestorePlan,
  { onProgress }: RestoreOptions,
): Promise<void> {
  const { log } = writer;
  const end = { index: log.lastIndex, position: log.endPosition, previousChecksum: log.lastChecksum };

  let readIndex = log.lastIndex;
  for await (const groups of readLog(history, end, plan.lastIndex)) {
    await writer.appendGroups(groups.filter(({ header }) => header.logTimeMs <= plan.untilMs));
    readIndex = groups.at(-1)?.header.lastIndex ?? readIndex;
    onProgress?.(log.endPosition - plan.start, plan.endPosition - plan.start);
  }

  if (readIndex < plan.lastIndex)
    throw new LogRefused(
      `${history.url} has lost the entries after ${readIndex} during the restore; empty the directory and begin again`,
    );
  await writer.durable();
}

/** This replica votes alone. The other configured ones are added when they start with empty directories. */
function membershipOf(config: BrokerConfig, incarnation: string, epoch: number): GroupMembership {
  const { replicaId: own, replicas } = config;
  const members = replicas
    .map(({ replicaId, host, port }) => ({ replicaId, host, port, incarnation: replicaId === own ? incarnation : '' }))
    .sort((a, b) => a.replicaId - b.replicaId);
  const replacing = members.map(({ replicaId }) => replicaId).filter((id) => id !== own);
  return { voters: [own], learners: [], outgoing: null, members, replacing, epoch };
}

function randomHex({ random }: Io): string {
  const bytes = Buffer.alloc(16);
  random.fill(bytes);
  return bytes.toString('hex');
}
