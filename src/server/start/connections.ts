/** The second phase of a server's start: gossip with the cluster, and links to the other replicas of the group. */
import { GROUP_MARKS } from '../../protocol/group-mark.ts';
import { NOBODY } from '../../replica/membership/membership.ts';
import { gossipedGroup, ServerGossip } from '../cluster/gossip.ts';
import { GroupPeers } from '../cluster/group-peers.ts';
import type { Host, Storage } from './parts.ts';

export function startGossip(host: Host, { stateMachine }: Storage): Promise<ServerGossip> {
  const { config, io, directory, parts } = host;
  return ServerGossip.start(config, io, directory.meta.incarnation, {
    raft: () => parts().replica?.status() ?? null,
    group: () => gossipedGroup(parts().replica?.membership() ?? NOBODY, parts().replica?.membershipIndex ?? 0),
    featureLevel: () => (parts().broker?.isEstablished ? stateMachine.featureLevel : undefined),
    newestFeatureLevel: () => stateMachine.newestFeatureLevel,
    belowReserve: () => parts().recovered?.log.diskFull ?? false,
    isRemoved: () => GROUP_MARKS[stateMachine.setting('groupMark')] === 'removed',
    steppedAside: () => parts().replica?.steppedAside ?? false,
    moved: (replicaId) => parts().peers?.links.moved(replicaId),
    isDuplicate: () => parts().peers?.conflicts.isDuplicate ?? false,
    linked: (replicaId) => parts().peers?.links.connected(replicaId) ?? false,
    event: host.event,
  });
}

/** The links are not started yet. @param formed called when the formation has become known */
export function makePeers(host: Host, { stateMachine, isForced }: Storage, formed: () => void): GroupPeers {
  const { config, io, directory, diskUse, parts } = host;
  return new GroupPeers(config, io, {
    meta: () => directory.meta,
    membership: () => parts().replica?.membership() ?? null,
    recoveredMembership: () => parts().recoveredMembership ?? null,
    isNoteNewer: () => hasLostMembership(host),
    isForced: () => isForced,
    leader: () => ({
      isKnown: (parts().replica?.role().leader ?? 0) !== 0,
      wasKnown: (parts().replica?.counts.leaderChanges ?? 0) > 0,
    }),
    conflict: () => parts().gossip?.countConflict(),
    featureLevels: () => stateMachine,
    health: () => ({
      ...(parts().replica?.health() ?? {
        belowReserve: parts().recovered?.log.diskFull ?? false,
        priority: config.leaderPriority,
      }),
      ...diskUse.report(),
      logStart: stateMachine.startPosition(),
    }),
    formed,
    levelAnnounced: () => parts().broker?.featureLevelAnnounced(),
    lost: (peer, reset) => parts().gossip?.linkLost(peer, reset ? 'reset' : 'silent'),
    event: host.event,
    failed: host.failed,
  });
}

/**
 * Whether the log lost its end and with it the newest membership. Until a leader has restored the log, the membership
 * noted in meta.json decides which replicas vote, so it must not be replaced by an older one.
 */
export function hasLostMembership({ directory, parts }: Host): boolean {
  const { replica } = parts();
  return replica !== undefined && replica.voteFloor > 0 && directory.newestMembershipIndex > replica.membershipIndex;
}
