/** The third phase of a server's start: the replica, and the background work on its log. */
import { LOWEST_SERVED_LEVEL } from '../../broker/admin/settings/state/feature-level.ts';
import type { Raft } from '../../raft/raft.ts';
import { majorityLossOf, type RecoverNote, removeRecoverNote } from '../../replica/membership/forced-recovery.ts';
import type { Recovered } from '../../replica/recovery/recover.ts';
import { Replica } from '../../replica/replica.ts';
import { QuarantineWatch } from '../storage/quarantine-watch.ts';
import { hasLostMembership } from './connections.ts';
import type { Connected, Host } from './parts.ts';
import { mayCompress } from './recovery.ts';

/** @param forced see startRaft() */
export function makeReplica(
  host: Host,
  { derived, stateMachine, levelGuard, repair, recovered, peers }: Connected,
  raft: Raft,
  forced: RecoverNote | undefined,
): Replica {
  const { config, io, directory } = host;
  const { disk, clock } = io;
  const { log, hardState, applied, snapshots } = recovered;
  const replica: Replica = new Replica({
    id: config.replicaId,
    brokerName: config.brokerName,
    clock,
    scheduler: io.scheduler,
    busyMs: io.busyMs,
    disk,
    directory: config.dataDir,
    raft,
    log,
    hardState,
    links: peers.links,
    stateMachine,
    derived,
    snapshots,
    snapshotIntervalBytes: config.snapshotIntervalBytes,
    leaderPriority: config.leaderPriority,
    electionTimeoutMs: config.electionTimeoutMs,
    tickMs: Math.max(5, Math.floor(config.heartbeatIntervalMs / 4)),
    catchUpBytesPerSecond: config.catchUpBytesPerSecond,
    segmentBytes: directory.segmentBytes,
    applied,
    damagedRead: (position) => repair.reportDamage(position),
    damages: () => repair.damages(),
    forced,
    onForced: () => removeRecoverNote(disk, config.dataDir),
    ...majorityLossOf(config, disk, host.failed),
    mayChangeMembership: () => stateMachine.featureLevel >= LOWEST_SERVED_LEVEL,
    mayCompress: () => mayCompress(levelGuard),
    onApplied: () => levelGuard.applied(),
    onMembership: async () => {
      peers.membershipChanged();
      if (!hasLostMembership(host)) await directory.noteOthers(replica.membership(), replica.membershipIndex);
    },
    onEvent: host.event,
    onFailed: (error) => directory.afterFailure(error, () => host.failed(error)),
  });
  levelGuard.start({
    markDirectory: (level) => directory.markLevel(level),
    saveSnapshot: () => replica.saveSnapshot(),
    raised: () => replica.compressCommitted(),
    failed: host.failed,
  });
  return replica;
}

/**
 * Searches the log for damage and repairs it. Also lowers the vote floor as soon as the other replicas confirm that it
 * can be lower.
 */
export function watchLog({ repair, recovered }: Connected, replica: Replica): void {
  const { log, snapshots } = recovered;
  repair.run({
    log,
    snapshots,
    commitIndex: () => replica.commitIndex(),
    appliedIndex: () => replica.appliedIndex(),
    confirmLeads: (done) => replica.readBarrier(done),
  });
  repair.watchFloor({
    floor: () => ({ index: replica.voteFloor, term: replica.voteFloorTerm }),
    end: () => ({ index: log.lastIndex, term: log.lastTerm }),
    lower: ({ index, term }) => replica.lowerVoteFloor(index, term),
  });
}

export function watchQuarantine(host: Host, { log }: Recovered, replica: Replica): QuarantineWatch {
  const { config, io } = host;
  const watch = new QuarantineWatch({
    clock: io.clock,
    disk: io.disk,
    dataDirectory: config.dataDir,
    isShort: () => log.diskFull,
    isLed: () => replica.role().leader !== 0,
    onEvent: host.event,
    failed: host.failed,
  });
  watch.start();
  return watch;
}
