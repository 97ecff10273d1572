import { counted } from '../../base/counted.ts';
import { type ReplicaView, unverifiedLeader } from '../../client/admin/replicas.ts';
import type { RaftStatus } from '../../protocol/operations/replicas.ts';
import type { ReplicaRow } from '../api/brokers.ts';
import { replicaKey } from '../readings/rates.ts';
import { formatDuration } from '../texts/format.ts';
import { LIMITS } from './limits.ts';

/** Leadership is only given to a replica that is about this close, so that writes wait for milliseconds. */
const NEARLY_EQUAL_ENTRIES = 1_000;
/** The log grows its file in steps of up to 1 MiB, and so stops with less than this. */
const NO_SPACE_BYTES = 2 * 1024 * 1024;

export interface Replicas {
  readonly views: readonly ReplicaView[];
  /** By replicaKey(). */
  readonly bytesPerS: ReadonlyMap<string, number>;
}

/** Puts together what each replica says of itself, and what the leader says of the others. */
export function replicaStates({ views, bytesPerS }: Replicas): ReplicaRow[] {
  const leaders = new Map<string, RaftStatus>();
  for (const { brokerName, status } of views) {
    // A leader that has not heard of its successor yet has a lower term.
    if (status?.role === 'leader' && status.term > (leaders.get(brokerName)?.term ?? -1))
      leaders.set(brokerName, status);
  }
  const groups = Map.groupBy(views, ({ brokerName }) => brokerName);
  return views.map((view) => ({
    ...stateOf(view, leaders.get(view.brokerName) ?? null, unverifiedLeader(groups.get(view.brokerName) ?? [])),
    bytesPerS: bytesPerS.get(replicaKey(view)) ?? null,
  }));
}

/** @param hidden see unverifiedLeader() */
function stateOf(
  view: ReplicaView,
  leader: RaftStatus | null,
  hidden: number | 'unknown' | null,
): Omit<ReplicaRow, 'bytesPerS'> {
  const { brokerName, replicaId, endpoint, status, unverified } = view;
  const isLeader = (leader?.replicaId ?? hidden) === replicaId;
  const { behind, silentMs } = isLeader ? { behind: 0, silentMs: 0 } : lagOf(replicaId, leader);

  const diskFull = status?.belowReserve === true;
  const log = {
    logBytes: status === null ? null : (status.logBytes ?? status.endPosition - status.startPosition),
    logDiskBytes: status?.logDiskBytes ?? null,
  };
  const space = status?.disk;
  const diskSpace =
    space === undefined || space.totalBytes === 0 ? null : { freeBytes: space.freeBytes, totalBytes: space.totalBytes };
  const diskUsed = diskSpace === null ? null : 1 - diskSpace.freeBytes / diskSpace.totalBytes;
  const slowDisk = status?.slowDisk;
  const disk = { diskUsed, diskSpace, diskFull, ...(slowDisk !== undefined && { slowDisk }) };

  const role = isLeader ? 'leader' : roleOf(view);
  const isLeaderless = leader === null && hidden === null && role !== 'down';
  const knownFault = isLeaderless ? 'no leader' : faultOf(role, disk, behind, silentMs);
  const fault = unverified === undefined ? knownFault : 'cannot verify';
  const canLead =
    role === 'follower' && !diskFull && slowDisk === undefined && behind !== null && behind <= NEARLY_EQUAL_ENTRIES;
  const address = endpoint.replace(/^wss?:\/\//, '');
  const featureLevel = status?.featureLevel ?? null;
  const health = { healthy: fault === null, fault, ...(unverified === undefined ? {} : { unverified }) };
  return { brokerName, replicaId, address, role, behind, silentMs, ...log, ...disk, featureLevel, ...health, canLead };
}

/** Whether a replica runs, but has no space for further entries. One that only uses its reserve still stores them. */
export function storesNothing({ diskFull, diskSpace, behind }: ReplicaRow): boolean {
  const hasNoSpace = (diskSpace?.freeBytes ?? 0) < NO_SPACE_BYTES;
  return diskFull && (behind ?? 0) > (hasNoSpace ? 0 : LIMITS.behindEntries);
}

/** What the leader knows of another replica. */
function lagOf(replicaId: number, leader: RaftStatus | null): Pick<ReplicaRow, 'behind' | 'silentMs'> {
  const peer = leader?.peers.find((each) => each.replicaId === replicaId);
  if (leader === null || peer === undefined) return { behind: null, silentMs: null };

  return {
    behind: Math.max(0, leader.lastIndex - peer.matchIndex),
    silentMs: peer.silentMs < 0 ? null : peer.silentMs,
  };
}

/** The role of a replica that is not the leader. */
function roleOf({ replicaId, status, unverified }: ReplicaView): ReplicaRow['role'] {
  if (status === null) return unverified === undefined ? 'down' : 'unknown';

  const isVoter = status.voters?.includes(replicaId) ?? true;
  if (!isVoter) return 'learner';
  return status.role === 'follower' ? 'follower' : 'candidate';
}

function faultOf(
  role: ReplicaRow['role'],
  { diskUsed, diskFull, slowDisk }: Pick<ReplicaRow, 'diskUsed' | 'diskFull' | 'slowDisk'>,
  behind: number | null,
  silentMs: number | null,
): string | null {
  if (role === 'down') return 'does not answer';
  if (diskFull) return 'disk full';
  if ((diskUsed ?? 0) > LIMITS.diskUsed) return 'disk nearly full';
  if (behind !== null && behind > LIMITS.behindEntries) return `${counted(behind, 'entry', 'entries')} behind`;
  if ((silentMs ?? 0) > LIMITS.silentMs) return 'silent';
  return slowDisk === undefined ? null : `slow disk: ${formatDuration(slowDisk.writeMs)} a write`;
}
