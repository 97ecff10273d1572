import type { Archiver } from '../../archive/upload/archiver.ts';
import type { BrokerStateMachine } from '../../broker/state/state-machine.ts';
import { DISK_THRESHOLDS, usedPercent } from '../../broker/storage/retention/disk-thresholds.ts';
import type { DiskSpace } from '../../io/disk.ts';
import type { RaftStatus } from '../../protocol/operations/replicas.ts';
import type { Replica } from '../../replica/replica.ts';

/**
 * Whether retention must stop waiting for the archive. This holds also in a group whose settings have no limit for disk
 * use.
 */
export function isDiskShort(disks: readonly (DiskSpace | undefined)[]): boolean {
  return disks.some((disk) => disk !== undefined && usedPercent(disk) >= DISK_THRESHOLDS.forced);
}

/** The fields of a replica's status about its archive, its restore and its standby. */
export function archiveStatusOf(
  state: BrokerStateMachine,
  replica: Replica,
  archiver: Archiver | null,
): Pick<RaftStatus, 'archive' | 'held' | 'isSuperseded'> {
  const archive = archiver?.progress() ?? null;
  const { isSuspended, restoredToMs, supersededBy } = state.archive;
  const { learners, replacing } = replica.membership();
  return {
    ...(archive !== null && { archive }),
    ...(isSuspended && { held: { restoredToMs, missing: [...learners, ...replacing] } }),
    ...(supersededBy > 0 && { isSuperseded: true }),
  };
}
