/** The first phase of a server's start: opens the files, and recovers the log and the state. */

import { assert } from '../../base/assert.ts';
import { LevelOf } from '../../broker/admin/settings/state/feature-level.ts';
import { BrokerStateMachine } from '../../broker/state/state-machine.ts';
import { indexFileSizesFor } from '../../log/indexes/index-files.ts';
import type { GroupMembership } from '../../replica/membership/membership.ts';
import { type Recovered, type RecoverOptions, recoverReplica } from '../../replica/recovery/recover.ts';
import { RepairService } from '../../replica/repair/repair-service.ts';
import { MS_PER_HOUR } from '../broker-settings.ts';
import type { GroupPeers } from '../cluster/group-peers.ts';
import { DerivedStores } from '../storage/derived-files.ts';
import { JournalStart, MAX_FIRST_REPLAY_BYTES } from '../storage/journal-start.ts';
import { LevelGuard } from '../storage/level-guard.ts';
import { segmentReuseOf } from '../storage/segment-reuse.ts';
import type { Host, Storage } from './parts.ts';
import { withSpace } from './space.ts';

export async function openState(host: Host): Promise<Pick<Storage, 'derived' | 'stateMachine'>> {
  const { config, io, options, descriptors } = host;
  const damaged = (what: string, cause: Error): void =>
    host.event('derived file damaged', { what, cause: cause.message });
  const sizes = options.indexFileSizes ?? indexFileSizesFor(host.directory.segmentBytes);
  const derived = await DerivedStores.open(
    io.disk,
    config.dataDir,
    damaged,
    sizes,
    descriptors.queueFiles,
    io.scheduler,
  );
  const stateMachine = new BrokerStateMachine({
    brokerName: config.brokerName,
    queues: derived,
    ids: derived,
    budget: io.scheduler,
    ...(options.newestFeatureLevel === undefined ? {} : { newestFeatureLevel: options.newestFeatureLevel }),
  });
  derived.journalStart = new JournalStart({
    state: stateMachine,
    segmentBytes: host.directory.segmentBytes,
    // The log behind the newest snapshot is replayed, too.
    maxReplayBytes: options.firstJournalBytes ?? MAX_FIRST_REPLAY_BYTES - config.snapshotIntervalBytes,
  });
  return { derived, stateMachine };
}

/** @param linkUp connects to the peers, when a repair needs them */
export async function openStorage(
  host: Host,
  isForced: boolean,
  linkUp: (storage: Storage) => Promise<GroupPeers>,
): Promise<Storage> {
  const { config, io } = host;
  const { derived, stateMachine } = await openState(host);
  if (host.directory.meta.formatVersion < LevelOf.jobHistory) await derived.dropOutdatedJournal();

  const repair = new RepairService({
    clock: io.clock,
    others: () => host.parts().peers?.otherVoters() ?? [],
    bytesPerSecond: config.catchUpBytesPerSecond,
    scrub: { bytesPerSecond: config.scrubBytesPerSecond, passMs: config.scrubHours * MS_PER_HOUR },
    linkUp: async () => (await linkUp(storage)).links,
    onEvent: host.event,
    failed: host.failed,
  });
  const storage: Storage = { derived, stateMachine, levelGuard: new LevelGuard(stateMachine), repair, isForced };
  return storage;
}

/**
 * @param isWanted false ends a wait for space
 * @param onMembership called with each newer membership that the recovery finds
 */
export function recoverLog(
  host: Host,
  { derived, stateMachine, levelGuard, repair, isForced }: Storage,
  isWanted: () => boolean,
  onMembership: (index: number, membership: GroupMembership) => void,
): Promise<Recovered> {
  const { config, directory } = host;
  return recoverReplica({
    ...logOptionsOf(host),
    forced: isForced,
    newestMembershipIndex: directory.newestMembershipIndex,
    hasVoted: directory.hasVoted,
    distrusted: directory.meta.distrusted,
    mayCompress: () => mayCompress(levelGuard),
    ring: {
      isAllowed: () => levelGuard.level >= LevelOf.ring,
      hasPeers: () => (host.parts().peers?.otherVoters().length ?? 0) > 0,
    },
    reuse: segmentReuseOf(config, levelGuard),
    stateMachine,
    derived,
    repair,
    withSpace: (step) => withSpace(host, isWanted, step),
    onMembership,
    logHandlers: {
      onDurable: (lastIndex, term) => host.parts().replica?.onDurable(lastIndex, term),
      onPoisoned: host.failed,
      onPinned: () => host.parts().peers?.links.destroySlowest(),
      onTruncating: (endPosition) => host.parts().replica?.onTruncating(endPosition) ?? Promise.resolve(),
    },
  });
}

/** Closes a log without entries and deletes its segment, so that the next recovery can begin with another size. */
export async function discardEmptyLog({ config, io }: Host, { log, hardState }: Recovered): Promise<void> {
  await log.close();
  await hardState.close();
  assert(log.lastIndex === 0, 'a replica stores no entry before it knows its group');

  await io.disk.remove(`${config.dataDir}/commitlog`);
  await io.disk.syncDirectory(config.dataDir);
}

/** What the logs of members and standby replicas have in common. */
export function logOptionsOf({
  config,
  io,
  options,
  directory,
  hotTail,
}: Host): Omit<RecoverOptions, 'stateMachine' | 'derived' | 'logHandlers'> {
  const { dataDir, clusterId, flush, asyncFlushMs } = config;
  return {
    disk: io.disk,
    clock: io.clock,
    directory: dataDir,
    clusterId,
    segmentBytes: directory.segmentBytes,
    hotTail,
    flush,
    asyncFlushMs,
    ...(options.reserveBytes === undefined ? {} : { reserveBytes: options.reserveBytes }),
    ...(options.holeWriteBytes === undefined ? {} : { holeWriteBytes: options.holeWriteBytes }),
    fillScale: options.fillScale,
  };
}

export function reportRecovery(host: Host, { log, applied, isCopy }: Recovered, startedMs: number): void {
  if (isCopy) host.event('directory is a copy', { directory: host.config.dataDir });
  host.event('recovered', {
    lastIndex: log.lastIndex,
    appliedIndex: applied.index,
    verifiedBytes: log.recovery.verifiedBytes,
    tornBytes: log.recovery.tornBytes,
    voteFloor: log.recovery.voteFloor,
    recoveryMs: Math.round(host.io.clock.monotonicMs() - startedMs),
  });
}

export function mayCompress({ level }: LevelGuard): boolean {
  return level >= LevelOf.compressedSegments;
}
